package redisstreams

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

type source struct {
	*client
	consumerID string
}

var (
	_ connectors.Connector  = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
)

// Partitions implements connectors.Source.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(s.spec, s.stream), nil
}

// Backlogs implements connectors.Backlogger. The partitions share the group.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	redis, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	group, err := s.findGroup(ctx, redis)
	if err != nil {
		return nil, s.wrapError("count entries", err)
	}

	out := make([]connectors.Backlog, len(from))
	for i := range out {
		out[i].Count = group.backlog
	}

	return out, nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	redis, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	if err := s.restoreGroup(ctx, redis, claim); err != nil {
		return nil, err
	}

	if claim.Spec.ExitOnEmpty && claim.Epoch == 1 && s.config.Group == "" && !s.config.ReadFromStart {
		claim.Log.Info("redis: reading new entries", "stream", s.stream, logging.Assumed, "a new group skips the entries that the stream already has (to read them, set read_from_start: true and name another group)")
	}

	c := &consumer{group: s.group(), name: fmt.Sprintf("mqb-%s-%d", cmp.Or(s.consumerID, claim.RouteUID), claim.Partition.PartNumber), held: firstID, takeoverFrom: firstID}
	c.feed = s.newFeed(redis, claim, c.requestEntries)
	return delivery.NewReader(claim, c)
}

// consumer is a delivery.Queue. Its name stays the same from run to run, so that it first gets the
// entries that the previous run has left.
type consumer struct {
	*feed
	group, name string
	// held is the last entry of the previous run that was received, or "" once all of them were received.
	held         string
	takeoverFrom string // where the search for idle entries continues
	lastTakeover time.Time
	notedOthers  bool // the log says that other consumers hold entries

	mu      sync.Mutex
	unacked []string // entries of this run, in the order of their delivery
}

// requestEntries gets entries: those of the previous run, then those that another consumer has held
// for too long, then new ones.
func (c *consumer) requestEntries(ctx context.Context) (entries []rueidis.XRangeSlice, err error) {
	switch limit := c.config.RedeliveryTimeout; {
	case c.held != "":
		entries, err = c.readHeld(ctx)
	case limit > 0 && time.Since(c.lastTakeover) > limit/2:
		entries, err = c.takeOver(ctx, limit)
	default:
		entries, err = c.readGroup(ctx, ">")
		c.isEmpty = false
		if c.drains && err == nil && len(entries) == 0 {
			c.isEmpty, err = c.mayEnd(ctx)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range entries {
		c.unacked = append(c.unacked, entry.ID)
	}

	return entries, err
}

// mayEnd reports whether a drain can end, now that the stream has no new entries. It waits for
// entries that others hold, since their consumer may have died.
func (c *consumer) mayEnd(ctx context.Context) (bool, error) {
	summary, err := c.redis.Do(ctx, c.redis.B().Xpending().Key(c.stream).Group(c.group).Build()).ToArray()
	if err != nil || len(summary) < 4 {
		return false, err
	}

	holders, _ := summary[3].ToArray() // nil if nothing is pending
	if !slices.ContainsFunc(holders, c.isOtherHolder) {
		return true, nil
	}

	takesOver := c.config.RedeliveryTimeout > 0
	if !c.notedOthers {
		note := "other consumers hold unacknowledged entries, which are not read (set redelivery_timeout_ms to take them over)"
		if takesOver {
			note = fmt.Sprintf("waiting for entries that other consumers hold; they are taken over after %v (redelivery_timeout_ms)", c.config.RedeliveryTimeout)
		}

		c.notedOthers = true
		c.log.Info("redis: other consumers hold entries", "stream", c.stream, logging.Assumed, note)
	}

	c.lastTakeover = time.Time{}
	return !takesOver, nil
}

func (c *consumer) isOtherHolder(holder rueidis.RedisMessage) bool {
	nameAndCount, _ := holder.AsStrSlice()
	return len(nameAndCount) > 0 && nameAndCount[0] != c.name
}

func (c *consumer) readGroup(ctx context.Context, from string) ([]rueidis.XRangeSlice, error) {
	return c.readStream(ctx, c.redis.B().Xreadgroup().Group(c.group, c.name).Count(c.requestSize).Block(c.blockTime.Milliseconds()).Streams().Key(c.stream).Id(from).Build())
}

// readHeld gets entries of the previous run. Those that were deleted meanwhile come without fields.
func (c *consumer) readHeld(ctx context.Context) (kept []rueidis.XRangeSlice, err error) {
	entries, err := c.readGroup(ctx, c.held)
	if err != nil {
		return nil, err
	}

	var deleted []string
	last := ""
	for _, entry := range entries {
		last = entry.ID
		if entry.FieldValues == nil {
			deleted = append(deleted, entry.ID)
		} else {
			kept = append(kept, entry)
		}
	}

	if len(deleted) > 0 {
		c.warnDeleted(len(deleted))
		if err := c.release(ctx, deleted); err != nil {
			return nil, err
		}
	}

	c.held = last
	return kept, nil
}

func (c *consumer) warnDeleted(entries int) {
	c.log.Warn("redis: entries were deleted before they were acknowledged, so the output may lack them (trim the stream later)", logging.Loss, "stream", c.stream, "entries", entries)
}

// takeOver claims entries of consumers that seem to be dead. The server also returns those that wait
// for the output of this run.
func (c *consumer) takeOver(ctx context.Context, idle time.Duration) ([]rueidis.XRangeSlice, error) {
	c.mu.Lock()
	own := slices.Sorted(slices.Values(c.unacked))
	c.mu.Unlock()

	request := c.redis.B().Xautoclaim().Key(c.stream).Group(c.group).Consumer(c.name).MinIdleTime(fmt.Sprint(idle.Milliseconds())).Start(c.takeoverFrom).Count(c.requestSize).Build()
	answer, err := c.redis.Do(ctx, request).ToArray()
	if err != nil || len(answer) < 2 {
		return nil, err
	}

	if c.takeoverFrom, _ = answer[0].ToString(); c.takeoverFrom == firstID {
		c.lastTakeover = time.Now()
	}

	if len(answer) > 2 { // since Redis 7
		if deleted, _ := answer[2].ToArray(); len(deleted) > 0 {
			c.warnDeleted(len(deleted))
		}
	}

	entries, err := answer[1].AsXRangeSlices()
	return slices.DeleteFunc(entries, func(entry rueidis.XRangeSlice) bool {
		_, isOwn := slices.BinarySearch(own, entry.ID)
		return isOwn || entry.FieldValues == nil // deleted
	}), err
}

// Acknowledge implements delivery.Queue.
func (c *consumer) Acknowledge(ctx context.Context, tags []string) error {
	if err := c.release(ctx, tags); err != nil {
		return c.wrapError("acknowledge entries of "+c.stream, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.unacked = c.unacked[len(tags):]
	return nil
}

// release removes entries from those that the group holds.
func (c *consumer) release(ctx context.Context, ids []string) error {
	return c.redis.Do(ctx, c.redis.B().Xack().Key(c.stream).Group(c.group).Id(ids...).Build()).Error()
}
