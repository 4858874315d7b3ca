package wait

import (
	"context"
	"time"
)

// For waits until a channel delivers a value or is closed, or returns the context's error.
func For[T any](ctx context.Context, c <-chan T) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Send waits until a channel takes the value, or returns the context's error.
func Send[T any](ctx context.Context, c chan<- T, value T) error {
	select {
	case c <- value:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Wake signals the receiver of a channel with one slot. It never blocks.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether a channel is closed. Nobody may send on it.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Ticks runs a loop after each interval, until the context ends.
func Ticks(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for For(ctx, ticker.C) == nil && yield() {
		}
	}
}

// Poll is like Ticks, but the first round runs at once.
func Poll(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for yield() && For(ctx, ticker.C) == nil {
		}
	}
}

// Finished reports whether a blocking call, such as WaitGroup.Wait, returns within the timeout.
// If not, the call continues in the background.
func Finished(call func(), timeout time.Duration) bool {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		call()
	}()

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return For(ctx, ended) == nil
}
