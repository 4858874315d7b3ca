package filesink

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
)

func TestADLQThatCannotBeListedIsNotEmpty(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a[1]{b,c}*")
	dlq := &sink{cfg: &fileconfig.Config{Path: dir + "/dead-" + fileconfig.PartitionToken + ".jsonl"}}
	if paths, err := dlq.letterFiles(); err != nil || len(paths) > 0 {
		t.Errorf("before the first letter: %q, %v", paths, err)
	}

	want := []string{dir + "/dead-0.jsonl"}
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(want[0], nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	if paths, err := dlq.letterFiles(); err != nil || !slices.Equal(paths, want) {
		t.Errorf("got %q, %v", paths, err)
	}

	// Unlike missing rights, a loop of links stops root too.
	if err := errors.Join(os.RemoveAll(dir), os.Symlink(dir, dir)); err != nil {
		t.Fatal(err)
	}

	if paths, err := dlq.letterFiles(); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("got %q, %v", paths, err)
	}
}
