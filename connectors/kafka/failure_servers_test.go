//go:build servers

package kafka

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// A wrong topic name is reported at once, and not as a network failure. It is retried, since the topic
// may still be created.
func TestAnUnknownTopicIsNotTakenForANetworkThatIsDown(t *testing.T) {
	t.Parallel()
	testUnknownTopic(t)
}

func testUnknownTopic(t testing.TB) {
	b := harness.Kafka(t)
	s := newTestSource(t, b, "nobody-made-this")
	began := time.Now()
	_, err := s.Partitions(t.Context())
	for _, err := range []error{err, s.Check(t.Context())} {
		if connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "create the topic") || !strings.Contains(err.Error(), b.Addr) || !strings.Contains(err.Error(), "nobody-made-this") {
			t.Errorf("%v", err)
		}
	}

	testkit.BoundInBenchmark(t, "failure", time.Since(began), 5*time.Second)
}

func TestBrokerKilledAndStartedAgainWhileReading(t *testing.T) {
	t.Parallel()
	b := harness.StartKafka(t, harness.KafkaOptions{})
	topic := b.Topic(t, 1)
	b.ProduceN(t, topic, 0, 0, 100)
	s := newTestSource(t, b, topic)
	r := openAt(t, s, 0, message.Position{})
	g := readN(t, r, 100)
	b.Process().Kill()
	if err := readError(t, r); connectors.Classify(err) != connectors.ClassConnection || !strings.Contains(err.Error(), b.Addr) {
		t.Fatalf("broker gone: %v", err)
	}

	b.Restart(t)
	b.ProduceN(t, topic, 0, 100, 100)
	// Do what a partition does: end the run and start a new one.
	_ = r.Close()
	wantOrder(t, readN(t, openAt(t, s, 0, g.end), 100), 100, 100)
}

//tier:soak
func TestFrozenBrokerIsNoticed(t *testing.T) {
	t.Parallel()
	b := harness.StartKafka(t, harness.KafkaOptions{})
	topic := b.Topic(t, 1)
	b.ProduceN(t, topic, 0, 0, 10)
	s := newTestSource(t, b, topic)
	r := openAt(t, s, 0, message.Position{})
	g := readN(t, r, 10)
	b.Process().Freeze()
	if err := readError(t, r); connectors.Classify(err) != connectors.ClassConnection {
		t.Fatalf("%v", err)
	}

	b.Process().Thaw()
	b.ProduceN(t, topic, 0, 10, 10)
	_ = r.Close()
	// The broker lost its session while it was frozen. After it wakes up, it leads the topic briefly, and
	// then the topic has no leader for a while. Like a partition, start new runs until one makes progress.
	var next got
	harness.Eventually(t, time.Minute, func() error {
		rd, err := s.Open(t.Context(), s.testClaim(t, 0, g.end))
		if err != nil {
			return err
		}

		defer func() { _ = rd.Close() }()
		next = got{}
		for len(next.values) < 10 {
			batch, err := rd.Read(t.Context())
			if err != nil {
				return err
			}

			next.add(t, batch)
		}

		return nil
	})
	wantOrder(t, next, 10, 10)
}

func TestCloseAndCancelEndABlockedRead(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	s := newTestSource(t, b, topic)
	for _, how := range []string{"close", "cancel"} {
		r := openAt(t, s, 0, message.Position{})
		read(t, r).Release()
		ctx, cancel := context.WithCancel(t.Context())
		out := make(chan error, 1)
		go func() {
			_, err := r.Read(ctx)
			out <- err
		}()
		if how == "close" {
			_ = r.Close()
		} else {
			cancel()
		}

		select {
		case err := <-out:
			if connectors.Classify(err) != connectors.ClassStopped {
				t.Errorf("%s: %v", how, err)
			}
		case <-time.After(10 * time.Second):
			t.Errorf("%s: Read still blocks", how)
		}

		cancel()
	}
}
