package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// readPatience is how long a check retries a request, which is enough for a new leader.
const readPatience = 30 * time.Second

// retryRead calls read until it succeeds, or fails for a reason that waiting doesn't remove.
func retryRead(ctx context.Context, read func(isRetry bool) error) error {
	for began, isRetry := time.Now(), false; ; isRetry = true {
		err := read(isRetry)
		isFinal := isDenied(err) || connectors.Classify(err) == connectors.ClassPermanent
		if err == nil || isFinal || time.Since(began) > readPatience || wait.Sleep(ctx, fetchWait/2) != nil {
			return err
		}
	}
}

// checkedLog is a partition that a check reads.
type checkedLog struct {
	topicPartition
	endpoint *endpoint
	info     topicInfo
	bounds   offsetRange
}

var _ copycheck.TrimmedLog = (*checkedLog)(nil)

func (l *checkedLog) Bounds() (start, end int64) { return l.bounds.start, l.bounds.end }

func (*checkedLog) Locate(record copycheck.Record) string {
	return "offset " + strconv.FormatInt(record.Offset, 10)
}

func (l *checkedLog) Start(ctx context.Context) (int64, error) {
	starts, err := l.endpoint.listBounds(ctx, offsetListing{millis: logStart}, []ledPartition{l.info.withEpoch(l.topicPartition)})
	return starts[l.topicPartition].offset, err
}

func (l *checkedLog) Open(offset int64, digester *copycheck.Digester) copycheck.Cursor {
	return &logCursor{log: l, leader: l.info.leaders[l.number], digester: digester, offset: offset, maxBytes: 4 * minFetchBytes}
}

// logCursor fetches without a session, a group or a reader, so it leaves nothing in the cluster.
type logCursor struct {
	log      *checkedLog
	leader   partitionLeader
	digester *copycheck.Digester
	offset   int64
	maxBytes int32
	slab     []kgo.Record

	// isAtEnd means that the last fetch has reached the end. Next then returns nothing once, so that a reader of a busy log can stop.
	isAtEnd bool
	hasHole bool
}

var _ copycheck.HoleFinder = (*logCursor)(nil)

func (*logCursor) Close() {}

func (c *logCursor) HasSeenHole() bool { return c.hasHole }

func (c *logCursor) Next(ctx context.Context, records []copycheck.Record) ([]copycheck.Record, error) {
	for before := len(records); len(records) == before; {
		if c.isAtEnd {
			if c.isAtEnd = false; c.offset < c.log.bounds.end {
				return records, fmt.Errorf("%w at offset %d of %s", copycheck.ErrOpenTransaction, c.offset, c.log.topic)
			}

			return records, nil
		}

		err := retryRead(ctx, func(isRetry bool) (err error) {
			records, err = c.fetchInto(ctx, records, isRetry)
			return err
		})
		if err != nil {
			return records, err
		}
	}

	return records, nil
}

func (c *logCursor) fetchInto(ctx context.Context, records []copycheck.Record, isRetry bool) ([]copycheck.Record, error) {
	e := c.log.endpoint
	client, err := e.sharedClient()
	if isRetry && err == nil {
		err = c.findLeader(ctx)
	}

	if err != nil {
		return records, err
	}

	got, err := c.fetch(ctx, client)
	if errors.Is(err, kerr.OffsetOutOfRange) {
		err = fmt.Errorf("%w (%w)", copycheck.ErrOvertaken, err)
	}

	if err == nil {
		records, err = c.digest(client, got, records)
	}

	if err != nil {
		return records, e.wrapTopicError(c.log.topic, fmt.Sprintf("read offset %d of partition %d", c.offset, c.log.number), err)
	}

	return records, nil
}

func (c *logCursor) findLeader(ctx context.Context) error {
	info, err := c.log.endpoint.describeNamed(ctx, c.log.topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) || err == nil && !isSameTopic(info.id, c.log.info.id) {
		return connectors.Permanent(fmt.Errorf("topic %s was deleted during the check", c.log.topic), "")
	}

	if err == nil {
		c.leader = info.leaders[c.log.number]
	}

	return err
}

func (c *logCursor) fetch(ctx context.Context, client *kgo.Client) (*kmsg.FetchResponseTopicPartition, error) {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = c.log.number, c.offset, c.maxBytes
	partition.CurrentLeaderEpoch = c.leader.epoch // a deposed leader refuses it
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes = c.maxBytes
	request.Topics = []kmsg.FetchRequestTopic{{Topic: c.log.topic, TopicID: c.log.info.id, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	if c.log.endpoint.isCommittedOnly() {
		request.IsolationLevel = 1
	}

	// A quota delays the answer, so the time of a query would be too short.
	ctx, cancel := context.WithTimeout(ctx, 2*readPatience)
	defer cancel()

	response, err := client.Broker(int(c.leader.id)).Request(ctx, request)
	if err != nil {
		return nil, err
	}

	answer := response.(*kmsg.FetchResponse)
	if len(answer.Topics) != 1 || len(answer.Topics[0].Partitions) != 1 {
		return nil, cmp.Or(kerr.ErrorForCode(answer.ErrorCode), errNotAnswered) // a broker that throttles us sends nothing
	}

	got := &answer.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}

// digest hashes the records of an answer, and moves the cursor past them.
func (c *logCursor) digest(client *kgo.Client, got *kmsg.FetchResponseTopicPartition, records []copycheck.Record) ([]copycheck.Record, error) {
	unpackTurns <- struct{}{}
	defer func() { <-unpackTurns }()

	unpacked := fetched{slabs: [][]kgo.Record{c.slab[:0]}}
	unpacked.decompressor, _ = client.OptValue(kgo.WithDecompressor).(kgo.Decompressor)
	options := kgo.ProcessFetchPartitionOpts{
		Topic: c.log.topic, Partition: c.log.number, Offset: c.offset, IsolationLevel: c.log.endpoint.settings.isolation, Pools: []kgo.Pool{&unpacked},
	}

	result, next := kgo.ProcessFetchPartition(options, got, &unpacked, unpacked.countBatch)
	if isUnpackFailure(result.Err, got.RecordBatches) {
		return records, connectors.Permanent(result.Err, "")
	}

	storedBytes := c.inspectBatches(got.RecordBatches, next)
	for _, record := range result.Records {
		millis := record.Timestamp.UnixMilli()
		if hasOverflowed(record) { // it may look old now, but it is after maxTimestamp
			millis = math.MaxInt64/2 + record.Timestamp.UnixNano()/4
		}

		content := c.digester.Content(record.Key, record.Value, millis)
		for _, header := range record.Headers {
			c.digester.AddHeader(&content, header.Key, header.Value)
		}

		share := (storedBytes + len(result.Records) - 1) / len(result.Records)
		records = append(records, copycheck.Record{Content: content, Offset: record.Offset, StoredBytes: int32(share)}) // #nosec G115 -- less than a fetch
	}

	c.keepSlab(unpacked.slabs)
	return records, c.advance(got, next, &unpacked)
}

// keepSlab keeps memory for as many records as the last fetch had.
func (c *logCursor) keepSlab(slabs [][]kgo.Record) {
	used := 0
	for _, slab := range slabs {
		clear(slab)
		used += len(slab)
	}

	if used > cap(c.slab) {
		c.slab = make([]kgo.Record, 0, used+used/4)
	}
}

func (c *logCursor) advance(got *kmsg.FetchResponseTopicPartition, next int64, unpacked *fetched) error {
	end := got.HighWatermark
	if c.log.endpoint.isCommittedOnly() && got.LastStableOffset >= 0 {
		end = got.LastStableOffset
	}

	if next == c.offset && next < end {
		c.maxBytes = min(2*c.maxBytes, maxBatchBytes)
		return errors.New("the broker sends no whole record batch")
	}

	if unpacked.cost > 0 {
		c.maxBytes = int32(min(max(minFetchBytes, wantedCost*unpacked.packed/unpacked.cost), maxBatchBytes)) // #nosec G115 -- bounded
	}

	c.offset, c.isAtEnd = next, next >= end
	return nil
}

// These fields of a batch tell which offsets it has had, and how many records it still has.
const batchLengthAt, batchLastDeltaAt, batchCountAt = 8, 23, 57

// inspectBatches looks for holes in the batches before the offset next, and returns their size. Markers and aborted
// records have batches too, so only compaction leaves an offset without a record.
func (c *logCursor) inspectBatches(batches []byte, next int64) (size int) {
	field := func(at int) int64 { return int64(binary.BigEndian.Uint32(batches[at:])) }
	for expected := c.offset; len(batches) >= batchHeaderBytes && expected < next; {
		base, length := int64(binary.BigEndian.Uint64(batches)), int(field(batchLengthAt))+batchLengthAt+4 // #nosec G115 -- an offset
		if length > len(batches) {
			break
		}

		if batches[batchMagicAt] == 2 {
			offsets := field(batchLastDeltaAt) + 1
			c.hasHole = c.hasHole || base > expected || field(batchCountAt) < offsets
			base += offsets - 1
		}

		size, expected, batches = size+length, base+1, batches[length:]
	}

	return size
}
