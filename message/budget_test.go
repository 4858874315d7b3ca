package message

import (
	"context"
	"testing"
	"time"
)

// whole fails unless the whole budget is free.
func whole(t *testing.T, g *Budget) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l, err := g.Acquire(ctx, g.Size())
	if err != nil {
		t.Fatal("bytes are missing: ", err)
	}

	if more, ok := g.TryAcquire(1); ok {
		more.Release()
		t.Fatal("more bytes are free than there are")
	}

	l.Release()
}

// Closing a share must return exactly the memory that the run holds, whatever the run
// did.
func TestClosedShareLeavesTheBudgetWhole(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(t *testing.T, share *Budget){
		"nothing": func(*testing.T, *Budget) {},
		"held":    func(t *testing.T, s *Budget) { take(t, s, 300); try(t, s, 200) },
		"given back": func(t *testing.T, s *Budget) {
			a, b := take(t, s, 300), try(t, s, 200)
			a.Release()
			b.Release()
			b.Release()
		},
		"joined": func(t *testing.T, s *Budget) {
			var l Lease
			l.Join(try(t, s, 100))
			l.Join(try(t, s, 200))
			l.Release()
		},
		"half of it": func(t *testing.T, s *Budget) { take(t, s, 300); l := try(t, s, 200); l.Release() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := NewBudget(1000)
			share := g.Share()
			use(t, share)
			share.Close()
			whole(t, g)
		})
	}
}

func TestLateReleaseAndLateAcquireAtAClosedShareChangeNothing(t *testing.T) {
	t.Parallel()
	g := NewBudget(1000)
	share := g.Share()
	l := take(t, share, 400)
	share.Close()
	l.Release()
	if _, err := share.Acquire(t.Context(), 1); err == nil {
		t.Error("a closed share gave room")
	}

	if _, ok := share.TryAcquire(1); ok {
		t.Error("a closed share gave room")
	}

	whole(t, g)
}

func take(t *testing.T, g *Budget, n int64) Lease {
	t.Helper()
	l, err := g.Acquire(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}

	return l
}

func try(t *testing.T, g *Budget, n int64) Lease {
	t.Helper()
	l, ok := g.TryAcquire(n)
	if !ok {
		t.Fatal("no room")
	}

	return l
}

// Reading ahead must not take the last memory from a reader that has no batch yet
// (invariant 8).
func TestReadingAheadLeavesAQuarterOfTheBudget(t *testing.T) {
	t.Parallel()
	g := NewBudget(1000)
	p := NewPool(g, 250)
	var held []*Batch
	for {
		b, ok := p.TryGet()
		if !ok {
			break
		}

		held = append(held, b)
	}

	if len(held) != 3 {
		t.Fatalf("%d batches of a quarter each were read ahead", len(held))
	}

	b, err := p.Get(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for _, b := range append(held, b) {
		b.Release()
	}

	whole(t, g)
}

// A middleware exchanges the memory of a batch for its own, which may be small.
func TestAPoolGivesOutNoSmallArenas(t *testing.T) {
	pool := NewPool(NewBudget(10_000), 1000)
	for range 3 {
		batch, err := pool.Get(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if cap(batch.Arena) < 1000 {
			t.Fatalf("a batch has room for %d bytes instead of 1000", cap(batch.Arena))
		}

		batch.Exchange(NewBatch())
		batch.Release()
	}
}

// Otherwise each step of each partition would keep an arena, outside of the budget.
func TestRewriteLeavesNoMemoryWithTheMiddleware(t *testing.T) {
	budget := NewBudget(2500)
	pool := NewPool(budget, 1024)
	double := func(batch *Batch) (spare []byte) {
		return batch.Rewrite(nil, func(dst []byte, i int) []byte { return append(append(dst, batch.Payload(i)...), batch.Payload(i)...) })
	}

	for range 3 {
		batch, err := pool.Get(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		batch.Append([]byte("ab"), 0, 1)
		if first, second := double(batch), double(batch); first != nil || second != nil || string(batch.Payload(0)) != "abababab" {
			t.Fatalf("the middleware keeps an arena, or got %q", batch.Payload(0))
		}

		batch.Append(make([]byte, 500), 1, 2)
		if batch.ChargeGrowth(); batch.lease.Bytes() < 1500 {
			t.Errorf("the replaced arena isn't charged: %d", batch.lease.Bytes())
		}

		batch.Release()
	}

	whole(t, budget)
}

func TestClosingAShareEndsThoseOfOtherHolders(t *testing.T) {
	t.Parallel()
	g := NewBudget(1000)
	share := g.Share()
	take(t, share.For("first"), 100)
	take(t, share.For("second"), 100)
	share.Close()
	whole(t, g)
}
