package message

import (
	"cmp"
	"context"
	"slices"
)

// ChargeGrowth takes what a large record or a middleware has added to the batch from its budget, so that readers
// slow down. It never waits, since later batches of the same run may hold the rest. The pipeline calls it after
// each read and each middleware.
func (b *Batch) ChargeGrowth() {
	budget := b.budget()
	missing := b.chargedBytes() - b.lease.size
	if budget == nil || missing <= 0 {
		return
	}

	budget.ledger.Charge(budget.holder, missing, b.hasRoom)
	more, _ := budget.newLease(missing)
	b.lease.Join(more)
}

// chargedBytes returns the memory of the batch. The lease of a pool covers the spare room of its own arena.
func (b *Batch) chargedBytes() int64 {
	size := int64(b.Bytes()) + bytesOf(slices.Clip(b.msgs)) + bytesOf(slices.Clip(b.pairs))
	if b.replaced != nil || cap(b.Arena) > maxArenaFactor*b.pool.size {
		size += int64(cap(b.Arena) - len(b.Arena) + cap(b.replaced))
	}

	return size
}

// ChargeCopy counts b, which has copies of the messages of original, as growth of that batch. Connectors don't need it.
func (b *Batch) ChargeCopy(original *Batch) {
	if budget := original.budget(); budget != nil {
		b.lease.Release()
		b.lease.budget, b.hasRoom = budget, original.hasRoom
		b.ChargeGrowth()
	}
}

// TryRoom reports whether the batch may grow now. It may not while the growth of earlier batches of its route has
// overspent the budget. The pipeline asks for each batch, in their order. Connectors must not call it.
func (b *Batch) TryRoom() bool {
	budget := b.budget()
	b.hasRoom = budget == nil || budget.ledger.HasRoom(budget.holder)

	return b.hasRoom
}

// AwaitRoom waits until it is worth calling TryRoom again.
func (b *Batch) AwaitRoom(ctx context.Context) error {
	if budget := b.budget(); budget != nil {
		return budget.ledger.AwaitRoom(ctx, budget.holder)
	}

	return nil
}

// budget returns nil if the batch has none.
func (b *Batch) budget() *Budget { return cmp.Or(b.lease.budget, b.pool.budget) }
