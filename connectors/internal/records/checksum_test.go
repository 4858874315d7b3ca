package records

import (
	"bytes"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/records/content"
)

func FuzzChecksum(f *testing.F) {
	f.Add([]byte("\x00\x00a\x00b\n"), uint16(1))
	f.Add([]byte("0:4:ff"), uint16(3))
	f.Fuzz(func(t *testing.T, text []byte, step uint16) {
		_ = new(Checksum).UnmarshalText(text)

		name := filepath.Join(t.TempDir(), "text")
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}

		file, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()

		// Each piece continues from a stored position.
		var sum Checksum
		for hasMore := true; hasMore; {
			if hasMore, err = sum.add(t.Context(), &content.PlainFile{File: file}, sum.End+1+int64(step), nil); err != nil {
				t.Fatal(err)
			}

			at, err := ParsePosition(Position{Sum: sum}.Encode())
			if sum = at.Sum; err != nil {
				t.Fatal(err)
			}
		}

		rest := bytes.TrimLeft(text, "\x00")
		if want := (Checksum{int64(len(text) - len(rest)), int64(len(text)), crc32.Checksum(rest, castagnoli)}); sum != want {
			t.Errorf("got %v, want %v", sum, want)
		}
	})
}
