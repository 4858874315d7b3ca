package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/kafkatopic"
	"github.com/mqbridge/mqb/internal/logging"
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

	config, _ := c.sink.mirror.input.readConfig(ctx, c.source.topic)
	if !config.Compacts() {
		return
	}

	// An unread tombstone is newer than the last copy.
	source, err := c.findSource(ctx)
	if err != nil || next < source.start || next >= source.end {
		return
	}

	last, _ := target.lastRecord(ctx)
	if last == nil || !c.sink.hasExpired(last.Timestamp, config.Amount(kafkatopic.TombstoneTime)) {
		return
	}

	hasHole := false
	source.isRaw = true
	_, _ = source.scan(ctx, next, func(record *kgo.Record) bool {
		hasHole, next = record.Offset > next, next+1
		return hasHole
	})

	if hasHole {
		c.claim.Log.Warn(fmt.Sprintf("kafka: topic %s may keep keys that its source %s has deleted: the route is further behind than delete.retention.ms, and compaction has removed unread records %s",
			c.target, c.source.topic, copyAgainAdvice(c.claim)), "topic", c.target, logging.Surprise)
	}
}
