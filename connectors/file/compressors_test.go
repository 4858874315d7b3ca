//go:build servers

package file

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// The programs zstd and lz4 read what these tests write.

func TestCompressedAppendConformance(t *testing.T) {
	checkAppendConformance(t, []fileForm{{"json", "zstd"}, {"normal", "lz4"}})
}

func TestCompressedSinkConformance(t *testing.T) {
	checkSinkConformance(t, []fileForm{{"json", "zstd"}, {"csv", "zstd"}, {"normal", "lz4"}})
}

func TestAnExistingCompressedFileIsContinued(t *testing.T) {
	t.Parallel()
	checkExistingFileIsContinued(t, "zstd", "lz4")
}

// Wherever the process dies, the committed part of the file is complete for any reader.
func TestACompressedFileIsWholeAtEachCommit(t *testing.T) {
	t.Parallel()
	for _, c := range codecs {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out"+c.Extension()), Format: "raw"}
		claim, want := ordersClaim(1), ""
		for round := range 5 {
			w := openAppender(t, cfg, claim)
			for range 3 {
				row := strings.Repeat(fmt.Sprint("round ", round, " "), 40_000)
				for range 3 { // all in one member
					put(t, w, row, "x")
					want += row + "\nx\n"
				}

				claim = withState(claim, state(t, w))
			}

			put(t, w, strings.Repeat("lost", 400_000)) // a part of it is in the file
			must(t, w.Close())
			write(t, cfg.Path, "\x1f\x8b\x08")
			w = openAppender(t, cfg, claim)
			if got := foreign(t, cfg.Path); got != want {
				t.Fatalf("%s, round %d: %d bytes, want %d", c, round, len(got), len(want))
			}

			must(t, w.Close())
		}
	}
}
