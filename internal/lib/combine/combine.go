// Package combine lets many partitions share one request to a server.
package combine

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// Group combines the calls that have the same key into rounds. A call joins the round that begins after it, so its
// result is never older than the call. The zero value is ready. Safe for concurrent use.
type Group[K comparable, In, Out any] struct {
	// Rest returns the pause between two rounds, during which calls gather. It may be nil.
	Rest func() time.Duration
	// Gather is how long a call waits for others if no round runs.
	Gather time.Duration

	mu sync.Mutex
	// next has an entry while the rounds of a key run. It is nil until a call waits.
	next map[K]*round[In, Out]
}

type round[In, Out any] struct {
	run     func(context.Context, []In) (Out, error)
	inputs  []In
	waiting int // guarded by the group
	ctx     context.Context
	cancel  context.CancelFunc

	done chan struct{}
	out  Out
	err  error
}

// Do returns the result of a round, which all its callers share and none may change. The round calls run of its first
// caller with the inputs of all. run must limit its own time: its context only ends when no caller is left.
func (g *Group[K, In, Out]) Do(ctx context.Context, key K, input In, run func(context.Context, []In) (Out, error)) (out Out, err error) {
	if err := ctx.Err(); err != nil {
		return out, err
	}

	joined := g.join(key, input, run)
	select {
	case <-joined.done:
		return joined.out, joined.err
	case <-ctx.Done():
		g.leave(key, joined)
		return out, ctx.Err()
	}
}

func (g *Group[K, In, Out]) join(key K, input In, run func(context.Context, []In) (Out, error)) *round[In, Out] {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.next == nil {
		g.next = map[K]*round[In, Out]{}
	}

	next, isRunning := g.next[key]
	if next == nil {
		next = &round[In, Out]{run: run, done: make(chan struct{})}
		next.ctx, next.cancel = context.WithCancel(context.Background())
		g.next[key] = next
	}

	if !isRunning {
		go g.runRounds(key)
	}

	next.inputs, next.waiting = append(next.inputs, input), next.waiting+1
	return next
}

func (g *Group[K, In, Out]) leave(key K, left *round[In, Out]) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if left.waiting--; left.waiting > 0 {
		return
	}

	left.cancel()
	if g.next[key] == left {
		g.next[key] = nil
	}
}

func (g *Group[K, In, Out]) runRounds(key K) {
	time.Sleep(g.Gather)
	for next := g.take(key); next != nil; next = g.take(key) {
		next.finish()
		if g.Rest != nil {
			time.Sleep(g.Rest())
		}
	}
}

// take returns the next round, or nil if no call waits.
func (g *Group[K, In, Out]) take(key K) *round[In, Out] {
	g.mu.Lock()
	defer g.mu.Unlock()

	next := g.next[key]
	if g.next[key] = nil; next == nil {
		delete(g.next, key)
	}

	return next
}

// finish runs the round. A panic is the error of each caller.
func (r *round[In, Out]) finish() {
	defer close(r.done)
	defer r.cancel()
	defer panics.Recover(func(bug error) { r.err = bug })

	r.out, r.err = r.run(r.ctx, r.inputs)
}
