// Package relay is a buffer between a source that must not wait and a target that may. The source writes a chunk as fast
// as its server sends it, ends its transaction, and only then waits until the chunk is taken.
package relay

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// maxAhead is how many chunks a Queue that reads ahead keeps in temporary files.
const maxAhead = 128

// Producer reads a part of a table. What it hasn't flushed when it returns is dropped.
type Producer func(ctx context.Context, queue *Queue) error

// Queue takes the chunks of one Producer. Only Flush waits.
type Queue struct {
	// ReadsAhead is set by a producer that must keep one snapshot for all chunks. Flush then waits for
	// the consumer only after maxAhead chunks, or if no temporary file can be written.
	ReadsAhead bool

	filling *chunk
	flushed chan *chunk
	taken   chan struct{}
}

// Write adds bytes to the chunk, for Copy.
func (q *Queue) Write(data []byte) (int, error) {
	q.filling.tail = append(q.filling.tail, data...)
	return len(data), q.filling.makeRoom()
}

// WriteRow adds a row to the chunk, for Each.
func (q *Queue) WriteRow(row db.Row) error {
	start := len(q.filling.tail)
	encoded := binary.LittleEndian.AppendUint64(q.filling.tail, 0)
	for _, value := range row {
		if value == nil {
			encoded = append(encoded, 0)
		} else {
			encoded = append(binary.AppendUvarint(encoded, uint64(len(value))+1), value...)
		}
	}

	binary.LittleEndian.PutUint64(encoded[start:], uint64(len(encoded)-start-lengthBytes))
	q.filling.tail = encoded
	return q.filling.makeRoom()
}

// lengthBytes is the size of the length before each row.
const lengthBytes = 8

// Size returns the bytes since the last Flush.
func (q *Queue) Size() int64 { return q.filling.spilled + int64(len(q.filling.tail)) }

// Discard forgets the bytes since the last Flush, so that a chunk can be read again.
func (q *Queue) Discard() { q.filling.reset() }

// Flush hands the chunk over. It waits for the consumer, and for the Throttle of ctx.
func (q *Queue) Flush(ctx context.Context) error {
	size := q.Size()
	mayContinue := q.ReadsAhead && (len(q.flushed) == 0 || q.filling.spill() == nil)
	select {
	case q.flushed <- q.filling:
		q.filling = newChunk()
	case <-ctx.Done():
		return ctx.Err()
	}

	for !mayContinue && len(q.flushed) > 0 {
		if err := wait.For(ctx, q.taken); err != nil {
			return err
		}
	}

	return ThrottleOf(ctx).Wait(ctx, size)
}

// Copy writes the chunks of a producer.
func Copy(ctx context.Context, to io.Writer, produce Producer) error {
	return run(ctx, produce, func(content io.Reader) error {
		_, err := io.Copy(to, content)
		return err
	})
}

// Each calls a function for each row of a producer, in the goroutine of the caller. It returns the error of either one as it is.
func Each(ctx context.Context, each func(db.Row) error, produce Producer) error {
	buffered, encoded := bufio.NewReaderSize(nil, 64<<10), make([]byte, lengthBytes)
	var row db.Row

	return run(ctx, produce, func(content io.Reader) error {
		for buffered.Reset(content); ; {
			if _, err := io.ReadFull(buffered, encoded[:lengthBytes]); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}

			size := int(binary.LittleEndian.Uint64(encoded[:lengthBytes]))
			encoded = slices.Grow(encoded[:0], size)[:size]
			if _, err := io.ReadFull(buffered, encoded); err != nil {
				return err
			}

			row = appendValues(row[:0], encoded)
			if err := each(row); err != nil {
				return err
			}
		}
	})
}

func appendValues(row db.Row, encoded []byte) db.Row {
	for len(encoded) > 0 {
		size, width := binary.Uvarint(encoded)
		if encoded = encoded[width:]; size == 0 {
			row = append(row, nil)
		} else {
			row, encoded = append(row, encoded[:size-1:size-1]), encoded[size-1:]
		}
	}

	return row
}

func run(ctx context.Context, produce Producer, consume func(io.Reader) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	queue := &Queue{filling: newChunk(), flushed: make(chan *chunk, maxAhead), taken: make(chan struct{}, 1)}
	go func() {
		defer close(queue.flushed)
		defer panics.Recover(fail)

		if err := produce(ctx, queue); err != nil {
			fail(err)
		}

		queue.filling.release()
	}()

	for next := range queue.flushed {
		if wait.Wake(queue.taken); ctx.Err() == nil {
			if err := consume(next.reader()); err != nil {
				fail(err)
			}
		}

		next.release()
	}

	return context.Cause(ctx)
}
