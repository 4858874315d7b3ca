package message

import "context"

// Pool provides batches of one size within a budget. Released batches become spares of the budget, so an idle
// reader holds no memory. Safe for concurrent use.
type Pool struct {
	budget *Budget
	size   int
}

// NewPool returns a pool whose batches take size bytes of the budget each. An arena can
// exceed this by one record at most, which the pipeline charges after the read.
func NewPool(budget *Budget, size int) *Pool { return &Pool{budget: budget, size: size} }

// SetReadAhead does nothing.
//
// Deprecated: The budget keeps as many spare batches as its readers use.
func (p *Pool) SetReadAhead(int) {}

// Get waits for memory in the budget and returns an empty batch.
func (p *Pool) Get(ctx context.Context) (*Batch, error) {
	lease, err := p.budget.Acquire(ctx, int64(p.size))
	if err != nil {
		return nil, err
	}

	return p.newBatch(lease), nil
}

// TryGet is Get for reading ahead. It never waits, and it leaves a quarter of the
// budget to readers that have no batch yet (invariant 8). ok is false if there is not
// enough memory.
func (p *Pool) TryGet() (b *Batch, ok bool) {
	lease, ok := p.budget.TryReadAhead(int64(p.size))
	if !ok {
		return nil, false
	}

	return p.newBatch(lease), true
}

// NewBatch returns an empty batch with room for size bytes, for a reader that has acquired their memory earlier.
// The batch owns the lease.
func (g *Budget) NewBatch(size int, lease Lease) *Batch {
	pool := Pool{budget: g, size: classAbove(size)}
	return pool.newBatch(lease)
}

func (p *Pool) newBatch(lease Lease) *Batch {
	batch, ok := takeSpare[*Batch](p.budget.spares, p.size)
	if !ok {
		batch = &Batch{Arena: newSlice[byte](p.budget.spares, p.size)}
		batch.reviveLists(p.budget.spares, p.size)
	}

	batch.lease, batch.pool = lease, *p
	return batch
}

// maxArenaFactor is how much larger than its pool's size an arena may be, and still be reused.
const maxArenaFactor = 4

// recycle makes a batch of a pool a spare.
func (b *Batch) recycle() {
	p := b.pool
	b.pool = Pool{} // a second Release must not hand it to two readers
	Recycle(p.budget, b.replaced)
	b.replaced = nil

	// Don't keep an arena that a huge record has enlarged, or a small one from a middleware
	// (Exchange): a reader would have no room in it.
	if size := cap(b.Arena); size < p.size || size > maxArenaFactor*p.size {
		return
	}

	b.reset()
	putSpare(p.budget.spares, p.size, b, bytesOf(b.Arena)+bytesOf(b.msgs)+bytesOf(b.pairs))
}

// NewBatch returns a batch without budget and pool, for tests and tools.
func NewBatch() *Batch { return &Batch{} }
