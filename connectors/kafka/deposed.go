package kafka

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// A broker that has lost its controller is deposed. It still answers with the leaders, logs and groups that it knew,
// and no error shows that. But the other brokers stop listing it, and their leaders have higher epochs.

// leaderCheckInterval is how often readers that get no records ask whether their broker still leads.
const leaderCheckInterval = 15 * time.Second

// askTwoBrokers returns the metadata of a broker that another one lists, or else of that other one.
// isConfirmed is false if the second broker didn't answer.
func (e *endpoint) askTwoBrokers(ctx context.Context, client *kgo.Client, request kmsg.MetadataRequest) (_ *kmsg.MetadataResponse, isConfirmed bool, _ error) {
	first := client.RequestSharded(ctx, new(request))[0]
	if first.Err != nil {
		return nil, false, first.Err
	}

	ctx, cancel := context.WithTimeout(ctx, e.settings.dial.Timeout())
	defer cancel()

	response, author := first.Resp.(*kmsg.MetadataResponse), first.Meta.NodeID
	for len(response.Brokers) > 1 {
		witness := otherBroker(response, author)
		second, err := new(request).RequestWith(ctx, client.Broker(int(witness)))
		switch {
		case err != nil || second.ErrorCode != 0:
			return response, false, nil
		case author < 0: // a seed has no id, so nobody can list it
			response, author = second, witness
		case listsBroker(second, author):
			return response, true, nil
		default:
			return second, true, nil
		}
	}

	return response, true, nil
}

// otherBroker returns a random one of at least two brokers.
func otherBroker(response *kmsg.MetadataResponse, except int32) int32 {
	at := rand.N(len(response.Brokers)) // #nosec G404 -- only spreads requests
	if response.Brokers[at].NodeID == except {
		at = (at + 1) % len(response.Brokers)
	}

	return response.Brokers[at].NodeID
}

func listsBroker(response *kmsg.MetadataResponse, id int32) bool {
	return slices.ContainsFunc(response.Brokers, func(broker kmsg.MetadataResponseBroker) bool { return broker.NodeID == id })
}

// doubtGap makes a gap retryable if it rests on the word of one broker, whose log may only be old.
func (t topicInfo) doubtGap(err error) error {
	if !t.isUnconfirmed || connectors.Classify(err) != connectors.ClassGap {
		return err
	}

	return &connectors.Error{
		Class: connectors.ClassConnection,
		Err:   fmt.Errorf("the position in the topic doesn't fit the answer of one broker, and a second broker can't be asked: %w", kerr.BrokerNotAvailable),
		Hint:  "check that this node reaches all brokers, and that each broker reaches its controller",
	}
}

// confirmCoordinator returns a retryable error if the client would ask a deposed broker about a group.
func (e *endpoint) confirmCoordinator(ctx context.Context, client *kgo.Client, group string) error {
	described, err := kadm.NewClient(client).DescribeGroups(ctx, group)
	if err != nil {
		return err
	}

	cluster, _, err := e.askTwoBrokers(ctx, client, newMetadataRequest([]kmsg.MetadataRequestTopic{}))
	if found, ok := described[group]; err == nil && ok && !listsBroker(cluster, found.Coordinator.NodeID) {
		return fmt.Errorf("broker %d has left the cluster: %w", found.Coordinator.NodeID, kerr.NotCoordinator)
	}

	return err
}

// watchLeaders sends readers to the new leaders of their partitions. A deposed leader would tell them forever that
// there are no new records.
func (l *lanes) watchLeaders() {
	for wait.Sleep(l.life, l.source.leaderCheckInterval) == nil {
		asks := l.openAsks()
		var names []string
		for _, a := range asks {
			names = append(names, a.topic.name)
		}

		topics, _ := l.source.describeTopics(l.life, distinct([][]string{names})) // the fetches report failures
		for _, a := range asks {
			topic, ok := topics[a.topic.name]
			if ok && topic.err == nil && topic.id == a.topic.id && topic.leaders[a.partition].epoch > a.wanted.leaderEpoch {
				l.deliver(a, answer{err: kerr.FencedLeaderEpoch})
			}
		}
	}
}
