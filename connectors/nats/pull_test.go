//go:build servers

package nats_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// createConsumer creates the consumer c, as an administrator does.
func (s *testStream) createConsumer(t *testing.T, config jetstream.ConsumerConfig) jetstream.Consumer {
	t.Helper()
	config.Durable = "c"
	consumer, err := s.CreateOrUpdateConsumer(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}

	return consumer
}

// readSettling reads n messages, and settles each batch.
func readSettling(p *runs.Partition, reader connectors.Reader, n int) (payloads []string) {
	p.Helper()
	for len(payloads) < n {
		batch, err := reader.Read(p.Timeout())
		if err == nil {
			err = reader.Settle(p.Timeout(), batch.End)
		}

		if err != nil {
			p.Fatalf("after %d messages: %v", len(payloads), err)
		}

		for i := range batch.Len() {
			payloads = append(payloads, string(batch.Payload(i)))
		}

		batch.Release()
	}

	return payloads
}

func TestAConsumerIsReadWithinItsLimits(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for name, config := range map[string]jetstream.ConsumerConfig{
		"max_batch":                 {MaxRequestBatch: 2},
		"max_bytes":                 {MaxRequestMaxBytes: 1500},
		"max_bytes below a message": {MaxRequestMaxBytes: 100},
		"max_expires":               {MaxRequestExpires: 200 * time.Millisecond},
		"max_ack_pending":           {MaxAckPending: 2},
	} {
		t.Run(name, func(t *testing.T) {
			stream, p := newStream(t, server), runs.NewPartition(t)
			stream.createConsumer(t, config)
			stream.publish(t, "a", 0, 5)
			reader := openQueue(t, p, server.Addr, stream, 100)
			defer reader.Close()
			wantNumbers(t, readSettling(p, reader, 5), 0, 1, 2, 3, 4)
		})
	}
}

func TestAConsumerWithoutRoomForARequestIsAskedAgain(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server)
	other, err := stream.createConsumer(t, jetstream.ConsumerConfig{MaxWaiting: 1}).Fetch(1, jetstream.FetchMaxWait(time.Minute))
	if err != nil {
		t.Fatal(err)
	}

	stream.pauseConsumer(t)() // It returns when the other request waits.
	reader := openQueue(t, p, server.Addr, stream, 100)
	defer reader.Close()
	harness.Eventually(t, 10*time.Second, func() error {
		if !strings.Contains(p.Log.String(), "raise max_waiting") {
			return errors.New("no warning")
		}

		return nil
	})

	stream.publish(t, "a", 0, 2)
	<-other.Messages()
	wantPayloads(p, reader, 1, 1)
}

func TestLoweredLimitsApplyToTheNextRun(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server)
	stream.createConsumer(t, jetstream.ConsumerConfig{MaxRequestExpires: 100 * time.Millisecond})
	reader := openQueue(t, p, server.Addr, stream, 100)
	stream.createConsumer(t, jetstream.ConsumerConfig{MaxRequestBatch: 1})
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "limits of the consumer were lowered")
	_ = reader.Close()

	stream.publish(t, "a", 0, 2)
	reader = openQueue(t, p, server.Addr, stream, 100)
	defer reader.Close()
	wantPayloads(p, reader, 0, 2)
}

func TestALogIsReadWithinTheLimitsOfServerAndStream(t *testing.T) {
	t.Parallel()
	server, p := harness.StartNATSWith(t, "jetstream { limits { max_request_batch: 2 } }"), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.ConsumerLimits.InactiveThreshold = time.Minute })
	stream.publish(t, "a", 0, 5)
	reader := nextRun(p, newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name))
	defer reader.Close()
	wantPayloads(p, reader, 0, 5)
}

// Hazard: messages without their payloads are written and acknowledged.
func TestAConsumerThatCannotDeliverToTheRouteIsRefused(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for says, config := range map[string]jetstream.ConsumerConfig{
		"without headers_only": {HeadersOnly: true},
		"priority groups":      {PriorityPolicy: jetstream.PriorityPolicyOverflow, PriorityGroups: []string{"g"}},
	} {
		stream := newStream(t, server)
		stream.createConsumer(t, config)
		source := runs.Source(t, fmt.Sprintf("nats: {url: %s, stream: %s, consumer: c}", server.URL(), stream.config.Name))
		_, err := source.Identify(t.Context(), connectors.Partition{}, "")
		runs.WantRetry(t, err, says)
	}
}

func TestARouteThatHasReadOnlyHeadersContinues(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	stream.createConsumer(t, jetstream.ConsumerConfig{HeadersOnly: true})
	source := runs.Source(t, fmt.Sprintf("nats: {url: %s, stream: %s, consumer: c}", server.URL(), stream.config.Name))
	if _, err := source.Identify(t.Context(), connectors.Partition{}, "nats:"+stream.config.Name+"/c/1/0"); err != nil {
		t.Error(err)
	}
}
