//go:build servers && soak

package age

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

const manualPage = "docs/operation/age.md"

// The causes of growth, in the words of the table.
const (
	fileName         = "file name"
	nodeName         = "node name of a listener"
	drainedNode      = "drained node"
	deletedPartition = "partition of a deleted route"
	partitionStart   = "start of a partition"
	rollOfParts      = "`roll` with `folders` or a typed format"
	dayInBucket      = "day of a partition in a bucket"
)

// The places of checkpoint records, in the words of the table.
const (
	checkpointKeys  = "checkpoints/"
	checkpointTable = "mqb_checkpoints"
	checkpointTopic = "__mqb_positions"
)

// The folders in outputs with parts.
const receipts, partIndex = "_mqb-manifests/", "_mqb-manifests/index/"

// The prefixes of transactional ids.
const recordIDs, runIDs = "mqb-record-", "mqb-run-"

// event is a cause of growth. store has the checkpoint record that it leaves, or is "".
type event struct{ cause, store string }

type eventCounts map[event]int64

// growthRow says that each of its names gets one entry of a size for each of its causes.
type growthRow struct {
	names, causes []string
	size          int64
}

type growthTable []growthRow

var (
	quotedName = regexp.MustCompile("`([^`]+)`")
	sizeCell   = regexp.MustCompile(`^(\d+) (bytes|kB)$`)
)

func readManual(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../" + manualPage)
	fleettest.Must(t, err)
	return string(page)
}

func readTable(t *testing.T) (table growthTable) {
	t.Helper()
	_, rest, _ := strings.Cut(readManual(t), "| What | One more for each | Size | Remedy |\n|---|---|---|---|\n")
	lines, _, _ := strings.Cut(rest, "\n\n")
	for line := range strings.Lines(lines) {
		cells := strings.Split(line, " | ")
		if len(cells) != 4 || !sizeCell.MatchString(cells[2]) {
			t.Fatalf("%s: a row needs four cells, and a size in bytes or kB: %s", manualPage, line)
		}

		row, size := growthRow{causes: strings.Split(cells[1], ", ")}, sizeCell.FindStringSubmatch(cells[2])
		if row.size, _ = strconv.ParseInt(size[1], 10, 64); size[2] == "kB" {
			row.size *= 1000
		}

		for _, name := range quotedName.FindAllStringSubmatch(cells[0], -1) {
			row.names = append(row.names, name[1])
		}

		table = append(table, row)
	}

	if len(table) == 0 {
		t.Fatalf("%s has no table of what grows", manualPage)
	}

	return table
}

// allowance returns the growth that the table predicts for a reading.
func (g growthTable) allowance(name string, events eventCounts) (sum amount) {
	for _, row := range g {
		for event, count := range events {
			if slices.Contains(row.names, name) && slices.Contains(row.causes, event.cause) && event.affects(name) {
				sum = sum.plus(amount{count, count * row.size})
			}
		}
	}

	return sum
}

// affects is false for the readings of other stores.
func (e event) affects(name string) bool {
	switch name {
	case checkpointKeys, checkpointTable, checkpointTopic:
		return e.store == name
	case recordIDs, runIDs:
		return e.store == checkpointTopic
	case partIndex:
		return e.store == checkpointKeys
	}

	return true
}

func (g growthTable) lists(name string) bool {
	return slices.ContainsFunc(g, func(row growthRow) bool { return slices.Contains(row.names, name) })
}

// amount is a number of entries, and their size.
type amount struct{ count, bytes int64 }

func (a amount) plus(other amount) amount {
	return amount{a.count + other.count, a.bytes + other.bytes}
}

func (a amount) String() string { return fmt.Sprintf("%d (%d bytes)", a.count, a.bytes) }
