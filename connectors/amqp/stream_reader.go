package amqp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// batchBytes is how much of the memory budget one batch uses.
const batchBytes = 256 << 10

// errNoOldest means that the server is slow, since a stream that has sent a message isn't empty.
var errNoOldest = errors.New("the server has not sent the oldest message in time")

// streamReader is the connectors.Reader of a stream.
//
// Offsets have holes that are not gaps. The server's own entries take some: one at the start of a segment,
// and one whenever a client stores its offset. Retention deletes whole segments, the oldest first.
type streamReader struct {
	*client
	feed  *streamFeed
	claim connectors.Claim
	pool  *message.Pool
	life  wait.Lifetime

	firstNumber int64 // of the first record, until it has arrived; 0 if records have their offsets as numbers
	shift       int64 // the number of a record minus its offset

	read     bookmark         // after the last message of the last batch
	end      message.Position // of the last batch
	head     *streamEntry     // the message after read, if it has arrived
	hasBegun bool             // the server has sent a message
	// wholeUntil is a delivery tag. The stream is known to have lost nothing before that message.
	wholeUntil uint64
	gap        error
}

// openStreamReader starts at the last message that was read, which proves that the stream is the same.
func (c *client) openStreamReader(ctx context.Context, claim connectors.Claim, start bookmark, firstNumber int64) (connectors.Reader, error) {
	conn, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}

	feed, err := conn.openStream(ctx, c.config.Queue, c.config.PrefetchCount, max(start.next-1, 0))
	if err != nil {
		conn.close()
		return nil, c.wrapError("read stream "+c.config.Queue, err)
	}

	return &streamReader{
		client: c, feed: feed, claim: claim, read: start, end: claim.Record.Position, firstNumber: firstNumber,
		pool: message.NewPool(claim.Budget, batchBytes), life: wait.NewLifetime(),
	}, nil
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *streamReader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for r.head == nil && r.gap == nil {
		entry, err := r.awaitEntry(ctx)
		if err != nil {
			return nil, r.wrapError("read stream "+r.config.Queue, err)
		}

		if entry == nil && r.gap == nil {
			return nil, connectors.ErrEndOfInput
		}

		r.head = entry
	}

	if r.gap == nil && r.followsHole() {
		if err := r.checkHole(ctx); err != nil {
			return nil, r.wrapError("read stream "+r.config.Queue, err)
		}
	}

	if r.gap != nil {
		return nil, fmt.Errorf("route %s: amqp: read stream %s: %w", r.spec.Name, r.config.Queue, r.gap)
	}

	return r.nextBatch(ctx)
}

// awaitEntry returns the next unread message. It returns nil after a gap, and at the end of a drain.
func (r *streamReader) awaitEntry(ctx context.Context) (*streamEntry, error) {
	if !r.hasBegun && r.read.next > 0 {
		if entry, err := r.resume(ctx); entry != nil || err != nil || r.gap != nil {
			return entry, err
		}
	}

	silence := missingSilence
	if r.claim.Spec.ExitOnEmpty {
		silence = endSilence
	}

	if entry, err := r.feed.nextWithin(ctx, silence); entry != nil || err != nil {
		return entry, err
	}

	if err := r.checkSilence(ctx); err != nil || r.gap != nil {
		return nil, err
	}

	if r.claim.Spec.ExitOnEmpty && len(r.feed.arrived) == 0 {
		return nil, nil
	}

	return r.feed.next(ctx)
}

// checkSilence finds out whether retention has stalled the consumer. The server deletes segments before it
// notes where the stream starts. A consumer that needs one of them in between gets no more messages, and no error.
func (r *streamReader) checkSilence(ctx context.Context) error {
	if r.read.next == 0 {
		return nil
	}

	first, err := r.feed.conn.firstOffset(ctx, r.config.Queue, missingSilence)
	if err == nil && first > r.read.next+1 && len(r.feed.arrived) == 0 {
		r.noteDeletedBefore(first)
	}

	return err
}

// resume checks the first message of a run, and returns it if it is unread.
func (r *streamReader) resume(ctx context.Context) (*streamEntry, error) {
	entry, err := r.feed.nextWithin(ctx, missingSilence)
	last := r.read.next - 1
	switch {
	case err != nil:
		return nil, err
	case entry == nil:
		r.noteGap(remedy.LogRewound(r.remedyPartition(), remedy.Unknown), "it ends before offset %d, which was read already", last)
	case entry.offset > last:
		return entry, nil
	case r.read.checksum != 0 && bookmarkAfter(entry.offset, &entry.Delivery) != r.read:
		r.noteGap(remedy.LogRewound(r.remedyPartition(), remedy.Unknown), "offset %d has another message now, so the stream was replaced", last)
	}

	r.hasBegun = true
	return nil, nil
}

func (r *streamReader) noteGap(hint, format string, args ...any) {
	r.gap = fault.WithHint(fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), connectors.ErrGap), hint)
}

func (r *streamReader) remedyPartition() remedy.Partition {
	return remedy.Partition{Spec: r.spec, ID: r.claim.Partition.ID}
}

func (r *streamReader) noteDeletedBefore(offset int64) {
	r.noteGap(remedy.RecordsExpired(r.remedyPartition(), remedy.Count(offset-r.read.next)), "offsets %d to %d were deleted before they were read", r.read.next, offset-1)
}

// followsHole reports whether messages may be missing before the head. A running consumer finishes its
// segment even if that is deleted, so it can lose only whole segments. A hole of one offset is none of them.
func (r *streamReader) followsHole() bool {
	hole := r.head.offset - r.read.next
	return r.read.next > 0 && r.head.DeliveryTag > r.wholeUntil && (hole > 1 || hole == 1 && !r.hasBegun)
}

// checkHole finds out whether retention has made the hole before the head. If the stream still has an
// earlier message, it hasn't.
func (r *streamReader) checkHole(ctx context.Context) error {
	arrivedUntil := r.head.DeliveryTag + uint64(len(r.feed.arrived))
	first, err := r.feed.conn.firstOffset(ctx, r.config.Queue, missingSilence)
	switch {
	case err != nil:
		return err
	case first < 0:
		return errNoOldest
	case first <= r.read.next:
		r.wholeUntil = arrivedUntil
	case r.head.offset == r.read.next+1:
		// Usually this is the server's entry at the start of a segment. Nothing shows whether it was a message.
		r.noteGap(remedy.RecordsExpired(r.remedyPartition(), 1), "offset %d was deleted before it was read, and may have been a message", r.read.next)
	default:
		r.noteDeletedBefore(r.head.offset)
	}

	return nil
}

func (r *streamReader) nextBatch(ctx context.Context) (*message.Batch, error) {
	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	if r.firstNumber > 0 {
		r.shift, r.firstNumber = r.firstNumber-r.head.offset, 0
	}

	positions := &streamPositions{stream: r.config.Queue, shift: r.shift, bookmarks: make([]bookmark, 0, 1+len(r.feed.arrived))}
	batch.From, batch.Positions = r.end, positions
	if err := r.fillBatch(ctx, batch, positions); err != nil {
		batch.Release()
		return nil, err
	}

	r.feed.requestMore()
	r.end = r.read.position(r.read.next + r.shift)
	batch.End = r.end
	return batch, nil
}

// fillBatch moves the head and the messages that have arrived after it into the batch.
func (r *streamReader) fillBatch(ctx context.Context, batch *message.Batch, positions *streamPositions) error {
	for r.head != nil && !r.followsHole() {
		next, number := r.newStreamMessage(r.head), r.head.offset+r.shift
		switch size := next.Size(); {
		case size <= r.claim.Spec.MaxRecordBytes:
			next.AddTo(batch, number)
		case batch.Read > 0:
			return nil // The next batch begins with it.
		default:
			err := r.claim.Reject(ctx, connectors.BadRecord{
				Ordinal: number,
				Place:   fmt.Sprintf("%s@%d", r.config.Queue, r.head.offset),
				Err:     fmt.Errorf("message of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes),
				Payload: next.Payload,
			})
			if err != nil {
				return err
			}

			batch.Dropped++
		}

		batch.Read++
		r.read, r.head, r.hasBegun = bookmarkAfter(r.head.offset, &r.head.Delivery), nil, true
		positions.bookmarks = append(positions.bookmarks, r.read)
		if batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes && len(r.feed.arrived) > 0 {
			r.head, _ = r.feed.next(ctx) // The next Read gets the same error.
		}
	}

	return nil
}

func (r *streamReader) newStreamMessage(entry *streamEntry) *delivery.Message[uint64] {
	if r.spec.FaithfulCopy {
		delete(entry.Headers, offsetArgument) // The producer didn't send it.
	}

	m := r.newMessage(&entry.Delivery)
	if r.config.SourceMetadata {
		m.Source = append(m.Source, delivery.Pair{Name: route.SourcePrefix + "amqp_offset", Value: strconv.FormatInt(entry.offset, 10)})
	}

	return m
}

// Settle implements connectors.Reader. The server keeps no position for us.
func (r *streamReader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader. The protocol doesn't tell the newest offset.
func (r *streamReader) Lag() int64 { return -1 }

// NeedsCheckpoint makes a route store positions, even if it takes the stream for a queue.
func (r *streamReader) NeedsCheckpoint() {}

// Close implements connectors.Reader.
func (r *streamReader) Close() error {
	r.life.End()
	r.feed.conn.close()
	return nil
}

// streamPositions is the message.Positioner of one batch.
type streamPositions struct {
	stream    string
	shift     int64
	bookmarks []bookmark // after each record
}

// After implements message.Positioner. A middleware that held a message may ask for one of an earlier
// batch, whose position then has no checksum.
func (p *streamPositions) After(m *message.Message) message.Position {
	place := bookmark{next: m.Next - p.shift}
	if at := slices.IndexFunc(p.bookmarks, func(b bookmark) bool { return b.next == place.next }); at >= 0 {
		place = p.bookmarks[at]
	}

	return place.position(m.Next)
}
