package file

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/message"
)

// Hazard: a delimiter is split across two blocks of the file.
func TestADelimiterAcrossTheEndOfABlockEndsARecord(t *testing.T) {
	t.Parallel()
	for _, delimiter := range []string{"||", "\r\n", "--- end ---\n"} {
		want := make([]string, 60_000)
		for i := range want {
			want[i] = fmt.Sprint(i, strings.Repeat("|", i%2), strings.Repeat("x", i%13), "-")
		}

		content := strings.Join(want, delimiter) + delimiter
		if len(content) < 3*disk.BlockBytes {
			t.Fatal("too small to cross blocks")
		}

		r := newRig(t, Config{Format: "raw", Delimiter: delimiter}, content)
		first, err := r.mustOpen(message.Position{}).Read(t.Context())
		must(t, err)
		defer first.Release()

		rest, _, err := drain(t, r.mustOpen(first.End))
		if !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(rest, want[first.Len():]) {
			t.Errorf("%q: after a resume at record %d there are %d records, %v", delimiter, first.Len(), len(rest), err)
		}
	}
}

func TestARecordOverTheLimitEndsAtItsDelimiter(t *testing.T) {
	t.Parallel()
	for n := disk.BlockBytes - 5; n < disk.BlockBytes+5; n++ {
		r := newRig(t, Config{Format: "raw", Delimiter: "||"}, "a||"+strings.Repeat("x", n)+"||b||")
		r.spec.MaxRecordBytes = 100
		if r.expect("a", "b"); len(r.bad) != 1 {
			t.Fatalf("%d bytes: %d bad records", n, len(r.bad))
		}
	}
}

// Hazard: a record that we append joins the last record of another program.
func TestAFoundFileEndsWithAWholeDelimiterOrGetsOne(t *testing.T) {
	t.Parallel()
	for before, want := range map[string]string{"": "a||", "x||": "x||a||", "x": "x||a||", "x|": "x|||a||"} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw", Delimiter: "||"}
		write(t, cfg.Path, before)
		w := openAppender(t, cfg, ordersClaim(1))
		put(t, w, "a")
		state(t, w)
		must(t, w.Close())
		if got := contentOf(t, cfg.Path); got != want {
			t.Errorf("%q: %q, want %q", before, got, want)
		}
	}
}
