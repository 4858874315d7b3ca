//go:build servers

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// The brokers have Kafka's default of one replica.
//
//tier:soak
func TestOwnTopicsAreAsDurableAsTheirData(t *testing.T) {
	t.Parallel()
	first := harness.StartKafka(t, harness.KafkaOptions{})
	admin := first.Admin(t)
	want := func(topic, description string) {
		t.Helper()
		harness.Eventually(t, time.Minute, func() error {
			topics, err := admin.ListTopics(t.Context(), topic)
			if err != nil {
				return err
			}

			configs, err := admin.DescribeTopicConfigs(t.Context(), topic)
			if err != nil {
				return err
			}

			var got []string
			for _, setting := range configs[0].Configs {
				if setting.Key == "min.insync.replicas" || setting.Key == "flush.messages" && len(setting.MaybeValue()) < 10 {
					got = append(got, setting.Key+"="+setting.MaybeValue())
				}
			}

			slices.Sort(got)
			if got := fmt.Sprint(topics[topic].Partitions.NumReplicas(), " ", strings.Join(got, " ")); got != description {
				return fmt.Errorf("topic %s has %s, want %s", topic, got, description)
			}

			return nil
		})
	}

	wantPositions := func(output, description string) {
		t.Helper()
		harness.Eventually(t, time.Minute, func() error { // a broker may not know the new topic yet
			sink := newTransactionSink(newTestSink(t, first.Addr, output))
			defer sink.Close()

			_, err := sink.Store(t.Context())
			return err
		})
		want(ckpt.Topic, description)
	}

	first.Join(t, 2, nil)
	first.ReplicatedTopic(t, "strict-eu", 2, map[string]*string{"min.insync.replicas": new("3"), "flush.messages": new("1")})
	wantPositions("strict-${metadata:region}", "2 flush.messages=1 min.insync.replicas=2")

	dlq := newTestSink(t, first.Addr, "strict-eu", func(c *Config, _ *route.Spec) { c.ConnectTimeout = time.Minute })
	if err := dlq.writeMarks(t.Context(), []*kgo.Record{{Key: []byte("key")}}); err != nil {
		t.Fatal(err)
	}

	want("strict-eu"+marksSuffix, "2 flush.messages=1 min.insync.replicas=2")

	// A later route may write a safer topic than the first one, which doesn't even exist yet.
	first.DeleteTopic(t, ckpt.Topic)
	first.Join(t, 3, nil)
	first.ReplicatedTopic(t, "on-three", 3, nil)
	wantPositions("missing", "3 min.insync.replicas=2")

	// Marks of an earlier release.
	first.CreateTopic(t, "on-three"+marksSuffix, 1)
	site := connectors.Site{Spec: &route.Spec{}, Leg: connectors.LegDeadLetters}
	server := Type().OwnState(&Config{URL: first.Addr, Topic: "on-three"}, site)[0]
	harness.Eventually(t, time.Minute, func() error {
		report, err := server.Inspect(t.Context(), server.States)
		if err != nil || len(report.Weaknesses) != 1 || !strings.Contains(report.Weaknesses[0].Problem, "on-three.mqb-marks is less durable than on-three, which it guards: it has 1 replica instead of 3") {
			return fmt.Errorf("%+v: %w", report, err)
		}

		return nil
	})
}

type metadataCounter struct{ atomic.Int64 }

func (c *metadataCounter) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == kmsg.Metadata.Int16() {
		c.Add(1)
	}
}

// Marks and positions are written right after the creation of their topic.
func TestAWriteWaitsUntilTheBrokerKnowsItsTopic(t *testing.T) {
	t.Parallel()
	broker, answers := harness.Kafka(t), &metadataCounter{}
	topic := broker.Topic(t, 1) + marksSuffix
	client, err := dial.Client(dial.Config{URL: broker.Addr, DialTimeout: time.Minute}, kgo.WithHooks(answers))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	written := make(chan error, 1)
	client.Produce(t.Context(), &kgo.Record{Topic: topic}, func(_ *kgo.Record, err error) { written <- err })
	harness.Eventually(t, time.Minute, func() error {
		if answers.Load() < 12 && len(written) == 0 {
			return fmt.Errorf("the client has asked %d times", answers.Load())
		}

		return nil
	})

	broker.CreateTopic(t, topic, 1)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
}
