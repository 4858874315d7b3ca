package records

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/message"
)

const (
	// bytesPerRoom allows for a large record in a buffer and in its batch.
	bytesPerRoom = 2
	// largeRecord is the most that a stream should hold while it waits, since it can't drop what it has unpacked.
	// For a larger record, it asks for streamFactor times as much at once.
	largeRecord  = 1 << 20
	streamFactor = 16
)

// recordMemory is for a record that doesn't fit into a block.
type recordMemory struct {
	room  int64 // the largest buffer that is paid for
	lease message.Lease
}

// errNoRoom means that the next record needs more memory than the reader has acquired.
var errNoRoom = errors.New("the record needs more memory")

// makeRoom is called before a buffer grows to size bytes for one record. It doesn't wait, since the reader holds a
// batch. After errNoRoom, the reader frees that, waits for the new room, and reads the record again.
func (r *Reader) makeRoom(size int) error {
	large := &r.large
	if int64(size) <= large.room || large.room >= r.maxRecordBytes {
		return nil
	}

	wanted := int64(size)
	if wanted > largeRecord && !r.isPlainFile() {
		wanted = min(streamFactor*max(large.room, largeRecord), r.maxRecordBytes)
	}

	more, ok := r.budget.TryAcquire(bytesPerRoom * (wanted - large.room))
	if large.room = wanted; !ok {
		return errNoRoom
	}

	large.lease.Join(more)

	return nil
}

// decodeBatch returns a batch with the records at the position, if there are any, and the error of the record
// after them. The batch is nil if there was no memory for it.
func (r *Reader) decodeBatch(ctx context.Context, final bool) (*message.Batch, error) {
	for r.large.room = disk.BlockBytes; ; {
		b, err := r.getBatch(ctx)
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

		if r.large.room > disk.BlockBytes {
			r.records.dropBuffer()
			b.ChargeGrowth()
			r.large.lease.Release()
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

// getBatch gets an empty batch, and the memory for a large record if one is expected. The reader frees all that it
// holds before it waits.
func (r *Reader) getBatch(ctx context.Context) (*message.Batch, error) {
	size := r.arenaSize()
	needed := int64(size)
	if r.large.room > disk.BlockBytes {
		needed = bytesPerRoom * r.large.room
	}

	lease, ok := r.budget.TryAcquire(needed)
	if !ok {
		r.dropBuffers()
		r.content.Shrink()

		var err error
		if lease, err = r.budget.Acquire(ctx, needed); err != nil {
			return nil, err
		}

		r.hasBuffers = true
	}

	r.large.lease = lease.Split(lease.Bytes() - int64(size))

	return r.budget.NewBatch(size, lease), nil
}
