package filesource

import (
	"strings"
	"testing"
)

// These are the limits under "What can go wrong" in docs/guides/logs.md. The random histories leave them out or
// excuse them. In each, lines are skipped without a gap or a warning.
func TestLinesThatALogSkipsInSilence(t *testing.T) {
	t.Parallel()
	const skipped = "skipped"

	// other has the first 4 KiB and the line lengths of a snapshot, but a later line differs.
	other := func(lines int) string {
		return snapshot(6, 99) + skipped + snapshot(lines, 99)[len(snapshot(6, 99))+len(skipped):]
	}

	for name, c := range map[string]struct {
		change func(f scriptedFolder)
		want   map[string]int64
	}{
		"overwritten in place with the same head": {func(f scriptedFolder) {
			f.empty("stock.csv")
			f.add("stock.csv", other(12))
		}, map[string]int64{"stock.csv": 12}},
		"a shorter export beside an emptied file": {func(f scriptedFolder) {
			f.add("stock-1.csv", other(10))
			f.add("stock.csv", "after the export\n")
			f.step(f.partitions["stock.csv"], true, false)
			f.step(f.partitions["stock.csv"], true, false)
			f.empty("stock.csv")
			f.add("stock.csv", "new\n")
		}, map[string]int64{"stock.csv": 12}},
		"an export with the head of a position without a checksum": {func(f scriptedFolder) {
			f.forgetSum("stock.csv")
			f.add("stock-1.csv", other(12))
			f.replace("stock.csv", "new\n")
		}, map[string]int64{"stock.csv": 13}},
		"written between the copy and the truncation": {func(f scriptedFolder) {
			f.add("stock.csv.1", f.read("stock.csv"))
			f.add("stock.csv", skipped+"\n")
			f.empty("stock.csv")
			f.add("stock.csv", "new\n")
		}, map[string]int64{"stock.csv": 11}},
		"written and deleted while the node is down": {func(f scriptedFolder) {
			f.add("stock.csv", skipped+"\n")
			f.remove("stock.csv")
		}, map[string]int64{"stock.csv": 10}},
		"written to a rotated file after the next one has lines": {func(f scriptedFolder) {
			f.rename("stock.csv", "stock.csv.1")
			f.add("stock.csv", "new\n")
			f.expect(map[string]int64{"stock.csv": 11})
			f.add("stock.csv.1", skipped+"\n")
		}, map[string]int64{"stock.csv": 11}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "*.csv")
			f.add("stock.csv", snapshot(10, 99))
			f.expect(map[string]int64{"stock.csv": 10})

			c.change(f)
			if f.expect(c.want); len(f.warnings()) > 0 {
				t.Errorf("warnings: %q", f.warnings())
			}

			for line := range f.arrived {
				if strings.HasPrefix(line, skipped) {
					t.Error("the line has arrived, so the guide and the judges may be stricter")
				}
			}
		})
	}
}

// The export looks like the copy of the next truncation, which never comes. The log has loaded its line once.
func TestAnExportThatBeginsATruncatedLogIsLeftToIt(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.add("stock-1.csv", "a\n")
	f.empty("stock.csv")
	f.add("stock.csv", "b\nc\n")
	f.expect(map[string]int64{"stock.csv": 3})

	f.add("stock-2.csv", "b\n")
	f.expect(map[string]int64{"stock.csv": 3})
}

func TestANewRouteTakesTheHoleOfATruncatedLogForText(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", "\x00\x00a\n")
	if p := f.readOn("app.log"); strings.Join(p.pending, " ") != "\x00\x00a" {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestARetiredLogNoticesARotatedFileWhenItsNameReturns(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.log")
	f.add("app.log", "a\n")
	f.expect(map[string]int64{"app.log": 1})
	f.remove("app.log")
	f.settle() // it retires

	f.add("app.log.1", "b\n")
	if f.settle(); f.arrived["b"] > 0 || f.partitions["app.log"].err != nil {
		t.Error("the file was noticed at once, so the loggers need not bring the name back")
	}

	f.add("app.log", "c\n")
	f.expect(map[string]int64{"app.log": -1})
}

// The judges accept these gaps, although no line need be lost.
func TestGapsThatOnlyDoubtCauses(t *testing.T) {
	t.Parallel()
	for says, c := range map[string]struct {
		partition string
		history   func(f scriptedFolder)
	}{
		"was written to after the position": {"app.log", func(f scriptedFolder) {
			f.add("app.log", "a\n")
			f.expect(map[string]int64{"app.log": 1})
			f.add("app.log.1", "b\n")
			f.replace("app.log", "c\n")
		}},
		"was renamed by a rotation before its first run": {"app-1.log.gz", func(f scriptedFolder) {
			f.add("app-1.log.gz", string(gzipped([]byte("a\n"))))
			f.add("app.log", "b\n")
			f.expect(map[string]int64{"app.log": 1, "app-1.log.gz": 1})
			f.replace("app-1.log.gz", string(gzipped([]byte("c\n"))))
		}},
		"was deleted before it was read": {"app.log", func(f scriptedFolder) {
			f.add("app.log", "")
			f.list()
			f.remove("app.log")
		}},
	} {
		t.Run(says, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "*.log*")
			c.history(f)
			f.settle()
			if err := f.partitions[c.partition].err; err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%s has ended with %v", c.partition, err)
			}
		})
	}
}

func TestAnEmptyMountIsAGapUntilItsFilesReturn(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "logs/*.log")
	f.add("logs/app.log", "a\nb")
	f.expect(map[string]int64{"app.log": 1})

	f.toggleMount()
	f.expect(map[string]int64{"app.log": -1})

	f.toggleMount()
	f.add("logs/app.log", "\n")
	f.expect(map[string]int64{"app.log": 2})
}
