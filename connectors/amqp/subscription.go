package amqp

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// subscription is a consumer on a channel of its own.
type subscription struct {
	*channel
	conn      *connection
	queue     string
	arguments amqp091.Table
	arrived   chan arrival  // closed when the consumer ends
	cancelled <-chan string // the server has ended the consumer
	newest    atomic.Uint64 // tag of the last message that has arrived

	resizes   atomic.Int64
	successor chan (<-chan amqp091.Delivery) // messages of the consumer that resize has started
}

// arrival is a message that waits in a subscription.
type arrival struct {
	amqp091.Delivery
	arrivedAt time.Time
}

// subscribe starts a consumer with at most window unacknowledged messages. It buffers up to maxWindow.
func (c *connection) subscribe(ctx context.Context, queue string, window, maxWindow int, arguments amqp091.Table) (*subscription, error) {
	s := &subscription{conn: c, queue: queue, arguments: arguments, arrived: make(chan arrival, maxWindow), successor: make(chan (<-chan amqp091.Delivery), 1)}
	var deliveries <-chan amqp091.Delivery
	err := c.call(ctx, func() (err error) {
		if s.channel, err = c.openChannel(); err != nil {
			return err
		}

		s.cancelled = s.NotifyCancel(make(chan string, 2)) // resize has two consumers
		deliveries, err = s.startConsumer(window)
		return err
	})
	if err != nil {
		return nil, err
	}

	closed := s.NotifyClose(make(chan *amqp091.Error, 1))
	go panics.Supervise(ctx, func() { s.collect(deliveries, closed) })()

	return s, nil
}

func (s *subscription) consumerTag() string {
	if resizes := s.resizes.Load(); resizes > 0 {
		return fmt.Sprint("mqb-", resizes)
	}

	return "mqb"
}

func (s *subscription) startConsumer(window int) (<-chan amqp091.Delivery, error) {
	if err := s.Qos(window, 0, false); err != nil {
		return nil, err
	}

	return s.Consume(s.queue, s.consumerTag(), false, false, false, false, s.arguments)
}

// resize replaces a consumer whose window is full, since the server can't change a window. The messages
// of the old one can still be acknowledged, and the tags continue.
//
// An auto-delete queue ends with its last consumer, so the new one should start first. But in older
// servers, a waiting single active consumer gets no messages after the active one is cancelled.
func (s *subscription) resize(ctx context.Context, window int) error {
	startsFirst := s.conn.wakesWaitingConsumers() || s.conn.isAutoDelete(ctx, s.queue)
	former := s.consumerTag()
	s.resizes.Add(1)

	return s.conn.call(ctx, func() error {
		if !startsFirst {
			if err := s.Cancel(former, false); err != nil {
				return err
			}
		}

		deliveries, err := s.startConsumer(window)
		if err != nil {
			return err
		}

		s.successor <- deliveries
		if startsFirst {
			return s.Cancel(former, false)
		}

		return nil
	})
}

// wakesWaitingConsumers reports whether the server is at least the oldest version that is known to do so.
func (c *connection) wakesWaitingConsumers() bool {
	var major, minor, patch int
	version, _ := c.Properties["version"].(string)
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch)
	return slices.Compare([]int{major, minor, patch}, []int{4, 2, 5}) >= 0
}

// isAutoDelete reports whether a queue is known to end with its last consumer. The server tells that only
// when it refuses a declaration. This one is invalid, so it can't create a queue either.
func (c *connection) isAutoDelete(ctx context.Context, queue string) bool {
	refusal := func(isDurable bool) string {
		return failedPrecondition(c.ask(ctx, func(channel *channel) error {
			_, err := channel.QueueDeclare(queue, isDurable, false, false, false, amqp091.Table{amqp091.QueueMaxLenArg: false})
			return err
		}))
	}

	text := refusal(true)
	if strings.Contains(text, "inequivalent arg 'durable'") {
		text = refusal(false)
	}

	return strings.Contains(text, "inequivalent arg 'auto_delete'")
}

// collect takes messages out of the library, which hands over one at a time. The buffer may be full after
// a resize, and if a stream of RabbitMQ 3.10 sends a large chunk.
func (s *subscription) collect(deliveries <-chan amqp091.Delivery, closed <-chan *amqp091.Error) {
	defer close(s.arrived)
	for resizes := int64(0); ; {
		message, ok := <-deliveries
		if !ok {
			if resizes++; resizes > s.resizes.Load() {
				return
			}

			select {
			case deliveries = <-s.successor:
				continue
			case <-closed:
				return
			}
		}

		s.newest.Store(message.DeliveryTag)
		next := arrival{message, time.Now()}
		if len(s.arrived) < cap(s.arrived) {
			s.arrived <- next
			continue
		}

		select {
		case s.arrived <- next:
		case <-closed:
			return
		}
	}
}

// lostError returns why the consumer has ended.
func (s *subscription) lostError() error {
	select {
	case _, isCancelled := <-s.cancelled:
		if isCancelled {
			return errQueueDeleted
		}
	default:
	}

	return s.reason()
}

// inspect returns the counts of the queue. It asks on the channel of the consumer.
func (s *subscription) inspect(ctx context.Context) (queue amqp091.Queue, err error) {
	err = s.conn.call(ctx, func() (err error) {
		queue, err = s.QueueDeclarePassive(s.queue, false, false, false, false, nil)
		return err
	})

	return queue, err
}
