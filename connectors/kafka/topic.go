package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
)

// topicSettings is what a writer has found out about a topic.
type topicSettings struct {
	partitions int32
	// maxBytes is the largest batch that the topic accepts, after compression. It is 0 if the user may not
	// read the topic's configuration.
	maxBytes int32
	// isAppendTime: the broker replaces the timestamps of records.
	isAppendTime bool
}

// topicCache has the topics of an output. Safe for concurrent use.
type topicCache struct {
	mu     sync.RWMutex
	byName map[string]topicSettings
	// growths counts how often a topic has got more partitions.
	growths atomic.Int64
}

func (c *topicCache) get(name string) topicSettings {
	c.mu.RLock()
	defer c.mu.RUnlock()

	return c.byName[name]
}

func (c *topicCache) has(name string) bool { return c.get(name).partitions > 0 }

func (c *topicCache) isEmpty() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()

	return len(c.byName) == 0
}

func (c *topicCache) put(name string, topic topicSettings) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byName == nil {
		c.byName = map[string]topicSettings{}
	}

	if before, ok := c.byName[name]; ok && before.partitions < topic.partitions {
		c.growths.Add(1)
	}

	c.byName[name] = topic
}

// isAheadOf reports whether a topic has more partitions than a client knows of it.
func (c *topicCache) isAheadOf(client *kgo.Client) bool {
	knows := func(name string, partition int32) bool {
		leader, _, err := client.PartitionLeader(name, partition)
		return leader >= 0 || err != nil
	}

	c.mu.RLock()
	defer c.mu.RUnlock()

	for name, topic := range c.byName {
		if knows(name, 0) && !knows(name, topic.partitions-1) {
			return true
		}
	}

	return false
}

// batchLimit returns the size above which the client refuses a record, and divides a batch.
func (s *sink) batchLimit(name string) int32 {
	topic := s.topics.get(name)
	if s.leavesSizeToBroker(topic) {
		return maxBatchBytes
	}

	return max(cmp.Or(s.settings.batchBytes, min(topic.maxBytes, maxBatchBytes)), minBatchBytes)
}

// leavesSizeToBroker reports whether the client can't tell if a record fits, since it measures records
// before compression. The writer then bounds the batches, and sends a larger record alone.
func (s *sink) leavesSizeToBroker(topic topicSettings) bool {
	return s.settings.batchBytes == 0 && (s.settings.isCompressed() || topic.maxBytes == 0)
}

// open prepares a new writer.
func (w *writer) open(ctx context.Context) error {
	w.sink.logSettings(w.log)
	if w.sink.topic != nil {
		return nil
	}

	return w.openTopic(ctx, w.sink.config.Topic)
}

// openTopic creates a topic if necessary, and reads its settings.
func (w *writer) openTopic(ctx context.Context, name string) error {
	topic, err := w.sink.openings.Do(ctx, name, w.log, func(ctx context.Context, logs []*slog.Logger) (topicSettings, error) {
		return w.sink.lookUpTopic(ctx, name, logs[0])
	})
	if err != nil {
		return err
	}

	if w.sink.leavesSizeToBroker(topic) {
		w.limitGroups(int64(cmp.Or(min(topic.maxBytes, maxBatchBytes), defaultBatchBytes)))
	}

	return nil
}

func (s *sink) lookUpTopic(ctx context.Context, name string, log *slog.Logger) (topicSettings, error) {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	info, err := s.ensureTopic(ctx, name, log)
	if err != nil {
		return topicSettings{}, err
	}

	topic := topicSettings{partitions: int32(len(info.leaders))}
	if err := s.readTopicConfig(ctx, name, &topic); err != nil && s.isFaithful {
		log.Warn("kafka: can't read the configuration of the topic: with LogAppendTime, it would replace timestamps unnoticed (allow DescribeConfigs)", "topic", name, "error", err)
	}

	if ctx.Err() != nil { // the settings may be incomplete, and other runs use them too
		return topic, s.wrapTopicError(name, "read the configuration", ctx.Err())
	}

	s.topics.put(name, topic)
	return topic, nil
}

func (s *sink) readTopicConfig(ctx context.Context, name string, topic *topicSettings) error {
	client, err := s.sharedClient()
	if err != nil {
		return err
	}

	all, err := kadm.NewClient(client).DescribeTopicConfigs(ctx, name)
	if err != nil {
		return err
	}

	found, err := all.On(name, nil)
	for _, config := range found.Configs {
		switch config.Key {
		case "max.message.bytes":
			n, _ := strconv.ParseInt(config.MaybeValue(), 10, 32)
			topic.maxBytes = int32(n)
		case "message.timestamp.type":
			topic.isAppendTime = config.MaybeValue() == "LogAppendTime"
		}
	}

	return cmp.Or(err, found.Err)
}

// ensureTopic creates the topic if it does not exist. Several partitions and nodes may
// do that at the same time, so "already exists" is not an error.
func (s *sink) ensureTopic(ctx context.Context, topic string, log *slog.Logger) (topicInfo, error) {
	info, err := s.describeNamed(ctx, topic)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !s.config.createsTopic() {
		return info, err
	}

	c, err := s.sharedClient()
	if err != nil {
		return info, err
	}

	partitions, err := s.newTopicPartitions(ctx)
	if err != nil {
		return info, err
	}

	// Replication factor -1 is the brokers' default.
	_, err = kadm.NewClient(c).CreateTopic(ctx, partitions, -1, nil, topic)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		return info, s.wrapTopicError(topic, "create topic", connectors.Permanent(err, "create the topic, or let the user create topics"))
	case err == nil:
		log.Info("kafka: topic created", "topic", topic, "partitions", partitions)
	case !errors.Is(err, kerr.TopicAlreadyExists):
		return info, s.wrapTopicError(topic, "create topic", err)
	}

	// Brokers may learn about the topic and its leaders later than this response.
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval = 10 * time.Millisecond
	return backoff.Retry(ctx, func() (topicInfo, error) {
		info, err := s.describeNamed(ctx, topic)
		if err == nil && len(info.leaders) == 0 {
			err = s.wrapTopicError(topic, "create topic", kerr.LeaderNotAvailable)
		}

		for n, leader := range info.leaders {
			if leader.id < 0 {
				err = s.wrapTopicError(topic, fmt.Sprintf("create topic: partition %d", n), kerr.LeaderNotAvailable)
			}
		}

		return info, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(0))
}
