package message

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Budget bounds the memory of all batches in this process (invariant 8). Readers
// acquire memory before they read, and Batch.Release returns it, so a slow sink slows
// down its readers. Safe for concurrent use.
type Budget struct {
	size int64
	sem  *semaphore.Weighted

	waitsBegun, waitsEnded atomic.Int64

	// Only used by shares.
	isShare bool
	mu      sync.Mutex
	held    int64
	closed  bool
}

// DefaultBudget is the default of --memory. 128 MiB keep two cores busy with batches of
// a quarter MiB, and fit into a small container.
const DefaultBudget = 128 << 20

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget {
	return &Budget{size: size, sem: semaphore.NewWeighted(size)}
}

// Share returns a share of the budget for one run. Close returns all memory that the
// run still holds. Otherwise a panic, after which nobody releases the run's batches,
// would reduce the budget forever.
func (g *Budget) Share() *Budget { return &Budget{size: g.size, sem: g.sem, isShare: true} }

// Close ends a share. The run's batches must not be used any more. For the budget
// itself, Close does nothing.
func (g *Budget) Close() {
	if !g.isShare {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.sem.Release(g.held)
	g.held = 0
}

// addHeld adds n bytes to those that a share holds. It returns false after Close.
func (g *Budget) addHeld(n int64) bool {
	if !g.isShare {
		return true
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}

	g.held += n
	return true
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

	g.sem.Release(n)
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
	if !g.sem.TryAcquire(n) {
		g.waitsBegun.Add(1)
		defer g.waitsEnded.Add(1)
		if err := g.sem.Acquire(ctx, n); err != nil {
			return Lease{}, err
		}
	}

	if !g.addHeld(n) {
		g.sem.Release(n)
		return Lease{}, context.Canceled
	}

	return Lease{budget: g, size: n}, nil
}

// Waits counts the calls of Acquire that had to wait. Each share counts its own.
func (g *Budget) Waits() (begun, ended int64) { return g.waitsBegun.Load(), g.waitsEnded.Load() }

// TryAcquire is Acquire without waiting. ok is false if there is not enough memory now.
func (g *Budget) TryAcquire(n int64) (l Lease, ok bool) {
	if n = min(n, g.size); !g.sem.TryAcquire(n) {
		return Lease{}, false
	}

	if !g.addHeld(n) {
		g.sem.Release(n)
		return Lease{}, false
	}

	return Lease{budget: g, size: n}, true
}

// TryReadAhead is TryAcquire for memory that is not needed yet. It succeeds only if a
// quarter of the budget stays free.
func (g *Budget) TryReadAhead(n int64) (l Lease, ok bool) {
	spare := g.size / 4
	if !g.sem.TryAcquire(n + spare) {
		return Lease{}, false
	}

	g.sem.Release(spare)
	if !g.addHeld(n) {
		g.sem.Release(n)
		return Lease{}, false
	}

	return Lease{budget: g, size: n}, true
}

// Join adds another lease of the same budget to l.
func (l *Lease) Join(other Lease) { l.budget, l.size = other.budget, l.size+other.size }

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

// Pool provides batches within a budget and reuses their memory. Each reader has its
// own pool, so that the large arenas of one route don't end up in others. Safe for
// concurrent use.
type Pool struct {
	budget *Budget
	size   int64

	mu        sync.Mutex
	free      []*Batch
	extraFree int
}

// maxFree bounds the batches that an idle pool keeps: one being read, one in the
// middleware, one being written, one spare.
const maxFree = 4

// SetReadAhead makes an idle pool keep n more batches, for a reader that reads n
// batches ahead.
func (p *Pool) SetReadAhead(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extraFree = n
	if most := maxFree + n; len(p.free) > most {
		clear(p.free[most:])
		p.free = p.free[:most]
	}
}

// NewPool returns a pool whose batches take size bytes of the budget each. An arena can
// exceed this by one record at most.
func NewPool(budget *Budget, size int) *Pool {
	return &Pool{budget: budget, size: int64(size)}
}

// Get waits for memory in the budget and returns an empty batch.
func (p *Pool) Get(ctx context.Context) (*Batch, error) {
	lease, err := p.budget.Acquire(ctx, p.size)
	if err != nil {
		return nil, err
	}

	return p.newBatch(lease), nil
}

func (p *Pool) newBatch(lease Lease) *Batch {
	p.mu.Lock()
	var batch *Batch
	if last := len(p.free); last > 0 {
		batch, p.free = p.free[last-1], p.free[:last-1]
	}

	p.mu.Unlock()
	if batch == nil {
		batch = &Batch{Arena: make([]byte, 0, p.size)}
	}

	batch.reset()
	batch.lease, batch.pool = lease, p
	return batch
}

// TryGet is Get for reading ahead. It never waits, and it leaves a quarter of the
// budget to readers that have no batch yet (invariant 8). ok is false if there is not
// enough memory.
func (p *Pool) TryGet() (b *Batch, ok bool) {
	lease, ok := p.budget.TryReadAhead(p.size)
	if !ok {
		return nil, false
	}

	return p.newBatch(lease), true
}

func (p *Pool) recycle(b *Batch) {
	// Don't keep an arena that a huge record has enlarged, or a small one from a middleware
	// (Exchange): a reader would have no room in it.
	if size := int64(cap(b.Arena)); size < p.size || size > 4*p.size {
		return
	}

	b.reset()
	p.mu.Lock()
	if len(p.free) < maxFree+p.extraFree {
		p.free = append(p.free, b)
	}

	p.mu.Unlock()
}

// NewBatch returns a batch without budget and pool, for tests and tools.
func NewBatch() *Batch { return &Batch{} }
