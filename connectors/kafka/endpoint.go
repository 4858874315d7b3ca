package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/combine"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/route"
)

// endpoint is the common part of a source and a sink: the topic, and a client for
// metadata that is created on first use.
type endpoint struct {
	config   *Config
	spec     *route.Spec
	settings settings

	descriptions combine.Group[string, struct{}, topicInfo]
	// partitionCount is that of the last topic that was described.
	partitionCount atomic.Int64

	mu     sync.Mutex
	client *kgo.Client
	closed bool
}

func (e *endpoint) init(config *Config, spec *route.Spec, side route.Side) error {
	if errs := config.Validate(side); len(errs) > 0 {
		return connectors.Permanent(fmt.Errorf("route %s: kafka: %w", spec.Name, errors.Join(errs...)), "")
	}

	e.config, e.spec = config, spec
	e.settings, _ = config.settings(side)
	e.descriptions.Rest = func() time.Duration { return time.Duration(e.partitionCount.Load()) * restPerDescribed }
	e.settings.dial.Access = spec.Access
	e.settings.dial = e.settings.dial.WithCredentialCache()
	return nil
}

// logSettings logs unusual settings once per run.
func (e *endpoint) logSettings(log *slog.Logger) {
	if e.settings.dial.TLS.AcceptInvalidCerts {
		log.Warn("kafka: certificates are not verified (tls.accept_invalid_certs): an attacker on the network can read and change all data", "topic", e.config.Topic)
	}

	if len(e.settings.unused) > 0 {
		log.Info("kafka: options without effect", "topic", e.config.Topic, "options", e.settings.unused)
	}
}

// sharedClient returns the shared client.
func (e *endpoint) sharedClient() (*kgo.Client, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, e.wrapError("connect", errClosed)
	}

	if e.client == nil {
		c, err := dial.Client(e.settings.dial)
		if err != nil {
			return nil, e.wrapError("connect", connectors.Permanent(err, ""))
		}

		e.client = c
	}

	return e.client, nil
}

var errClosed = errors.New("closed")

// withQueryTimeout limits metadata requests, so that an unreachable cluster causes an
// error soon.
func (e *endpoint) withQueryTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 2*e.settings.dial.Timeout())
}

// restPerDescribed is the pause between two descriptions for each partition of the topic. A description grows with
// the topic, and so does the number of runs that ask for one.
const restPerDescribed = 30 * time.Microsecond

// partitionLeader is the broker that leads a partition. Its address is "" if there is none.
type partitionLeader struct {
	id, epoch int32
	address   string
}

// topicInfo is the metadata of the topic. Callers share it, and must not change it.
type topicInfo struct {
	cluster string
	id      kadm.TopicID
	leaders map[int32]partitionLeader
}

// describeTopic asks a broker, because the cached metadata of a client may be older
// than the topic.
func (e *endpoint) describeTopic(ctx context.Context) (topicInfo, error) {
	return e.describeNamed(ctx, e.config.Topic)
}

func (e *endpoint) describeNamed(ctx context.Context, topic string) (topicInfo, error) {
	info, err := e.descriptions.Do(ctx, topic, struct{}{}, func(ctx context.Context, _ []struct{}) (topicInfo, error) {
		ctx, cancel := e.withQueryTimeout(ctx)
		defer cancel()
		return e.askMetadata(ctx, topic)
	})
	if err != nil && ctx.Err() != nil {
		return info, e.wrapTopicError(topic, "metadata", ctx.Err())
	}

	return info, err
}

func (e *endpoint) askMetadata(ctx context.Context, topic string) (topicInfo, error) {
	c, err := e.sharedClient()
	if err != nil {
		return topicInfo{}, err
	}

	asked := kmsg.NewMetadataRequestTopic()
	asked.Topic = &topic
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{asked}
	resp, err := req.RequestWith(ctx, c)
	if err == nil && len(resp.Topics) == 1 {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}

	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		// This is not permanent: the producer often creates the topic later. The route
		// decides when to retry.
		err = &connectors.Error{
			Class: connectors.ClassRetryable,
			Err:   fmt.Errorf("the topic does not exist: %w", err),
			Hint:  "check the name and the brokers, or create the topic: a running route finds it within a minute",
		}
	}

	if err != nil {
		return topicInfo{}, e.wrapTopicError(topic, "metadata", err)
	}

	if len(resp.Topics) != 1 {
		return topicInfo{}, e.wrapTopicError(topic, "metadata", fmt.Errorf("%d topics instead of one in the answer", len(resp.Topics)))
	}

	t := topicInfo{id: resp.Topics[0].TopicID, leaders: make(map[int32]partitionLeader, len(resp.Topics[0].Partitions))}
	if resp.ClusterID != nil {
		t.cluster = *resp.ClusterID
	}

	addresses := map[int32]string{}
	for _, broker := range resp.Brokers {
		addresses[broker.NodeID] = net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port)))
	}

	for _, p := range resp.Topics[0].Partitions {
		t.leaders[p.Partition] = partitionLeader{id: p.Leader, epoch: p.LeaderEpoch, address: addresses[p.Leader]}
	}

	e.partitionCount.Store(int64(len(t.leaders)))
	return t, nil
}

// clusterID asks the brokers for their cluster, without naming a topic.
func (e *endpoint) clusterID(ctx context.Context) (string, error) {
	c, err := e.sharedClient()
	if err != nil {
		return "", err
	}

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return "", e.wrapError("metadata", err)
	}

	if resp.ClusterID == nil {
		return "", nil
	}

	return *resp.ClusterID, nil
}

// checkBrokers asks the brokers for the topic, which need not exist.
func (e *endpoint) checkBrokers(ctx context.Context) error {
	_, err := e.describeTopic(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil
	}

	return err
}

func (e *endpoint) Close() error {
	e.mu.Lock()
	c := e.client
	e.client, e.closed = nil, true
	e.mu.Unlock()
	if c != nil {
		c.Close()
	}

	return nil
}
