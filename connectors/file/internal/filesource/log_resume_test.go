package filesource

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// scriptedFolder is a history whose files a test changes by hand.
type scriptedFolder struct{ *history }

func newScriptedFolder(t *testing.T, pattern string) scriptedFolder {
	h := newHistory(t, 0)
	h.loggers[0].closeFile()
	must(t, os.Remove(h.loggers[0].live))
	h.loggers, h.source = h.loggers[:1], newSource(t, filepath.Join(h.dir, pattern))
	h.source.QuietPeriod, h.source.listings.maxRest, h.source.commitTime = 0, 0, 0
	return scriptedFolder{h}
}

func (f scriptedFolder) add(name, text string) {
	f.Helper()
	out, err := os.OpenFile(filepath.Join(f.dir, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(f, err)
	_, err = out.WriteString(text)
	must(f, errors.Join(err, out.Close()))
	f.awaitTick()
}

func (f scriptedFolder) rename(from, to string) {
	f.Helper()
	must(f, os.Rename(filepath.Join(f.dir, from), filepath.Join(f.dir, to)))
	f.awaitTick()
}

func (f scriptedFolder) remove(name string) {
	f.Helper()
	must(f, os.Remove(filepath.Join(f.dir, name)))
}

// expect runs the node and stops it. It wants the numbers of records of partitions, or -1 for a gap.
func (f scriptedFolder) expect(want map[string]int64) {
	f.Helper()
	f.settle()
	f.killAll()
	if release := f.source.keeper.release; release != nil {
		release()
	}

	for id, p := range f.partitions {
		got, _ := p.record.Position.Number()
		if errors.Is(p.err, connectors.ErrGap) {
			got = -1
		}

		if got != want[id] {
			f.Fatalf("%s is at record %d, want %d (%v)", id, got, want[id], p.err)
		}
	}
}

func TestWhatFollowsAFinishedFileThatHasGone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(f scriptedFolder)
		want   int64
	}{
		"nothing":                   {func(f scriptedFolder) { f.remove("a.csv") }, 2},
		"an empty file":             {func(f scriptedFolder) { f.remove("a.csv"); f.add("a.csv", "") }, 2},
		"another file":              {func(f scriptedFolder) { f.add("new", "3\n"); f.rename("new", "a.csv") }, 3},
		"a marker and another file": {func(f scriptedFolder) { f.rename("a.csv", "a.csv.done"); f.add("a.csv.ok", "x"); f.add("a.csv", "3\n") }, 3},
		"a longer copy":             {func(f scriptedFolder) { f.add("new", "1\n2\n3\n"); f.rename("new", "a.csv") }, -1},
		"new content": {func(f scriptedFolder) {
			must(f, os.Truncate(filepath.Join(f.dir, "a.csv"), 0))
			f.add("a.csv", "3\n4\n5\n")
		}, -1},
		"its rest under another name": {func(f scriptedFolder) {
			f.add("a.csv", "3\n")
			f.rename("a.csv", "a.old")
			f.add("a.csv", "4\n")
		}, -1},
		"an archive that can't be read": {func(f scriptedFolder) { f.add("a.csv.1.xz", "?"); f.add("new", "4\n"); f.rename("new", "a.csv") }, -1},
		"a later rotated file":          {func(f scriptedFolder) { f.add("a.csv.1", "3\n"); f.add("new", "4\n"); f.rename("new", "a.csv") }, -1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newScriptedFolder(t, "*.csv")
			f.add("a.csv", "1\n2\n")
			f.expect(map[string]int64{"a.csv": 2})
			c.change(f)
			f.expect(map[string]int64{"a.csv": c.want})
		})
	}
}

func TestAnUnfinishedFileThatHasGoneIsAGap(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.csv")
	f.add("a.csv", "1\n2")
	f.expect(map[string]int64{"a.csv": 1})
	f.add("new", "3\n")
	f.remove("a.csv")
	f.expect(map[string]int64{"a.csv": -1})
	f.rename("new", "a.csv")
	f.expect(map[string]int64{"a.csv": -1})
}

func TestFilesWithNumbersBesideALogAreReadOnTheirOwn(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.log")
	f.add("app.log", "a\n")
	f.add("app-2026-12-31.log", "b\n")
	f.add("app-1.log", "c\n")
	want := map[string]int64{"app.log": 1, "app-2026-12-31.log": 1, "app-1.log": 1}
	f.expect(want)

	f.rename("app.log", "app-2027-01-01.log")
	f.add("app.log", "d\n")
	f.add("app-1.log", "e\n")
	want["app.log"], want["app-1.log"] = 2, 2
	f.expect(want)

	dir, err := os.Open(f.dir)
	must(t, err)
	defer dir.Close()
	if birthTime(dir) > 0 { // not all file systems have it
		f.add("app-2027-01-02.log", "it was never app.log\n")
		want["app-2027-01-02.log"] = 1
		f.expect(want)
	}
}

// Older releases have read a rotated file as a partition of its own, and their positions have no member "log".
func TestPartitionsOfOlderReleasesKeepTheirFiles(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.log")
	f.add("app.2027-01-01.log", "a\n")
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 1, "app.2027-01-01.log": 1})
	for _, p := range f.partitions {
		at, err := records.ParsePosition(p.record.Position)
		must(t, err)
		p.record.Position = at.Encode()
	}

	f.add("app.2027-01-01.log", "c\n")
	f.add("app.log", "d\n")
	f.rename("app.log", "app.2027-01-02.log")
	f.add("app.log", "e\n")
	f.expect(map[string]int64{"app.log": 3, "app.2027-01-01.log": 2})
}

func TestAFileThatMayBeALogsCopyWaitsForAWhile(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.csv")
	f.add("orders.csv", "1\n")
	f.expect(map[string]int64{"orders.csv": 1})
	f.add("orders-2027-01-01.csv", "1\n")
	f.settle()
	if state := f.partitions["orders-2027-01-01.csv"].reader.(idle.Reader).IdleState(); !state.IsBusy || !strings.Contains(state.Waits, "orders.csv") {
		t.Fatalf("%+v", state)
	}

	clear(f.arrived)
	f.source.patience = 0
	f.expect(map[string]int64{"orders.csv": 1, "orders-2027-01-01.csv": 1})
}

func FuzzParseRotated(f *testing.F) {
	for _, name := range []string{"app.log.1", "app-1.2.log.gz", "a.2027-01-01.log12.tmp", "0.log.20270101-100000.gz", ".1", "-1.log", "a.1.", "a-2027-01T1.2"} {
		f.Add(name)
	}

	f.Fuzz(func(t *testing.T, file string) {
		names := parseRotated(file)
		for _, name := range names {
			if name.splitIndex(); name.stem == "" || !strings.HasPrefix(file, name.stem+name.label+name.ext) {
				t.Errorf("%q is taken for %+v", file, name)
			}
		}

		// The listing leaves such a file to its log.
		if log := logName(file); log != "" && !slices.ContainsFunc(names, func(name rotatedName) bool { return name.log() == log && name.shape == "" }) {
			t.Errorf("%q isn't among the files of %q: %+v", file, log, names)
		}
	})
}
