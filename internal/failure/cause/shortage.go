package cause

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Shortages has the waits of a run for what the routes of a node share, such as memory. It has no timer: the status
// calls Longest. It is safe for concurrent use.
type Shortages struct {
	mu    sync.Mutex
	waits []*shortage // the oldest first
}

type shortage struct {
	since   time.Time
	explain func() Cause
}

type shortagesKey struct{}

// WithShortages lets the components of a run note their waits.
func WithShortages(ctx context.Context, all *Shortages) context.Context {
	return context.WithValue(ctx, shortagesKey{}, all)
}

// BeginShortage notes a wait until end is called. explain is called only if the wait is long.
func BeginShortage(ctx context.Context, explain func() Cause) (end func()) {
	all, ok := ctx.Value(shortagesKey{}).(*Shortages)
	if !ok {
		return func() {}
	}

	all.mu.Lock()
	defer all.mu.Unlock()

	wait := &shortage{time.Now(), explain}
	all.waits = append(all.waits, wait)

	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.waits = slices.DeleteFunc(all.waits, func(other *shortage) bool { return other == wait })
	}
}

// Longest explains the longest wait, if that has lasted for LateAfter.
func (s *Shortages) Longest() (why Cause, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.waits) == 0 || time.Since(s.waits[0].since) < LateAfter {
		return Cause{}, time.Time{}
	}

	return s.waits[0].explain(), s.waits[0].since
}

// RouteHolder returns the Holder for a route.
func RouteHolder(route string) string { return "route " + route }

// IsOwnShortage reports whether a route waits for what it mostly holds itself. That is how a slow output holds back
// its input, and is normal.
func (c Cause) IsOwnShortage(route string) bool {
	return c.IsShortage() && (c.Holder == "" || c.Holder == RouteHolder(route))
}

// IsShortage reports whether the cause is a wait for what routes share.
func (c Cause) IsShortage() bool { return c.Kind == NoMemory || c.Kind == NoConnection }
