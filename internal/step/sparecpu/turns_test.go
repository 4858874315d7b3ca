package sparecpu

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// testRoute has workers that keep their turns until finish is called.
type testRoute struct {
	*Share
	running atomic.Int32
}

func newRoutes(cpus int) (a, b *testRoute) {
	turns := NewTurns(func() int { return cpus })
	return &testRoute{Share: turns.NewShare()}, &testRoute{Share: turns.NewShare()}
}

func (r *testRoute) start(ctx context.Context, workers int) {
	for range workers {
		go func() {
			r.Take(ctx)
			r.running.Add(1)
		}()
	}

	synctest.Wait()
}

func (r *testRoute) finish() {
	r.running.Add(-1)
	r.Release()
	synctest.Wait()
}

func (r *testRoute) expect(t *testing.T, want int32) {
	t.Helper()
	if got := r.running.Load(); got != want {
		t.Fatalf("%d workers have a turn, want %d", got, want)
	}
}

func TestABusyRouteGetsAllCPUsAndThenSharesThemEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, late := newRoutes(8)
		busy.start(t.Context(), 256)
		busy.expect(t, 8)

		late.start(t.Context(), 16)
		late.expect(t, 1)

		for range 20 {
			busy.finish()
		}

		busy.expect(t, 4)
		late.expect(t, 4)
	})
}

func TestEachRouteKeepsOneTurnWithoutACPUToSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newRoutes(1)
		a.start(t.Context(), 3)
		b.start(t.Context(), 3)

		for range 3 {
			a.expect(t, 1)
			b.expect(t, 1)
			a.finish()
			b.finish()
		}

		if a.Waiting() > 0 || b.Waiting() > 0 || a.turns.held != 0 || len(a.turns.waiting) != 0 {
			t.Errorf("turns are left: %+v", a.turns)
		}
	})
}

func TestARouteKeepsItsCPUBetweenTwoBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, single := newRoutes(2)
		single.start(t.Context(), 1)
		busy.start(t.Context(), 16)

		single.finish()
		busy.expect(t, 1)

		busy.finish()
		busy.expect(t, 2)
	})
}

func TestRoutesAlternateAtAnOddCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		more, fewer := newRoutes(3)
		fewer.start(t.Context(), 1)
		more.start(t.Context(), 2)
		fewer.start(t.Context(), 20)
		more.start(t.Context(), 20)

		for range 10 {
			more.expect(t, 2)
			fewer.expect(t, 1)
			more.finish()
			more, fewer = fewer, more
		}
	})
}

func TestAStoppedWorkerWaitsNoLongerAndStillCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		route, _ := newRoutes(2)
		route.start(t.Context(), 3)
		draining, drain := context.WithCancel(t.Context())
		route.start(draining, 1)

		drain()
		synctest.Wait()
		route.expect(t, 3)

		route.finish()
		if route.expect(t, 2); route.Waiting() != 1 {
			t.Error("a worker has got a turn while all were taken")
		}

		route.finish()
		if route.expect(t, 2); route.Waiting() > 0 {
			t.Error("a worker still waits")
		}
	})
}
