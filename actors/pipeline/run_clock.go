package pipeline

import (
	"sync"
	"time"
)

// runClock has the start of the current run. Its lock keeps a run that ends from being counted twice or not at all.
type runClock struct {
	mu      sync.Mutex
	started time.Time // zero between runs
}

// timeRun counts the time of a run until the returned function is called.
func (s *Stats) timeRun() (stop func()) {
	clock := &s.runClock
	clock.mu.Lock()
	defer clock.mu.Unlock()

	started := time.Now()
	clock.started = started
	return func() {
		clock.mu.Lock()
		defer clock.mu.Unlock()

		s.RunTime.Add(int64(time.Since(started)))
		clock.started = time.Time{}
	}
}

// TimeRunning returns the duration of all runs, including the current one.
func (s *Stats) TimeRunning() time.Duration {
	clock := &s.runClock
	clock.mu.Lock()
	defer clock.mu.Unlock()

	total := time.Duration(s.RunTime.Load())
	if !clock.started.IsZero() {
		total += time.Since(clock.started)
	}

	return total
}
