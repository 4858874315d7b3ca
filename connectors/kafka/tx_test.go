//go:build servers

package kafka

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTransactionalSink(t *testing.T) {
	t.Parallel()
	sinktest.Run(t, sinktest.Harness{
		Blocked: 200 * time.Millisecond,
		Timeout: time.Minute,
		New: func(t *testing.T) *sinktest.Subject {
			broker := harness.Kafka(t)
			if isSilenceTest(t) {
				broker = harness.StartKafka(t, harness.KafkaOptions{})
			}

			target := newTarget(t, broker, "2000")
			return target.withFaults(&sinktest.Subject{
				// All tests share the topic of the positions.
				Partition: &connectors.Partition{ID: target.topic},

				Open:    func(t *testing.T) connectors.Sink { return newTxSink(t, target) },
				Rows:    func(t *testing.T) [][]byte { return committedPayloads(t, broker, target.topic) },
				Refused: func(int) []byte { return bytes.Repeat([]byte("x"), 5000) },
				Freeze:  func(t *testing.T) (string, func(string)) { return freeze(t, broker) },
			})
		},
	})
}

func newTxSink(t *testing.T, target *target) connectors.Sink {
	t.Helper()
	spec := &route.Spec{Name: "sinktest"}
	config := &Config{URL: target.broker.Addr, Topic: target.topic, Transactions: true}
	target.configure(config, spec)
	sinktest.Declare(t, Type().DeclaredOutput(config, connectors.LegOut))
	sink, err := Type().NewSink(config, connectors.Site{Spec: spec, Leg: connectors.LegOut})
	if err != nil {
		t.Fatal(err)
	}

	target.adopt(sink.(*txSink).sink)
	return sink
}

// committedPayloads reads the topic like a consumer that waits for transactions.
func committedPayloads(t *testing.T, broker *harness.KafkaBroker, topic string) (payloads [][]byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	ends, err := broker.Admin(t).ListEndOffsets(ctx, topic)
	if err != nil {
		t.Fatal(err)
	}

	end, _ := ends.Lookup(topic, 0)
	client := broker.Client(t, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("at offset %d of %d: %v", next, end.Offset, err)
		}

		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				payloads = append(payloads, r.Value)
			}
		})
	}

	return payloads
}

// freeze opens a session that can leave a transaction open, like a frozen writer.
func freeze(t *testing.T, broker *harness.KafkaBroker) (session string, lock func(key string)) {
	t.Helper()
	session = ckpt.NewSession()
	client := broker.Client(t, kgo.TransactionalID(session), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if _, _, err := client.ProducerID(t.Context()); err != nil {
		t.Fatal(err)
	}

	return session, func(key string) {
		t.Helper()
		position, err := ckpt.Message(key, 999, checkpoint.Record{V: 1, Version: 1000})
		if err != nil {
			t.Fatal(err)
		}

		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}

		if err := client.ProduceSync(t.Context(), position).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}
