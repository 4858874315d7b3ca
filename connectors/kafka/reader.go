package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/message"
)

const (
	// batchBytes is the size of a batch. The last record may exceed it.
	batchBytes = 256 << 10
	// idleWait is how often an idle reader checks the connection to the brokers.
	idleWait = 2 * fetchWait
	// unreachableAfter is how long all requests may fail before a reader gives up. An
	// election of a new leader takes less time.
	unreachableAfter = 5 * time.Second
)

// Names of our own metadata. Headers with these names are ignored, so that nobody can
// forge them.
const (
	metaTombstone = "mqb.kafka.tombstone"
	metaSource    = "mqb.src."
	metaTopic     = metaSource + "topic"
	metaPartition = metaSource + "partition"
	metaOffset    = metaSource + "offset"
	metaTimestamp = metaSource + "timestamp"
)

func isOwnMetadata(name string) bool {
	return name == metaTombstone || strings.HasPrefix(name, metaSource)
}

// reader reads one partition for one run. Only the goroutine that calls Read uses its
// fields, except for the gauge and the client.
type reader struct {
	source    *source
	claim     connectors.Claim
	partition int32
	client    *kgo.Client
	health    health
	pool      *message.Pool
	closing   context.Context // ends with Close, so that a waiting Read does too
	close     context.CancelFunc

	topic [16]byte
	next  int64 // offset to read next
	epoch int32 // leader epoch of the record before it
	place *positions
	// chosen is true if an empty batch must store the start position.
	chosen bool
	// drain is the offset to stop at, -1 to continue forever.
	drain int64

	asked   int64         // bytes that a fetch asks for
	fetched []*kgo.Record // of the last fetch
	at      int           // index of the next record in fetched
	failed  error         // returned when fetched is used up
	scratch []byte

	placement string // the value of propertyPartition
	losses    *faithful.Losses

	lagGauge
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.closing, cancel)()
	if r.chosen {
		b, err := r.pool.Get(ctx)
		if err != nil {
			return nil, err
		}

		r.chosen = false
		r.setRange(b, r.next)
		b.From = message.Position{}
		return b, nil
	}

	for {
		if r.at < len(r.fetched) {
			if r.isPastUntil(r.fetched[r.at].Offset) {
				return nil, connectors.ErrEndOfInput
			}

			b, err := r.nextBatch(ctx)
			if b != nil || err != nil {
				return b, err
			}

			continue
		}

		if r.failed != nil {
			return nil, r.failed
		}

		if r.drain >= 0 && r.next >= r.drain {
			return nil, connectors.ErrEndOfInput
		}

		if err := r.pollFetch(ctx); err != nil {
			return nil, err
		}
	}
}

// pollFetch waits for a fetch, or for idleWait.
func (r *reader) pollFetch(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, idleWait)
	defer cancel()
	if len(r.fetched) > 0 {
		// The reader wasn't waiting for the broker until now.
		r.health.startWaiting()
	}

	fetches := r.client.PollFetches(wait)
	r.recycleRecords()
	r.adjustFetchSize()
	for i := range fetches {
		for j := range fetches[i].Topics {
			t := &fetches[i].Topics[j]
			for k := range t.Partitions {
				r.addFetched(t, &t.Partitions[k])
			}
		}
	}

	if r.failed == nil || wait.Err() == nil || !errors.Is(r.failed, wait.Err()) {
		return nil
	}

	// The wait timed out; the fetch didn't fail.
	r.failed = nil
	if err := ctx.Err(); err != nil {
		return err
	}

	if err := r.health.unreachable(unreachableAfter); err != nil {
		return r.wrapError("fetch", err)
	}

	return nil
}

// adjustFetchSize keeps the uncompressed size of a fetch close to unpackedBytes. It
// ignores small changes.
func (r *reader) adjustFetchSize() {
	if n, ok := r.health.fetchSize(); ok && (n < r.asked*3/4 || n > r.asked*3/2) {
		r.client.UpdateFetchMaxBytes(int32(n), int32(n))
		r.asked = n
	}
}

// addFetched adds the records of a fetch, followed by its error.
func (r *reader) addFetched(t *kgo.FetchTopic, p *kgo.FetchPartition) {
	if len(p.Records) > 0 && r.failed == nil {
		if t.TopicID != r.topic && t.TopicID != [16]byte{} {
			r.failed = r.wrapError("fetch", fmt.Errorf("the topic was deleted and created again: %w", connectors.ErrGap))
			return
		}

		r.fetched = append(r.fetched, p.Records...)
		r.end.Store(p.HighWatermark)
	}

	if p.Err != nil && r.failed == nil {
		r.failed = r.classifyError(p.Err)
	}
}

// classifyError returns the meaning of a fetch error.
func (r *reader) classifyError(err error) error {
	var loss *kgo.ErrDataLoss
	var large *kgo.ErrDecompressTooLarge
	switch {
	case errors.As(err, &large):
		return r.wrapError("fetch", &connectors.Error{
			Class: connectors.ClassData,
			Err:   fmt.Errorf("the records at offsets %d to %d were compressed together and unpack to more than %d bytes", large.Offset, large.NextOffset-1, unpackLimit(r.claim.Spec.MaxRecordBytes)),
			Hint:  "up to twice max_record_bytes is unpacked, if that is more",
		})
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, kgo.ErrClientClosed):
		return r.wrapError("fetch", errReaderClosed)
	case errors.Is(err, kerr.OffsetOutOfRange):
		return r.wrapError("fetch", fmt.Errorf("offset %d is not in the log any more: %w", r.next, connectors.ErrGap))
	case errors.As(err, &loss):
		return r.wrapError("fetch", fmt.Errorf("the log was truncated to offset %d after offset %d was read: %w", loss.ResetTo, loss.ConsumedTo, connectors.ErrGap))
	case errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.InconsistentTopicID):
		deleted := cause.Cause{Kind: cause.Missing, Object: cause.Named("topic", r.source.config.Topic), Hint: deletedHint}
		return r.wrapError("fetch", cause.Mark(fmt.Errorf("the topic was deleted: %w", connectors.ErrGap), deleted))
	}

	at := r.next
	if n := len(r.fetched); n > 0 {
		at = r.fetched[n-1].Offset + 1
	}

	return r.wrapError(fmt.Sprintf("fetch from offset %d of", at), err)
}

// deletedHint is for a topic in which the route has a position.
const deletedHint = "create the topic again, then run mqbctl checkpoint reset ROUTE: the stored position belongs to the deleted topic"

var errReaderClosed = fmt.Errorf("reader is closed: %w", context.Canceled)

// nextBatch creates a batch from fetched records. Payloads come first, each with a
// newline, so that a file sink can copy them as one block. Keys and metadata follow. It
// returns nil, nil if the remaining records must be ignored.
func (r *reader) nextBatch(ctx context.Context) (*message.Batch, error) {
	b, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	from, to := r.at, r.at
	framed, end, room := true, r.next, batchBytes
	epoch := r.epoch
	most := max(1, r.claim.Spec.BatchSize)
	for ; to < len(r.fetched) && b.Read < most && !r.isPastUntil(r.fetched[to].Offset); to++ {
		rec := r.fetched[to]
		if rec.Attrs.IsControl() || rec.Offset < end {
			end = max(end, rec.Offset+1)
			continue
		}

		n := int(recordSize(rec)) + 1
		if to > from && (n > room || rec.LeaderEpoch != epoch) {
			break
		}

		epoch = rec.LeaderEpoch
		if r.tooLarge(rec) {
			if err := r.rejectRecord(ctx, rec); err != nil {
				r.failed = err
				break
			}

			b.Dropped++
		} else {
			framed = framed && bytes.IndexByte(rec.Value, '\n') < 0
			b.Arena = append(append(b.Arena, rec.Value...), '\n')
			room -= n
		}

		b.Read++
		end = rec.Offset + 1
	}

	if r.failed != nil && to < len(r.fetched) {
		// Do not read past a record that stopped the partition.
		r.dropRecords(to)
	}

	if epoch != r.epoch {
		r.epoch = epoch
		r.place = &positions{topic: r.topic, epoch: epoch}
	}

	r.appendMessages(b, r.fetched[from:to])
	if framed {
		b.MarkFramed()
	}

	r.at = to
	if end == r.next {
		b.Release()
		return nil, nil
	}

	r.setRange(b, end)
	return b, nil
}

// appendMessages adds the messages. Their payloads are already in the batch.
func (r *reader) appendMessages(b *message.Batch, records []*kgo.Record) {
	off, seen := 0, r.next
	for _, rec := range records {
		if rec.Attrs.IsControl() || rec.Offset < seen || r.tooLarge(rec) {
			continue
		}

		seen = rec.Offset + 1
		b.Add(off, len(rec.Value), rec.Offset, rec.Offset+1)
		off += len(rec.Value) + 1
		if rec.Key != nil {
			b.SetKey(rec.Key)
		}

		if rec.Value == nil {
			b.AddMeta(metaTombstone, yes)
		}

		for i := range rec.Headers {
			h := &rec.Headers[i]
			if !isOwnMetadata(h.Key) {
				b.AddMeta(h.Key, h.Value)
			}
		}

		if r.source.config.SourceMetadata {
			r.appendMetadata(b, rec)
		}

		if r.claim.Spec.FaithfulCopy {
			r.appendProperties(b, rec)
		}
	}
}

var yes = []byte("true")

func (r *reader) appendMetadata(b *message.Batch, rec *kgo.Record) {
	b.AddMeta(metaTopic, append(r.scratch[:0], rec.Topic...))
	r.scratch = strconv.AppendInt(r.scratch[:0], int64(rec.Partition), 10)
	b.AddMeta(metaPartition, r.scratch)
	r.scratch = strconv.AppendInt(r.scratch[:0], rec.Offset, 10)
	b.AddMeta(metaOffset, r.scratch)
	r.scratch = strconv.AppendInt(r.scratch[:0], rec.Timestamp.UnixMilli(), 10)
	b.AddMeta(metaTimestamp, r.scratch)
}

// setRange sets the range of a batch to [next, end) and moves next to end.
func (r *reader) setRange(b *message.Batch, end int64) {
	b.From = position{topic: r.topic, offset: r.next, epoch: r.place.epoch}.encode()
	b.End = position{topic: r.topic, offset: end, epoch: r.place.epoch}.encode()
	b.Positions = r.place
	r.next = end
	r.read.Store(end)
}

func (r *reader) tooLarge(rec *kgo.Record) bool {
	limit := r.claim.Spec.MaxRecordBytes
	return limit > 0 && recordSize(rec) > limit
}

// recordSize returns the size of a record in a batch, including its headers.
func recordSize(rec *kgo.Record) int64 {
	n := len(rec.Value) + len(rec.Key)
	for i := range rec.Headers {
		n += len(rec.Headers[i].Key) + len(rec.Headers[i].Value)
	}

	return int64(n)
}

func (r *reader) rejectRecord(ctx context.Context, rec *kgo.Record) error {
	return r.claim.Reject(ctx, connectors.BadRecord{
		Ordinal: rec.Offset,
		Place:   fmt.Sprintf("%s[%d]@%d", rec.Topic, rec.Partition, rec.Offset),
		Err:     fmt.Errorf("record of %d bytes is larger than max_record_bytes %d", recordSize(rec), r.claim.Spec.MaxRecordBytes),
		Payload: rec.Value,
	})
}

// recycleRecords returns the records of the last fetch to their slabs.
func (r *reader) recycleRecords() {
	r.dropRecords(0)
	r.at = 0
}

// dropRecords returns the records from index i to their slabs.
func (r *reader) dropRecords(i int) {
	for _, rec := range r.fetched[i:] {
		rec.Recycle()
	}

	clear(r.fetched[i:])
	r.fetched = r.fetched[:i]
}

// Settle commits the position to the consumer group, if there is one, for tools that
// show the lag. The real position is already stored (invariant 2). Only the first start
// of a route reads the offsets of the group.
func (r *reader) Settle(ctx context.Context, p message.Position) error {
	if r.source.config.GroupID == "" || p.IsZero() {
		return nil
	}

	at, err := decodePosition(p)
	if err != nil {
		return r.wrapError("settle", err)
	}

	return r.source.commitOffset(ctx, r.partition, at)
}

// Lag implements connectors.Reader. It counts offsets up to the high watermark of the
// last fetch, including transaction markers and compacted records.
func (r *reader) Lag() int64 { return max(0, r.end.Load()-r.read.Load()) }

// Close ends the fetches and makes a blocked Read return.
func (r *reader) Close() error {
	r.close()
	r.client.Close()
	return nil
}

func (r *reader) wrapError(op string, err error) error {
	return r.source.wrapError(op+" "+r.claim.Partition.ID, err)
}
