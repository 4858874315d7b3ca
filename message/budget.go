package message

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/flow/memshare"
)

// Budget bounds the memory of all batches in this process (invariant 8). Readers
// acquire memory before they read, and Batch.Release returns it, so a slow sink slows
// down its readers. Spare buffers take the room that is left. Safe for concurrent use.
//
// A route that holds nothing is served even if others have filled the budget. So a reader must hold no memory
// besides its delivered batches while it waits for more.
type Budget struct {
	size   int64
	ledger *memshare.Ledger
	holder string
	spares *spares

	waitsBegun, waitsEnded atomic.Int64

	// Only used by shares.
	isShare bool
	mu      sync.Mutex
	held    int64
	closed  bool
	// The results of For form a list. A slice would make the type incomparable.
	firstPart, nextPart *Budget
}

// DefaultBudget is the default of --memory. 128 MiB keep two cores busy with batches of
// a quarter MiB, and fit into a small container.
const DefaultBudget = 128 << 20

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget {
	return &Budget{size: size, ledger: memshare.NewLedger(size), spares: &spares{size: size, stacks: map[spareKind]spareStack{}, dropped: droppedSpares{}}}
}

// For returns the budget as one of its holders sees it. Holders share it fairly, and statuses show their names,
// such as "route orders". The budget of a claim has its route as the holder. For a share, the result is a share
// that ends with it.
func (g *Budget) For(holder string) *Budget {
	part := &Budget{size: g.size, ledger: g.ledger, holder: holder, spares: g.spares, isShare: g.isShare}
	if g.isShare {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.firstPart, part.nextPart, part.closed = part, g.firstPart, g.closed
	}

	return part
}

// Share returns a share of the budget for one run. Close returns all memory that the
// run still holds. Otherwise a panic, after which nobody releases the run's batches,
// would reduce the budget forever.
func (g *Budget) Share() *Budget {
	return &Budget{size: g.size, ledger: g.ledger, holder: g.holder, spares: g.spares, isShare: true}
}

// Close ends a share. The run's batches must not be used any more. For the budget
// itself, Close does nothing.
func (g *Budget) Close() {
	if !g.isShare {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for part := g.firstPart; part != nil; part = part.nextPart {
		part.Close()
	}

	g.closed, g.firstPart = true, nil
	g.spares.acquired.Add(-g.held)
	g.ledger.Release(g.holder, g.held)
	g.held = 0
}

// newLease returns the lease of n bytes that the ledger has granted. ok is false after Close.
func (g *Budget) newLease(n int64) (l Lease, ok bool) {
	if g.isShare {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.closed {
			g.ledger.Release(g.holder, n)
			return Lease{}, false
		}

		g.held += n
	}

	g.spares.noteAcquired(n)
	return Lease{budget: g, size: n}, true
}

func (g *Budget) releaseBytes(n int64) {
	if g.isShare {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.closed {
			return // Close released it
		}

		g.held -= n
	}

	g.spares.acquired.Add(-n)
	g.ledger.Release(g.holder, n)
}

// Size returns the size of the budget in bytes.
func (g *Budget) Size() int64 { return g.size }

// Acquire waits until n bytes are free. It reduces requests beyond the budget to the
// whole budget, so that a huge record can be processed on its own. It returns the context's error, or
// context.Canceled if the share was closed.
func (g *Budget) Acquire(ctx context.Context, n int64) (Lease, error) {
	n = min(n, g.size)
	if err := ctx.Err(); err != nil {
		return Lease{}, err
	}

	// Acquire calls ctx.Done, which may start a timer.
	if !g.ledger.TryAcquire(g.holder, n) {
		g.waitsBegun.Add(1)
		defer g.waitsEnded.Add(1)
		if err := g.ledger.Acquire(ctx, g.holder, n); err != nil {
			return Lease{}, err
		}
	}

	lease, ok := g.newLease(n)
	if !ok {
		return Lease{}, context.Canceled
	}

	return lease, nil
}

// Waits counts the calls of Acquire that had to wait. Each share counts its own.
func (g *Budget) Waits() (begun, ended int64) { return g.waitsBegun.Load(), g.waitsEnded.Load() }

// TryAcquire is Acquire without waiting. ok is false if there is not enough memory now.
func (g *Budget) TryAcquire(n int64) (l Lease, ok bool) {
	if n = min(n, g.size); !g.ledger.TryAcquire(g.holder, n) {
		return Lease{}, false
	}

	return g.newLease(n)
}

// TryReadAhead is TryAcquire for memory that is not needed yet. It succeeds only if a
// quarter of the budget stays free.
func (g *Budget) TryReadAhead(n int64) (l Lease, ok bool) {
	if !g.ledger.TryReadAhead(g.holder, n) {
		return Lease{}, false
	}

	return g.newLease(n)
}

// TakeOver returns the lease of a batch whose messages were copied, unless it is of another budget. The copy
// then needn't wait for memory, and the batch's own becomes a spare when it is released.
func (g *Budget) TakeOver(batch *Batch) Lease {
	if batch.lease.budget != g {
		return Lease{}
	}

	return batch.lease.Split(batch.lease.size)
}

// Join adds another lease of the same budget to l.
func (l *Lease) Join(other Lease) {
	l.budget, l.size = cmp.Or(other.budget, l.budget), l.size+other.size
}

// Split takes n bytes from l, or as many as it has.
func (l *Lease) Split(n int64) Lease {
	n = max(min(n, l.size), 0)
	l.size -= n
	return Lease{budget: l.budget, size: n}
}

// Bytes returns the size of the lease.
func (l *Lease) Bytes() int64 { return l.size }

// Lease is memory acquired from a Budget.
type Lease struct {
	budget *Budget
	size   int64
}

// Release returns the memory to the budget. Further calls do nothing.
func (l *Lease) Release() {
	if l.budget != nil && l.size > 0 {
		l.budget.releaseBytes(l.size)
	}

	l.budget, l.size = nil, 0
}
