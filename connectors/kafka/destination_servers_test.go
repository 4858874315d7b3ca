//go:build servers

package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTopicKeyAndHeadersComeFromTheRecord(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	small, large := b.Topic(t, 1), b.Topic(t, 1, "max.message.bytes", "3000000")
	w := mustOpenSink(t, newTestSink(t, b.Addr, "${payload:to}", func(c *Config, _ *route.Spec) {
		c.PartitionKey, c.Headers, c.MaxDestinations = "${payload:customer}", &destination.Templates{"tenant": "t-${payload:customer}"}, 2
	}))

	order := func(to, filler string) string {
		return fmt.Sprintf(`{"to":%q,"customer":"alice","filler":%q}`, to, filler)
	}
	in := payloads(order("__consumer_offsets", ""), order("a/b", ""), order("dlq"+marksSuffix, ""), `{"to":"nobody"}`,
		order(small, ""), order(large, strings.Repeat("x", 2_000_000)), order("third", ""), order(small, ""))
	in.PutMeta(4, "tenant", []byte("replaced"))

	err := w.Write(t.Context(), in, 0, in.Len())
	if fmt.Sprint(refusedRows(err)) != "[0 1 2 3 6]" {
		t.Fatalf("refused %v: %v", refusedRows(err), err)
	}

	got := append(consume(t, b, small), consume(t, b, large)...)
	for _, r := range got {
		if len(got) != 3 || string(r.Key) != "alice" || string(header(r, "tenant")) != "t-alice" || len(r.Headers) != 2 {
			t.Errorf("%d records, key %s, headers %v", len(got), r.Key, r.Headers)
		}
	}
}

// Hazard: a deleted topic, a wrong template or revoked permissions would make dead letters of all records.
func TestARecordIsBlamedForItsTopicOnlyIfOthersWorkAndThatOneNeverHas(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	s := newTestSink(t, b.Addr, "${payload:to}", func(c *Config, _ *route.Spec) { c.CreateTopic = new(false) })
	write := func(topics ...string) error {
		batch := message.NewBatch()
		for _, name := range topics {
			batch.Append(fmt.Appendf(nil, `{"to":%q}`, name), 0, 1)
		}

		return mustOpenSink(t, s).Write(t.Context(), batch, 0, batch.Len())
	}

	if err := write("stray"); !batches.IsUndecided(err) || connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("before any topic has worked: %v", err)
	}

	if err := write("stray", topic); fmt.Sprint(refusedRows(err)) != "[0]" {
		t.Errorf("with a healthy record: %v", err)
	}

	b.DeleteTopic(t, topic)
	harness.Eventually(t, time.Minute, func() error {
		if _, err := s.describeNamed(t.Context(), topic); err == nil {
			return errors.New("the broker still knows the topic")
		}

		return nil
	})

	if err := write(topic); connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("after its topic was deleted: %v", err)
	}
}

func TestTheInputIsKnownBeyondASharedOutbox(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	input, copied := b.Topic(t, 2), "copy-of-an-outbox"
	s := newTestSink(t, b.Addr, "${payload:to}", func(_ *Config, spec *route.Spec) {
		intake := new(route.Spec)
		intake.Input.Config = &Config{URL: b.Addr, Topic: input}
		spec.FaithfulCopy, spec.Input.Type, spec.Outbox = true, route.OutboxType, &route.Outbox{Intake: intake}
	})

	claim := sinkClaim()
	claim.Spec = s.spec
	w := newWriter(s, claim)
	defer w.Close()

	err := w.Write(t.Context(), payloads(`{"to":"`+input+`"}`, `{"to":"`+copied+`"}`), 0, 2)
	if fmt.Sprint(refusedRows(err)) != "[0]" {
		t.Errorf("a record for the input: %v", err)
	}

	if topics, err := b.Admin(t).ListTopics(t.Context(), copied); err != nil || len(topics[copied].Partitions) != 2 {
		t.Errorf("the new topic has %d partitions: %v", len(topics[copied].Partitions), err)
	}
}
