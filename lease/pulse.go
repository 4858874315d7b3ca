package lease

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/wait"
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

// PulseWatch measures the age of pulses. It notes when each one arrives, so it compares no clocks of two
// machines (invariant 7). Safe for concurrent use.
type PulseWatch struct {
	mirror *Mirror

	mu       sync.Mutex
	arrivals map[string]pulseArrival // by key
}

type pulseArrival struct {
	revision int64
	at       time.Time
}

// NewPulseWatch returns a watch that knows no pulse until Run. log may be nil.
func NewPulseWatch(c Coordinator, keys Keys, log *slog.Logger) *PulseWatch {
	return &PulseWatch{mirror: NewMirror(c, keys.Pulses(), log)}
}

// Run follows the pulses until ctx ends.
func (w *PulseWatch) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { _ = w.mirror.Run(ctx) })

	for {
		changed := w.mirror.Changed()
		w.noteArrivals(w.mirror.Snapshot())
		if wait.For(ctx, changed) != nil {
			return
		}
	}
}

func (w *PulseWatch) noteArrivals(pulses Snapshot) {
	w.mu.Lock()
	defer w.mu.Unlock()

	arrivals := make(map[string]pulseArrival, pulses.Len())
	for kv := range pulses.All("") {
		arrival := w.arrivals[kv.Key]
		if arrival.revision != kv.ModRevision {
			arrival = pulseArrival{kv.ModRevision, time.Now()}
		}

		arrivals[kv.Key] = arrival
	}

	w.arrivals = arrivals
}

// Age returns the time since a pulse arrived. A pulse that is older than the watch counts from the
// start of the watch, and one that has not arrived yet is new.
func (w *PulseWatch) Age(pulse KV) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if arrival := w.arrivals[pulse.Key]; arrival.revision == pulse.ModRevision {
		return time.Since(arrival.at)
	}

	return 0
}
