package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// restPerDescribed is the pause between two descriptions for each partition of the last one. A description grows with
// its topics, and so does the number of runs that ask for one.
const restPerDescribed = 30 * time.Microsecond

// partitionLeader is the broker that leads a partition. Its address is "" if there is none.
type partitionLeader struct {
	id, epoch int32
	address   string
}

// topicInfo is the metadata of a topic. Callers share it, and must not change it.
type topicInfo struct {
	cluster    string
	id         kadm.TopicID
	leaders    map[int32]partitionLeader
	isInternal bool
	// isUnconfirmed means that it may be the answer of a deposed broker.
	isUnconfirmed bool
}

// withEpoch returns a partition of the topic with the epoch of its leader.
func (t topicInfo) withEpoch(partition topicPartition) ledPartition {
	if leader, ok := t.leaders[partition.number]; ok {
		return ledPartition{partition, leader.epoch}
	}

	return ledPartition{partition, -1}
}

type topicResult struct {
	topicInfo
	err error
}

type topicResults map[string]topicResult

func (t topicResults) withEpochs(partitions []topicPartition) []ledPartition {
	return lists.Map(partitions, func(p topicPartition) ledPartition { return t[p.topic].withEpoch(p) })
}

var errNotAnswered = errors.New("the answer lacks the topic")

// isSameTopic takes a missing id for any other. Brokers before Kafka 2.8 have no ids, and give their topics one
// when they are upgraded.
func isSameTopic(a, b [16]byte) bool { return a == b || a == [16]byte{} || b == [16]byte{} }

// describeNamed asks a broker, because the cached metadata of a client may be older than the topic.
func (e *endpoint) describeNamed(ctx context.Context, topic string) (topicInfo, error) {
	found, err := e.describeTopics(ctx, []string{topic})
	return found[topic].topicInfo, cmp.Or(err, found[topic].err)
}

// describeTopics has a result for each name. All callers share one request.
func (e *endpoint) describeTopics(ctx context.Context, names []string) (topicResults, error) {
	if len(names) == 0 {
		return nil, nil
	}

	all, err := e.descriptions.Do(ctx, struct{}{}, names, func(ctx context.Context, lists [][]string) (topicResults, error) {
		var asked []kmsg.MetadataRequestTopic
		for _, name := range distinct(lists) {
			asked = append(asked, kmsg.MetadataRequestTopic{Topic: &name})
		}

		return e.askMetadata(ctx, asked)
	})
	if err != nil {
		return nil, e.wrapTopicError(names[0], "metadata", err)
	}

	found := make(topicResults, len(names))
	for _, name := range names {
		result, ok := all[name]
		if !ok {
			result.err = errNotAnswered
		}

		found[name] = topicResult{result.topicInfo, e.explainTopicError(name, result.err)}
	}

	return found, nil
}

// describeCluster returns all topics that the user may see.
func (e *endpoint) describeCluster(ctx context.Context) (topicResults, error) {
	all, err := e.askMetadata(ctx, nil)
	if err != nil {
		return nil, e.wrapError("metadata", err)
	}

	for name, result := range all {
		all[name] = topicResult{result.topicInfo, e.explainTopicError(name, result.err)}
	}

	return all, nil
}

func (e *endpoint) explainTopicError(topic string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		// This is not permanent: the producer often creates the topic later. The route decides when to retry.
		err = &connectors.Error{
			Class: connectors.ClassRetryable,
			Err:   fmt.Errorf("the topic does not exist: %w", err),
			Hint:  "check the name and the brokers, or create the topic: a running route finds it within a minute",
		}
	}

	return e.wrapTopicError(topic, "metadata", err)
}

// newMetadataRequest asks for all topics if topics is nil.
func newMetadataRequest(topics []kmsg.MetadataRequestTopic) kmsg.MetadataRequest {
	request := kmsg.NewMetadataRequest()
	request.Topics = topics
	return request
}

func clusterOf(response *kmsg.MetadataResponse) string { return *cmp.Or(response.ClusterID, new("")) }

func (e *endpoint) askMetadata(ctx context.Context, topics []kmsg.MetadataRequestTopic) (topicResults, error) {
	client, err := e.sharedClient()
	if err != nil {
		return nil, err
	}

	ctx, cancel := e.withQueryTimeout(ctx)
	defer cancel()

	response, isConfirmed, err := e.askTwoBrokers(ctx, client, newMetadataRequest(topics))
	if err != nil {
		return nil, err
	}

	addresses := map[int32]string{}
	for _, broker := range response.Brokers {
		addresses[broker.NodeID] = net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port)))
	}

	results, partitions := make(topicResults, len(response.Topics)), 0
	for _, topic := range response.Topics {
		info := topicInfo{
			cluster: clusterOf(response), id: topic.TopicID, isInternal: topic.IsInternal, isUnconfirmed: !isConfirmed,
			leaders: make(map[int32]partitionLeader, len(topic.Partitions)),
		}
		for _, p := range topic.Partitions {
			info.leaders[p.Partition] = partitionLeader{id: p.Leader, epoch: p.LeaderEpoch, address: addresses[p.Leader]}
		}

		if partitions += len(info.leaders); topic.Topic != nil {
			results[*topic.Topic] = topicResult{info, kerr.ErrorForCode(topic.ErrorCode)}
		}
	}

	e.partitionCount.Store(int64(partitions))
	e.shareLeaders(results)

	return results, nil
}

// shareLeaders gives each topic the map of the last answer if its leaders are the same. Each reader keeps its description,
// so a topic's memory would otherwise grow with the square of its partitions, and each collection would scan it.
func (e *endpoint) shareLeaders(results topicResults) {
	if last := e.lastAnswer.Load(); last != nil {
		for name, result := range results {
			if known := (*last)[name].leaders; maps.Equal(known, result.leaders) {
				result.leaders = known
				results[name] = result
			}
		}
	}

	e.lastAnswer.Store(new(maps.Clone(results)))
}

// clusterID asks the brokers for their cluster, without naming a topic.
func (e *endpoint) clusterID(ctx context.Context) (string, error) {
	client, err := e.sharedClient()
	if err != nil {
		return "", err
	}

	ctx, cancel := e.withQueryTimeout(ctx)
	defer cancel()

	response, err := new(newMetadataRequest([]kmsg.MetadataRequestTopic{})).RequestWith(ctx, client)
	if err != nil {
		return "", e.wrapError("metadata", err)
	}

	return clusterOf(response), nil
}

// isInCluster reports whether a topic is also in the cluster of an output of the route. Two URLs may lead to one
// cluster. And two clusters may have one id, as those of Kafka's container image do, so the id of the topic decides.
func (e *endpoint) isInCluster(ctx context.Context, output *Config, name string, topic topicInfo) (bool, error) {
	if id, ok := e.clusters.Load(output); ok && id != topic.cluster {
		return false, nil
	}

	var other endpoint
	if err := other.init(output, e.spec, route.Output); err != nil {
		return false, err
	}

	defer other.Close()

	id, err := other.clusterID(ctx)
	if err != nil {
		return false, err
	}

	if e.clusters.Store(output, id); id != topic.cluster {
		return false, nil
	}

	there, err := other.describeNamed(ctx, name)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return false, nil
	case isDenied(err):
		return true, nil
	}

	return there.id == topic.id, err
}

// checkBrokers asks the brokers for a topic, which need not exist.
func (e *endpoint) checkBrokers(ctx context.Context, topic string) error {
	_, err := e.describeNamed(ctx, topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil
	}

	return err
}

func distinct(lists [][]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
