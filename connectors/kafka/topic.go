package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafkatopic"
)

// topicSettings is what a writer has found out about a topic.
type topicSettings struct {
	partitions int32
	// maxBytes is the largest batch that the topic accepts, after compression. It is 0 if the user may not
	// read the topic's configuration.
	maxBytes int32
	// isAppendTime: the broker replaces the timestamps of records.
	isAppendTime bool
	retention    int64 // in milliseconds, or 0 if it is unknown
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

// rereadLimit updates the batchLimit of a topic.
func (s *sink) rereadLimit(ctx context.Context, name string) error {
	config, err := s.readConfig(ctx, name)
	if topic := s.topics.get(name); err == nil && topic.partitions > 0 {
		topic.maxBytes = config.MaxBytes()
		s.topics.put(name, topic)
	}

	return err
}

// leavesSizeToBroker reports whether the client can't tell if a record fits, since it measures records
// before compression. The writer then bounds the batches, and sends a larger record alone.
func (s *sink) leavesSizeToBroker(topic topicSettings) bool {
	return s.settings.batchBytes == 0 && (s.settings.isCompressed() || topic.maxBytes == 0)
}

// open prepares a new writer. A mirror creates the topic now, since it may have no records. A restore learns
// from its first message what to create.
func (w *writer) open(ctx context.Context) error {
	s := w.sink
	s.logSettings(w.log)
	target, isKnown := s.targetOf(w.sourceTopic())
	if s.mirror.isRestore || !isKnown || s.topic != nil && !s.mirror.isExact {
		return nil
	}

	if input := s.mirror.input; s.topic != nil && !input.topics.isSingle() {
		if _, err := input.describeNamed(ctx, w.sourceTopic()); input.isRetiring(err) {
			return nil // the partition is about to retire
		}
	}

	return w.openTopic(ctx, target)
}

// topicRequest is the wish of a writer to use a topic.
type topicRequest struct {
	sourceTopic string
	log         *slog.Logger
}

// openTopic creates a topic if necessary, and reads its settings.
func (w *writer) openTopic(ctx context.Context, name string) error {
	topic, err := w.sink.openings.Do(ctx, name, topicRequest{w.sourceTopic(), w.log}, func(ctx context.Context, requests []topicRequest) (topicSettings, error) {
		return w.sink.lookUpTopic(ctx, name, requests[0])
	})
	if err != nil {
		return err
	}

	if w.sink.leavesSizeToBroker(topic) {
		w.limitGroups(int64(cmp.Or(min(topic.maxBytes, maxBatchBytes), defaultBatchBytes)))
	}

	return nil
}

func (s *sink) lookUpTopic(ctx context.Context, name string, request topicRequest) (topicSettings, error) {
	log := request.log
	shape, err := s.findShape(ctx, request.sourceTopic, name, log)
	if err != nil && s.needsShape(ctx, name, err) {
		return topicSettings{}, err
	}

	info, err := s.ensureTopic(ctx, name, shape, log)
	if err == nil && s.mirror.isExact && shape.identity != "" {
		err = s.refuseLoop(ctx, name, topicPair{shape.identity, info.identityAs(name)}, log)
	}

	if err == nil && int32(len(info.leaders)) < shape.partitions && s.followsPartitions() && s.config.createsTopic() {
		info, err = s.growTopic(ctx, name, shape.partitions, log)
	}

	if err != nil {
		return topicSettings{}, err
	}

	config, err := s.readConfig(ctx, name)
	if ctx.Err() != nil { // the settings may be incomplete, and other runs use them too
		return topicSettings{}, s.wrapTopicError(name, "read the configuration", ctx.Err())
	}

	if err != nil && s.isFaithful {
		log.Warn("kafka: can't read the configuration of the topic: with LogAppendTime, it would replace timestamps unnoticed (allow DescribeConfigs)", "topic", name, "error", err)
	}

	s.compareSettings(name, shape, config, log)
	topic := topicSettings{partitions: int32(len(info.leaders)), maxBytes: config.MaxBytes(), isAppendTime: config[kafkatopic.TimestampType] == "LogAppendTime"}
	if config != nil {
		topic.retention = config.Retains(kafkatopic.RetentionTime)
	}

	s.topics.put(name, topic)
	return topic, nil
}

// ensureTopic creates the topic if it does not exist. Several partitions and nodes may
// do that at the same time, so "already exists" is not an error.
func (s *sink) ensureTopic(ctx context.Context, topic string, shape topicShape, log *slog.Logger) (topicInfo, error) {
	info, err := s.describeNamed(ctx, topic)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !s.config.createsTopic() {
		return info, err
	}

	client, err := s.sharedClient()
	if err != nil {
		return info, err
	}

	creating, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	admin := kadm.NewClient(client)
	partitions := *cmp.Or(s.config.Partitions, new(cmp.Or(shape.partitions, defaultPartitions)))
	settings, err := s.newTopicSettings(creating, admin, topic, shape, log)
	if err == nil {
		var answer kadm.CreateTopicResponse
		answer, err = admin.CreateTopic(creating, partitions, -1, settings, topic) // -1 is the brokers' number of replicas
		if err != nil {
			err = withReason(err, answer.ErrMessage)
		}
	}

	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.InvalidConfig):
		return info, s.wrapTopicError(topic, "create topic", connectors.Permanent(err, "create the topic, or let the user create topics"))
	case err == nil:
		log.Info("kafka: topic created", "topic", topic, "partitions", partitions)
	case !errors.Is(err, kerr.TopicAlreadyExists):
		return info, s.wrapTopicError(topic, "create topic", err)
	}

	return s.awaitLeaders(ctx, topic, 1)
}

// awaitLeaders waits for a topic with at least so many partitions. Brokers may learn of them later than the controller.
func (s *sink) awaitLeaders(ctx context.Context, topic string, partitions int32) (topicInfo, error) {
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval = 10 * time.Millisecond
	return backoff.Retry(ctx, func() (topicInfo, error) {
		info, err := s.describeNamed(ctx, topic)
		if err == nil && len(info.leaders) < int(partitions) {
			err = s.wrapTopicError(topic, "create topic", kerr.LeaderNotAvailable)
		}

		for n, leader := range info.leaders {
			if leader.id < 0 {
				err = s.wrapTopicError(topic, fmt.Sprintf("create topic: partition %d", n), kerr.LeaderNotAvailable)
			}
		}

		return info, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(2*s.settings.dial.Timeout()))
}
