package memory

import (
	"context"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type source struct {
	topic            *topic
	node             string
	keepUntilSettled bool
}

// Partitions lists the partitions on this node. Other nodes have their own topics of
// the same name.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	parts := make([]connectors.Partition, len(s.topic.logs))
	for i := range parts {
		parts[i] = connectors.Partition{
			ID:         s.node + "/" + strconv.Itoa(i),
			Node:       s.node,
			Attributes: map[string]string{"partition": strconv.Itoa(i)},
			PartSource: s.topic.name + "-" + s.node,
			PartNumber: i,
		}
	}

	return parts, nil
}

// Identify returns "". After a restart of the process the topic is empty, but it is still
// the same source.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (s *source) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	log := s.topic.logOf(claim.Partition)
	if log == nil {
		return nil, connectors.Permanent(fmt.Errorf("memory topic %s has no partition %s", s.topic.name, claim.Partition.ID), "")
	}

	if s.topic.broadcasts {
		return delivery.NewAnswerReader(claim, &subscriber{consumer{log: s.topic.subscribe()}, s.topic})
	}

	lost, err := log.addReader()
	if err != nil {
		return nil, fmt.Errorf("memory topic %s: %w", s.topic.name, err)
	}

	if lost > 0 {
		claim.Log.Warn("records lost: an earlier run read them, but did not write them (set enable_nack: true to keep them)", logging.Loss, "records", lost)
	}

	return delivery.NewAnswerReader(claim, &consumer{log: log, keep: s.keepUntilSettled})
}

// Backlogs implements connectors.Backlogger.
func (s *source) Backlogs(_ context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	out := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		out[i].Count = -1
		if log := s.topic.logOf(committed.Partition); log != nil {
			log.mu.Lock()
			out[i].Count = log.next - log.first
			log.mu.Unlock()
		}
	}

	return out, nil
}

// logOf returns the log of a partition, or nil.
func (t *topic) logOf(partition connectors.Partition) *log {
	i, err := strconv.Atoi(partition.Attributes["partition"])
	if err != nil || i < 0 || i >= len(t.logs) {
		return nil
	}

	return t.logs[i]
}

func (s *source) Check(context.Context) error { return nil }

func (s *source) Close() error {
	s.topic.close()
	return nil
}

// consumer is a delivery.Caller over a log.
type consumer struct {
	log     *log
	keep    bool // until the message is acknowledged
	message delivery.Message[tag]
}

// tag names a message by its number. request is set if its sender waits for an answer.
type tag struct {
	number  int64
	request *request
}

// Receive implements delivery.Queue.
func (c *consumer) Receive(ctx context.Context, mayWait bool) (*delivery.Message[tag], error) {
	for {
		c.log.mu.Lock()
		found := c.log.readNext(&c.message, c.keep)
		var changed <-chan struct{}
		if !found && mayWait {
			changed = c.log.changed.Changed()
		}

		c.log.mu.Unlock()
		switch {
		case found:
			return &c.message, nil
		case !mayWait:
			return nil, nil
		}

		if err := wait.For(ctx, changed); err != nil {
			return nil, err
		}
	}
}

// IsEmpty implements delivery.Ender.
func (c *consumer) IsEmpty() bool { return c.Waiting() == 0 }

// Waiting implements delivery.Queue.
func (c *consumer) Waiting() int64 {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	return c.log.next - c.log.read
}

// Acknowledge implements delivery.Queue.
func (c *consumer) Acknowledge(_ context.Context, tags []tag) error {
	for _, t := range tags {
		t.request.finish(nil, 0)
	}

	c.log.settle(tags[len(tags)-1].number + 1)
	return nil
}

// Answer implements delivery.Caller.
func (c *consumer) Answer(t tag, replies *message.Batch, i int) { t.request.finish(replies, i) }

// Close implements delivery.Queue.
func (c *consumer) Close() error {
	c.log.removeReader()
	return nil
}

// subscriber is a consumer whose log ends with it.
type subscriber struct {
	consumer
	topic *topic
}

// Close implements delivery.Queue.
func (s *subscriber) Close() error {
	s.topic.unsubscribe(s.log)
	return nil
}
