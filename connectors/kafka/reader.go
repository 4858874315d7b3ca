package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// batchBytes is the size of a batch. Only a single record may exceed it.
const batchBytes = 256 << 10

// Names of our own metadata. Headers with these names are ignored, so that nobody can
// forge them.
const (
	metaTombstone = message.TombstoneKey
	metaSource    = "mqb.src."
	metaTopic     = metaSource + "topic"
	metaPartition = metaSource + "partition"
	metaOffset    = metaSource + "offset"
	metaTimestamp = metaSource + "timestamp"

	// The same, as mq-bridge spells it.
	dialectTopic     = metaSource + "kafka_topic"
	dialectPartition = metaSource + "kafka_partition"
	dialectOffset    = metaSource + "kafka_offset"
)

func isOwnMetadata(name string) bool {
	return name == metaTombstone || strings.HasPrefix(name, metaSource)
}

// reader reads one partition for one run.
type reader struct {
	source    *source
	claim     connectors.Claim
	name      string // of the topic
	partition int32
	life      wait.Lifetime

	// reading is held during Read. It guards the fields below, except for the gauge.
	reading sync.Mutex

	// described is the last description of the topic.
	described topicInfo

	topic [16]byte
	next  int64 // offset to read next
	epoch int32 // leader epoch of the record before it
	place *positions
	// chosen is true if an empty batch must store the start position.
	chosen bool
	// drain is the offset to stop at, -1 to continue forever.
	drain int64
	// isDeleted means that the topic is gone, and the input has others.
	isDeleted bool
	// hasLateRecords means that a record was left out for its time.
	hasLateRecords bool

	fetch   fetchState
	fetched fetched
	at      int   // index of the next record in fetched
	failed  error // returned when fetched is used up
	scratch []byte

	placement string // the value of propertyPartition
	settings  storedSettings
	losses    *faithful.Losses
	// hasCompressed means that the run is in compressedRuns.
	hasCompressed bool
	// ownBytes is about what appendMetadata and appendProperties add to a message.
	ownBytes int64

	lagGauge
}

var errReaderClosed = fmt.Errorf("reader is closed: %w", context.Canceled)

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	r.reading.Lock()
	defer r.reading.Unlock()
	if r.life.Err() != nil {
		return nil, r.wrapError("fetch", errReaderClosed)
	}

	if r.chosen {
		b := r.claim.Budget.NewBatch(0, message.Lease{})
		r.chosen = false
		r.setRange(b, r.next)
		b.From = message.Position{}
		return b, nil
	}

	for {
		if r.at < len(r.fetched.records) {
			if r.isPastUntil(r.fetched.records[r.at].Offset) {
				r.dropFetched()
				return nil, connectors.ErrEndOfInput
			}

			r.refreshStoredSettings(ctx)
			if b, err := r.nextBatch(ctx); b != nil || err != nil {
				return b, err
			}

			continue
		}

		if r.isDeleted {
			return nil, r.confirmDeletion(ctx)
		}

		if r.failed != nil || r.isDrained() {
			r.dropFetched()
			return nil, cmp.Or(r.failed, connectors.ErrEndOfInput)
		}

		if err := r.fetchRecords(ctx); err != nil {
			return nil, r.described.doubtGap(err)
		}
	}
}

// isDrained reports whether all records before the offset to stop at were fetched.
func (r *reader) isDrained() bool { return r.drain >= 0 && r.fetch.offset >= r.drain }

// newBatch returns a batch with room for the next records. It gets their share of the memory of the fetch.
func (r *reader) newBatch(ctx context.Context) (*message.Batch, error) {
	size, rest := int64(0), r.fetched.records[r.at:]
	for _, rec := range rest[:min(len(rest), max(1, r.claim.Spec.BatchSize))] {
		n := r.sizeInBatch(rec)
		if size > 0 && size+n > batchBytes {
			size = max(size, batchBytes) // full batches can then replace each other
			break
		}

		size += n
	}

	// If the fetch has paid too little, the pipeline charges the rest. Waiting here would keep the fetch's memory.
	lease := r.fetched.lease.Split(size)
	if r.claim.Budget.Size() < smallBudget {
		var err error
		if lease, err = r.claim.Budget.Acquire(ctx, batchBytes); err != nil {
			return nil, err
		}
	}

	return r.claim.Budget.NewBatch(int(size), lease), nil
}

// sizeInBatch must not be too low, since a full batch would then need a new arena.
func (r *reader) sizeInBatch(rec *kgo.Record) int64 {
	size := recordSize(rec) + r.ownBytes + 1
	if rec.Value == nil {
		size += int64(len(metaTombstone) + len(yes))
	}

	if r.claim.Spec.FaithfulCopy && slices.ContainsFunc(rec.Headers, isNullHeader) {
		size += int64(len(propertyNullHeaders) + len(rec.Headers))
	}

	return size
}

func isNullHeader(header kgo.RecordHeader) bool { return header.Value == nil }

// measureOwnMetadata returns ownBytes.
func (r *reader) measureOwnMetadata() int64 {
	sample, longest := message.NewBatch(), &kgo.Record{Partition: r.partition, Offset: r.end.Load(), Timestamp: time.UnixMilli(maxTimestamp)}
	sample.Append(nil, 0, 1)
	r.appendMetadata(sample, longest)
	return int64(sample.Bytes())
}

// nextBatch creates a batch from fetched records. Payloads come first, each with a
// newline, so that a file sink can copy them as one block. Keys and metadata follow. It
// returns nil, nil if the remaining records must be ignored.
func (r *reader) nextBatch(ctx context.Context) (*message.Batch, error) {
	b, err := r.newBatch(ctx)
	if err != nil {
		return nil, err
	}

	records := r.fetched.records
	from, to := r.at, r.at
	framed, end, room := true, r.next, batchBytes
	epoch := r.epoch
	most := max(1, r.claim.Spec.BatchSize)
	for ; to < len(records) && b.Read < most && !r.isPastUntil(records[to].Offset); to++ {
		rec := records[to]
		if rec.Offset < end {
			continue
		}

		n := int(r.sizeInBatch(rec))
		if to > from && (n > room && !r.isPassed(rec) || rec.LeaderEpoch != epoch) {
			break
		}

		if isPassed := r.isPassed(rec); !isPassed && r.tooLarge(rec) {
			if err := r.rejectRecord(ctx, rec); err != nil {
				// Do not read past a record that stopped the partition.
				r.failed, r.fetched.records = err, records[:to]
				break
			}

			b.Read, b.Dropped = b.Read+1, b.Dropped+1
		} else if !isPassed {
			framed = framed && bytes.IndexByte(rec.Value, '\n') < 0
			b.Arena = append(append(b.Arena, rec.Value...), '\n')
			b.Read, room = b.Read+1, room-n
		} else if !rec.Attrs.IsControl() {
			r.warnOfLateRecord(rec)
		}

		// A marker counts too. With the epoch of the record before it, its offset would look like a truncation.
		epoch, end = rec.LeaderEpoch, rec.Offset+1
	}

	if epoch != r.epoch {
		r.epoch = epoch
		r.place = &positions{name: r.name, partition: r.partition, topic: r.topic, epoch: epoch}
	}

	r.appendMessages(b, records[from:to])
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
		if r.isPassed(rec) || rec.Offset < seen || r.tooLarge(rec) {
			continue
		}

		seen = rec.Offset + 1
		b.Add(off, len(rec.Value), rec.Offset, rec.Offset+1)
		off += len(rec.Value) + 1
		if rec.Key != nil {
			b.SetKey(rec.Key)
		}

		if millis := rec.Timestamp.UnixMilli(); millis != noTimestamp {
			b.SetTime(millis)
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

		r.appendMetadata(b, rec)
	}
}

var yes = []byte("true")

// appendMetadata describes the origin of the last message, as far as the route needs that.
func (r *reader) appendMetadata(b *message.Batch, rec *kgo.Record) {
	isWanted, isFaithful := r.source.config.SourceMetadata, r.claim.Spec.FaithfulCopy
	hasMany := !r.source.topics.isSingle()
	if isWanted || hasMany || isFaithful {
		b.AddText(metaTopic, r.name)
	}

	if isWanted || hasMany {
		b.AddText(dialectTopic, r.name)
	}

	if isWanted {
		faithful.AddNumber(b, metaPartition, int64(rec.Partition))
		faithful.AddNumber(b, metaOffset, rec.Offset)
		faithful.AddNumber(b, metaTimestamp, rec.Timestamp.UnixMilli())
		faithful.AddNumber(b, dialectPartition, int64(rec.Partition))
		faithful.AddNumber(b, dialectOffset, rec.Offset)
	}

	if isFaithful {
		r.appendProperties(b, rec)
	}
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

	err = r.source.commitOffset(ctx, r.location(), at)
	if !r.source.topics.isSingle() && (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)) {
		return nil // the next fetch finds out what has become of the topic
	}

	return err
}

// Lag implements connectors.Reader. It counts offsets up to the high watermark of the
// last fetch, including transaction markers and compacted records.
func (r *reader) Lag() int64 { return max(0, r.end.Load()-r.read.Load()) }

// Close ends the fetches and makes a blocked Read return.
func (r *reader) Close() error {
	r.life.End()
	r.reading.Lock()
	defer r.reading.Unlock()

	r.leaveLeader()
	r.dropFetched()
	return nil
}

func (r *reader) wrapError(op string, err error) error {
	return r.source.wrapTopicError(r.name, op+" "+r.claim.Partition.ID, err)
}

func (r *reader) location() topicPartition { return topicPartition{r.name, r.partition} }
