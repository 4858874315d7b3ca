package cause

import (
	"context"
	"sync"
	"time"
)

// A call is late after LateAfter, or after twice the time that recent calls took, but after HangsAfter at the
// latest. So a server that is always slow doesn't count as trouble.
const (
	LateAfter  = 5 * time.Second
	HangsAfter = time.Minute
)

// Watch notices calls that get no answer. It has no timer: whoever wants to know asks Late. It is safe for
// concurrent use, and a nil Watch does nothing.
type Watch struct {
	mu    sync.Mutex
	calls int
	since time.Time     // when the first of the calls began, or another one ended
	usual time.Duration // the longest recent call; it halves with each shorter one
	busy  time.Duration // with at least one call, before since
}

// Begin notes the start of a call.
func (w *Watch) Begin() {
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls++; w.calls == 1 {
		w.since = time.Now()
	}
}

// End notes the end of a call.
func (w *Watch) End() {
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.calls > 0 {
		w.busy += now.Sub(w.since)
	}

	w.calls, w.usual, w.since = max(0, w.calls-1), max(w.usual/2, min(now.Sub(w.since), HangsAfter)), now
}

// Busy returns how long there has been a call without an answer, in sum.
func (w *Watch) Busy() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls == 0 {
		return w.busy
	}

	return w.busy + time.Since(w.since)
}

// Reset forgets calls that a panic has kept from ending.
func (w *Watch) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = 0
}

// Late returns since when calls have been without an answer, or zero if they aren't late.
func (w *Watch) Late() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls == 0 || time.Since(w.since) < min(max(LateAfter, 2*w.usual), HangsAfter) {
		return time.Time{}
	}

	return w.since
}

type watchKey struct{}

// WithWatch passes a Watch to a component that alone knows when it waits for its server. For example, a reader
// also waits for new records, and that is no trouble.
func WithWatch(ctx context.Context, watch *Watch) context.Context {
	return context.WithValue(ctx, watchKey{}, watch)
}

// WatchOf returns the Watch of WithWatch, or nil.
func WatchOf(ctx context.Context) *Watch {
	watch, _ := ctx.Value(watchKey{}).(*Watch)
	return watch
}
