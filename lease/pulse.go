package lease

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease/internal/timeline"
)

const (
	// PulseInterval is the longest time between two pulses of a node that works.
	PulseInterval = 5 * time.Second
	// StaleAfter is how long a node may be without a pulse before its status counts as stale.
	StaleAfter = 3 * PulseInterval
)

// Pulses is the prefix of Pulse.
func (k Keys) Pulses() string { return k.prefix + "pulses/" }

// Pulse holds a Pulse, bound to the node's lease.
func (k Keys) Pulse(node string) string { return k.Pulses() + escapeName(node) }

// Pulse tells a status that hasn't changed from one that nobody updates. It is much smaller than the
// status, and is written with it and every PulseInterval. Nodes of older releases have none.
type Pulse struct {
	// Behind is how long ago the stored status was last up to date.
	Behind time.Duration `json:"behind,omitempty"`
	// Interval is the time between two statuses while records flow.
	Interval time.Duration `json:"interval,omitempty"`
}

// followTime is how long a PulseWatch follows the pulses after a question.
const followTime = 30 * time.Second

// PulseWatch measures the age of pulses. It notes when their revisions are first seen, so it compares no clocks of
// two machines (invariant 7). Safe for concurrent use.
//
// If all nodes watched all pulses, the events would grow with the square of the nodes. So if the coordinator dates
// its revisions, there is a watch only while somebody asks: rates need more exact ages than the time between two
// keepalives. The embedded raft doesn't date them, since its watches read the node's own copy.
type PulseWatch struct {
	coordinator Coordinator
	keys        Keys
	log         *slog.Logger

	answers  timeline.Keeper // nil if the coordinator isn't one
	arrivals timeline.Timeline
	asked    chan struct{}
}

// NewPulseWatch returns a watch, which needs Run. log may be nil.
func NewPulseWatch(c Coordinator, keys Keys, log *slog.Logger) *PulseWatch {
	answers, _ := c.(timeline.Keeper)
	return &PulseWatch{coordinator: c, keys: keys, log: log, answers: answers, asked: make(chan struct{}, 1)}
}

// Run follows the pulses whenever that is necessary, until ctx ends.
func (w *PulseWatch) Run(ctx context.Context) {
	if w.answers == nil {
		w.follow(ctx)
		return
	}

	for wait.For(ctx, w.asked) == nil {
		w.followWhileAsked(ctx)
	}
}

func (w *PulseWatch) followWhileAsked(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	group.Go(func() { w.follow(ctx) })
	unasked := time.AfterFunc(followTime, cancel)
	defer unasked.Stop()
	for wait.For(ctx, w.asked) == nil {
		unasked.Reset(followTime)
	}
}

// follow notes the arrival of pulses until ctx ends.
func (w *PulseWatch) follow(ctx context.Context) {
	// Without a watch, it wouldn't notice that the coordinator is restored.
	defer w.arrivals.Rewind(0)

	var group sync.WaitGroup
	defer group.Wait()
	mirror := NewMirror(w.coordinator, w.keys.Pulses(), w.log)
	changed := mirror.Changed()
	group.Go(func() { _ = mirror.Run(ctx) })

	for wait.For(ctx, changed) == nil {
		changed = mirror.Changed()
		revision := mirror.Snapshot().Revision
		w.arrivals.Rewind(revision)
		w.arrivals.Note(revision)
	}
}

// Age returns the time since a pulse was first seen. A pulse that is older than this process counts from its
// start, and one that has not arrived yet is new.
func (w *PulseWatch) Age(pulse KV) time.Duration {
	age := w.arrivals.Age(pulse.ModRevision)
	if w.answers == nil {
		return age
	}

	select {
	case w.asked <- struct{}{}:
	default:
	}

	return max(age, w.answers.RevisionAge(pulse.ModRevision))
}
