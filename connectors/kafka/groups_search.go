package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// probeBytes is small, since brokers send at least one record batch. They do so only for the first partition of
	// a fetch, so each fetch names one.
	probeBytes, scanBytes = 4 << 10, 1 << 20
	// keptChunks lets the groups of a partition share their fetches.
	keptChunks = 8
	// markerPatience is how long a search waits for the end of a transaction.
	markerPatience = time.Second
	// transactionPatience is the same for a scan. Brokers abort the transaction of a killed mirror after a minute.
	transactionPatience = 90 * time.Second
)

// blockedError is a reason against a move that waiting doesn't remove.
type blockedError struct{ error }

func blocked(format string, args ...any) error { return blockedError{fmt.Errorf(format, args...)} }

// logEntry is a committed record, with the offset that it had in the source.
type logEntry struct {
	offset, source int64
	// isMirrored is also set for a replayed dead letter, and for a record of another stretch of the same topic.
	isMirrored bool
}

// logChunk has all committed records from start to end.
type logChunk struct {
	offsetRange
	entries []logEntry
}

// committedLog reads the committed records of a partition within fixed bounds. One goroutine uses it.
type committedLog struct {
	offsetRange
	client    *kgo.Client
	topic     string
	info      topicInfo
	partition int32
	stretch   stretch
	chunks    []logChunk
	// isRaw adds markers and aborted records, so that only compaction leaves offsets out.
	isRaw bool
}

var probeDecompressor = kgo.DefaultDecompressor()

// fetch passes on the committed records of one answer, which may begin before offset. The next offset is after
// offset, unless a transaction is open there.
func (l *committedLog) fetch(ctx context.Context, offset int64, maxBytes int32, visit func(*kgo.Record)) (next int64, err error) {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = l.partition, offset, maxBytes
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes, request.IsolationLevel = maxBytes, 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: l.topic, TopicID: l.info.id, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}

	response, err := l.client.Broker(int(l.info.leaders[l.partition].id)).RetriableRequest(ctx, request)
	if err != nil {
		return 0, err
	}

	answer := response.(*kmsg.FetchResponse)
	if len(answer.Topics) != 1 || len(answer.Topics[0].Partitions) != 1 {
		return 0, kerr.ErrorForCode(answer.ErrorCode) // a broker that throttles us sends nothing
	}

	unpackTurns <- struct{}{}
	defer func() { <-unpackTurns }()

	options := kgo.ProcessFetchPartitionOpts{Topic: l.topic, Partition: l.partition, Offset: l.start, IsolationLevel: kgo.ReadCommitted()}
	if l.isRaw {
		options.IsolationLevel, options.KeepControlRecords = kgo.ReadUncommitted(), true
	}

	fetched, next := kgo.ProcessFetchPartition(options, &answer.Topics[0].Partitions[0], probeDecompressor, nil)
	for _, record := range fetched.Records {
		visit(record)
	}

	return next, fetched.Err
}

// advance is a fetch that gets past offset, or fails after patience.
func (l *committedLog) advance(ctx context.Context, offset int64, maxBytes int32, patience time.Duration, visit func(*kgo.Record)) (int64, error) {
	for began := time.Now(); ; {
		next, err := l.fetch(ctx, offset, maxBytes, visit)
		switch {
		case err != nil:
			return 0, fmt.Errorf("read offset %d of %s: %w", offset, l.topic, err)
		case next > offset:
			return next, nil
		case time.Since(began) > patience:
			return 0, fmt.Errorf("a transaction is still open at offset %d of %s", offset, l.topic)
		}

		if err := wait.Sleep(ctx, minRetryPause); err != nil {
			return 0, err
		}
	}
}

// visitFrom passes on each committed record from an offset to the end, once.
func (l *committedLog) visitFrom(ctx context.Context, offset int64, visit func(*kgo.Record)) (err error) {
	for offset < l.end && err == nil {
		offset, err = l.advance(ctx, offset, scanBytes, transactionPatience, func(record *kgo.Record) {
			if offset <= record.Offset && record.Offset < l.end {
				visit(record)
			}
		})
	}

	return err
}

func (l *committedLog) chunkAt(ctx context.Context, offset int64, maxBytes int32) (logChunk, error) {
	if at := slices.IndexFunc(l.chunks, func(c logChunk) bool { return c.start <= offset && offset < c.end }); at >= 0 {
		return l.chunks[at], nil
	}

	chunk := logChunk{offsetRange: offsetRange{start: offset}}
	end, err := l.advance(ctx, offset, maxBytes, markerPatience, func(record *kgo.Record) {
		chunk.start = min(chunk.start, record.Offset)
		chunk.entries = append(chunk.entries, logEntry{record.Offset, l.stretch.sourceOffset(record), l.stretch.isMirrored(record)})
	})
	if chunk.end = end; err == nil {
		l.chunks = append(l.chunks[max(0, len(l.chunks)+1-keptChunks):], chunk)
	}

	return chunk, err
}

// around returns adjacent records between from and to, which include the first one at or after offset. It returns none if there
// is no such record.
func (l *committedLog) around(ctx context.Context, from, offset, to int64, maxBytes int32) ([]logEntry, error) {
	byOffset := func(entry logEntry, offset int64) int { return cmp.Compare(entry.offset, offset) }
	for offset < to {
		chunk, err := l.chunkAt(ctx, offset, maxBytes)
		if err != nil {
			return nil, err
		}

		i, _ := slices.BinarySearchFunc(chunk.entries, from, byOffset)
		j, _ := slices.BinarySearchFunc(chunk.entries, to, byOffset)
		if i < j && chunk.entries[j-1].offset >= offset {
			return chunk.entries[i:j], nil
		}

		offset, maxBytes = chunk.end, min(2*maxBytes, scanBytes) // aborted transactions can be long
	}

	return nil, nil
}

// interpolations is how many steps of a search in a row may guess by the source's offsets. The next one halves the range.
const interpolations = 3

// search returns two records without a committed one between them. after is of the stretch and has at least the wanted source offset,
// or it is tail. before is earlier in the source, or foreign, or has the offset -1 if there is none.
func (l *committedLog) search(ctx context.Context, wanted, tail int64) (before, after logEntry, err error) {
	before, after = logEntry{offset: -1, source: foreign}, logEntry{offset: tail, source: l.stretch.Next}
	for step, low, high := 1, l.start, tail; low < high; step++ {
		share := 0.5
		if known := max(before.source, l.stretch.From); step%(interpolations+1) != 0 && known < after.source {
			share = float64(wanted-known) / float64(after.source-known)
		}

		// The record before the wanted one is often followed by a marker.
		probe := min(max(low, low+int64(share*float64(high-low))-2), high-1)
		entries, err := l.around(ctx, low, probe, high, probeBytes)
		if err != nil {
			return before, after, err
		}

		switch at := slices.IndexFunc(entries, func(entry logEntry) bool { return entry.source >= wanted }); {
		case len(entries) == 0:
			high = probe
		case at == 0:
			after, high = entries[0], min(probe, entries[0].offset)
		case at > 0:
			return entries[at-1], entries[at], nil
		default:
			before = entries[len(entries)-1]
			low = before.offset + 1
		}
	}

	return before, after, nil
}

// visitEntries reads to the end of the log, or to the first error of visit.
func (l *committedLog) visitEntries(ctx context.Context, offset int64, visit func(logEntry) error) error {
	for {
		entries, err := l.around(ctx, offset, offset, l.end, int32(min(scanBytes, probeBytes*(l.end-offset))))
		if len(entries) == 0 {
			return err
		}

		for _, entry := range entries {
			if err := visit(entry); err != nil {
				return err
			}
		}

		offset = entries[len(entries)-1].offset + 1
	}
}

func foreignAt(offset int64) error {
	return blocked("the record at offset %d of the target is from another producer, a replay of dead letters, or the time before a reset or before groups was set "+
		"(let the group read on in the source until it has passed a later copy)", offset)
}

// mirroredLog is a partition on both sides.
type mirroredLog struct {
	source, target *committedLog
	route          string
}

func (m mirroredLog) recopyAdvice() string {
	return remedy.CopyIncomplete(remedy.Topic{Route: m.route, Source: m.source.topic, Target: m.target.topic})
}

// firstInSource returns the offset of the first committed record in a range, or -1.
func (m mirroredLog) firstInSource(ctx context.Context, from, to int64) (int64, error) {
	from = max(from, m.source.start)
	entries, err := m.source.around(ctx, from, from, min(to, m.source.end), probeBytes)
	if len(entries) == 0 {
		return -1, err
	}

	return entries[0].offset, nil
}

var errNotPassed = errors.New("the mirror hasn't passed the group yet")

// translate returns the offset in the target from which a consumer gets the copies of the source's records from offset on, and
// then the records from tail on.
func (m mirroredLog) translate(ctx context.Context, offset, tail int64) (int64, error) {
	copied := m.target.stretch
	if offset > copied.Next { // only markers and aborted records may be between them
		if first, err := m.firstInSource(ctx, copied.Next, offset); err != nil || first >= 0 {
			return 0, cmp.Or(err, fmt.Errorf("%w: it is at offset %d of %d", errNotPassed, copied.Next, offset))
		}

		offset = copied.Next
	}

	before, after, err := m.target.search(ctx, offset, tail)
	if isWhole := before.offset < 0 && m.target.start == 0 && copied.From <= offset; err != nil || isWhole || before.source != foreign {
		return after.offset, err
	}

	// After a foreign record, only the first record of the stretch is safe. Otherwise the group would skip the foreign one, or
	// copies that come before it.
	if before.offset >= 0 {
		if copied.Target != "" && copied.From < m.source.start {
			return 0, foreignAt(before.offset)
		}

		offset = min(offset, copied.From)
	}

	// The target doesn't show that the records up to after were filtered or compacted, so the source must have none.
	switch missing, err := m.firstInSource(ctx, offset, after.source); {
	case err != nil || missing < 0:
		return after.offset, err
	case before.offset >= 0:
		return 0, foreignAt(before.offset)
	default:
		return 0, blocked("the target lacks the record at offset %d, which the mirror has skipped or the target has deleted "+
			"(let the group read on in the source, or, %s)", missing, m.recopyAdvice())
	}
}
