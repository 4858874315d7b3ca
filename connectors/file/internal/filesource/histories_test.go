package filesource

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/idle"
	"github.com/mqbridge/mqb/message"
)

// TestLogHistories lets loggers and a node act in a random order. MQB_LOG_HISTORIES sets how many histories
// run, and MQB_LOG_SEED the first of them.
func TestLogHistories(t *testing.T) {
	t.Parallel()
	first, _ := strconv.Atoi(os.Getenv("MQB_LOG_SEED"))
	count, err := strconv.Atoi(os.Getenv("MQB_LOG_HISTORIES"))
	deadline := time.Now().Add(time.Hour)
	seeds := []int{2372, 3111, 3429, 4215, 4577, 4872, 101266} // rare races at the start of a route
	if err != nil {
		seeds, count, deadline = nil, 2*len(schemes), time.Now().Add(5*time.Second)
	}

	for i := range count {
		seeds = append(seeds, first+i)
	}

	var withCause, withGap, lines int
	for _, seed := range seeds {
		if time.Now().After(deadline) {
			break
		}

		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			h := newHistory(t, seed)
			h.play()
			h.judge()
			lines += len(h.arrived)
			withCause += min(len(h.causes), 1)
			withGap += min(len(h.reported), 1)
		})
	}

	t.Logf("%d lines arrived; %d histories had a cause for a gap, and %d reported one", lines, withCause, withGap)
}

// history is a folder with loggers, and a node that follows it.
type history struct {
	*testing.T
	random       *rand.Rand
	dir, pattern string
	loggers      []*logger
	isUnmounted  bool
	isGentle     bool // nothing is deleted before it was read, so gaps are rare
	notes        []string

	source     *Source
	partitions map[string]*simulatedPartition // also retired ones
	wasListed  bool
	mayFreeze  bool
	arrived    map[string]int
	reported   map[*logger]error  // the last gap that the mount doesn't explain
	causes     map[*logger]string // why a gap would be right
}

type simulatedPartition struct {
	connectors.Partition
	record            checkpoint.Record
	isLate, isRetired bool
	sleepsAt          string // a stamp
	err               error  // of the last run

	reader  connectors.Reader
	pending []string // lines that were read, and aren't committed
	end     message.Position
}

func newHistory(t *testing.T, seed int) *history {
	h := &history{T: t, random: rand.New(rand.NewPCG(uint64(seed), 1)), dir: t.TempDir(), mayFreeze: true,
		partitions: map[string]*simulatedPartition{}, arrived: map[string]int{}, reported: map[*logger]error{}, causes: map[*logger]string{}}
	h.isGentle = h.random.IntN(3) > 0
	logs, main := filepath.Join(h.dir, "logs"), schemes[seed%len(schemes)]
	must(t, os.Mkdir(logs, 0o755))
	h.pattern = filepath.Join(logs, []string{"*.log", "*", "app.log"}[h.random.IntN(3)])
	if main.name == "kubelet" && h.random.IntN(2) == 0 {
		must(t, os.Mkdir(filepath.Join(logs, "containers"), 0o755))
		must(t, os.Symlink("../app.log", filepath.Join(logs, "containers", "pod_app-1f.log")))
		h.pattern = filepath.Join(logs, "containers", "*.log")
	}

	h.note("%+v, %s", main, strings.TrimPrefix(h.pattern, h.dir))
	h.addLogger("app.log", main)
	switch choice := h.random.IntN(6); {
	case choice == 0 && main.indexMark != "-":
		h.addLogger("app-1.log", scheme{name: "a sibling", indexMark: "."})
	case choice == 1:
		h.addLogger("app-8080.log", main)
	case choice == 2:
		h.addLogger("orders.log", scheme{})
		h.addLogger("orders-2027-01-01.log", scheme{})
	}

	h.source = newSource(t, h.pattern)
	h.source.QuietPeriod, h.source.listings.maxRest, h.source.patience = 0, 0, time.Hour
	h.source.listings.readNames = func(dir string) ([]string, error) {
		h.freeze()
		defer h.freeze()
		return readDirectory(dir)
	}

	t.Cleanup(func() {
		h.killAll()
		if release := h.source.keeper.release; release != nil {
			release()
		}

		if t.Failed() {
			t.Log(strings.Join(h.notes, "\n"))
		}
	})
	return h
}

func (h *history) addLogger(name string, s scheme) {
	l := &logger{history: h, scheme: s, live: filepath.Join(h.dir, "logs", name), keeps: 2 + h.random.IntN(5)}
	l.beginFile()
	if l.open(); h.isGentle {
		l.write(1, false)
	}

	h.loggers = append(h.loggers, l)
	h.Cleanup(l.closeFile)
}

func (h *history) note(format string, args ...any) {
	h.notes = append(h.notes, strings.ReplaceAll(fmt.Sprintf(format, args...), h.dir, ""))
}

// awaitTick returns when the clock of the file system has moved, which may take a few milliseconds.
func (h *history) awaitTick() {
	touch := func() int64 {
		must(h, os.Chmod(h.dir, 0o700))
		return changeTime(h.dir)
	}

	for before := touch(); touch() == before; {
	}
}

// freeze lets the loggers act in the middle of a step of the node.
func (h *history) freeze() {
	if h.mayFreeze && h.random.IntN(25) == 0 {
		h.note("freeze")
		h.runLoggers(1 + h.random.IntN(12))
		h.note("thaw")
	}
}

func (h *history) runLoggers(steps int) {
	for i := 0; i < steps && !h.isUnmounted; i++ {
		h.loggers[h.random.IntN(len(h.loggers))].act()
	}
}

func (h *history) play() {
	h.runLoggers(h.random.IntN(2) * h.random.IntN(40))
	if h.isGentle || h.random.IntN(2) == 0 {
		h.settle()
	}

	for range 120 {
		switch choice := h.random.IntN(100); {
		case choice < 35:
			h.runLoggers(1)
		case choice < 45:
			h.list()
		case choice < 47:
			h.runLoggers(h.random.IntN(30))
		case choice < 49:
			h.killAll()
		case choice < 50 || h.isUnmounted && choice < 65:
			h.toggleMount()
		case choice < 52 && !h.isUnmounted:
			h.settle()
		default:
			for _, p := range h.shuffled() {
				if h.random.IntN(2) == 0 {
					h.step(p, h.random.IntN(2) == 0, h.random.IntN(15) == 0)
				}
			}
		}
	}

	if h.isUnmounted {
		h.toggleMount()
	}

	for _, l := range h.loggers {
		l.finish()
	}

	h.note("the loggers have stopped")
	h.settle()
	h.source.patience = 0
	h.settle()
}

func (h *history) toggleMount() {
	logs, hidden := filepath.Join(h.dir, "logs"), filepath.Join(h.dir, "hidden")
	if h.isUnmounted = !h.isUnmounted; h.isUnmounted {
		must(h, errors.Join(os.Rename(logs, hidden), os.Mkdir(logs, 0o755)))
	} else {
		must(h, errors.Join(os.Remove(logs), os.Rename(hidden, logs)))
	}

	h.note("the mount is empty: %v", h.isUnmounted)
}

func (h *history) shuffled() (all []*simulatedPartition) {
	for _, id := range slices.Sorted(maps.Keys(h.partitions)) {
		all = append(all, h.partitions[id])
	}

	h.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// settle runs the node until nothing more arrives.
func (h *history) settle() {
	h.mayFreeze = false
	for quiet := 0; quiet < 3; quiet++ {
		before := len(h.arrived)
		h.list()
		for _, p := range h.shuffled() {
			for h.step(p, true, false) {
			}
		}

		if len(h.arrived) > before {
			quiet = 0
		}
	}

	h.mayFreeze = true
}

func (h *history) list() {
	listed, err := h.source.Partitions(h.Context())
	if listed = h.keep(listed); err != nil {
		return
	}

	for _, p := range h.partitions {
		p.isRetired = p.isRetired || p.sleepsAt == idle.Gone
	}

	for _, partition := range listed {
		p := h.partitions[partition.ID]
		if p == nil {
			p = &simulatedPartition{Partition: partition, isLate: h.wasListed}
			h.partitions[partition.ID] = p
			h.note("%s is listed", p.ID)
		}

		if p.isRetired {
			p.isRetired, p.isLate, p.sleepsAt = false, true, ""
		}
	}

	h.wasListed = h.wasListed || len(listed) > 0
}

// keep does what a lister does with an idle.Keeper.
func (h *history) keep(listed []connectors.Partition) []connectors.Partition {
	unread := h.source.Keep(h.dir, func(yield func(connectors.Partition, string) bool) {
		for _, p := range h.partitions {
			_ = p.isRetired || yield(p.Partition, p.sleepsAt)
		}

		for _, partition := range listed {
			if p := h.partitions[partition.ID]; p == nil || p.isRetired {
				yield(partition, "")
			}
		}
	}, slog.New(slog.DiscardHandler))

	for _, partition := range unread {
		if p := h.partitions[partition.ID]; p != nil {
			h.note("%s has unread files", p.ID)
			p.sleepsAt = ""
		}
	}

	return append(listed, unread...)
}

// killAll is a restart after a change of the route, which also wakes the sleepers.
func (h *history) killAll() {
	h.note("kill all")
	for _, p := range h.partitions {
		h.stop(p)
		p.sleepsAt = ""
	}
}

func (h *history) stop(p *simulatedPartition) {
	if p.reader != nil {
		must(h, p.reader.Close())
	}

	p.reader, p.pending, p.end = nil, nil, message.Position{}
}

// step opens a partition or reads a batch. It reports whether another step may do more.
func (h *history) step(p *simulatedPartition, commits, isKilled bool) bool {
	stamp, err := h.source.Stamp(p.Partition)
	must(h, err)
	switch {
	case p.isRetired || p.sleepsAt == stamp:
		return false
	case isKilled:
		h.note("%s is killed", p.ID)
		h.stop(p)
		return false
	case p.reader == nil:
		p.sleepsAt = ""
		return h.noteError(p, h.open(p))
	}

	batch, err := p.reader.Read(h.Context())
	if err == nil {
		for i := range batch.Len() {
			p.pending = append(p.pending, string(batch.Payload(i)))
		}

		h.note("%s reads %.24q", p.ID, p.pending)
		p.end = batch.End
		commits = commits || batch.Read == 0
		batch.Release()
	}

	isAtEnd := errors.Is(err, connectors.ErrEndOfInput)
	if commits || err != nil && !isAtEnd {
		h.commit(p)
	}

	if !isAtEnd {
		return h.noteError(p, err)
	}

	if p.err = nil; commits && !p.reader.(idle.Reader).IdleState().IsBusy && (stamp == idle.Gone || h.random.IntN(2) == 0) {
		h.note("%s sleeps", p.ID)
		h.stop(p)
		p.sleepsAt = stamp
	}

	return false
}

func (h *history) noteError(p *simulatedPartition, err error) (isFine bool) {
	if err == nil {
		return true
	}

	if !errors.Is(err, connectors.ErrGap) {
		h.Fatalf("%s: %v", p.ID, err)
	}

	h.note("%s: %v", p.ID, err)
	h.stop(p)
	if p.err = err; !h.isUnmounted {
		h.reported[h.loggerOf(p.ID)] = err
	}

	return false
}

func (h *history) open(p *simulatedPartition) error {
	identity, err := h.source.Identify(h.Context(), p.Partition, p.record.Source)
	if err != nil {
		return err
	}

	p.record.Source = identity
	h.note("%s is claimed with %s", p.ID, identity)
	h.noteClaim(p)
	h.freeze()
	p.reader, err = h.source.Open(h.Context(), connectors.Claim{
		RouteUID: h.dir, Partition: p.Partition, Record: p.record, Late: p.isLate, Budget: message.NewBudget(64 << 20),
		RecordOf: func(_ context.Context, id string) (record checkpoint.Record, _ error) {
			if other := h.partitions[id]; other != nil {
				record = other.record
			}

			h.freeze()
			return record, nil
		},
	})
	return err
}

func (h *history) commit(p *simulatedPartition) {
	if p.end.IsZero() {
		return
	}

	before, _ := p.record.Position.Number()
	if after, _ := p.end.Number(); after != before+int64(len(p.pending)) {
		h.Fatalf("%s moves from record %d to %d with %d lines", p.ID, before, after, len(p.pending))
	}

	for _, line := range p.pending {
		if h.arrived[line]++; h.arrived[line] > 1 {
			h.Fatalf("%s commits %.24q again", p.ID, line)
		}
	}

	h.note("%s commits %s", p.ID, p.end.Token)
	must(h, p.reader.Settle(h.Context(), p.end))
	p.record.Position, p.pending, p.end = p.end, nil, message.Position{}
}
