package panics

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Group is an errgroup.Group whose Wait continues the first panic of its goroutines. A panic thus can't pass for
// the error of a record, and has the same effect as in the goroutine that waits. The zero value is ready.
type Group struct {
	own   errgroup.Group
	bound *errgroup.Group // replaces own after WithContext
	first atomic.Pointer[error]
}

// WithContext is like errgroup.WithContext. A panic also cancels the context.
func WithContext(ctx context.Context) (*Group, context.Context) {
	bound, ctx := errgroup.WithContext(ctx)
	return &Group{bound: bound}, ctx
}

func (g *Group) group() *errgroup.Group {
	if g.bound != nil {
		return g.bound
	}

	return &g.own
}

// SetLimit limits the goroutines that run at once.
func (g *Group) SetLimit(limit int) { g.group().SetLimit(limit) }

// Go calls work in a new goroutine.
func (g *Group) Go(work func() error) {
	g.group().Go(func() (err error) {
		defer Recover(func(bug error) {
			g.first.CompareAndSwap(nil, &bug)
			err = bug
		})

		return work()
	})
}

// Wait waits for all goroutines, and returns the first error. If one has panicked, Wait panics.
func (g *Group) Wait() error {
	err := g.group().Wait()
	if bug := g.first.Load(); bug != nil {
		Continue(*bug)
	}

	return err
}

// WaitGroup is a Group for work without an error.
type WaitGroup struct{ group Group }

// Go calls work in a new goroutine.
func (g *WaitGroup) Go(work func()) {
	g.group.Go(func() error {
		work()
		return nil
	})
}

// Wait waits for all goroutines. If one has panicked, Wait panics.
func (g *WaitGroup) Wait() { _ = g.group.Wait() }
