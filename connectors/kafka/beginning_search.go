package kafka

import (
	"bytes"
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

// copySearch looks for the copies of single records.
type copySearch struct {
	watcher        *watcher
	source, target *committedLog
	compacts       bool // the target does
}

// lacksEnds looks in the target for the first and the last record of the source.
func (s copySearch) lacksEnds(ctx context.Context, first *kgo.Record, needsFirst, needsLast bool) (bool, error) {
	if needsFirst {
		// A long search may not end. Compaction aside, the target then needs at least as many offsets as the source.
		isShort := s.target.size() < s.source.size() && !s.compacts
		if isFound, isComplete, err := s.findCopy(ctx, first); err != nil || !isFound && (isComplete || isShort) {
			return true, err
		}
	}

	if !needsLast {
		return false, nil
	}

	last, err := s.source.lastRecord(ctx)
	if last == nil {
		return false, err
	}

	isFound, isComplete, err := s.findCopy(ctx, last)
	return !isFound && isComplete, err
}

// findCopy searches from the time of a record on. In a compacted topic, any record with its key may have replaced it.
func (s copySearch) findCopy(ctx context.Context, wanted *kgo.Record) (isFound, isComplete bool, err error) {
	target, from, compacts := s.target, s.target.start, s.compacts
	if millis := wanted.Timestamp.UnixMilli(); millis >= 0 && !compacts {
		all, err := s.watcher.listOffsets(ctx, target.client, millis, target.ledPartition())
		found := all.of(target.ledPartition().topicPartition)
		if err = cmp.Or(err, found.err); err != nil || found.offset < 0 {
			return false, true, err
		}

		from = found.offset
	}

	isComplete, err = target.scan(ctx, from, func(record *kgo.Record) bool {
		isFound = bytes.Equal(record.Key, wanted.Key) && (compacts || record.Timestamp.Equal(wanted.Timestamp) && bytes.Equal(record.Value, wanted.Value))
		return isFound
	})
	return isFound || compacts && wanted.Value == nil && target.size() > 0, isComplete, err
}

func (l *committedLog) size() int64 { return l.end - l.start }

func (l *committedLog) ledPartition() ledPartition {
	return l.info.withEpoch(topicPartition{l.topic, l.partition})
}

// lastRecord returns nil if the last offsets only have markers and aborted records.
func (l *committedLog) lastRecord(ctx context.Context) (last *kgo.Record, err error) {
	const offsets = 8
	_, err = l.scan(ctx, l.end-offsets, func(record *kgo.Record) bool { last = record; return false })
	return last, err
}

// A scan reads about 3 MiB at most, since it delays the start of a run.
const maxScanFetches, maxScanFetchBytes = 16, 256 << 10

// scan passes records to isEnough until that returns true. It gives up after maxScanFetches, and at an open transaction.
func (l *committedLog) scan(ctx context.Context, from int64, isEnough func(*kgo.Record) bool) (isComplete bool, err error) {
	from = max(from, l.start)
	for n := 0; from < l.end && n < maxScanFetches; n++ {
		isDone := false
		next, err := l.fetch(ctx, from, min(int32(probeBytes)<<n, maxScanFetchBytes), func(record *kgo.Record) {
			isDone = isDone || from <= record.Offset && record.Offset < l.end && isEnough(record)
		})
		if err != nil || isDone || next <= from {
			return false, err
		}

		from = next
	}

	return from >= l.end, nil
}
