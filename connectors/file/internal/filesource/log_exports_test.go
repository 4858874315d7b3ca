package filesource

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// replace gives a name a new file, as a program does that writes to a temporary name first.
func (f scriptedFolder) replace(name, text string) {
	f.Helper()
	f.add(".new", text)
	f.rename(".new", name)
}

// readOn lets a partition read all that it can, without a commit.
func (f scriptedFolder) readOn(name string) *simulatedPartition {
	f.list()
	p := f.partitions[name]
	for f.step(p, false, false) {
	}

	return p
}

func (f scriptedFolder) expectWarning(text string) {
	f.Helper()
	if got := strings.Join(f.warnings(), "\n"); !strings.Contains(got, text) {
		f.Errorf("the warnings lack %q: %q", text, got)
	}
}

func TestAnUnmatchedFileIsAGapUnlessExportsBeginAlike(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		older, newer, next string
		want               int64
	}{
		"no file begins alike":         {"other\n", "another\n", "new\n", -1},
		"it begins like the old file":  {"other\n", snapshot(20, 10), "new\n", 21},
		"another one begins like that": {snapshot(20, 10), "another\n", "new\n", 21},
		"it begins like the new file":  {"other\n", "new\n" + snapshot(10, 8), "new\n" + snapshot(10, 99), 31},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "stock.csv")
			f.add("stock-2027-01-04.csv", c.older)
			f.add("stock.csv", snapshot(20, 99))
			f.expect(map[string]int64{"stock.csv": 20})

			f.add("stock-2027-01-05.csv", c.newer)
			f.replace("stock.csv", c.next)
			if f.expect(map[string]int64{"stock.csv": c.want}); c.want > 0 {
				f.expectWarning("stock-2027-01-05.csv may be a rotated file")
			}
		})
	}
}

func TestACopyReadsTheFileThatReplacesAnEmptyOne(t *testing.T) {
	t.Parallel()
	for onReplace, want := range map[string]int64{"warn": 1, "fail": -1} {
		f := newExportFolder(t, "*.csv")
		f.source.Spec.ExitOnEmpty, f.source.Config.OnReplace = true, onReplace
		f.add("stock.csv", "")
		f.expect(map[string]int64{})

		f.replace("stock.csv", "a\n")
		if f.expect(map[string]int64{"stock.csv": want}); want > 0 {
			f.expectWarning("was replaced")
		}
	}
}

func TestANumberedExportMayBeReplacedBesideAPlainOne(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv*")
	f.add("stock.csv", "a\n")
	f.add("stock.1.csv", "b\n")
	f.add("stock.2.csv.gz", string(gzipped([]byte("d\n"))))
	f.expect(map[string]int64{"stock.csv": 1, "stock.1.csv": 1, "stock.2.csv.gz": 1})

	want := map[string]int64{"stock.csv": 1, "stock.1.csv": 2, "stock.2.csv.gz": -1} // it may be an old file, compressed
	if at, _ := parseLogPosition(f.partitions["stock.csv"].record); at.Log.Born == 0 {
		want["stock.1.csv"] = -1 // nothing shows that the file is new
	}

	f.replace("stock.1.csv", "c\n")
	f.replace("stock.2.csv.gz", string(gzipped([]byte("e\n"))))
	f.expect(want)
}

func TestALaterExportDoesNotWaitForANameThatHasGone(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.remove("stock.csv")
	f.settle() // it retires

	f.add("stock-2027-01-04.csv.gz", string(gzipped([]byte("a\n"))))
	f.add("stock-2027-01-05.csv", "b\n")
	f.expect(map[string]int64{"stock.csv": 1, "stock-2027-01-05.csv": 1})

	f.add("stock.csv", "c\n")
	f.expect(map[string]int64{"stock.csv": 2, "stock-2027-01-05.csv": 1})
}

func TestALogWaitsForAnExportThatMayHaveBegunItsSecondFile(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.add("stock-2027-01-05.csv", "b\n")
	f.expect(map[string]int64{"stock.csv": 1, "stock-2027-01-05.csv": 1})

	f.source.commitTime = time.Hour
	f.replace("stock-2027-01-05.csv", "a\nc\n")
	export := f.readOn("stock-2027-01-05.csv")
	f.replace("stock.csv", "d\n")
	f.readOn("stock.csv")
	f.commit(export)
	f.expect(map[string]int64{"stock.csv": 2, "stock-2027-01-05.csv": 3})
}

func TestALogDoesNotLeaveACompressedFileThatIsCutOff(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "stock.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})

	rest := string(gzipped([]byte("c\n")))
	f.add("stock-1.csv.gz", string(gzipped([]byte("a\nb\n")))+rest[:5])
	f.replace("stock.csv", "d\n")
	f.expect(map[string]int64{"stock.csv": -1})

	f.add("stock-1.csv.gz", rest[5:])
	f.expect(map[string]int64{"stock.csv": 4})
}

func TestAFileThatIsOverwrittenWhileItIsReadGivesOnlyWholeRows(t *testing.T) {
	t.Parallel()
	rows := func(row string, count int) string { return snapshot(5, 99) + strings.Repeat(row+"\n", count) }
	for name, c := range map[string]struct{ format, next string }{
		"lines of another length": {"raw", rows("new,newer,newest", 100)},
		"rows of another length":  {"csv", rows("new,newer,newest", 100)},
		"rows of the same length": {"csv", rows("new,new,new", 100)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newExportFolder(t, "*.csv")
			f.source.Config.Format, f.source.Config.CSV.Header, f.source.Spec.BatchSize = c.format, true, 10
			f.add("stock.csv", rows("old,old,old", 8)+"old,o")
			f.list()
			p := f.partitions["stock.csv"]
			for len(p.pending) == 0 && f.step(p, false, false) {
			}

			must(t, os.WriteFile(filepath.Join(f.dir, "stock.csv"), []byte(c.next), 0o600))
			f.readOn("stock.csv")
			for _, row := range p.pending {
				f.arrived[row]++
			}

			for row := range f.arrived {
				if !strings.Contains(row, "xxx") && strings.Count(row, "old") != 3 && strings.Count(row, "new") != 3 {
					t.Errorf("%q has arrived", row)
				}
			}
		})
	}
}

func TestALogStaysInARotatedFileUntilTheNextOneHasARecord(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", "a\n")
	f.readOn("app.log")
	f.rename("app.log", "app.log.1")
	f.add("app.log", "half")
	f.readOn("app.log")

	f.add("app.log.1", "late\n")
	f.add("app.log", " a line\n")
	f.readOn("app.log")
	f.expect(map[string]int64{"app.log": 3})
}

func TestDeletingTheArchiveOfAFinishedExportIsNoGap(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv*")
	f.add("part-1.csv", "a\n")
	f.expect(map[string]int64{"part-1.csv": 1})
	f.add("part-1.csv.gz", string(gzipped([]byte("a\n"))))
	f.remove("part-1.csv")
	f.expect(map[string]int64{"part-1.csv": 1})

	f.remove("part-1.csv.gz")
	f.expect(map[string]int64{"part-1.csv": 1})
}

func TestACopyWaitsForAnExportThatHasBegunTheSameFile(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.source.Spec.ExitOnEmpty = true
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})

	f.add("stock-2027-01-05.csv", "a\nb\n")
	export := f.readOn("stock-2027-01-05.csv")
	f.replace("stock.csv", "c\n")

	// The export commits when the log has asked for it a few times.
	f.source.commitTime, f.source.rivalPoll = time.Hour, time.Microsecond
	listings := 0
	f.source.listings.readNames = func(dir string) ([]string, error) {
		if listings++; listings == 20 {
			f.commit(export)
		}

		return readDirectory(dir)
	}

	if log := f.readOn("stock.csv"); !slices.Equal(log.pending, []string{"c"}) {
		t.Errorf("the log has read %q", log.pending)
	}
}

func TestDeletingAFileThatTheLogHasReadIsNoGap(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.add("stock-1.csv", "")
	f.source.Spec.ExitOnEmpty = true
	f.expect(map[string]int64{"stock.csv": 1})

	f.add("stock-1.csv", "a\nb\n")
	f.replace("stock.csv", "c\n")
	f.expect(map[string]int64{"stock.csv": 3})
	f.remove("stock-1.csv")
	f.expect(map[string]int64{"stock.csv": 3})
}

func TestACopyOfTheNextFileIsAGapAlsoWhileTheLogIsEmpty(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", "a\n")
	f.readOn("app.log")

	f.remove("app.log")
	f.add("app-20270101.log", "b\n")
	f.add("app.log", "")
	if p := f.readOn("app.log"); !errors.Is(p.err, connectors.ErrGap) {
		t.Error(p.err)
	}
}

func TestAnExportIsReadBesideALogThatWasWrittenAgainAndLonger(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})

	record := &f.partitions["stock.csv"].record
	born := regexp.MustCompile(`"born":\d+`)
	record.Position.Token = born.ReplaceAll(record.Position.Token, []byte(`"born":1`)) // a new file has got the inode

	f.add("stock.3.csv", "a\nb\n")
	f.add("stock.csv", "c\n")
	if p := f.readOn("stock.3.csv"); len(p.pending) != 2 {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestTheRestOfARenamedExportArrivesOnce(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock-2027-01-01.csv", "a\n")
	f.expect(map[string]int64{"stock-2027-01-01.csv": 1})

	f.rename("stock-2027-01-01.csv", "stock-2027-01-02.csv")
	f.add("stock-2027-01-02.csv", "b\n")
	f.expect(map[string]int64{"stock-2027-01-01.csv": 1, "stock-2027-01-02.csv": 2})
}

func TestACompressedFileThatIsReplacedBeforeItIsCompleteIsAGap(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.gz")
	f.add("stock.csv.gz", string(gzipped([]byte("a\nhalf")))+"\x1f\x8b")
	f.readOn("stock.csv.gz")

	f.replace("stock.csv.gz", string(gzipped([]byte("b\n"))))
	if f.expect(map[string]int64{"stock.csv.gz": -1}); f.arrived["half"] > 0 {
		t.Error(f.arrived)
	}
}

func TestACompressedFileStaysAwakeUntilItsEndIsRead(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.gz")
	var text strings.Builder
	for range 100 {
		fmt.Fprintln(&text, f.random.Int64())
	}

	packed := string(gzipped([]byte(text.String())))
	f.add("stock.csv.gz", packed[:len(packed)-30])
	p := f.readOn("stock.csv.gz")

	f.add("stock.csv.gz", packed[len(packed)-30:])
	if f.readOn("stock.csv.gz"); len(p.pending) < 100 && !p.reader.(idle.Reader).IdleState().IsBusy {
		t.Errorf("it may sleep after %d lines", len(p.pending))
	}
}

func TestABlankLineBeginsTheNextFile(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", "a\n")
	f.readOn("app.log")

	f.rename("app.log", "app.log.1")
	f.add("app.log", "\n")
	f.expect(map[string]int64{"app.log": 2})
}

func TestDeletingTheCopyOfAFinishedFileIsNoGap(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.remove("stock.csv")
	f.add("stock-2027-01-05.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})

	f.remove("stock-2027-01-05.csv")
	f.expect(map[string]int64{"stock.csv": 1})
}

func TestAnExportThatIsWrittenAfterTheLogWasReplacedIsNotItsCopy(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.add("stock-2027-01-05.csv", "")
	f.replace("stock.csv", "half")
	f.readOn("stock.csv")

	f.add("stock-2027-01-05.csv", "a\nb\n")
	if p := f.readOn("stock-2027-01-05.csv"); !slices.Equal(p.pending, []string{"b"}) {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestACompressedFileThatAnotherPartitionHasFinishedMayGrow(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv*")
	f.add("stock.csv", "x\n")
	f.add("stock-1.csv", "a\nb\nc\nd\n")
	f.list()
	f.step(f.partitions["stock-1.csv"], false, false) // only the claim
	f.killAll()
	f.add("stock-1.csv.gz", string(gzipped([]byte(f.read("stock-1.csv")))))
	f.remove("stock-1.csv")
	f.step(f.partitions["stock-1.csv"], true, false)
	f.commit(f.readOn("stock-1.csv"))
	f.expect(map[string]int64{"stock.csv": 1, "stock-1.csv": 4})

	f.add("stock-1.csv.gz", string(gzipped([]byte("e\n"))))
	f.expect(map[string]int64{"stock.csv": 1, "stock-1.csv": 4, "stock-1.csv.gz": 1})
}

func TestAnEmptyLogThatIsCopiedWhileItIsOpenedGetsAWarning(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "app.log")
	f.add("app.log", "")
	f.list()
	p := f.partitions["app.log"]
	f.step(p, false, false) // only the claim
	f.killAll()

	f.source.listings.readNames = func(dir string) ([]string, error) {
		names, err := readDirectory(dir)
		f.source.listings.readNames = nil
		f.add("app.log", "a\n")
		f.add("app.1.log", "a\n")
		f.empty("app.log")
		return names, err
	}

	f.expect(map[string]int64{})
	f.expectWarning("app.1.log may be a rotated copy")
}

func TestALongerCopyIsReadWhileTheLogIsEmpty(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", "a\n")
	f.commit(f.readOn("stock.csv"))

	f.add("stock.2.csv", "a\nb\n")
	f.replace("stock.csv", "")
	if p := f.readOn("stock.csv"); !slices.Equal(p.pending, []string{"b"}) {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestAFinishedFileIsNoGapAfterOneWithAnOldTime(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "stock.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.rename("stock.csv", "stock-1.csv")
	f.add("stock.csv", "b\n")
	must(t, os.Chtimes(filepath.Join(f.dir, "stock.csv"), time.Time{}, time.Unix(1e9, 0)))
	f.expect(map[string]int64{"stock.csv": 2})

	f.replace("stock.csv", "c\n")
	f.expect(map[string]int64{"stock.csv": 3})
}
