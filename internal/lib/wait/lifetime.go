package wait

import (
	"context"
	"errors"
	"time"
)

// Lifetime is the context of a reader or writer until it is closed.
type Lifetime struct {
	context.Context
	End context.CancelFunc
}

// NewLifetime returns a lifetime that ends with Close.
func NewLifetime() Lifetime { return LifetimeWithin(context.Background()) }

// LifetimeWithin returns a lifetime that also ends with parent.
func LifetimeWithin(parent context.Context) Lifetime {
	ctx, end := context.WithCancel(parent)
	return Lifetime{ctx, end}
}

// Close ends the lifetime.
func (l Lifetime) Close() error {
	l.End()
	return nil
}

// Limit returns a context that ends with ctx or with the lifetime, so that Close makes a blocked call
// return.
func (l Lifetime) Limit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(l, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Extend is Limit with a timeout that replaces the deadline of ctx.
func (l Lifetime) Extend(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithTimeout(l, timeout)
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})

	return extended, func() {
		stop()
		cancel()
	}
}
