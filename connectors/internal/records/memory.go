package records

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/message"
)

// A record that doesn't fit into a block is read again with more memory. Its size is unknown until its end is found,
// so the memory rises in large steps, and the rest is returned afterwards.
const (
	firstRoom  = 1 << 20
	roomFactor = 16
	// bytesPerRoom allows for the record in a buffer and in its batch.
	bytesPerRoom = 2
)

// errNoRoom means that the next record needs more memory than the reader has acquired.
var errNoRoom = errors.New("the record needs more memory")

// checkRoom is called before a buffer grows to size bytes for one record.
func (r *Reader) checkRoom(size int) error {
	if int64(size) > r.recordRoom && r.recordRoom < r.maxRecordBytes {
		return errNoRoom
	}

	return nil
}

func (r *Reader) nextRoom() int64 {
	if r.recordRoom < firstRoom {
		return min(firstRoom, r.maxRecordBytes)
	}

	return min(roomFactor*r.recordRoom, r.maxRecordBytes)
}

// decodeBatch returns a batch with the records at the position, if there are any, and the error of the record
// after them. The batch is nil if there was no memory for it.
func (r *Reader) decodeBatch(ctx context.Context, final bool) (*message.Batch, error) {
	for r.recordRoom = disk.BlockBytes; ; r.recordRoom = r.nextRoom() {
		b, extra, err := r.getBatch(ctx)
		if err != nil {
			return nil, err
		}

		ok, err := r.records.readHeader(ctx, final)
		if err == nil {
			err = r.checkStart(ctx)
		}

		if err == nil && ok {
			err = r.records.fillBatch(ctx, b, final)
		}

		if r.recordRoom > disk.BlockBytes {
			r.records.dropBuffer()
			b.ChargeGrowth()
			extra.Release()
		}

		switch {
		case !errors.Is(err, errNoRoom):
			return b, err
		case b.Read > 0:
			return b, nil
		}

		b.Release()
	}
}

// getBatch gets an empty batch, and the memory for a record of recordRoom bytes. The reader frees all that it holds
// before it waits.
func (r *Reader) getBatch(ctx context.Context) (b *message.Batch, extra message.Lease, err error) {
	size := r.arenaSize()
	needed := int64(size)
	if r.recordRoom > disk.BlockBytes {
		needed = bytesPerRoom * r.recordRoom
	}

	extra, ok := r.budget.TryAcquire(needed)
	if !ok {
		r.dropBuffers()
		r.content.Shrink()
		if extra, err = r.budget.Acquire(ctx, needed); err != nil {
			return nil, extra, err
		}

		r.hasBuffers = true
	}

	lease := extra.Split(int64(size))

	return r.budget.NewBatch(size, lease), extra, nil
}
