package filesource

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/records"
)

// forgetSum makes a position look like that of an older release, which has no checksum and no creation time.
func (f scriptedFolder) forgetSum(name string) {
	f.Helper()
	record := &f.partitions[name].record
	at, err := parseLogPosition(*record)
	must(f, err)

	at.Sum, record.Source = records.Checksum{}, at.id.String()
	record.Position = at.Encode()
}

func TestAnOldPositionDoesNotMoveIntoAFileThatReusesItsInode(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(10, 99))
	f.expect(map[string]int64{"stock.csv": 10})
	f.forgetSum("stock.csv")

	f.empty("stock.csv")
	f.add("stock.csv", snapshot(20, 8))
	f.rename("stock.csv", "stock.2.csv")
	f.add("stock.csv", "new\n")
	f.expect(map[string]int64{"stock.csv": 11, "stock.2.csv": 20})
}

func TestAnOldClaimOfAHeaderDoesNotTakeAnotherExport(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv*")
	f.source.Config.Format, f.source.Config.CSV.Header, f.source.Spec.ExitOnEmpty = "csv", true, true
	f.add("stock.csv", "v\n1\n")
	f.add("stock-2.csv", "v\n")
	f.expect(map[string]int64{"stock.csv": 1})
	file, err := os.Open(filepath.Join(f.dir, "stock-2.csv"))
	must(t, err)
	defer file.Close()

	id, err := records.ReadIdentity(file, f.source.Shared, records.HeadBytes)
	must(t, err)
	f.partitions["stock-2.csv"].record.Source = id.String()

	f.add("stock-3.csv.gz", string(gzipped([]byte("v\n2\n"))))
	f.remove("stock-2.csv")
	if p := f.readOn("stock-2.csv"); len(p.pending) > 0 {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestAnOldPositionDoesNotMoveIntoTheMiddleOfARow(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(10, 99))
	f.expect(map[string]int64{"stock.csv": 10})
	f.forgetSum("stock.csv")

	f.add("stock-2.csv", snapshot(20, 8))
	f.replace("stock.csv", "new\n")
	f.expect(map[string]int64{"stock.csv": 11, "stock-2.csv": 20})
}

func TestAnOldPositionIsNotProvenByAWideHeader(t *testing.T) {
	t.Parallel()
	header := strings.Repeat("a", records.HeadBytes) + "\n"
	f := newExportFolder(t, "*.csv*")
	f.source.Config.Format, f.source.Config.CSV.Header = "csv", true
	f.add("stock.csv", header+"1\n")
	f.expect(map[string]int64{"stock.csv": 1})
	f.forgetSum("stock.csv")

	f.remove("stock.csv")
	f.add("stock-2.csv.gz", string(gzipped([]byte(header+"2\n3\n"))))
	f.add("stock.csv", header)
	f.expect(map[string]int64{"stock.csv": -1, "stock-2.csv.gz": 2})
}

func TestAnOldPositionGetsAChecksumWhenItsFileGrows(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(10, 99))
	f.expect(map[string]int64{"stock.csv": 10})
	f.forgetSum("stock.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 11})

	f.add("stock-2027-01-05.csv", snapshot(10, 99)+"b\n")
	f.replace("stock.csv", "c\n")
	f.expect(map[string]int64{"stock.csv": 12, "stock-2027-01-05.csv": 11})
}

func TestWhatIsAddedToTheCopyOfAnOldPositionArrives(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.add("stock.csv", snapshot(10, 99))
	f.expect(map[string]int64{"stock.csv": 10})
	f.forgetSum("stock.csv")

	f.add("stock-1.csv", snapshot(9, 99))
	f.empty("stock.csv")
	f.add("stock.csv", "a\n")
	f.expect(map[string]int64{"stock.csv": 11})

	f.add("stock-1.csv", "b\n")
	f.expect(map[string]int64{"stock.csv": 11, "stock-1.csv": 1})
}

func TestAnOldClaimOfAnEmptyFileLeavesItsInodeToAnotherPartition(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv")
	f.source.Spec.ExitOnEmpty = true
	f.add("part.2.csv", "")
	f.expect(map[string]int64{})

	record := &f.partitions["part.2.csv"].record
	id, err := records.ParseIdentity(record.Source)
	must(t, err)
	record.Source = id.String()

	f.rename("part.2.csv", "part.1.csv")
	f.add("part.1.csv", "a\n")
	if p := f.readOn("part.2.csv"); len(p.pending) > 0 {
		t.Errorf("it has read %q", p.pending)
	}
}

func TestALogThatLeavesAPlainCopyAloneDoesNotContinueInACompressedOne(t *testing.T) {
	t.Parallel()
	f := newExportFolder(t, "*.csv*")
	f.add("stock.csv", snapshot(10, 99))
	f.expect(map[string]int64{"stock.csv": 10})
	f.forgetSum("stock.csv")

	f.add("stock.1.csv.gz", string(gzipped([]byte(snapshot(9, 99)))))
	f.add("stock.1.csv", snapshot(12, 99))
	f.remove("stock.csv")
	if p := f.readOn("stock.csv"); len(p.pending) > 0 {
		t.Errorf("it has read %d lines", len(p.pending))
	}
}
