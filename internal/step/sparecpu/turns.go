package sparecpu

import (
	"context"
	"runtime"
	"slices"
	"sync"
)

// Turns shares the CPUs of a node among the pure steps of its routes. Go's scheduler treats all goroutines alike,
// so without turns a route would get CPU time in proportion to its workers and partitions.
//
// A route that holds no turn gets one at once. It gets more only while the node holds fewer turns than it has
// CPUs, and the route that holds the fewest is served first. It is safe for concurrent use.
type Turns struct {
	cpus func() int

	mu      sync.Mutex
	held    int
	waiting []*Share // the one that was served last comes last
}

// NewTurns returns the turns of a node. cpus is a function because a container's limit can change.
func NewTurns(cpus func() int) *Turns { return &Turns{cpus: cpus} }

// CPUs returns how many goroutines the process can run at once.
func CPUs() int { return runtime.GOMAXPROCS(0) }

// Share is the part of Turns that belongs to one route.
type Share struct {
	turns   *Turns
	held    int
	waiters []chan struct{} // closed when they get a turn
}

// NewShare returns the share of another route. It needs no closing.
func (t *Turns) NewShare() *Share { return &Share{turns: t} }

// CPUs returns how many turns the route can hold at best.
func (s *Share) CPUs() int { return s.turns.cpus() }

// Waiting returns how many workers of the route wait for a turn.
func (s *Share) Waiting() int {
	s.turns.mu.Lock()
	defer s.turns.mu.Unlock()

	return len(s.waiters)
}

// Take waits for a turn. When ctx ends, it takes one out of order, so that turns never delay a drain.
// The caller must only compute until it calls Release.
func (s *Share) Take(ctx context.Context) {
	granted := s.takeOrQueue()
	if granted == nil {
		return
	}

	select {
	case <-granted:
	case <-ctx.Done():
		s.turns.mu.Lock()
		defer s.turns.mu.Unlock()

		if at := slices.Index(s.waiters, granted); at >= 0 {
			s.grant(at)
		}
	}
}

// takeOrQueue returns nil if it has taken a turn.
func (s *Share) takeOrQueue() chan struct{} {
	t := s.turns
	t.mu.Lock()
	defer t.mu.Unlock()

	if s.held == 0 || len(t.waiting) == 0 && t.held < t.cpus() {
		s.held++
		t.held++

		return nil
	}

	if len(s.waiters) == 0 {
		t.waiting = append(t.waiting, s)
	}

	granted := make(chan struct{})
	s.waiters = append(s.waiters, granted)

	return granted
}

// Release ends a turn.
func (s *Share) Release() {
	// Let the next holder run at once. On a busy node, each short turn would otherwise
	// wait for a whole round of the scheduler, and the queue would never get shorter.
	if s.passOn() {
		runtime.Gosched()
	}
}

// passOn ends a turn, and reports whether a waiter has got one.
func (s *Share) passOn() (isPassed bool) {
	t := s.turns
	t.mu.Lock()
	defer t.mu.Unlock()

	s.held--
	t.held--
	if s.held == 0 {
		// A route with one worker is often back at once, and would then share its CPU for a whole batch of
		// another route. Each waiting route holds a turn, so the end of that one hands out this CPU too.
		if len(s.waiters) == 0 {
			return false
		}

		s.grant(0)
		isPassed = true
	}

	for len(t.waiting) > 0 && t.held < t.cpus() {
		slices.MinFunc(t.waiting, func(a, b *Share) int { return a.held - b.held }).grant(0)
		isPassed = true
	}

	return isPassed
}

// grant gives a turn to a waiter. The caller holds the lock.
func (s *Share) grant(waiter int) {
	t := s.turns
	s.held++
	t.held++
	close(s.waiters[waiter])

	s.waiters = slices.Delete(s.waiters, waiter, waiter+1)
	t.waiting = slices.DeleteFunc(t.waiting, func(other *Share) bool { return other == s })
	if len(s.waiters) > 0 {
		t.waiting = append(t.waiting, s)
	}
}
