package panics

import (
	"context"
	"log/slog"
)

type supervisorKey struct{}

// WithSupervisor returns the context of a run. fail ends that run. It may be called from any goroutine, also after the run.
func WithSupervisor(ctx context.Context, fail func(bug error)) context.Context {
	return context.WithValue(ctx, supervisorKey{}, fail)
}

// Supervisor returns the function that ends the run of ctx. Outside of a run, for example in a preview,
// that function only logs the stack.
func Supervisor(ctx context.Context) func(bug error) {
	if fail, ok := ctx.Value(supervisorKey{}).(func(error)); ok {
		return fail
	}

	return func(bug error) { slog.Error("recovered from a panic", "stack", Stack(bug)) }
}

// Supervise is for background work whose result nobody awaits, such as the renewal of locks. It returns a function
// that calls work, and whose panic ends the run of ctx. work may outlive ctx.
//
//	queue.background.Go(panics.Supervise(ctx, queue.renewLocks))
func Supervise(ctx context.Context, work func()) func() {
	fail := Supervisor(ctx)
	return func() {
		defer Recover(fail)

		work()
	}
}
