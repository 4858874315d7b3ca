package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// checkTombstones warns if the source may have removed a tombstone that the route hasn't read. The copy would then keep
// its key forever. A failure has no effect, since the reader reports an outage.
func (c *copiedPartition) checkTombstones(ctx context.Context, target *committedLog) {
	next := c.next.Load()
	if next == 0 || target.size() == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.sink.settings.delivery)
	defer cancel()

	source, err := c.findSource(ctx)
	if err == nil && c.sink.mirror.input.mayHaveMissedTombstone(ctx, source, next, target, c.sink.now()) {
		c.claim.Log.Warn(fmt.Sprintf("kafka: topic %s may keep keys that its source %s has deleted: %s %s",
			c.target, c.source.topic, missedTombstoneReason, c.copyAgainAdvice()), "topic", c.target, logging.Surprise)
	}
}

// checkTombstones is for a backup, whose records the reader can't see. Their originals stand for them.
func (r *reader) checkTombstones(ctx context.Context, from position, bounds offsetRange) {
	client, err := r.source.sharedClient()
	if isBackup := !r.settings.readAt.IsZero(); err != nil || !isBackup || from.epoch < 0 {
		return
	}

	ctx, cancel := r.source.withQueryTimeout(ctx)
	defer cancel()

	source := committedLog{offsetRange: bounds, client: client, topic: r.name, info: r.described, partition: r.partition}
	copied := source
	if copied.end = from.offset; r.source.mayHaveMissedTombstone(ctx, &source, from.offset, &copied, time.Now()) {
		r.claim.Log.Warn(fmt.Sprintf("kafka: the backup may keep keys that topic %s has deleted: %s (mqbctl verify shows whether it does)", r.name, missedTombstoneReason),
			"topic", r.name, logging.Surprise)
	}
}

const missedTombstoneReason = "the route is further behind than delete.retention.ms, and compaction has removed unread records"

// mayHaveMissedTombstone looks for a hole in source from the offset next on. An unread tombstone is newer than the
// last record of copied, so it can only have expired if that has too.
func (s *source) mayHaveMissedTombstone(ctx context.Context, source *committedLog, next int64, copied *committedLog, now time.Time) (hasHole bool) {
	if next < source.start || next >= source.end {
		return false
	}

	config, _ := s.readConfig(ctx, source.topic)
	if !config.Compacts() {
		return false
	}

	last, err := copied.lastRecord(ctx)
	if err != nil {
		return false
	}

	// A time in the future doesn't tell when the record was written.
	if last != nil && !last.Timestamp.After(now) && now.Sub(last.Timestamp).Milliseconds() <= config.Amount(kafkatopic.TombstoneTime) {
		return false
	}

	source.isRaw = true
	_, _ = source.scan(ctx, next, func(record *kgo.Record) bool {
		hasHole, next = record.Offset > next, next+1
		return hasHole
	})
	return hasHole
}
