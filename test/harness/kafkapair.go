package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// KafkaPair is a cluster of two brokers, of which the second can lose its controller. It then still answers as the leader
// of its partitions, with the log that it had. The first broker is the controller, and has Kafka's internal topics.
type KafkaPair struct {
	First *KafkaBroker
	// URL has the addresses of both brokers. It repeats that of the second one, so that clients ask it more often.
	URL string

	toController, toSecond *Proxy
	// ledBySecond has the topics of CreateOnSecond.
	ledBySecond []string
	// client asks only the first broker.
	client *kgo.Client
}

// The node ids of a KafkaPair.
const (
	firstNode  int32 = 1
	secondNode int32 = 2
)

// pairPatience bounds each change of a KafkaPair on a busy machine.
const pairPatience = 2 * time.Minute

// StartKafkaPair starts two brokers for one test.
func StartKafkaPair(t testing.TB) *KafkaPair {
	t.Helper()
	p := &KafkaPair{toController: NewProxy(t, ""), toSecond: NewProxy(t, "")}
	properties := map[string]string{"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "6000", "broker.heartbeat.interval.ms": "500"}
	p.First = StartKafka(t, KafkaOptions{Properties: properties, controllerAddr: p.toController.Addr})
	p.URL, p.client = strings.Repeat(p.toSecond.Addr+",", 3)+p.First.Addr, p.First.Client(t)
	p.toController.Retarget(fmt.Sprint("127.0.0.1:", p.First.controller))

	Eventually(t, pairPatience, func() error {
		_, _, err := p.First.Client(t, kgo.TransactionalID("first")).ProducerID(t.Context())
		_, groupErr := kadm.NewClient(p.client).FetchOffsets(t.Context(), "first")
		return errors.Join(err, groupErr)
	})

	properties["controller.quorum.voters"] = "1@" + p.toController.Addr
	properties["advertised.listeners"] = "PLAINTEXT://" + p.toSecond.Addr
	p.toSecond.Retarget(p.First.Join(t, int(secondNode), properties).Addr)
	return p
}

// CreateOnFirst creates a topic whose only replica is the first broker. config has pairs of names and values.
func (p *KafkaPair) CreateOnFirst(t testing.TB, topic string, partitions int, config ...string) {
	t.Helper()
	p.create(t, topic, partitions, []int32{firstNode}, config)
}

// CreateOnSecond creates a topic that the second broker leads, and the first one follows.
func (p *KafkaPair) CreateOnSecond(t testing.TB, topic string, partitions int, config ...string) {
	t.Helper()
	p.create(t, topic, partitions, []int32{secondNode, firstNode}, config)
	p.ledBySecond = append(p.ledBySecond, topic)
}

func (p *KafkaPair) create(t testing.TB, name string, partitions int, replicas []int32, config []string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for partition := range int32(partitions) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: partition, Replicas: replicas})
	}

	for pair := range slices.Chunk(config, 2) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}

	p.awaitBrokers(t, 2)
	request := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	response, err := request.RequestWith(t.Context(), p.client.SeedBrokers()[0])
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}

	if err != nil {
		t.Fatalf("harness: create topic %s: %v", name, err)
	}

	Eventually(t, pairPatience, func() error {
		return errors.Join(p.checkLeader(t.Context(), firstNode, replicas[0], len(replicas), name), p.checkLeader(t.Context(), secondNode, replicas[0], len(replicas), name))
	})
	p.First.awaitLeaders(t, kadm.NewClient(p.client), name, partitions)
}

// MoveGroups makes the second broker the coordinator of all groups.
func (p *KafkaPair) MoveGroups(t testing.TB) {
	t.Helper()
	const topic = "__consumer_offsets"
	admin := kadm.NewClient(p.client)
	p.awaitBrokers(t, 2)
	topics, err := admin.ListTopicsWithInternal(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}

	var moves kadm.AlterPartitionAssignmentsReq
	for partition := range topics[topic].Partitions {
		moves.Assign(topic, partition, []int32{secondNode, firstNode})
	}

	results, err := admin.AlterPartitionAssignments(t.Context(), moves)
	if err := errors.Join(err, results.Error()); err != nil {
		t.Fatalf("harness: move the groups: %v", err)
	}

	p.ledBySecond = append(p.ledBySecond, topic)
	p.Rejoin(t)
}

// CutController deposes the second broker, whose clients stay connected.
func (p *KafkaPair) CutController(t testing.TB) {
	t.Helper()
	p.toController.Cut()
	p.awaitBrokers(t, 1)
	Eventually(t, pairPatience, func() error { return p.checkLeader(t.Context(), firstNode, firstNode, 1, p.ledBySecond...) })
}

// Isolate cuts the second broker off from everybody, and waits until the first one leads all partitions.
func (p *KafkaPair) Isolate(t testing.TB) {
	t.Helper()
	p.toSecond.Cut()
	p.CutController(t)
}

// AdmitClients follows Isolate. Clients reach the second broker again, but it still hasn't heard of its successor.
func (p *KafkaPair) AdmitClients(t testing.TB) {
	t.Helper()
	p.toSecond.Heal()
	Eventually(t, pairPatience, func() error { return p.checkLeader(t.Context(), secondNode, secondNode, 2, p.ledBySecond...) })
}

// Rejoin gives the second broker its controller back, and waits until it leads its partitions again.
func (p *KafkaPair) Rejoin(t testing.TB) {
	t.Helper()
	p.toSecond.Heal()
	p.toController.Heal()
	p.awaitBrokers(t, 2)

	Eventually(t, pairPatience, func() error {
		request := kmsg.NewPtrElectLeadersRequest() // all partitions go to their preferred replica
		_, err := request.RequestWith(t.Context(), p.client.SeedBrokers()[0])
		return errors.Join(err, p.checkLeader(t.Context(), firstNode, secondNode, 2, p.ledBySecond...), p.checkLeader(t.Context(), secondNode, secondNode, 2, p.ledBySecond...))
	})
}

func (p *KafkaPair) awaitBrokers(t testing.TB, count int) {
	t.Helper()
	Eventually(t, pairPatience, func() error {
		response, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(t.Context(), p.client.SeedBrokers()[0])
		if err == nil && len(response.Brokers) != count {
			err = fmt.Errorf("%d brokers, want %d", len(response.Brokers), count)
		}

		return err
	})
}

// checkLeader returns an error unless a broker believes that each partition has this leader, and so many replicas in sync.
func (p *KafkaPair) checkLeader(ctx context.Context, asked, leader int32, inSync int, topics ...string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(map[int32]string{firstNode: p.First.Addr, secondNode: p.toSecond.Addr}[asked]))
	if err != nil {
		return err
	}
	defer client.Close()

	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, topic := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}

	response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return err
	}

	for _, topic := range response.Topics {
		err = errors.Join(err, kerr.ErrorForCode(topic.ErrorCode))
		for _, partition := range topic.Partitions {
			if partition.Leader != leader || len(partition.ISR) != inSync {
				return fmt.Errorf("broker %d says that %d leads %s-%d, with %v in sync", asked, partition.Leader, *topic.Topic, partition.Partition, partition.ISR)
			}
		}
	}

	return err
}
