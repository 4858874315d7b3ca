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

	"github.com/cenkalti/backoff/v6"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/wait"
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
	// config is nil if it can't be read.
	config kafkatopic.Settings
	// isNew is only set for the writers whose request has created the topic.
	isNew bool

	// hasCompressedSource means that records for the topic were read from compressed batches.
	hasCompressedSource bool
	// hasOversized means that a record has exceeded maxBytes before compression.
	hasOversized bool
}

func (t *topicSettings) setConfig(config kafkatopic.Settings) {
	t.config, t.maxBytes, t.isAppendTime, t.retention = config, config.MaxBytes(), config[kafkatopic.TimestampType] == "LogAppendTime", 0
	if config != nil {
		t.retention = config.Retains(kafkatopic.RetentionTime)
	}
}

// sendLimit is the size of the largest batch that is sent without compression.
func (t *topicSettings) sendLimit() int64 {
	return int64(cmp.Or(min(t.maxBytes, maxBatchBytes), defaultBatchBytes))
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

// update changes what is known about a topic, and returns the result.
func (c *topicCache) update(name string, change func(*topicSettings)) topicSettings {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byName == nil {
		c.byName = map[string]topicSettings{}
	}

	before, isKnown := c.byName[name]
	topic := before
	if change(&topic); isKnown && before.partitions < topic.partitions {
		c.growths.Add(1)
	}

	if topic.partitions > 0 {
		c.byName[name] = topic
	}

	return topic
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
	if err == nil {
		s.topics.update(name, func(topic *topicSettings) { topic.setConfig(config) })
	}

	return err
}

// leavesSizeToBroker reports whether the client can't tell if a record fits, since it measures records
// before compression. The writer then bounds the batches, and sends a larger record alone.
func (s *sink) leavesSizeToBroker(topic topicSettings) bool {
	return s.settings.batchBytes == 0 && (s.settings.isCompressed() || topic.maxBytes == 0 || topic.hasOversized)
}

// open prepares a new writer. A mirror creates the topic now, since it may have no records. A restore learns
// from its first message what to create.
func (w *writer) open(ctx context.Context) error {
	s := w.sink
	s.logSettings(w.log)
	target, isKnown := s.targetOf(w.sourceTopic())
	if s.mirror.isRestore || !isKnown {
		return nil
	}

	if input := s.mirror.input; s.topic != nil && s.mirror.isExact && !input.topics.isSingle() {
		if _, err := input.describeNamed(ctx, w.sourceTopic()); input.isRetiring(err) {
			return nil // the partition is about to retire
		}
	}

	if err := w.copied.findGroupStart(ctx); err != nil {
		return err
	}

	if s.awaitsFirstRecord() {
		s.watcher.add(w, target)
		w.copied.checkBeginning(ctx, false)
		return nil
	}

	return w.openTopic(ctx, target)
}

// awaitsFirstRecord reports whether a topic is only created for a record.
func (s *sink) awaitsFirstRecord() bool { return s.topic != nil && !s.mirror.isExact }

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
		w.limitGroups(topic.sendLimit())
	}

	w.sink.watcher.add(w, name)
	w.copied.checkBeginning(ctx, topic.isNew && !w.sink.awaitsFirstRecord())
	return nil
}

func (s *sink) lookUpTopic(ctx context.Context, name string, request topicRequest) (topicSettings, error) {
	log := request.log
	shape, err := s.findShape(ctx, request.sourceTopic, name, log)
	if err != nil && s.needsShape(ctx, name, err) {
		return topicSettings{}, err
	}

	info, isNew, err := s.ensureTopic(ctx, name, shape, log)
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

	config = s.alignSettings(ctx, copiedTopic{request.sourceTopic, name}, shape.config, config, log)
	topic := s.topics.update(name, func(topic *topicSettings) {
		topic.partitions = int32(len(info.leaders))
		topic.setConfig(config)
	})
	topic.isNew = isNew
	return topic, nil
}

// ensureTopic creates the topic if it does not exist. Several partitions and nodes may
// do that at the same time, so "already exists" is not an error.
func (s *sink) ensureTopic(ctx context.Context, topic string, shape topicShape, log *slog.Logger) (info topicInfo, isNew bool, err error) {
	info, err = s.describeNamed(ctx, topic)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !s.config.createsTopic() {
		return info, false, err
	}

	partitions := *cmp.Or(s.config.Partitions, new(cmp.Or(shape.partitions, defaultPartitions)))
	switch err = s.createTopic(ctx, topic, partitions, shape, log); {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.InvalidConfig):
		return info, false, s.wrapTopicError(topic, "create topic", connectors.Permanent(err, "create the topic, or let the user create topics"))
	case err == nil:
		log.Info("kafka: topic created", "topic", topic, "partitions", partitions)
	case !errors.Is(err, kerr.TopicAlreadyExists):
		return info, false, s.wrapTopicError(topic, "create topic", err)
	}

	info, err = s.awaitLeaders(ctx, topic, 1)
	return info, true, err
}

// createTopic gives a copy as much of its settings as the brokers accept. The caller compares the result with the source.
func (s *sink) createTopic(ctx context.Context, topic string, partitions int32, shape topicShape, log *slog.Logger) error {
	client, err := s.sharedClient()
	if err != nil {
		return err
	}

	admin, defaults := kadm.NewClient(client), kafkatopic.Settings{}
	create := func(settings kafkatopic.Settings) error {
		ctx, cancel := s.withQueryTimeout(ctx)
		defer cancel()

		answer, err := admin.CreateTopic(ctx, partitions, -1, settings.Pointers(), topic) // -1 is the brokers' number of replicas
		if err != nil {
			return withReason(err, answer.ErrMessage)
		}

		return nil
	}
	validate := func(settings kafkatopic.Settings) (kadm.CreateTopicResponse, error) {
		ctx, cancel := s.withQueryTimeout(ctx)
		defer cancel()

		answers, err := admin.ValidateCreateTopics(ctx, 1, -1, settings.Pointers(), topic)
		return answers[topic], err
	}

	if shape.partitions == 0 {
		return create(nil)
	}

	usual, err := validate(nil)
	if err != nil {
		return err
	}

	for name, value := range usual.Configs {
		defaults[name] = value.MaybeValue()
	}

	wanted := s.newTopicSettings(topic, shape, defaults, log)
	if err := create(wanted); !isRefusedSetting(err) {
		return err
	}

	accepted, err := s.limits.Fit(wanted, defaults, func(settings kafkatopic.Settings) (bool, error) {
		answer, err := validate(settings)
		return answer.Err == nil, cmp.Or(err, unlessRefusedSetting(answer.Err))
	})
	if err == nil {
		err = create(accepted)
	}

	if isRefusedSetting(err) { // a service may apply its policy only to real requests
		delete(accepted, kafkatopic.Compression)
		delete(accepted, kafkatopic.MaxTimeAhead)
		err = create(accepted)
	}

	return err
}

// awaitLeaders waits for a topic with at least so many partitions. Brokers may learn of them later than the controller.
func (s *sink) awaitLeaders(ctx context.Context, topic string, partitions int32) (topicInfo, error) {
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval = 10 * time.Millisecond
	return wait.Retry(ctx, func() (topicInfo, error) {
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
