package actors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	goruntime "runtime"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// The kinds of places. The first three are actors. They are the values of a metric's label.
const (
	inNode       = "node"
	inRoute      = "route"
	inPartition  = "partition"
	inRun        = "run"
	inBackground = "background"
)

// place says where a panic has happened. route and partition may be empty.
type place struct{ kind, route, partition string }

func (p place) String() string {
	switch p.kind {
	case inNode:
		return "the actor of the node"
	case inRoute:
		return "the actor of route " + p.route
	case inPartition:
		return "the actor of partition " + p.route + "/" + p.partition
	case inRun:
		return "a run of partition " + p.route + "/" + p.partition
	}

	return "background work"
}

// Panics describes the panics that a node has survived. It doesn't have their values, which may quote a record.
type Panics struct {
	// Counts has an entry for each of node, route, partition, run and background.
	Counts map[string]int64 `json:"counts"`
	// Last says where the last panic was, and Ago how long ago. Last is "" before the first one.
	Last string        `json:"last,omitempty"`
	Ago  time.Duration `json:"ago,omitempty"`
}

// Panics returns the panics since the start of the node.
func (n *Node) Panics() Panics {
	log := n.engine.panics
	log.mu.Lock()
	defer log.mu.Unlock()

	if log.lastAt.IsZero() {
		return Panics{Counts: maps.Clone(log.counts)}
	}

	return Panics{Counts: maps.Clone(log.counts), Last: log.last.String(), Ago: time.Since(log.lastAt)}
}

// panicLog counts and reports the panics of a node.
type panicLog struct {
	cfg *Config

	mu     sync.Mutex
	counts map[string]int64
	last   place
	lastAt time.Time
}

func newPanicLog(cfg *Config) *panicLog {
	return &panicLog{cfg: cfg, counts: map[string]int64{inNode: 0, inRoute: 0, inPartition: 0, inRun: 0, inBackground: 0}}
}

func (l *panicLog) count(where place) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.counts[where.kind]++
	l.last, l.lastAt = where, time.Now()
}

// report counts and logs a panic outside of a run. If it has ended an actor, crashed isn't nil, and it is also an event.
func (l *panicLog) report(where place, bug error, crashed *crash) {
	l.count(where)
	defer panics.Recover(func(error) {}) // the first panic may have come from the log or from Observe

	err := describePanic(where, bug)
	l.cfg.Log.Error("recovered from a panic", "error", err, "stack", panics.Stack(bug))
	if crashed == nil || l.cfg.Observe == nil {
		return
	}

	event := Event{Kind: EventFailed, Time: time.Now(), Route: where.route, Partition: where.partition, Text: shortError(err), Cause: cause.Cause{Kind: cause.Bug}}
	if crashed.isQuarantined {
		event.Kind, event.Text = EventQuarantined, event.Text+"; next try in "+time.Until(crashed.until).Round(time.Second).String()
	}

	l.cfg.Observe(event)
}

// survive does work that no run or actor depends on, such as a measurement. A panic only ends that work.
func (l *panicLog) survive(work func()) {
	defer panics.Recover(l.reportBackground)

	work()
}

func (l *panicLog) reportBackground(bug error) { l.report(place{kind: inBackground}, bug, nil) }

// supervise lets a panic in the background work of a connector end the run.
func (a *attempt) supervise(run context.Context, cancel context.CancelCauseFunc) context.Context {
	log := a.node.engine.panics
	return panics.WithSupervisor(run, func(bug error) {
		if cancel(bug); !errors.Is(context.Cause(run), bug) {
			log.reportBackground(bug) // the run had ended already
		}
	})
}

// describePanic returns the error to show for a panic outside of a run. An actor may hold the secrets of many routes
// and generations, so its panic can't be masked (invariant 11). Only the texts of Go's runtime are safe.
func describePanic(where place, bug error) error {
	value := "unknown"
	if panicked, ok := errors.AsType[*panics.PanicError](bug); ok {
		value = fmt.Sprintf("a value of type %T", panicked.Value)
		if ofRuntime, ok := panicked.Value.(goruntime.Error); ok {
			value = ofRuntime.Error()
		}
	}

	return &connectors.Error{Class: connectors.ClassBug, Err: fmt.Errorf("panic in %s: %s", where, value), Hint: "report it with the stack from the log of the node"}
}
