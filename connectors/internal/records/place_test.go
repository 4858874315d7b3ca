package records

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestLinesAreFoundInAnyOrderAndAfterClose(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	const lines, width = 500_000, 4
	path := filepath.Join(t.TempDir(), "a.log")
	must(os.WriteFile(path, []byte(strings.Repeat("abc\n", lines)), 0o600))
	file, err := os.Open(path)
	must(err)
	stat, err := file.Stat()
	must(err)

	positions := positioner{path: "log", lines: &lineFinder{file: file, stat: stat, firstRecord: 1}}
	wantName := func(line int64, want string) {
		t.Helper()
		if got := positions.NameRecord(&message.Message{Ordinal: line - 1, Next: line * width}); got != want {
			t.Errorf("line %d is named %q, want %q", line, got, want)
		}
	}

	wantName(lines, path+":500000")
	wantName(2, path+":2")
	wantName(1, "log: record 1") // of a file before a rotation

	must(file.Close())
	wantName(7, path+":7")

	must(os.Rename(path, path+".1"))
	must(os.WriteFile(path, []byte(strings.Repeat("\n", 100)), 0o600))
	wantName(9, "log: record 9")
}
