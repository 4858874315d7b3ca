package filesource

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/records"
)

// snapshot returns lines that differ from those of other snapshots only from a line on.
func snapshot(lines, changedFrom int) string {
	var text strings.Builder
	for i := range lines {
		fmt.Fprintf(&text, "%d,%v,%s\n", i, i >= changedFrom, strings.Repeat("x", 1000))
	}

	return text.String()
}

func (f scriptedFolder) read(name string) string {
	text, err := os.ReadFile(filepath.Join(f.dir, name))
	must(f, err)
	return string(text)
}

func (f scriptedFolder) empty(name string) {
	must(f, os.Truncate(filepath.Join(f.dir, name), 0))
	f.awaitTick()
}

func (f scriptedFolder) warnings() (all []string) {
	for _, p := range f.partitions {
		all = append(all, p.warnings...)
	}

	return all
}

func newExportFolder(t *testing.T, pattern string) scriptedFolder {
	f := newScriptedFolder(t, pattern)
	f.mayRepeat, f.source.patience = true, 0
	return f
}

func TestOnlyProvenTextOfAnotherFileIsSkipped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, second, text string
		want                int64
	}{
		"other values after the head": {"stock.csv", "stock-2027-01-05.csv", snapshot(20, 10), 20},
		"fewer rows":                  {"stock.csv", "stock-2027-01-05.csv", snapshot(10, 99), 10},
		"more rows, with proof":       {"stock.csv", "stock-2027-01-05.csv", snapshot(30, 99), 10},
		"the same rows, with proof":   {"stock.csv", "stock-1.csv", snapshot(20, 99), 0},
		"compressed":                  {"stock.csv", "stock-1.csv.gz", string(gzipped([]byte(snapshot(20, 10)))), 20},
		"compressed, with proof":      {"stock.csv", "stock-1.csv.gz", string(gzipped([]byte(snapshot(30, 99)))), 10},
		"the next part":               {"part-1.csv", "part-2.csv", snapshot(20, 10), 20},
		"the next part, compressed":   {"part-1.csv", "part-2.csv.gz", string(gzipped([]byte(snapshot(30, 99)))), 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "*.csv*")
			f.add(c.first, snapshot(20, 99))
			f.expect(map[string]int64{c.first: 20})
			f.remove(c.first) // the next file usually gets its inode
			f.add(c.second, c.text)
			f.expect(map[string]int64{c.first: 20, c.second: c.want})
		})
	}
}

func TestAnExportWithTheShapeOfRotatedFilesIsRead(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(20, 99))
	f.expect(map[string]int64{"stock.csv": 20})
	f.add("stock-2027-01-04.csv", f.read("stock.csv"))
	f.empty("stock.csv")
	f.add("stock.csv", "new\n")
	f.expect(map[string]int64{"stock.csv": 21})

	f.add("stock-2027-01-05.csv", snapshot(20, 10))
	f.expect(map[string]int64{"stock.csv": 21, "stock-2027-01-05.csv": 20})
}

func TestLinesThatReachAFinishedRotatedFileArrive(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.log")
	f.add("app.log", "a\n")
	f.expect(map[string]int64{"app.log": 1})
	f.rename("app.log", "app-1.log")
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 2})

	f.add("app-1.log", "late\n")
	f.expect(map[string]int64{"app.log": 2, "app-1.log": 1})
	f.rename("app-1.log", "app-2.log")
	f.expect(map[string]int64{"app.log": 2, "app-1.log": 1})
}

func TestACompressedFileWithTheHeadOfTheLogIsNotItsCopy(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", snapshot(10, 5))
	f.expect(map[string]int64{"app.log": 10})
	f.rename("app.log", "app.log.2")
	f.add("app.log.1.gz", string(gzipped([]byte(snapshot(10, 6)))))
	f.add("app.log", snapshot(10, 7))
	f.expect(map[string]int64{"app.log": 30})
}

func TestANewFileWithTheInodeAndTheHeadIsAGap(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(20, 99))
	f.expect(map[string]int64{"stock.csv": 20})
	f.remove("stock.csv")
	f.add("stock.csv", snapshot(10, 99)+strings.Replace(snapshot(20, 99)[len(snapshot(10, 99)):], "x", "y", 1))

	file, err := os.Open(filepath.Join(f.dir, "stock.csv"))
	must(t, err)
	defer file.Close()

	want := int64(-1)
	if id, _ := parseLogPosition(f.partitions["stock.csv"].record); birthTime(file) == 0 && f.source.isSame(file, id.id) {
		want = 20 // nothing tells the files apart
	}

	f.expect(map[string]int64{"stock.csv": want})
}

func TestACopyThatEndsBeforeThePositionIsFinished(t *testing.T) {
	t.Parallel()
	for _, copied := range []string{"app.log.1", "app.1.log"} {
		f := newScriptedFolder(t, "*.log")
		f.source.patience = 0
		f.add("app.log", snapshot(10, 99))
		f.expect(map[string]int64{"app.log": 10})

		f.add(copied, f.read("app.log"))
		f.add("app.log", "after the copy\n")
		f.step(f.partitions["app.log"], true, false)
		f.step(f.partitions["app.log"], true, false)
		f.empty("app.log")
		f.add("app.log", "new\n")
		f.expect(map[string]int64{"app.log": 12})
	}
}

// The emptied log has its inode and its first 4 KiB, as after each copytruncate of a file with a wide header.
func TestTheCopyOfALogThatBeginsAlikeIsReadOnce(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.csv")
	f.mayRepeat = true
	f.add("stock.csv", snapshot(20, 99))
	f.expect(map[string]int64{"stock.csv": 20})

	f.add("stock-1.csv", snapshot(25, 99))
	f.empty("stock.csv")
	f.add("stock.csv", snapshot(10, 99))
	f.list()
	log, rotated := f.partitions["stock.csv"], f.partitions["stock-1.csv"]
	log.sleepsAt = ""
	for _, p := range []*simulatedPartition{log, log, rotated, rotated} {
		f.step(p, p == rotated, false) // the log begins the copy, and doesn't commit yet
	}

	f.expect(map[string]int64{"stock.csv": 35})
}

func TestAReplacedFileGetsAWarningOrAGap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		away       func(f scriptedFolder)
		isRotation bool
	}{
		"edited":           {func(scriptedFolder) {}, false},
		"with a backup":    {func(f scriptedFolder) { f.rename("a.csv", "a.csv.bak") }, false},
		"rotated":          {func(f scriptedFolder) { f.rename("a.csv", "a.csv.1") }, true},
		"moved elsewhere":  {func(f scriptedFolder) { f.rename("a.csv", "logs/a.csv") }, true},
		"rotated as a zip": {func(f scriptedFolder) { f.add("a.csv.1.zip", "?") }, true},
	} {
		for _, onReplace := range []string{"", "fail"} {
			t.Run(name+" "+onReplace, func(t *testing.T) {
				t.Parallel()
				f := newExportFolder(t, "*.csv")
				f.source.Config.OnReplace = onReplace
				f.add("a.csv", "1\n2\n")
				f.readOn("a.csv")

				f.add("new", "one\n2\n")
				c.away(f)
				f.rename("new", "a.csv")

				want, warnings := int64(4), 0
				if !c.isRotation && onReplace == "fail" {
					want = -1
				} else if !c.isRotation {
					warnings = 1
				}

				f.expect(map[string]int64{"a.csv": want})
				if got := f.warnings(); len(got) != warnings || warnings > 0 && !strings.Contains(got[0], "was replaced") {
					t.Errorf("warnings: %q", got)
				}
			})
		}
	}
}

func TestANewRouteOnAnEmptyLogReadsWhatIsRotatedLater(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.log")
	f.add("app.log.1", "from before\n")
	f.add("app.log", "")
	f.list()
	f.step(f.partitions["app.log"], false, false) // only the claim
	f.killAll()

	f.add("app.log.2.gz", string(gzipped([]byte("from before\n"))))
	f.remove("app.log.1")
	f.add("app.log.1", "a\n") // a copy
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 2})
	if f.arrived["a"] != 1 {
		t.Error(f.arrived)
	}
}

func TestZeroBytesAfterATruncationAreSkipped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		delimiter, encoding, lineEnd string
		keepsZeros                   bool
	}{
		"lines":            {lineEnd: "\n"},
		"windows-1252":     {encoding: "windows-1252", lineEnd: "\n"},
		"a zero delimiter": {delimiter: "0x00", lineEnd: "\x00", keepsZeros: true},
		"UTF-16":           {encoding: "utf-16le", lineEnd: "\x00\n\x00", keepsZeros: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "app.log")
			f.source.Config.Delimiter, f.source.Config.Encoding = c.delimiter, c.encoding
			f.add("app.log", "a"+c.lineEnd)
			f.expect(map[string]int64{"app.log": 1})
			f.add("app.log.1", f.read("app.log"))
			f.empty("app.log")
			f.add("app.log", "\x00\x00\x00\x00b"+c.lineEnd)

			p := f.partitions["app.log"]
			for len(p.pending) == 0 && f.step(p, false, false) {
			}

			if isSkipped := slices.Equal(p.pending, []string{"b"}); isSkipped == c.keepsZeros || len(p.pending) == 0 {
				t.Errorf("%q", p.pending)
			}
		})
	}
}

func TestEachTruncationOfALogWithAHoleIsNoticed(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "app.log")
	f.add("app.log", snapshot(10, 99))
	f.expect(map[string]int64{"app.log": 10})
	for day := 1; day < 4; day++ {
		f.add("app.log", fmt.Sprintln("unread", day))
		text := f.read("app.log")
		f.add(fmt.Sprint("app.log-2027010", day), text)
		f.empty("app.log")
		f.add("app.log", strings.Repeat("\x00", len(text))+fmt.Sprintln("first", day))
		f.expect(map[string]int64{"app.log": int64(10 + 2*day)})
	}
}

func TestAPositionWithoutAChecksumContinuesInACopy(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "*.log")
	f.source.patience = 0
	f.add("app.log", "a\n")
	f.expect(map[string]int64{"app.log": 1})

	f.forgetSum("app.log")
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 2})
	f.add("app.1.log", "a\nb\nc\n")
	f.empty("app.log")
	f.add("app.log", "d\n")
	f.expect(map[string]int64{"app.log": 4})
}

func TestLateLinesDoNotMakeARotatedFileANewOne(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "app.log")
	f.add("app.log", "a\n")
	f.expect(map[string]int64{"app.log": 1})
	f.rename("app.log", "app.log.1")
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 2})

	f.add("app.log.1", "late\n")
	f.rename("app.log.1", "app.log.2")
	f.rename("app.log", "app.log.1")
	f.add("app.log", "c\n")
	f.expect(map[string]int64{"app.log": 4})
}

func TestAHeaderDoesNotSayWhichRotatedFileIsTheFirst(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]map[string]int64{
		"app.csv": {"app.csv": 4},
		"*":       {"app.csv": 1, "app-1.csv.gz": 1, "app-2.csv.gz": 2},
	} {
		f := newScriptedFolder(t, pattern)
		f.source.Config.Format, f.source.Config.CSV.Header, f.source.Spec.ExitOnEmpty = "csv", true, true
		f.add("app.csv", "v\n")
		f.expect(map[string]int64{})

		rotated := map[string]string{"app.csv": "app.csv.%d.gz", "*": "app-%d.csv.gz"}[pattern]
		f.add(fmt.Sprintf(rotated, 2), string(gzipped([]byte("v\n1\n2\n"))))
		f.add(fmt.Sprintf(rotated, 1), string(gzipped([]byte("v\n3\n"))))
		f.add(".new", "v\n4\n")
		f.rename(".new", "app.csv")
		f.expect(want)
	}
}

func TestAnEmptyLogThatAnOlderReleaseHasClaimedIsFoundAfterARotation(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "app.log")
	f.source.Spec.ExitOnEmpty = true
	f.add("app.log", "")
	f.expect(map[string]int64{})

	record := &f.partitions["app.log"].record
	id, err := records.ParseIdentity(record.Source)
	must(t, err)
	record.Source = id.String()

	f.add("app.log", "a\n")
	f.rename("app.log", "app.log.1")
	f.add("app.log", "b\n")
	f.expect(map[string]int64{"app.log": 2})
}

func TestARotatedFileThatIsUnpackedIsNotReadAgain(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "app*")
	f.add("app.log", "a\n")
	f.expect(map[string]int64{"app.log": 1})
	f.add("app-1.log.gz", string(gzipped([]byte("a\n"))))
	f.add(".new", "b\n")
	f.rename(".new", "app.log")
	f.expect(map[string]int64{"app.log": 2})

	f.add("app-1.log", "a\n")
	f.remove("app-1.log.gz")
	f.expect(map[string]int64{"app.log": 2})
}

func TestDatedExportsAreReadAfterTheirLatestNameHasGone(t *testing.T) {
	t.Parallel()
	for name, makeLatest := range map[string]func(from, to string) error{
		"link": os.Symlink,
		"copy": func(_, to string) error { return os.WriteFile(to, []byte("a\n"), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "*.csv")
			f.add("orders-2027-01-10.csv", "a\n")
			want := map[string]int64{"orders-2027-01-10.csv": 1}
			f.expect(want)

			must(t, makeLatest(filepath.Join(f.dir, "orders-2027-01-10.csv"), filepath.Join(f.dir, "orders.csv")))
			want["orders.csv"] = 1
			f.expect(want)
			f.remove("orders.csv")
			f.expect(want)

			f.add("orders-2027-01-11.csv", "b\n")
			want["orders-2027-01-11.csv"] = 1
			f.expect(want)
		})
	}
}

func TestAnExportThatWasReadOnItsOwnIsNoGapInALog(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("orders.csv", "a\n")
	f.expect(map[string]int64{"orders.csv": 1})
	f.rename("orders.csv", "orders-2027-01-10.csv")
	f.add("orders.csv", "b\n")
	f.expect(map[string]int64{"orders.csv": 2})
	f.add("orders-2027-01-12.csv", "c\n")
	f.expect(map[string]int64{"orders.csv": 2, "orders-2027-01-12.csv": 1})

	f.add("new", "d\n")
	f.rename("new", "orders.csv")
	f.expect(map[string]int64{"orders.csv": 3, "orders-2027-01-12.csv": 1})
}

func TestAnOldRotatedFileWithANewTimeIsNotReadAgain(t *testing.T) {
	t.Parallel()
	f := newScriptedFolder(t, "app*")
	f.source.patience = 0
	f.add("app.log", "0\n")
	f.expect(map[string]int64{"app.log": 1})
	for n := range maxFinished + 2 {
		f.rename("app.log", "app-"+day(n)+".log")
		f.add("app.log", fmt.Sprintln(n+1))
		f.expect(map[string]int64{"app.log": int64(n + 2)})
	}

	f.add("app-"+day(0)+".log.gz", string(gzipped([]byte("0\n"))))
	f.remove("app-" + day(0) + ".log")
	f.expect(map[string]int64{"app.log": maxFinished + 3})
}

func TestAnOpenFileThatIsOverwrittenGivesNoHalfLine(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(10, 99))
	p := f.readOn("stock.csv")

	f.empty("stock.csv")
	f.add("stock.csv", snapshot(20, 8))
	if f.step(p, false, false); p.err == nil || !strings.Contains(p.err.Error(), "no record begins") {
		t.Errorf("%v after %d lines", p.err, len(p.pending))
	}
}

func TestAFileThatGetsTheInodeOfAnEmptyOneIsRead(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.source.Spec.ExitOnEmpty = true
	f.add("stock.csv", "")
	f.expect(map[string]int64{})

	record := &f.partitions["stock.csv"].record
	at, err := parseLogPosition(*record)
	must(t, err)
	at.claim.Born-- // the claim is that of an earlier file with this inode
	record.Source = at.claim.encode(at.id)

	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
}
