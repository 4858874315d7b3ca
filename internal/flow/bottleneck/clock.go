// Package bottleneck measures what a partition waits for while it is behind.
//
// The stages of a run overlap, so the time that each one is busy doesn't show which is too slow. Their queues do:
// batches pile up before the slowest stage. A Clock gives each moment to the last stage with a queue. If that stage
// waits for a connection, for memory or for a limiter, the moment goes to that instead.
package bottleneck

import (
	"context"
	"sync"
	"time"
)

// Kind is what a partition waits for. The first three are the stages of a run, in their order.
type Kind int

const (
	Input Kind = iota
	Steps
	Output
	Connection
	Memory
	Limiter

	stages, kinds = Output + 1, Limiter + 1
)

// Kinds lists all kinds in their order.
var Kinds = [kinds]Kind{Input, Steps, Output, Connection, Memory, Limiter}

// String returns the name that nodes store, and that the API shows.
func (k Kind) String() string {
	return [kinds]string{"input", "steps", "output", "connection", "memory", "limiter"}[k]
}

// Times has how long a partition was behind, by the stage that held it back and by what that stage waited for.
type Times [stages][kinds]time.Duration

// patience is how long the last records of an input may be on their way before their partition counts as behind.
const patience = time.Second

// Queues reports whether a batch waits for the steps, and whether one waits for the output.
type Queues func() (forSteps, forOutput bool)

// Clock has the Times of a partition, over all of its runs. It reads the time a few times for each batch, and has no
// timer. It is safe for concurrent use.
type Clock struct {
	mu     sync.Mutex
	queues Queues // nil between runs
	// isWindowed means that the input delivers no more until earlier records are written.
	isWindowed bool
	// open counts the spans of each stage. A span of the stage's own kind is work.
	open [stages][kinds]int
	// hasMore means that the input had further records at the last batch, which was read at readAt.
	hasMore bool
	readAt  time.Time

	stage, kind Kind
	since       time.Time
	// reading is the time in the current read. An idle input also makes a read wait, so only its result tells whether it counts.
	reading time.Duration
	times   Times
}

// Start measures a run until stop is called.
func (c *Clock) Start(queues Queues, isWindowed bool) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	c.queues, c.isWindowed, c.hasMore, c.readAt = queues, isWindowed, false, now
	c.stage, c.kind, c.since, c.reading = Input, Input, now, 0

	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.advance()
		c.queues = nil
	}
}

// Times returns the times up to now.
func (c *Clock) Times() Times {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.advance()

	return c.times
}

// NoteRead notes the end of a read, which may have returned no batch.
func (c *Clock) NoteRead(hasBatch, hasMore bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.advance()
	if hasBatch {
		c.readAt = c.since
	}

	if hasMore {
		c.times[Input][Input] += c.reading
	}

	c.hasMore, c.reading = hasMore, 0
	c.update()
}

// NoteQueues must follow each change of a queue.
func (c *Clock) NoteQueues() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.update()
}

// advance counts the time since its last call.
func (c *Clock) advance() {
	if c.queues == nil {
		return
	}

	now := time.Now()
	elapsed := now.Sub(c.since)
	c.since = now

	switch {
	case c.kind != Input && c.hasMore:
		c.times[c.stage][c.kind] += elapsed
	case c.kind != Input:
		c.times[c.stage][c.kind] += max(0, min(elapsed, now.Sub(c.readAt)-patience))
	case c.hasMore:
		c.reading += elapsed
	}
}

// update finds out what the partition waits for from now on.
func (c *Clock) update() {
	if c.queues == nil {
		return
	}

	// A reader that may not read on makes no queue, so then the stage that has its records is the slow one.
	isHeld := c.isWindowed || !c.hasMore || c.open[Input][Memory] > 0
	stage := Input
	switch forSteps, forOutput := c.queues(); {
	case forOutput:
		stage = Output
	case forSteps, isHeld && c.open[Steps][Steps] > 0:
		stage = Steps
	case isHeld && c.open[Output][Output] > 0:
		stage = Output
	}

	kind := stage
	for _, reason := range Kinds[stages:] {
		if c.open[stage][reason] > 0 {
			kind = reason
		}
	}

	if stage != c.stage || kind != c.kind {
		c.advance()
		c.stage, c.kind = stage, kind
	}
}

// place is what the components of a run find in their context.
type place struct {
	clock *Clock
	stage Kind
}

type placeKey struct{}

// WithStage returns the context for one stage of a run.
func (c *Clock) WithStage(ctx context.Context, stage Kind) context.Context {
	return context.WithValue(ctx, placeKey{}, place{c, stage})
}

// Span is a wait, or work on a batch. Outside a run, it does nothing.
type Span struct {
	place
	kind Kind
}

// Begin notes that the stage of a context waits for a Connection, for Memory or for a Limiter.
func Begin(ctx context.Context, kind Kind) Span {
	at, _ := ctx.Value(placeKey{}).(place)
	return Span{at, kind}.count(1)
}

// BeginWork notes that the stage of a context works on a batch.
func BeginWork(ctx context.Context) Span {
	at, _ := ctx.Value(placeKey{}).(place)
	return Span{at, at.stage}.count(1)
}

// End must be called once.
func (s Span) End() { s.count(-1) }

func (s Span) count(change int) Span {
	if c := s.clock; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.open[s.stage][s.kind] += change
		c.update()
	}

	return s
}
