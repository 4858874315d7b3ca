package limit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSizeNeverRounds(t *testing.T) {
	t.Parallel()
	for bytes, want := range map[int64]string{0: "0 bytes", 1: "1 byte", 1000: "1000 bytes", 1536 << 10: "1536 KiB", 4 << 20: "4 MiB", 4<<20 + 1: "4194305 bytes", 1 << 30: "1 GiB"} {
		if got := Size(bytes); got != want {
			t.Errorf("%d is %q, want %q", bytes, got, want)
		}
	}
}

func TestOneByteTooManyIsRefusedAndNamesTheLimit(t *testing.T) {
	t.Parallel()
	const text, refusal = "abcd", "larger than the limit of 3 bytes"
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for function, read := range map[string]func(int64) ([]byte, error){
		"ReadAll":   func(maxBytes int64) ([]byte, error) { return ReadAll(strings.NewReader(text), maxBytes) },
		"ReadFile":  func(maxBytes int64) ([]byte, error) { return ReadFile(name, maxBytes) },
		"CheckFile": func(maxBytes int64) ([]byte, error) { return []byte(text), CheckFile(name, maxBytes) },
	} {
		if got, err := read(4); err != nil || string(got) != text {
			t.Errorf("%s at the limit: %q, %v", function, got, err)
		}

		if _, err := read(3); !errors.As(err, new(*Error)) || !strings.HasSuffix(err.Error(), refusal) {
			t.Errorf("%s above the limit: %v", function, err)
		}
	}

	if _, err := ReadFile(name+".missing", 4); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}
