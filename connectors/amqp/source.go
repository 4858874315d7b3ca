package amqp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/route"
)

const consumerTag = "mqb"

// manyReturns is half of the default delivery limit of RabbitMQ 4.
const manyReturns = 10

// renewInterval is how often a subscriber binds its queue again.
const renewInterval = 5 * time.Second

type source struct{ client }

var _ connectors.Connector = (*source)(nil)

// Partitions implements connectors.Source. Subscriptions aren't split, because each subscriber would
// get all messages.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	if s.config.SubscribeMode {
		return delivery.Partitions(&route.Spec{}, s.config.exchange()), nil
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

// Check implements connectors.Source. The first run creates a missing queue.
func (s *source) Check(ctx context.Context) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}

	defer conn.close()
	if s.config.SubscribeMode {
		return nil
	}

	if err := conn.findQueue(s.config.Queue); err != nil && !hasCode(err, amqp091.NotFound) {
		return s.wrapError("find queue "+s.config.Queue, err)
	}

	return nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	return delivery.Open(ctx, claim, s.consume)
}

// Close implements connectors.Source. Readers have their own connections.
func (s *source) Close() error { return nil }

func (s *source) consume(ctx context.Context, claim connectors.Claim) (delivery.Queue[uint64], error) {
	s.config.TLS.WarnInsecure(claim.Log, "amqp")
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	defer context.AfterFunc(ctx, conn.abort)()
	queue, deliveries := s.config.Queue, (<-chan amqp091.Delivery)(nil)
	if s.config.SubscribeMode {
		queue, err = s.subscribe(conn)
	} else {
		err = s.ensureQueue(conn, claim.Log)
	}

	if err == nil {
		err = conn.channel.Qos(s.config.PrefetchCount, 0, false)
	}

	cancelled := conn.channel.NotifyCancel(make(chan string, 1))
	if err == nil {
		deliveries, err = conn.channel.Consume(queue, consumerTag, false, false, false, false, nil)
	}

	if err != nil {
		conn.abort()
		return nil, s.wrapError("read "+queue, err)
	}

	c := &consumer{client: &s.client, conn: conn, queue: queue, cancelled: cancelled, arrived: make(chan amqp091.Delivery, s.config.PrefetchCount), log: claim.Log}
	go c.collect(deliveries)
	if s.config.SubscribeMode {
		go c.keepBound()
	}

	return c, nil
}

// subscribe creates a queue that ends with the connection.
func (s *source) subscribe(conn *connection) (name string, err error) {
	exchange := s.config.exchange()
	queue, err := conn.channel.QueueDeclare("", false, true, true, false, nil)
	if err == nil {
		err = bindQueue(conn.channel, queue.Name, exchange)
	}

	if err != nil {
		return exchange, err
	}

	return queue.Name, nil
}

// bindQueue binds a queue to a fanout exchange, which it creates if it is missing.
func bindQueue(channel *amqp091.Channel, queue, exchange string) error {
	if err := channel.ExchangeDeclare(exchange, amqp091.ExchangeFanout, true, false, false, false, nil); err != nil {
		return err
	}

	return channel.QueueBind(queue, "", exchange, false, nil)
}

// consumer is a delivery.Queue.
type consumer struct {
	client    *client
	conn      *connection
	queue     string
	arrived   chan amqp091.Delivery
	cancelled <-chan string // the server has ended the consumer
	log       *slog.Logger
	deleted   bool
	warned    bool
}

var (
	_ delivery.Holder = (*consumer)(nil)
	_ delivery.Prober = (*consumer)(nil)
)

// collect takes messages out of the library, which hands over one at a time. The buffer has room for
// everything that the server sends.
func (c *consumer) collect(deliveries <-chan amqp091.Delivery) {
	defer close(c.arrived)
	for message := range deliveries {
		c.arrived <- message
	}
}

// keepBound renews the binding until the connection ends. The server deletes a binding with its
// exchange, and doesn't tell the consumer.
func (c *consumer) keepBound() {
	exchange, closed := c.client.config.exchange(), c.conn.NotifyClose(make(chan *amqp091.Error, 1))
	for failing := false; ; {
		select {
		case <-closed:
			return
		case <-time.After(renewInterval):
		}

		if !failing && hasCode(c.conn.findExchange(exchange), amqp091.NotFound) {
			c.log.Warn("amqp: the exchange was deleted, creating it again (messages published meanwhile are lost)", logging.Loss, "exchange", exchange)
		}

		err := c.conn.ask(func(channel *amqp091.Channel) error { return bindQueue(channel, c.queue, exchange) })
		if answer, ok := errors.AsType[*amqp091.Error](err); ok && answer.Recover && !failing {
			c.log.Warn("amqp: the subscription can't be renewed, so messages may be lost (check that the exchange is a durable fanout, and the permissions of the user)",
				logging.Loss, "exchange", exchange, "error", answer.Reason)
		}

		failing = err != nil
	}
}

// Receive implements delivery.Queue.
func (c *consumer) Receive(ctx context.Context, wait bool) (*delivery.Message[uint64], error) {
	if !c.Holding() {
		return nil, c.lostError() // Buffered messages can no longer be acknowledged.
	}

	if !wait && len(c.arrived) == 0 {
		return nil, nil
	}

	select {
	case message, ok := <-c.arrived:
		if !ok {
			return nil, c.lostError()
		}

		return c.newMessage(&message), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *consumer) lostError() error {
	select {
	case _, c.deleted = <-c.cancelled:
	default:
	}

	if c.deleted {
		return c.client.wrapError("read "+c.queue, errQueueDeleted)
	}

	return c.client.wrapError("read "+c.queue, c.conn.reason())
}

func (c *consumer) newMessage(d *amqp091.Delivery) *delivery.Message[uint64] {
	m := &delivery.Message[uint64]{Tag: d.DeliveryTag, Payload: d.Body, ID: d.MessageId}
	for _, property := range []delivery.Pair{{Name: correlationKey, Value: d.CorrelationId}, {Name: replyKey, Value: d.ReplyTo}} {
		if property.Value != "" {
			m.Metadata = append(m.Metadata, property)
		}
	}

	if len(d.Headers) > 0 {
		for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
			m.Metadata = append(m.Metadata, delivery.Pair{Name: name, Value: headerText(d.Headers[name])})
		}
	}

	if c.client.config.SourceMetadata {
		m.Source = []delivery.Pair{{Name: route.SourcePrefix + "amqp_exchange", Value: d.Exchange}, {Name: route.SourcePrefix + "amqp_routing_key", Value: d.RoutingKey}}
	}

	if returns, _ := d.Headers["x-delivery-count"].(int64); returns >= manyReturns && !c.warned {
		c.warned = true
		c.log.Warn("amqp: a message came back to the queue many times, and RabbitMQ 4 deletes it after 20 returns (send bad records to a dlq, or give the queue a dead-letter exchange)",
			"queue", c.queue, "returns", returns, "message_id", d.MessageId)
	}

	return m
}

// headerText returns the value of a header as text, and lists and tables as JSON.
func headerText(value any) string {
	switch value := value.(type) {
	case string:
		return value
	case []byte:
		return string(value)
	case time.Time:
		return value.UTC().Format(time.RFC3339)
	case amqp091.Table, []any:
		text, _ := json.Marshal(value)
		return string(text)
	case nil:
		return ""
	}

	return fmt.Sprint(value)
}

// Acknowledge implements delivery.Queue. Acknowledging the last tag covers all earlier ones.
func (c *consumer) Acknowledge(_ context.Context, tags []uint64) error {
	if err := c.conn.channel.Ack(tags[len(tags)-1], true); err != nil {
		return c.client.wrapError("acknowledge messages of "+c.queue, err)
	}

	return nil
}

// ProbeEnd implements delivery.Prober.
func (c *consumer) ProbeEnd(ctx context.Context) (bool, error) {
	defer context.AfterFunc(ctx, c.conn.abort)()
	queue, err := c.conn.channel.QueueDeclarePassive(c.queue, false, false, false, false, nil)
	if err != nil {
		return false, c.client.wrapError("count the messages of "+c.queue, err)
	}

	return queue.Messages == 0, nil
}

// Holding implements delivery.Holder.
func (c *consumer) Holding() bool { return !c.deleted && !c.conn.channel.IsClosed() }

// Waiting implements delivery.Queue. The server reports the count only on request.
func (c *consumer) Waiting() int64 { return -1 }

// Close implements delivery.Queue. Newer servers count a failed delivery if a channel closes with
// unacknowledged messages, but not after a nack.
func (c *consumer) Close() error {
	_ = c.conn.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	if c.conn.channel.Cancel(consumerTag, true) == nil {
		_ = c.conn.channel.Nack(0, true, true)
	}

	c.conn.close()
	return nil
}
