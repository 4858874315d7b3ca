package wait

import (
	"context"
	"sync"
	"time"
)

// Deadline is a context that ends at a time, with its parent or with life. Unlike the contexts of package
// context, it costs next to nothing until somebody asks for its Done channel. Call Stop when it is
// no longer needed.
type Deadline struct {
	parent, life context.Context
	at           time.Time

	mu        sync.Mutex
	inner     context.Context // nil until somebody waits
	cancel    func()
	isStopped bool
}

// WithDeadline returns a context that ends at a time, with parent or with life, which may be nil.
func WithDeadline(parent, life context.Context, at time.Time) *Deadline {
	if earlier, ok := parent.Deadline(); ok && earlier.Before(at) {
		at = earlier
	}

	return &Deadline{parent: parent, life: life, at: at}
}

// Stop ends the context.
func (d *Deadline) Stop() {
	d.mu.Lock()
	d.isStopped = true
	cancel := d.cancel
	d.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// Deadline implements context.Context.
func (d *Deadline) Deadline() (time.Time, bool) { return d.at, true }

// Done implements context.Context.
func (d *Deadline) Done() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.inner != nil {
		return d.inner.Done()
	}

	inner, cancel := context.WithDeadline(d.parent, d.at)
	d.inner, d.cancel = inner, cancel
	if d.life != nil {
		release := context.AfterFunc(d.life, cancel)
		d.cancel = func() {
			release()
			cancel()
		}
	}

	if d.isStopped {
		d.cancel()
	}

	return inner.Done()
}

// Err implements context.Context.
func (d *Deadline) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.inner != nil:
		return d.inner.Err()
	case d.isStopped || d.life != nil && d.life.Err() != nil:
		return context.Canceled
	case d.parent.Err() != nil:
		return d.parent.Err()
	case !time.Now().Before(d.at):
		return context.DeadlineExceeded
	}

	return nil
}

// Value implements context.Context.
func (d *Deadline) Value(key any) any {
	d.mu.Lock()
	inner := d.inner
	d.mu.Unlock()
	if inner == nil {
		inner = d.parent
	}

	return inner.Value(key) // package context finds the context that it knows
}
