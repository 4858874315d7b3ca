package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// broker is a queue in memory. It delivers unacknowledged messages again to the next consumer.
type broker struct {
	mu       sync.Mutex
	arrived  chan struct{} // closed and replaced with each message
	messages []string
	acked    map[int]int // by message: how often
	consumer int         // the current one
	failing  bool        // Acknowledge fails
}

func newBroker() *broker { return &broker{arrived: make(chan struct{}), acked: map[int]int{}} }

func (b *broker) publish(texts ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.messages = append(b.messages, texts...)
	close(b.arrived)
	b.arrived = make(chan struct{})
}

// connection is one consumer. Its tags are worthless to the next one.
type connection struct {
	b      *broker
	number int
	next   int
}

type tag struct{ consumer, message int }

func (b *broker) connect() *connection {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.consumer++
	return &connection{b: b, number: b.consumer}
}

func (c *connection) Receive(ctx context.Context, wait bool) (*delivery.Message[tag], error) {
	for {
		c.b.mu.Lock()
		for c.next < len(c.b.messages) && c.b.acked[c.next] > 0 {
			c.next++
		}

		arrived := c.b.arrived
		if c.next < len(c.b.messages) {
			m := &delivery.Message[tag]{Tag: tag{c.number, c.next}, Payload: []byte(c.b.messages[c.next]), ID: fmt.Sprint(c.next),
				Metadata: []delivery.Pair{{Name: "kind", Value: "k"}, {Name: "mqb.src.queue", Value: "forged"}}}
			c.next++
			c.b.mu.Unlock()
			return m, nil
		}

		c.b.mu.Unlock()
		if !wait {
			return nil, nil
		}

		select {
		case <-arrived:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *connection) Acknowledge(_ context.Context, tags []tag) error {
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	if c.b.failing {
		return errors.New("broker away")
	}

	for _, t := range tags {
		if t.consumer != c.number {
			return errors.New("unknown delivery tag")
		}

		c.b.acked[t.message]++
	}

	return nil
}

func (c *connection) Waiting() int64 { return -1 }
func (c *connection) Close() error   { return nil }

type source struct{ b *broker }

func (s source) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(&route.Spec{Partitions: 1}, "q"), nil
}

func (s source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}
func (s source) Check(context.Context) error { return nil }
func (s source) Close() error                { return nil }
func (s source) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	return delivery.NewReader(claim, s.b.connect())
}

func TestReaderPassesTheSuite(t *testing.T) {
	// With tiny payloads, the suite would need a million to exceed its memory budget.
	payload := func(i int) []byte { return fmt.Appendf(nil, "m%0200d", i) }

	sourcetest.Run(t, sourcetest.Harness{New: func(*testing.T) *sourcetest.Subject {
		b := newBroker()
		return &sourcetest.Subject{
			Open: func(*testing.T) connectors.Source { return source{b} },
			Append: func(_ *testing.T, from, n int) {
				for i := range n {
					b.publish(string(payload(from + i)))
				}
			},
			Payload:    payload,
			Redelivers: true,
		}
	}})
}

func open(t *testing.T, b *broker, epoch uint64) connectors.Reader {
	t.Helper()
	r, err := delivery.NewReader(newClaim(t, epoch), b.connect())
	if err != nil {
		t.Fatal(err)
	}

	return r
}

func newClaim(t *testing.T, epoch uint64) connectors.Claim {
	spec := &route.Spec{BatchSize: 10, MaxRecordBytes: 100, OnError: route.OnErrorDrop}
	return connectors.Claim{Epoch: epoch, Spec: spec, Budget: message.NewBudget(1 << 20),
		Reject: func(_ context.Context, bad connectors.BadRecord) error {
			if !strings.Contains(bad.Err.Error(), "larger than") {
				t.Error(bad.Err)
			}

			return nil
		}}
}

// Hazard: a message is acknowledged before it is durable, or twice, which closes the channel of
// some brokers.
func TestMessagesAreAcknowledgedOnceAndOnlyWhenSettled(t *testing.T) {
	t.Parallel()
	b := newBroker()
	b.publish(strings.Repeat("x", 200), "a", "b", "c")
	r := open(t, b, 1)
	batch, err := r.Read(t.Context())
	if err != nil || batch.Len() != 3 || batch.Read != 4 || batch.Dropped != 1 {
		t.Fatalf("%+v, %v", batch, err)
	}

	if id, _ := batch.Meta(1, route.MessageIDKey); string(id) != "2" {
		t.Errorf("id %q", id)
	}

	if _, forged := batch.Meta(0, "mqb.src.queue"); forged {
		t.Error("metadata of an earlier hop was passed on")
	}

	b.failing = true
	if r.Settle(t.Context(), batch.PositionAfter(1)) == nil {
		t.Error("a failed acknowledgement was not reported")
	}

	b.failing = false
	for range 2 {
		if err := r.Settle(t.Context(), batch.PositionAfter(1)); err != nil {
			t.Error(err)
		}
	}

	if len(b.acked) != 3 || b.acked[0] != 1 || b.acked[2] != 1 {
		t.Errorf("acknowledged: %v", b.acked)
	}

	_ = r.Close()
	again := open(t, b, 2)
	defer again.Close()
	next, err := again.Read(t.Context())
	if err != nil || next.Len() != 1 || string(next.Payload(0)) != "c" || next.From.Compare(batch.End) <= 0 {
		t.Errorf("the next run got %d messages from %v, %v", next.Len(), next.From, err)
	}
}

// holder is a consumer that can outlive a run.
type holder struct {
	*connection
	lost, closed bool
}

func (h *holder) Holding() bool { return !h.lost }

func (h *holder) Close() error {
	h.closed = true
	return nil
}

// Hazard: a message that stops the route returns to the queue with each try, and the queue deletes
// it after a number of returns.
func TestAFailedRunLeavesItsMessagesToTheNextOne(t *testing.T) {
	t.Parallel()
	b := newBroker()
	b.publish("a", "b", "c")
	var consumers []*holder
	connect := func(context.Context, connectors.Claim) (delivery.Queue[tag], error) {
		consumers = append(consumers, &holder{connection: b.connect()})
		return consumers[len(consumers)-1], nil
	}
	carryover := new(connectors.Carryover)
	run := func(epoch, generation uint64, want string, settled int) {
		t.Helper()
		claim := newClaim(t, epoch)
		claim.Carryover, claim.Generation = carryover, generation
		reader, err := delivery.Open(t.Context(), claim, connect)
		if err != nil {
			t.Fatal(err)
		}

		batch, err := reader.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		for i := range batch.Len() {
			got += string(batch.Payload(i))
		}

		if got != want {
			t.Errorf("run %d got %q, want %q", epoch, got, want)
		}

		if settled > 0 {
			if err := reader.Settle(t.Context(), batch.PositionAfter(settled-1)); err != nil {
				t.Error(err)
			}
		}

		batch.Release()
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
	}

	run(1, 1, "abc", 1)
	b.publish("d")
	run(2, 1, "bcd", 0)
	if len(consumers) != 1 || consumers[0].closed {
		t.Errorf("%d consumers, want one that is still open", len(consumers))
	}

	run(3, 2, "bcd", 0) // the route has changed, maybe its queue too
	consumers[1].lost = true
	run(4, 2, "bcd", 3)
	if len(consumers) != 3 || !consumers[0].closed || !consumers[1].closed || !consumers[2].closed || len(b.acked) != 4 {
		t.Errorf("%d consumers, acknowledged %v", len(consumers), b.acked)
	}
}

func TestMessagesReturnWhenThePartitionLeavesTheNode(t *testing.T) {
	t.Parallel()
	b := newBroker()
	b.publish("a")
	consumer := &holder{connection: b.connect()}
	claim := newClaim(t, 1)
	claim.Carryover = new(connectors.Carryover)
	reader, err := delivery.NewReader(claim, consumer)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := reader.Read(t.Context()); err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(reader.Close(), claim.Carryover.Close()); err != nil || !consumer.closed {
		t.Errorf("closed: %v, %v", consumer.closed, err)
	}

	if claim.Carryover.Put(consumer) {
		t.Error("something was left for a run that never comes")
	}
}

// polled is a queue that is asked for messages, and knows when there are none.
type polled struct {
	*connection
	isEmpty bool
}

func (p *polled) IsEmpty() bool { return p.isEmpty }

func (p *polled) Receive(ctx context.Context, wait bool) (*delivery.Message[tag], error) {
	m, err := p.connection.Receive(ctx, wait)
	if err != nil {
		p.b.publish("late") // just after the idle time
	}

	return m, err
}

// Hazard: a route that drains a queue mistakes a slow answer for the end.
func TestAQueueThatKnowsItsEndIsDrainedToThatEnd(t *testing.T) {
	t.Parallel()
	b := newBroker()
	claim, queue := newClaim(t, 1), &polled{connection: b.connect()}
	claim.Spec.ExitOnEmpty = true
	reader, err := delivery.NewReader(claim, queue)
	if err != nil {
		t.Fatal(err)
	}

	batch, err := reader.Read(t.Context())
	if err != nil || string(batch.Payload(0)) != "late" {
		t.Fatal(err)
	}

	batch.Release()
	queue.isEmpty = true
	if _, err := reader.Read(t.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}
}

// Hazard: a run that ends in good order holds one more message, which its sender must send again.
func TestAFullBatchTakesNoFurtherMessage(t *testing.T) {
	t.Parallel()
	b := newBroker()
	for _, payload := range []string{"a", "b", "c"} {
		b.publish(payload)
	}

	claim, queue := newClaim(t, 1), b.connect()
	claim.Spec.BatchSize = 2
	reader, err := delivery.NewReader(claim, queue)
	if err != nil {
		t.Fatal(err)
	}

	batch, err := reader.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()

	if batch.Len() != 2 || queue.next != 2 {
		t.Errorf("took %d messages for a batch of %d, want 2 and 2", queue.next, batch.Len())
	}
}

// These entries never reach an output, so not even a faithful copy keeps or counts them.
func TestReservedMetadataOfASenderIsLeftOut(t *testing.T) {
	t.Parallel()
	for _, pair := range []delivery.Pair{{Name: route.SourcePrefix + "own", Value: "x"}, {Name: route.MessageIDKey}} {
		batch := message.NewBatch()
		(&delivery.Message[tag]{Metadata: []delivery.Pair{pair, {Name: "empty"}}}).AddTo(batch, 0)
		if _, isKept := batch.Meta(0, "empty"); !isKept || batch.MetaLen(0) != 1 {
			t.Errorf("%+v: the message has %d entries", pair, batch.MetaLen(0))
		}
	}
}
