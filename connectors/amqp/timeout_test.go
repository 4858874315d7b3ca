//go:build servers

package amqp_test

import (
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// Hazard: a change of the prefetch deleted an auto-delete queue, and counted as a failed delivery.
func TestAChangeOfThePrefetchKeepsAllMessagesInOrder(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]amqp091.Table{
		"auto-delete":           nil,
		"transient auto-delete": nil,
		"single active":         {"x-single-active-consumer": true},
		"quorum":                {"x-queue-type": "quorum", "x-delivery-limit": 0},
		"quorum, single active": {"x-queue-type": "quorum", "x-delivery-limit": 0, "x-single-active-consumer": true},
	} {
		t.Run(name, func(t *testing.T) {
			server, p := harness.RabbitMQ(t), runs.NewPartition(t)
			queue := newQueue(t, server, arguments)
			if arguments == nil {
				queue.remove(t)
				_, err := queue.QueueDeclare(queue.name, name == "auto-delete", true, false, false, nil)
				must(t, err)
			}

			queue.publish(t, numbered(0, 275)...)
			reader := p.Open(newSource(t, "url: %q, queue: %s, consumer_timeout: 24h, prefetch_count: 100", server.URL(), queue.name))
			defer reader.Close()

			// A window that hasn't grown would block the read.
			next := 0
			for _, window := range []int{1, 1, 1, 8, 64, 100, 100} {
				var end message.Position
				for until := next + window; next < until; {
					batch, err := reader.Read(p.Timeout())
					must(t, err)
					for i := range batch.Len() {
						if got := string(batch.Payload(i)); got != payload(next) || next == until {
							t.Fatalf("message %d is %.10s, in a window that ends before %d", next, got, until)
						}

						next++
					}

					end = batch.End
					batch.Release()
				}

				must(t, reader.Settle(p.Timeout(), end))
			}
		})
	}
}

// learnsConsumerTimeout changes the settings of the server.
//
// Hazard: the server took all messages back before the route had finished one, again and again.
func learnsConsumerTimeout(t *testing.T, server *harness.RabbitMQServer) {
	const limit = "application:set_env(rabbit, consumer_timeout, "
	server.Control(t, "eval", limit+"600), application:set_env(rabbit, channel_tick_interval, 50).")
	queue, p := newQueue(t, server, nil), runs.NewPartition(t)
	p.Claim.RouteUID = t.Name() // Other tests share the node's memory of timeouts.
	queue.publish(t, numbered(0, 20)...)

	reader := p.Open(newSource(t, "url: %q, queue: %s", server.URL(), queue.name))
	var err error
	for err == nil {
		_, _, err = readOne(p, reader)
	}

	runs.WantRetry(t, err, "timed out", "set consumer_timeout: 600ms")
	must(t, reader.Close())

	server.Control(t, "eval", limit+"1800000).")
	reader = p.Open(newSource(t, "url: %q, queue: %s", server.URL(), queue.name))
	defer reader.Close()
	if _, _, err = readOne(p, reader); err != nil || queue.waiting(t) != 19 {
		t.Errorf("the next run has left %d of 20 messages in the queue (%v)", queue.waiting(t), err)
	}
}
