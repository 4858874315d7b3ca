//go:build servers

package kafka

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func raiseLimit(t *testing.T, b *harness.KafkaBroker, s *sink) {
	t.Helper()
	if _, err := b.Admin(t).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: kafkatopic.MaxMessageBytes, Value: new("100000")}}, s.config.Topic); err != nil {
		t.Fatal(err)
	}

	harness.Eventually(t, time.Minute, func() error {
		if config, err := s.readConfig(t.Context(), s.config.Topic); config.MaxBytes() != 100_000 {
			return errors.Join(err, errors.New("the limit is the old one"))
		}

		return nil
	})
}

// Hazard: the producer outlives the run that it has refused, and refuses the next one by the same limit.
func TestASharedProducerFollowsARaisedLimit(t *testing.T) {
	t.Parallel()
	b, large := harness.Kafka(t), strings.Repeat("x", 9000)

	t.Run("with transactions", func(t *testing.T) {
		t.Parallel()
		s := sharingSink(t, b, b.Topic(t, 1, kafkatopic.MaxMessageBytes, "5000"), route.Spec{})
		neighbor, run := startRun(t, s, "neighbor", 1), startRun(t, s, "large", 1)
		if err := run.commit(t.Context(), payloads("a", large)); !slices.Equal(refusedRows(err), []int{1}) {
			t.Fatal(err)
		}

		succeed(t, neighbor.commit(t.Context(), payloads("n")))
		raiseLimit(t, b, s.sink)
		if err := run.commit(t.Context(), payloads("a", large)); !isRetryable(t.Context(), err) {
			t.Fatalf("the old producer: %v", err)
		}

		succeed(t, startRun(t, s, "large", 2).commit(t.Context(), payloads("a", large)))
		wantCommitted(t, b, s.config.Topic, "[n a "+large+"]")
	})

	t.Run("without", func(t *testing.T) {
		t.Parallel()
		s := newTestSink(t, b.Addr, b.Topic(t, 1, kafkatopic.MaxMessageBytes, "5000"))
		w := mustOpenSink(t, s)
		if err := w.Write(t.Context(), payloads(large), 0, 1); !slices.Equal(refusedRows(err), []int{0}) {
			t.Fatal(err)
		}

		raiseLimit(t, b, s)
		if err := w.Write(t.Context(), payloads(large), 0, 1); !errors.Is(err, errLimitRaised) {
			t.Fatalf("the old producer: %v", err)
		}

		succeed(t, w.Write(t.Context(), payloads(large), 0, 1))
		if got := values(consume(t, b, s.config.Topic)); !slices.Equal(got, []string{large}) {
			t.Errorf("%d records", len(got))
		}
	})
}

func TestAPanicOfAFetcherEndsItsReadersAndLaterOnesRead(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 2)
	b.ProduceN(t, topic, 0, 0, 5)
	b.ProduceN(t, topic, 1, 0, 5)
	s := newTestSource(t, b, topic)
	readers := []*reader{openAt(t, s, 0, message.Position{}), openAt(t, s, 1, message.Position{})}
	for _, r := range readers {
		readN(t, r, 5)
	}

	// The answer to this ask panics, since its channel is closed.
	broken := &ask{fetchKey: fetchKey{topicRef{topic, readers[0].topic}, 99}, answers: make(chan answer), wanted: fetchWish{leaderEpoch: -1, maxBytes: 1}}
	close(broken.answers)
	readers[0].fetch.lanes.add(broken)
	for _, r := range readers {
		if err := readError(t, r); connectors.Classify(err) != connectors.ClassBug {
			t.Errorf("got %v", err)
		}
	}

	wantOrder(t, readN(t, openAt(t, s, 0, message.Position{}), 5), 0, 5)
}

func TestAPanicOfASessionEndsItsRunsAndLaterOnesCommit(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	s := sharingSink(t, b, b.Topic(t, 1), route.Spec{})
	neighbor, run := startRun(t, s, "neighbor", 1), startRun(t, s, "broken", 1)
	run.onGate.Store(new(func() error { panic("a bug") }))
	if err := run.commit(t.Context(), payloads("a")); connectors.Classify(err) != connectors.ClassBug {
		t.Errorf("got %v", err)
	}

	if err := neighbor.commit(t.Context(), payloads("n")); !isRetryable(t.Context(), err) {
		t.Errorf("the neighbor got %v", err)
	}

	succeed(t, startRun(t, s, "broken", 2).commit(t.Context(), payloads("a")))
	wantCommitted(t, b, s.config.Topic, "[a]")
}
