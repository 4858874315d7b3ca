package filesource

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/route"
)

func newSource(t testing.TB, path string) *Source {
	t.Helper()
	source, err := New(&fileconfig.Config{Format: "raw", Path: path},
		connectors.Site{Spec: &route.Spec{BatchSize: 3, MaxRecordBytes: 1 << 20, SharedStorage: true}, Env: connectors.Env{Node: "n1"}})
	must(t, err)
	return source.(*Source)
}

// failingFS can't open one folder. Permissions would not stop a test that runs as root.
type failingFS struct {
	fs.FS
	folder string
	err    error
}

func (f failingFS) Open(name string) (fs.File, error) {
	if name == f.folder || strings.HasPrefix(name, f.folder+"/") {
		return nil, &fs.PathError{Op: "open", Path: name, Err: f.err}
	}

	return f.FS.Open(name)
}

func TestAListingFailsIfItMayHaveMissedAFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"north/a.csv", "south/a.csv", "lost+found/x", ".cache/x", "notes"} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
	}

	must(t, os.Symlink("loop", filepath.Join(dir, "loop")))
	both := []string{"north/a.csv", "south/a.csv"}
	for _, c := range []struct {
		pattern, folder string
		err             error
		want            []string
		fails           bool
	}{
		{"*/*.csv", "south", syscall.EACCES, both[:1], true},
		{"*/a.csv", "north", syscall.EACCES, both[1:], true},
		{"**/*.csv", "north", syscall.EIO, both[1:], true},
		{"*/*.csv", ".", syscall.ENOENT, nil, true},
		{"*/*.csv", ".", syscall.EACCES, nil, true},
		{"*/*.csv", "south", syscall.ENOENT, both[:1], false},
		{"n*/*.csv", "south", syscall.EACCES, both[:1], false},
		{"{notes,north}/*.csv", "south", syscall.EACCES, both[:1], false},
		{"**/*.csv", "lost+found", syscall.EACCES, both, false},
		{"*/a.csv", "lost+found", syscall.EACCES, both, false},
		{"**/*.csv", ".cache", syscall.EACCES, both, false},
	} {
		source := newSource(t, filepath.Join(dir, c.pattern))
		source.folder = failingFS{source.folder, c.folder, c.err}
		partitions, err := source.Partitions(t.Context())
		var got []string
		for _, partition := range partitions {
			got = append(got, partition.ID)
		}

		namesFolder := err != nil && strings.Contains(err.Error(), filepath.Join(dir, c.folder))
		if !slices.Equal(got, c.want) || namesFolder != c.fails {
			t.Errorf("%s, %v in %s: listed %q, %v", c.pattern, c.err, c.folder, got, err)
		}

		partial, _ := idle.SplitPartial(err)
		if (partial != nil) != (c.fails && c.want != nil) {
			t.Fatalf("%s, %v in %s: got the partial error %v", c.pattern, c.err, c.folder, partial)
		}

		for _, name := range append(both, "south/a.txt", "southern/a.csv") {
			if isMissed := name == c.folder+"/a.csv"; partial != nil && partial.Hides(source.NewPartition(name).Attributes) != isMissed {
				t.Errorf("%s, %v in %s: want hidden = %v for %s", c.pattern, c.err, c.folder, isMissed, name)
			}
		}
	}
}

func BenchmarkListingOf5000Files(b *testing.B) {
	dir := b.TempDir()
	for i := range 5000 {
		must(b, os.WriteFile(filepath.Join(dir, fmt.Sprintf("orders-2027-01-01-%d.csv", i)), nil, 0o644))
	}

	source := newSource(b, filepath.Join(dir, "*.csv"))
	for b.Loop() {
		_, err := source.Partitions(b.Context())
		must(b, err)
	}
}
