package amqp

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// manyReturns is half of the default delivery limit of RabbitMQ 4.
const manyReturns = 10

// renewInterval is how often a subscriber binds its queue again.
const renewInterval = 5 * time.Second

// priorityArgument is the priority of a consumer. Queues accept it and streams refuse it, which is how
// a route finds out that it reads a stream. 0 is the default.
const priorityArgument = "x-priority"

// source reads a queue.
type source struct {
	client
	lessons *lessons
}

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

	if err := conn.findQueue(ctx, s.config.Queue); err != nil && !hasCode(err, amqp091.NotFound) {
		return s.wrapError("find queue "+s.config.Queue, err)
	}

	return nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	reader, err := delivery.Open(ctx, claim, s.consume)
	if refusesArgument(err, priorityArgument) {
		return s.openFoundStream(ctx, claim)
	}

	return reader, err
}

// Close implements connectors.Source. Readers have their own connections.
func (s *source) Close() error { return nil }

func (s *source) consume(ctx context.Context, claim connectors.Claim) (delivery.Queue[uint64], error) {
	s.config.TLS.WarnInsecure(claim.Log, "amqp")
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	c := &consumer{source: s, conn: conn, queue: s.config.Queue, log: claim.Log, route: routeGeneration{claim.RouteUID, claim.Generation}}
	c.pace = newPace(s.config, s.lessons.recall(c.route))
	if s.config.SubscribeMode {
		c.queue, err = s.createSubscriberQueue(ctx, conn)
	} else {
		err = s.ensureQueue(ctx, conn, c.queue, claim.Log)
	}

	if err == nil {
		c.feed, err = conn.subscribe(ctx, c.queue, c.pace.window, s.config.PrefetchCount, amqp091.Table{priorityArgument: int32(0)})
	}

	if err != nil {
		conn.close()
		return nil, s.wrapError("read "+c.queue, err)
	}

	if s.config.SubscribeMode {
		go c.keepBound(context.WithoutCancel(ctx))
	}

	return c, nil
}

// createSubscriberQueue creates a queue that ends with the connection.
func (s *source) createSubscriberQueue(ctx context.Context, conn *connection) (name string, err error) {
	var queue amqp091.Queue
	err = conn.ask(ctx, func(channel *channel) (err error) {
		if queue, err = channel.QueueDeclare("", false, false, true, false, nil); err != nil {
			return err
		}

		return bindQueue(channel, queue.Name, s.config.exchange())
	})
	if err != nil {
		return s.config.exchange(), err
	}

	return queue.Name, nil
}

// bindQueue binds a queue to a fanout exchange, which it creates if it is missing.
func bindQueue(channel *channel, queue, exchange string) error {
	if err := channel.ExchangeDeclare(exchange, amqp091.ExchangeFanout, true, false, false, false, nil); err != nil {
		return err
	}

	return channel.QueueBind(queue, "", exchange, false, nil)
}

// consumer is a delivery.Queue.
type consumer struct {
	source *source
	conn   *connection
	queue  string
	route  routeGeneration
	log    *slog.Logger
	pace   *pace
	feed   *subscription

	batchRoom         int // how many more messages the current batch gets
	deleted           bool
	hasWarnedOfSpeed  bool
	hasWarnedOfReturn bool
}

var (
	_ delivery.Holder = (*consumer)(nil)
	_ delivery.Prober = (*consumer)(nil)
)

// keepBound renews the binding until the connection ends. The server deletes a binding with its
// exchange, and doesn't tell the consumer.
func (c *consumer) keepBound(ctx context.Context) {
	defer panics.Recover(panics.Supervisor(ctx))

	exchange, closed := c.source.config.exchange(), c.conn.NotifyClose(make(chan *amqp091.Error, 1))
	for failing := false; ; {
		select {
		case <-closed:
			return
		case <-time.After(renewInterval):
		}

		if !failing && hasCode(c.conn.findExchange(ctx, exchange), amqp091.NotFound) {
			c.log.Warn("amqp: the exchange was deleted, creating it again (messages published meanwhile are lost)", logging.Loss, "exchange", exchange)
		}

		err := c.conn.ask(ctx, func(channel *channel) error { return bindQueue(channel, c.queue, exchange) })
		if answer, ok := errors.AsType[*amqp091.Error](err); ok && answer.Recover && !failing {
			c.log.Warn("amqp: the subscription can't be renewed, so messages may be lost (check that the exchange is a durable fanout, and the permissions of the user)",
				logging.Loss, "exchange", exchange, "error", answer.Reason)
		}

		failing = err != nil
	}
}

// Receive implements delivery.Queue. Each batch begins with a call that waits.
func (c *consumer) Receive(ctx context.Context, wait bool) (*delivery.Message[uint64], error) {
	if !c.Holding() {
		return nil, c.lostError() // Buffered messages can no longer be acknowledged.
	}

	if !wait && (len(c.feed.arrived) == 0 || c.batchRoom <= 0) {
		return nil, nil
	}

	select {
	case next, ok := <-c.feed.arrived:
		if !ok {
			return nil, c.lostError()
		}

		if wait {
			c.batchRoom = c.pace.beginBatch(next.arrivedAt, time.Now())
			c.warnOfSpeed()
		}

		c.batchRoom--
		c.pace.taken.Store(next.DeliveryTag)
		c.warnOfReturns(&next.Delivery)
		return c.source.newMessage(&next.Delivery), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *consumer) lostError() error {
	if !c.deleted {
		err := c.feed.lostError()
		if c.deleted = errors.Is(err, errQueueDeleted); !c.deleted {
			return c.explainLoss(c.source.wrapError("read "+c.queue, err))
		}
	}

	return c.source.wrapError("read "+c.queue, errQueueDeleted)
}

func (c *consumer) explainLoss(err error) error {
	timeout := exceededTimeout(err)
	if timeout == 0 || c.pace.isKnown && timeout >= c.pace.timeout {
		return err
	}

	hint := "the route continues with a prefetch that fits; to have that from the start, set consumer_timeout: " + timeout.String()
	return &connectors.Error{Class: connectors.ClassConnection, Err: err, Hint: hint}
}

func (c *consumer) warnOfSpeed() {
	if !c.pace.isKnown && !c.hasWarnedOfSpeed && c.pace.isTooSlow() {
		c.hasWarnedOfSpeed = true
		c.log.Warn("amqp: the route is too slow for its prefetch, so the server may take the messages back (set consumer_timeout to the server's limit, usually 30m)", "queue", c.queue)
	}
}

func (c *consumer) warnOfReturns(d *amqp091.Delivery) {
	if returns, _ := d.Headers["x-delivery-count"].(int64); returns >= manyReturns && !c.hasWarnedOfReturn {
		c.hasWarnedOfReturn = true
		c.log.Warn("amqp: a message came back to the queue many times, and RabbitMQ 4 deletes it after 20 returns (send bad records to a dlq, or give the queue a dead-letter exchange)",
			"queue", c.queue, "returns", returns, "message_id", d.MessageId)
	}
}

// Acknowledge implements delivery.Queue. Acknowledging the last tag covers all earlier ones.
func (c *consumer) Acknowledge(ctx context.Context, tags []uint64) error {
	// The window must still be full while it changes. If that fails, the channel is closed, and Ack fails too.
	if window := c.pace.changeWindow(c.feed.newest.Load()); window > 0 {
		c.log.Info("amqp: changing the prefetch to match the speed of the route", "queue", c.queue, "prefetch", window, "consumer_timeout", c.pace.timeout)
		_ = c.feed.resize(context.WithoutCancel(ctx), window)
	}

	last := tags[len(tags)-1]
	err := c.feed.Ack(last, true)
	c.pace.finish(last, time.Now())
	if err != nil {
		return c.source.wrapError("acknowledge messages of "+c.queue, err)
	}

	return nil
}

// Finish implements connectors.Finisher. The server handles the requests of a channel in order, so it has all
// acknowledgements when it answers another request.
func (c *consumer) Finish(ctx context.Context) error {
	if _, err := c.feed.inspect(ctx); err != nil {
		return c.source.wrapError("acknowledge messages of "+c.queue, err)
	}

	return nil
}

// ProbeEnd implements delivery.Prober.
func (c *consumer) ProbeEnd(ctx context.Context) (bool, error) {
	queue, err := c.feed.inspect(ctx)
	if err != nil {
		return false, c.source.wrapError("count the messages of "+c.queue, err)
	}

	return queue.Messages == 0, nil
}

// Holding implements delivery.Holder.
func (c *consumer) Holding() bool { return !c.deleted && !c.feed.IsClosed() }

// Waiting implements delivery.Queue. The server reports the count only on request.
func (c *consumer) Waiting() int64 { return -1 }

// Close implements delivery.Queue. Newer servers count a failed delivery if a channel closes with
// unacknowledged messages, but not after a nack.
func (c *consumer) Close() error {
	if c.feed.IsClosed() {
		if timeout := exceededTimeout(c.feed.reason()); timeout > 0 {
			c.source.lessons.store(c.route, c.pace.learn(timeout))
		}
	}

	_ = c.conn.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	if c.feed.Cancel(c.feed.consumerTag(), true) == nil {
		_ = c.feed.Nack(0, true, true)
	}

	c.conn.close()
	return nil
}
