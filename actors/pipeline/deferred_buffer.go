package pipeline

import (
	"cmp"
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

// bulkPause is how long a BulkWriter waits for the next batch. It is enough for an input with a backlog. It
// hardly delays a slow stream, or a queue that sends more only after an acknowledgement.
const bulkPause = 2 * time.Millisecond

// memoryCheck is how often a buffer that waits longer looks whether a reader needs its memory, as for a large record.
const memoryCheck = 100 * time.Millisecond

// heldBatch is what a deferredCommitter has joined for one write. Its zero value is empty.
type heldBatch struct {
	batch   *message.Batch
	letters []deadLetter
	forget  func() // nil unless it was encoded ahead
}

// take empties h. The caller must release the result, or hold it.
func (h *heldBatch) take() (taken heldBatch) {
	taken, *h = *h, heldBatch{}
	return taken
}

func (h *heldBatch) forgetEncoding() {
	if h.forget != nil {
		h.forget()
	}
}

func (c *deferredCommitter) buffer(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	c.buffered.letters = append(c.buffered.letters, letters...)
	if c.buffered.batch == nil {
		c.buffered.batch, c.bufferDeadline = batch, time.Now().Add(c.bufferDelay)
	} else {
		c.buffered.batch.Join(batch)
	}

	switch {
	case c.isMemoryShort():
		return c.writeBuffered(ctx)
	case c.buffered.batch.Len() >= c.bufferRows || c.buffered.batch.Bytes() >= txnBytes:
		return c.writeBacklog(ctx)
	}

	if c.writeAt = time.Now().Add(c.bufferPause); c.writeAt.After(c.bufferDeadline) {
		c.writeAt = c.bufferDeadline
	}

	c.setTimer()
	return nil
}

// isMemoryShort reports whether buffered may have the memory that a reader of the route waits for (invariant 8).
func (c *deferredCommitter) isMemoryShort() bool {
	room, hasRoom := c.out.Claim.Budget.TryAcquire(int64(c.buffered.batch.Bytes()))
	room.Release()

	return !hasRoom
}

// writeDue is called at writeAt, or when memory is short. If that is the deadline, the input has made no pause.
func (c *deferredCommitter) writeDue(ctx context.Context) error {
	if c.buffered.batch != nil && c.writeAt.Equal(c.bufferDeadline) && !c.isMemoryShort() {
		return c.writeBacklog(ctx)
	}

	return c.writeBuffered(ctx)
}

// writeBacklog empties buffered while more batches are coming. An AheadWriter only encodes it, during the write of
// the batch before it.
func (c *deferredCommitter) writeBacklog(ctx context.Context) error {
	writer, ok := c.bulkWriter.(connectors.AheadWriter)
	if !ok || !c.hasWritten {
		return c.writeBuffered(ctx)
	}

	if err := c.writeWhileEncoding(ctx, writer); err != nil {
		c.returnHeld()
		return err
	}

	c.writeAt = time.Now().Add(c.bufferPause)
	c.setTimer()
	return nil
}

func (c *deferredCommitter) writeWhileEncoding(ctx context.Context, writer connectors.AheadWriter) (err error) {
	next, done := c.buffered.take(), make(chan error)
	go func() {
		defer close(done)
		defer panics.Recover(func(bug error) { done <- bug })

		next.forget = writer.EncodeAhead(next.batch)
	}()

	defer func() { // even if the write panics
		err = cmp.Or(<-done, err)
		c.encoded = next
	}()

	return c.writeHeld(ctx, c.encoded.take())
}

// writeBuffered writes all that is held.
func (c *deferredCommitter) writeBuffered(ctx context.Context) error {
	first, second := c.encoded.take(), c.buffered.take()
	c.writeAt = time.Time{}
	c.setTimer()

	defer c.returnBatch(&second)
	if err := c.writeHeld(ctx, first); err != nil {
		return err
	}

	return c.writeHeld(ctx, second.take())
}

func (c *deferredCommitter) writeHeld(ctx context.Context, held heldBatch) error {
	if held.batch == nil {
		return nil
	}

	defer held.batch.Release()
	defer held.forgetEncoding()
	return c.writeBatch(ctx, held.batch, held.letters)
}

func (c *deferredCommitter) returnHeld() {
	c.returnBatch(&c.encoded)
	c.returnBatch(&c.buffered)
}

func (c *deferredCommitter) returnBatch(from *heldBatch) {
	if held := from.take(); held.batch != nil {
		held.forgetEncoding()
		c.out.Stats.returnBatch(held.batch)
	}
}
