package mqb

import (
	"context"
	"io"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// callGuard spares plugins from concurrency. The engine closes a reader or a writer to interrupt its
// call. The guard cancels that call instead, and closes the plugin when it has returned.
type callGuard struct {
	life wait.Lifetime

	mu       sync.Mutex
	plugin   io.Closer // nil once it is closed
	isInCall bool
}

func newCallGuard(plugin io.Closer) *callGuard {
	return &callGuard{life: wait.NewLifetime(), plugin: plugin}
}

// enter begins a call, and returns its context. The caller must call leave, unless there is an error.
func (g *callGuard) enter(ctx context.Context) (_ context.Context, leave func(), err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.life.Err(); err != nil {
		return nil, nil, err
	}

	g.isInCall = true
	ctx, cancel := g.life.Limit(ctx)

	return ctx, func() {
		cancel()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.isInCall = false
		_ = g.closeIfDue()
	}, nil
}

func (g *callGuard) close() error {
	g.life.End()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closeIfDue()
}

func (g *callGuard) closeIfDue() error {
	if g.life.Err() == nil || g.isInCall || g.plugin == nil {
		return nil
	}

	plugin := g.plugin
	g.plugin = nil
	return plugin.Close()
}
