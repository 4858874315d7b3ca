package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// sinkCapabilities: without transactions, brokers accept writes of a previous owner, and a
// repeated write creates a duplicate (docs/protocol.md, writing first).
func sinkCapabilities(config any) route.SinkCapabilities {
	if config.(*Config).Transactions {
		return route.SinkCapabilities{
			Repeat: route.RepeatByTransaction, Durable: true, Locality: route.Shared,
			Why:       "records, position and fence are one transaction",
			Condition: "consumers read with isolation.level: read_committed; others also see records of transactions that failed",
		}
	}

	c := route.SinkCapabilities{
		Durable: true, Locality: route.Shared,
		Why:   "a repeated record is another one, with the same " + headerID,
		Raise: "transactions: true",
	}
	if s, _ := config.(*Config).settings(route.Output); s.acks != kgo.AllISRAcks() {
		c.Durable, c.Why = false, "producer_options: with acks other than all a broker that fails takes acknowledged records with it"
	}

	return c
}

// sink is shared by the runs of a route on this node. Each writer has its own client,
// so closing one does not lose the records of others.
type sink struct {
	endpoint
	// topic and key are nil unless topic and partition_key are templates.
	topic, key *route.Template
}

func newSink(config *Config, spec *route.Spec) (*sink, error) {
	s := &sink{}
	s.topic, _ = compileSetting(config.Topic) // init reports the errors
	s.key, _ = compileSetting(config.PartitionKey)
	return s, s.init(config, spec, route.Output)
}

// Check connects and describes the topic. The first run creates a missing topic.
func (s *sink) Check(ctx context.Context) error {
	if s.topic == nil {
		return s.checkBrokers(ctx)
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	_, err := s.clusterID(ctx)
	return err
}

// Prepare checks the connection and the login.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if err := s.Check(ctx); err != nil {
		return nil, err
	}

	return connectors.OpenFunc(s.openWriter), nil
}

// openWriter creates the topic if it does not exist, and makes the writer.
func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.logSettings(claim.Log)
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	limit := int32(0)
	if s.topic == nil {
		adm, err := s.ensureTopic(ctx, s.config.Topic, claim.Log)
		if err != nil {
			return nil, err
		}

		limit = s.topicMax(ctx, adm)
	}

	w := newWriter(s, claim, limit)
	if _, err := w.producerClient(); err != nil {
		return nil, err
	}

	return w, nil
}

// ensureTopic creates the topic if it does not exist. Several partitions and nodes may
// do that at the same time, so "already exists" is not an error.
func (s *sink) ensureTopic(ctx context.Context, topic string, log *slog.Logger) (*kadm.Client, error) {
	adm, _, err := s.describeNamed(ctx, topic)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !s.config.createsTopic() {
		return adm, err
	}

	c, err := s.sharedClient()
	if err != nil {
		return nil, err
	}

	partitions := int32(defaultPartitions)
	if s.config.Partitions != nil {
		partitions = *s.config.Partitions
	}

	// Replication factor -1 is the brokers' default.
	_, err = kadm.NewClient(c).CreateTopic(ctx, partitions, -1, nil, topic)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		return nil, s.wrapTopicError(topic, "create topic", connectors.Permanent(err, "create the topic, or let the user create topics"))
	case err == nil:
		log.Info("kafka: topic created", "topic", topic, "partitions", partitions)
	case !errors.Is(err, kerr.TopicAlreadyExists):
		return nil, s.wrapTopicError(topic, "create topic", err)
	}

	// Brokers may learn about the topic and its leaders later than this response.
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval = 10 * time.Millisecond
	return backoff.Retry(ctx, func() (*kadm.Client, error) {
		adm, t, err := s.describeNamed(ctx, topic)
		if err == nil && len(t.leaders) == 0 {
			err = s.wrapTopicError(topic, "create topic", kerr.LeaderNotAvailable)
		}

		for n, leader := range t.leaders {
			if leader < 0 {
				err = s.wrapTopicError(topic, fmt.Sprintf("create topic: partition %d", n), kerr.LeaderNotAvailable)
			}
		}

		return adm, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(0))
}

// topicMax returns the largest batch that the topic accepts, or 0 if we lack the
// permission to read it. A broker then refuses batches that are too large.
func (s *sink) topicMax(ctx context.Context, adm *kadm.Client) int32 {
	all, err := adm.DescribeTopicConfigs(ctx, s.config.Topic)
	if err != nil {
		return 0
	}

	topic, err := all.On(s.config.Topic, nil)
	if err != nil || topic.Err != nil {
		return 0
	}

	for _, c := range topic.Configs {
		if c.Key == "max.message.bytes" {
			n, _ := strconv.ParseInt(c.MaybeValue(), 10, 32)
			return int32(n)
		}
	}

	return 0
}
