package ibmmq

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/route"
)

type source struct{ client }

var _ connectors.Connector = (*source)(nil)

// Partitions implements connectors.Source. Subscriptions aren't split, because each subscriber would
// get all messages.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	if s.config.Topic != "" {
		return delivery.Partitions(&route.Spec{}, s.config.Topic), nil
	}

	return delivery.Partitions(s.spec, s.config.Queue), nil
}

// Identify implements connectors.Source. A queue has no identity.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	conn, err := s.connect(ctx)
	if err == nil {
		conn.close()
	}

	return err
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	c, err := s.receive(ctx, 0)
	if err == nil {
		c.conn.close()
	}

	return err
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.config.TLS.WarnInsecure(claim.Log, "ibmmq")
	return delivery.Open(ctx, claim, func(ctx context.Context, claim connectors.Claim) (delivery.Queue[*amqp.Message], error) {
		c, err := s.receive(ctx, int32(s.config.BufferSize))
		if err != nil {
			return nil, err
		}

		c.isFaithful = claim.Spec.FaithfulCopy
		return c, nil
	})
}

// Close implements connectors.Source. Readers have their own connections.
func (s *source) Close() error { return nil }

// receive opens a consumer with at most credit unacknowledged messages.
func (s *source) receive(ctx context.Context, credit int32) (*consumer, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	if credit == 0 {
		credit = -1 // none at all
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	kind, name := s.config.target()
	receiver, err := conn.session.NewReceiver(ctx, name, &amqp.ReceiverOptions{Name: linkName, Credit: credit, SourceCapabilities: []string{kind}})
	if err != nil {
		conn.close()
		return nil, s.wrapError("read "+s.describeTarget(), err)
	}

	return &consumer{client: &s.client, conn: conn, receiver: receiver}, nil
}

// consumer is a delivery.Queue.
type consumer struct {
	client     *client
	conn       *connection
	receiver   *amqp.Receiver
	detached   bool // the queue manager has ended the link
	isFaithful bool
}

var (
	_ delivery.Holder = (*consumer)(nil)
	_ delivery.Prober = (*consumer)(nil)
)

// Receive implements delivery.Queue.
func (c *consumer) Receive(ctx context.Context, wait bool) (*delivery.Message[*amqp.Message], error) {
	if c.conn.isClosed() { // Buffered messages can no longer be acknowledged.
		return nil, c.client.wrapError("read "+c.client.describeTarget(), c.conn.Err())
	}

	received := c.receiver.Prefetched()
	if received == nil && wait {
		var err error
		if received, err = c.receiver.Receive(ctx, nil); err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}

			c.detached = true
			return nil, c.client.wrapError("read "+c.client.describeTarget(), err)
		}
	}

	if received == nil {
		return nil, nil
	}

	encoded, err := decodeMessage(received)
	if err != nil {
		err = fmt.Errorf("ibmmq: the message is malformed or has an unsupported AMQP type: %w", err)
		return &delivery.Message[*amqp.Message]{Tag: received, Payload: encoded, Err: err}, nil
	}

	return newMessage(received, encoded, c.isFaithful), nil
}

func newMessage(received *amqp.Message, encoded []byte, isFaithful bool) *delivery.Message[*amqp.Message] {
	m := &delivery.Message[*amqp.Message]{Tag: received, Payload: payloadOf(received)}
	if isFaithful {
		m.Source = faithfulProperties(received, encoded, m.Payload)
	}

	if properties := received.Properties; properties != nil {
		m.ID = textOf(properties.MessageID)
		if id := textOf(properties.CorrelationID); id != "" || isFaithful && properties.CorrelationID != nil {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: correlationKey, Value: id})
		}

		if properties.ReplyTo != nil && (*properties.ReplyTo != "" || isFaithful) {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: replyKey, Value: *properties.ReplyTo})
		}
	}

	for _, name := range slices.Sorted(maps.Keys(received.ApplicationProperties)) {
		value := textOf(received.ApplicationProperties[name])
		var rest map[string]string
		if name != metadataProperty || json.Unmarshal([]byte(value), &rest) != nil {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: value})
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(rest)) {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: rest[name]})
		}
	}

	return m
}

// Acknowledge implements delivery.Queue.
func (c *consumer) Acknowledge(ctx context.Context, messages []*amqp.Message) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for _, m := range messages {
		if err := c.receiver.AcceptMessage(ctx, m); err != nil {
			return c.client.wrapError("acknowledge messages of "+c.client.describeTarget(), err)
		}
	}

	return nil
}

// Finish implements connectors.Finisher. The queue manager ends the link after it has seen all acknowledgements.
func (c *consumer) Finish(ctx context.Context) error {
	c.detached = true
	if err := c.receiver.Close(ctx); err != nil {
		return c.client.wrapError("acknowledge messages of "+c.client.describeTarget(), err)
	}

	return nil
}

// ProbeEnd implements delivery.Prober. The protocol can't count messages, so any answer is enough.
func (c *consumer) ProbeEnd(ctx context.Context) (bool, error) {
	conn, err := c.client.connect(ctx)
	if err != nil {
		return false, err
	}

	conn.close()
	return true, nil
}

// Holding implements delivery.Holder.
func (c *consumer) Holding() bool { return !c.detached && !c.conn.isClosed() }

// Waiting implements delivery.Queue. The protocol doesn't report the count.
func (c *consumer) Waiting() int64 { return -1 }

// Close implements delivery.Queue. It waits for the end of the link, because then the queue manager has
// seen all acknowledgements. Otherwise it could deliver these messages again.
func (c *consumer) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.receiver.Close(ctx)
	c.conn.close()
	return nil
}
