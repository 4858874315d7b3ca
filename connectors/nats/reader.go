package nats

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// batchBytes is how much of the memory budget one batch uses.
const batchBytes = 256 << 10

// feed is where a reader's messages come from: a stream or a subscription.
type feed interface {
	// nextMessage returns the next message. The zero value means that there is none yet;
	// with wait, that is rare.
	nextMessage(ctx context.Context, wait bool) (received, error)
	// pendingMessages is how many messages follow the last one.
	pendingMessages() int64
	// isDrained reports whether everything that existed at the start was returned.
	isDrained() bool
	closeFeed()
}

// received is a message of a feed.
type received struct {
	// end is the sequence after the message, never 0.
	end     int64
	subject string
	header  nats.Header
	data    []byte
	// skipped: nothing for us was published before end.
	skipped bool
	// before is a time of the server that precedes all later messages. It is zero if no run will need it.
	before   time.Time
	storedAt time.Time // zero for core NATS
	reply    string    // only for core NATS
}

// reader makes batches of what a feed returns.
type reader struct {
	feed
	conn  *connection
	claim connectors.Claim
	pool  *message.Pool
	head  received         // the next message to hand on, if it has arrived
	end   message.Position // of the last batch
	lag   atomic.Int64

	next       int64           // end of the last message that was handed on
	before     time.Time       // likewise
	properties []delivery.Pair // scratch

	life wait.Lifetime
}

func newReader(conn *connection, claim connectors.Claim, feed feed) *reader {
	return &reader{
		feed: feed, conn: conn, claim: claim, end: claim.Record.Position,
		pool: message.NewPool(claim.Budget, batchBytes), life: wait.LifetimeWithin(conn.ended),
	}
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for r.head.end == 0 {
		if err := r.advanceHead(ctx, true); err != nil {
			return nil, err
		}
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = r.end, r
	if err := r.fillBatch(ctx, batch); err != nil {
		batch.Release()
		return nil, err
	}

	if r.next > 0 {
		r.end = message.Position{Sort: message.SortKey(r.next), Token: formatTime(r.before)}
	}

	batch.End = r.end
	r.lag.Store(r.pendingMessages())
	return batch, nil
}

// advanceHead replaces the head by the message after it.
func (r *reader) advanceHead(ctx context.Context, wait bool) (err error) {
	r.head = received{}
	if r.claim.Spec.ExitOnEmpty && r.isDrained() {
		return connectors.ErrEndOfInput
	}

	if r.head, err = r.nextMessage(ctx, wait); err != nil {
		return r.conn.wrapError("read "+r.claim.Partition.ID, err)
	}

	return nil
}

// fillBatch moves messages that have arrived into the batch.
func (r *reader) fillBatch(ctx context.Context, batch *message.Batch) error {
	for r.head.end > 0 && batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes {
		switch size := r.head.byteSize(); {
		case r.head.skipped:
		case size <= r.claim.Spec.MaxRecordBytes:
			batch.Read++
			r.addHead(batch)
		case batch.Read > 0:
			return nil // The next batch begins with it.
		default:
			err := fmt.Errorf("message of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes)
			if err := r.rejectHead(ctx, err); err != nil {
				return err
			}

			batch.Read++
			batch.Dropped++
		}

		r.next, r.before = r.head.end, r.head.before
		_ = r.advanceHead(ctx, false) // The next Read gets the same error.
	}

	return nil
}

func (r *reader) addHead(batch *message.Batch) {
	batch.Append(r.head.data, r.head.end-1, r.head.end)
	batch.SetTime(r.head.storedAt.UnixMilli())
	addMetadata(batch, r.head.header)
	if r.claim.Spec.FaithfulCopy {
		r.properties = appendProperties(r.properties[:0], r.head.header, r.head.reply, r.head.storedAt)
		for _, pair := range r.properties {
			batch.AddText(pair.Name, pair.Value)
		}
	}

	if r.conn.client.config.SourceMetadata {
		batch.AddText(route.SourcePrefix+"nats_subject", r.head.subject)
		batch.AddMeta(route.SourcePrefix+"nats_stream_sequence", strconv.AppendInt(nil, r.head.end-1, 10))
	}
}

// addMetadata adds the headers of a message to the last one of a batch.
func addMetadata(batch *message.Batch, header nats.Header) {
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if strings.HasPrefix(name, route.SourcePrefix) {
			continue
		}

		for _, value := range header[name] {
			batch.AddText(name, value)
		}
	}
}

func (r *reader) rejectHead(ctx context.Context, err error) error {
	return r.claim.Reject(ctx, connectors.BadRecord{
		Ordinal: r.head.end - 1,
		Place:   r.nameRecord(r.head.end - 1),
		Err:     err,
		Payload: r.head.data,
	})
}

func (m *received) byteSize() int64 {
	size := len(m.data)
	for name, values := range m.header {
		size += len(name) + len(strings.Join(values, ""))
	}

	return int64(size)
}

// After implements message.Positioner.
func (r *reader) After(m *message.Message) message.Position { return positionAt(m.Next) }

// Settle has nothing to do: the server keeps no position for us.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader.
func (r *reader) Lag() int64 { return r.lag.Load() }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.life.End()
	r.closeFeed()
	return nil
}
