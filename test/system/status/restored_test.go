//go:build servers

package status

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// After a restore of the store, the file has records after the position. The input may no longer have them.
func TestAnAppendedFileIsCutUnlessItsInputHasAGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		path := filepath.Join(w.t.TempDir(), "out")
		read := func() string {
			text, err := os.ReadFile(path)
			w.must(err)
			return string(text)
		}

		w.start("a")
		w.applyRoute("r", fmt.Sprintf("input: {topic: {}}, output: {file: {path: %q, format: raw}}", path))
		w.produce(3)
		w.pass(20 * time.Second)
		w.kill("a")

		committed := read()
		w.must(os.WriteFile(path, []byte(committed+"later\n"), 0o600))
		w.fault.Store(&fault{"open input", connectors.ClassGap, "the records have expired"})
		w.start("a")
		w.pass(30 * time.Second)
		if got, trouble := read(), w.route("a").Trouble; committed == "" || got != committed+"later\n" || trouble == nil || !trouble.Stopped {
			w.t.Errorf("at the gap, the file has %q; trouble: %+v", got, trouble)
		}

		// The route may get another output before this input answers, and then write the same records there.
		w.fault.Store(&fault{"open input", connectors.ClassConnection, "refused"})
		w.pass(2 * time.Minute)
		if got := read(); got != committed {
			w.t.Errorf("the file has %q, want %q", got, committed)
		}

		if saved := savedEnds(w, path); len(saved) > 0 {
			w.t.Errorf("saved %q, which was never committed", saved)
		}
	})
}

// A queue or a drop folder reports no gap, and can't send its records again.
func TestARestoredStoreCostsNoCommittedLineOfAnAppendedFile(t *testing.T) {
	inFolder(t, func(f *folder) {
		path, restore := startAppending(f)
		f.append(0, "4\n5\n")
		f.pass(20 * time.Second)
		f.kill("a")

		f.must(os.Truncate(f.path(0), 6))
		restore()
		f.pass(time.Minute)
		f.start("a")
		f.pass(time.Minute)

		got, _ := os.ReadFile(path)
		if saved := savedEnds(f.world, path); string(got) != "1\n2\n3\n" || !slices.Equal(saved, []string{"4\n5\n"}) {
			f.t.Errorf("the file has %q, and %q was saved", got, saved)
		}
	})
}

func savedEnds(w *world, path string) (ends []string) {
	names, err := filepath.Glob(filepath.Join(filepath.Dir(path), ".out.mqb.cut-*"))
	w.must(err)
	for _, name := range names {
		text, err := os.ReadFile(name)
		w.must(err)
		ends = append(ends, string(text))
	}

	return ends
}

// An operator moves a restored position to where the file ends. After a crash, the input sends the uncommitted lines again.
func TestASetPositionKeepsOnlyTheCommittedLinesOfAnAppendedFile(t *testing.T) {
	for name, test := range map[string]struct {
		isRestored      bool
		position, saved string
	}{
		"after a restore": {isRestored: true, position: "5"},
		"after a crash":   {position: "3", saved: "4\n5\n"},
	} {
		t.Run(name, func(t *testing.T) {
			inFolder(t, func(f *folder) {
				path, restore := startAppending(f)
				partition := f.leases("a")[0].Partition
				if test.isRestored {
					f.append(0, "4\n5\n")
					f.pass(20 * time.Second)
					f.kill("a")
					restore()
				} else {
					f.kill("a")
					f.append(0, "4\n5\n")
					f.must(os.WriteFile(path, []byte("1\n2\n3\n4\n5\n"), 0o600))
				}

				f.append(0, "6\n")
				f.pass(time.Minute)
				_, _, err := f.catalog.SetPosition(f.t.Context(), "r", partition, test.position, false)
				f.must(err)
				f.start("a")
				f.pass(time.Minute)

				got, _ := os.ReadFile(path)
				if saved := savedEnds(f.world, path); string(got) != "1\n2\n3\n4\n5\n6\n" || strings.Join(saved, "") != test.saved {
					f.t.Errorf("the file has %q, and %q was saved", got, saved)
				}
			})
		})
	}
}

// startAppending lets node a copy three lines into a file. restore returns the store to that moment.
func startAppending(f *folder) (path string, restore func()) {
	path, store, backup := filepath.Join(f.t.TempDir(), "out"), f.t.TempDir(), f.t.TempDir()
	f.start("a")
	f.append(0, "1\n2\n3\n")
	f.applyRoute("r", fmt.Sprintf("checkpoint_store: %q, input: {file: {path: %q, format: raw}}, output: {file: {path: %q, format: raw}}", "file://"+store, f.path(0), path))
	f.pass(20 * time.Second)
	f.must(os.CopyFS(backup, os.DirFS(store)))

	return path, func() {
		f.must(os.RemoveAll(store))
		f.must(os.Rename(backup, store))
	}
}
