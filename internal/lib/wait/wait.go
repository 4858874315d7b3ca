// Package wait has waits that a context can end, and contexts that end with a reader or writer.
package wait

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d, or returns the context's error as soon as it ends. It creates no expired
// timers, which confuse the race detector in synctest bubbles (golang/go#78156).
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}

	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// restPerItem is about twenty times as long as a loop needs to look at one item.
const restPerItem = 50 * time.Microsecond

// Rest returns the pause between two rounds of a loop that looks at all items whenever one of them
// changes. Without it, n changes would cost n² steps. With it, the loop takes a small share of a core,
// however many items there are.
func Rest(items int) time.Duration { return min(time.Duration(items)*restPerItem, time.Second) }

// Signal tells any number of goroutines that something has changed. The zero value is ready.
type Signal struct {
	mu      sync.Mutex
	changed chan struct{} // nil while nobody waits
}

// Changed returns a channel that is closed at the next Notify. Get the channel before the state,
// so that no change is missed.
func (s *Signal) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}

	return s.changed
}

// Notify wakes all goroutines that wait for a change.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}
