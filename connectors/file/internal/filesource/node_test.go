package filesource

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
)

// simulatedNode runs the partitions of a source step by step, with kills, freezes and sleep.
type simulatedNode struct {
	*testing.T
	random  *rand.Rand
	dir     string
	writers writers
	notes   []string

	source     *Source
	partitions map[string]*simulatedPartition // also retired ones
	wasListed  bool
	mayFreeze  bool
	isRewound  bool // an operator has set a position
	freezes    int  // in the current step
	committed  int  // lines
}

// maxFreezes lets each step end. A partition starts over after a rotation, and each freeze may bring another.
const maxFreezes = 50

// writers change the files of a simulatedNode, and judge what it does.
type writers interface {
	act(steps int)
	noteClaim(p *simulatedPartition)
	noteGap(p *simulatedPartition)    // the gap is p.err
	noteCommit(p *simulatedPartition) // the lines are p.pending
}

type simulatedPartition struct {
	connectors.Partition
	record            checkpoint.Record
	isLate, isRetired bool
	sleepsAt          string   // a stamp
	err               error    // of the last run
	warnings          []string // of all runs

	reader  connectors.Reader
	pending []string // lines that were read, and aren't committed
	end     message.Position
}

func newSimulatedNode(t *testing.T, seed int, w writers) *simulatedNode {
	n := &simulatedNode{T: t, random: rand.New(rand.NewPCG(uint64(seed), 1)), dir: t.TempDir(), writers: w, mayFreeze: true,
		partitions: map[string]*simulatedPartition{}}
	t.Cleanup(func() {
		n.killAll()
		if release := n.source.keeper.release; release != nil {
			release()
		}

		if t.Failed() {
			t.Log(strings.Join(n.notes, "\n"))
		}
	})

	return n
}

// follow gives the node its source, which never rests, and may freeze while it lists a directory.
func (n *simulatedNode) follow(source *Source) {
	n.source = source
	source.QuietPeriod, source.listings.maxRest, source.patience, source.commitTime, source.rivalPoll = 0, 0, time.Hour, 0, 0
	source.listings.readNames = func(dir string) ([]string, error) {
		n.freeze()
		defer n.freeze()
		return readDirectory(dir)
	}
}

// stepSome lets about half of the partitions do a step.
func (n *simulatedNode) stepSome() {
	for _, p := range n.shuffled() {
		if n.random.IntN(2) == 0 {
			n.step(p, n.random.IntN(2) == 0, n.random.IntN(15) == 0)
		}
	}
}

func (n *simulatedNode) note(format string, args ...any) {
	n.notes = append(n.notes, strings.ReplaceAll(fmt.Sprintf(format, args...), n.dir, ""))
}

// awaitTick returns when the clock of the file system has moved, which may take a few milliseconds.
func (n *simulatedNode) awaitTick() {
	touch := func() int64 {
		must(n, os.Chmod(n.dir, 0o700))
		return changeTime(n.dir)
	}

	for before := touch(); touch() == before; {
	}
}

// freeze lets the writers act in the middle of a step of the node.
func (n *simulatedNode) freeze() {
	if n.mayFreeze && n.freezes < maxFreezes && n.random.IntN(25) == 0 {
		n.freezes++
		n.note("freeze")
		n.writers.act(1 + n.random.IntN(12))
		n.note("thaw")
	}
}

func (n *simulatedNode) shuffled() (all []*simulatedPartition) {
	for _, id := range slices.Sorted(maps.Keys(n.partitions)) {
		all = append(all, n.partitions[id])
	}

	n.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// settle runs the node until nothing more arrives.
func (n *simulatedNode) settle() {
	n.mayFreeze = false
	for quiet := 0; quiet < 3; quiet++ {
		before := n.committed
		n.list()
		for _, p := range n.shuffled() {
			for n.step(p, true, false) {
			}
		}

		if n.committed > before {
			quiet = 0
		}
	}

	n.mayFreeze = true
}

func (n *simulatedNode) list() {
	listed, err := n.source.Partitions(n.Context())
	if listed = n.keep(listed); err != nil {
		return
	}

	for _, p := range n.partitions {
		p.isRetired = p.isRetired || p.sleepsAt == idle.Gone
	}

	for _, partition := range listed {
		p := n.partitions[partition.ID]
		if p == nil {
			p = &simulatedPartition{Partition: partition, isLate: n.wasListed}
			n.partitions[partition.ID] = p
			n.note("%s is listed", p.ID)
		}

		if p.isRetired {
			p.isRetired, p.isLate, p.sleepsAt = false, true, ""
		}
	}

	n.wasListed = n.wasListed || len(listed) > 0
}

// keep does what a lister does with an idle.Keeper.
func (n *simulatedNode) keep(listed []connectors.Partition) []connectors.Partition {
	unread := n.source.Keep(n.dir, func(yield func(connectors.Partition, string) bool) {
		for _, p := range n.partitions {
			_ = p.isRetired || yield(p.Partition, p.sleepsAt)
		}

		for _, partition := range listed {
			if p := n.partitions[partition.ID]; p == nil || p.isRetired {
				yield(partition, "")
			}
		}
	}, slog.New(slog.DiscardHandler))

	for _, partition := range unread {
		if p := n.partitions[partition.ID]; p != nil {
			n.note("%s has unread files", p.ID)
			p.sleepsAt = ""
		}
	}

	return append(listed, unread...)
}

// killAll is a restart after a change of the route, which also wakes the sleepers.
func (n *simulatedNode) killAll() {
	n.note("kill all")
	for _, p := range n.partitions {
		n.stop(p)
		p.sleepsAt = ""
	}
}

func (n *simulatedNode) stop(p *simulatedPartition) {
	if p.reader != nil {
		must(n, p.reader.Close())
	}

	p.reader, p.pending, p.end = nil, nil, message.Position{}
}

// step opens a partition or reads a batch. It reports whether another step may do more.
func (n *simulatedNode) step(p *simulatedPartition, commits, isKilled bool) bool {
	n.freezes = 0
	stamp, err := n.source.Stamp(p.Partition)
	must(n, err)
	switch {
	case p.isRetired || p.sleepsAt == stamp:
		return false
	case isKilled:
		n.note("%s is killed", p.ID)
		n.stop(p)
		return false
	case p.reader == nil:
		p.sleepsAt = ""
		return n.noteError(p, n.open(p))
	}

	batch, err := p.reader.Read(n.Context())
	if err == nil {
		for i := range batch.Len() {
			p.pending = append(p.pending, string(batch.Payload(i)))
		}

		n.note("%s reads %d lines, and holds %d, up to %.32q", p.ID, batch.Len(), len(p.pending), p.pending[max(len(p.pending)-3, 0):])
		p.end = batch.End
		commits = commits || batch.Read == 0
		batch.Release()
	}

	isAtEnd := errors.Is(err, connectors.ErrEndOfInput)
	if commits || err != nil && !isAtEnd {
		n.commit(p)
	}

	if !isAtEnd {
		return n.noteError(p, err)
	}

	if p.err = nil; commits && !p.reader.(idle.Reader).IdleState().IsBusy && (stamp == idle.Gone || n.random.IntN(2) == 0) {
		n.note("%s sleeps", p.ID)
		n.stop(p)
		p.sleepsAt = stamp
	}

	return false
}

func (n *simulatedNode) noteError(p *simulatedPartition, err error) (isFine bool) {
	if err == nil {
		return true
	}

	if !errors.Is(err, connectors.ErrGap) {
		n.Fatalf("%s: %v", p.ID, err)
	}

	n.note("%s: %v", p.ID, err)
	n.stop(p)
	p.err = err
	n.writers.noteGap(p)
	return false
}

func (n *simulatedNode) open(p *simulatedPartition) error {
	identity, err := n.source.Identify(n.Context(), p.Partition, p.record.Source)
	if err != nil {
		return err
	}

	p.record.Source = identity
	n.note("%s is claimed with %s", p.ID, identity)
	n.writers.noteClaim(p)
	n.freeze()
	p.reader, err = n.source.Open(n.Context(), connectors.Claim{
		RouteUID: n.dir, Partition: p.Partition, Record: p.record, Late: p.isLate, Rewound: n.isRewound, Budget: message.NewBudget(64 << 20),
		Log: slog.New(warningHandler{n, p}),
		RecordOf: func(_ context.Context, id string) (record checkpoint.Record, _ error) {
			if other := n.partitions[id]; other != nil {
				record = other.record
			}

			n.freeze()
			return record, nil
		},
	})
	return err
}

func (n *simulatedNode) commit(p *simulatedPartition) {
	if p.end.IsZero() {
		return
	}

	before, _ := p.record.Position.Number()
	if after, _ := p.end.Number(); after != before+int64(len(p.pending)) {
		n.Fatalf("%s moves from record %d to %d with %d lines", p.ID, before, after, len(p.pending))
	}

	n.note("%s commits %s", p.ID, p.end.Token)
	n.committed += len(p.pending)
	n.writers.noteCommit(p)
	must(n, p.reader.Settle(n.Context(), p.end))
	p.record.Position, p.pending, p.end = p.end, nil, message.Position{}
}

// warningHandler is a slog.Handler that keeps the warnings of a partition.
type warningHandler struct {
	node      *simulatedNode
	partition *simulatedPartition
}

func (warningHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

func (w warningHandler) Handle(_ context.Context, record slog.Record) error {
	text := record.Message
	for attr := range record.Attrs {
		text += " " + attr.String()
	}

	w.node.note("%s warns: %s", w.partition.ID, text)
	w.partition.warnings = append(w.partition.warnings, text)
	return nil
}

func (w warningHandler) WithAttrs([]slog.Attr) slog.Handler { return w }

func (w warningHandler) WithGroup(string) slog.Handler { return w }
