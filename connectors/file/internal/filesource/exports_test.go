package filesource

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/exports"
)

// TestExportHistories lets a node read files that aren't logs, while they are written, edited and deleted.
// MQB_EXPORT_HISTORIES sets how many histories run, and MQB_EXPORT_SEED the first of them.
func TestExportHistories(t *testing.T) {
	t.Parallel()
	first, _ := strconv.Atoi(os.Getenv("MQB_EXPORT_SEED"))
	count, err := strconv.Atoi(os.Getenv("MQB_EXPORT_HISTORIES"))
	if err != nil {
		count = 150
	}

	seeds := []int{701100985, 672578151, 672579183, 672580051, 672581077, 695140767, 229068226, 1846} // rare races
	for i := range count {
		seeds = append(seeds, first+i)
	}

	played, rows, skipped := 0, 0, map[exports.Rule]int{}
	for _, seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			h := newExportHistory(t, seed)
			h.play()
			played, rows = played+1, rows+h.committed
			h.judge.CountSkipped(skipped)
		})
	}

	t.Logf("%d rows arrived; files whose first rows were skipped by a rule: %v", rows, skipped)
	if played > 1 && rows == 0 {
		t.Error("no row has arrived")
	}
}

// exportHistory is a folder of exports, and a node that follows it or runs with exit_on_empty.
type exportHistory struct {
	*simulatedNode
	folder *exports.Folder
	judge  *exports.Judge
}

func newExportHistory(t *testing.T, seed int) *exportHistory {
	h := &exportHistory{}
	h.simulatedNode = newSimulatedNode(t, seed, h)
	exitsOnEmpty := h.random.IntN(3) == 0
	h.note("MQB_EXPORT_SEED=%d, exit_on_empty: %v", seed, exitsOnEmpty)

	h.folder = exports.NewFolder(t, h.dir, seed, exports.Options{WholeLines: exitsOnEmpty, Note: h.note})
	h.judge = h.folder.NewJudge()

	spec := &route.Spec{BatchSize: h.folder.HeadRows << h.random.IntN(4) / 2, MaxRecordBytes: 1 << 20, SharedStorage: true, ExitOnEmpty: exitsOnEmpty}
	config := &fileconfig.Config{Format: h.folder.Format, Path: h.folder.Path, CSV: fileconfig.CSVConfig{Header: true}}
	source, err := New(config, connectors.Site{Spec: spec, Env: connectors.Env{Node: "n1"}})
	must(t, err)
	h.follow(source.(*Source))
	h.source.commitTime = time.Hour
	return h
}

func (h *exportHistory) play() {
	h.act(h.random.IntN(4))
	for range 50 {
		switch choice := h.random.IntN(100); {
		case choice < 35:
			h.act(1)
		case choice < 47:
			h.list()
		case choice < 52:
			h.killAll()
		case choice < 55:
			h.settle()
		case choice < 67:
			h.catchUp()
		default:
			h.stepSome()
		}
	}

	h.catchUp()
}

// catchUp runs the node for longer than it waits for evidence. Then all complete rows are due.
func (h *exportHistory) catchUp() {
	isRun := h.source.Spec.ExitOnEmpty
	if isRun {
		h.killAll()
	}

	h.settle()
	h.source.patience, h.source.commitTime = 0, 0
	h.settle()
	h.source.patience, h.source.commitTime = time.Hour, time.Hour

	if isRun || h.random.IntN(3) == 0 {
		h.killAll()
	}

	h.note("the node has caught up")
	h.folder.Settle()
	for _, p := range h.partitions {
		h.noteWarnings(p)
	}

	if problems := h.judge.Problems(); len(problems) > 0 {
		h.Fatal(strings.Join(problems, "\n"))
	}
}

func (h *exportHistory) act(steps int) {
	for _, p := range h.partitions {
		h.noteWarnings(p) // a later step must not count as their cause
	}

	for range min(steps, 3) {
		h.folder.Step()
	}
}

func (h *exportHistory) noteWarnings(p *simulatedPartition) {
	for _, warning := range p.warnings {
		h.judge.Warning(p.ID, warning)
	}

	p.warnings = nil
}

func (h *exportHistory) noteClaim(*simulatedPartition) {}

func (h *exportHistory) noteGap(p *simulatedPartition) { h.judge.Gap(p.ID, p.err.Error()) }

func (h *exportHistory) noteCommit(p *simulatedPartition) {
	for _, payload := range p.pending {
		h.judge.Load(p.ID, payload)
	}
}
