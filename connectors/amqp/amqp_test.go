//go:build servers

package amqp_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// queues numbers the queues of all tests, which share a server.
var queues atomic.Int64

// testQueue is a queue that belongs to a single test.
type testQueue struct {
	*amqp091.Channel
	name string
}

// newQueue creates a queue with the given arguments.
func newQueue(t *testing.T, server *harness.RabbitMQServer, arguments amqp091.Table) *testQueue {
	t.Helper()
	q := &testQueue{server.Channel(t), fmt.Sprint("q", queues.Add(1))}
	q.declare(t, arguments)
	must(t, q.Confirm(false))
	return q
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (q *testQueue) declare(t *testing.T, arguments amqp091.Table) {
	t.Helper()
	_, err := q.QueueDeclare(q.name, true, false, false, false, arguments)
	must(t, err)
}

func (q *testQueue) remove(t *testing.T) {
	t.Helper()
	_, err := q.QueueDelete(q.name, false, false, false)
	must(t, err)
}

// bindExchange binds the queue to an exchange of its own, and returns the name.
func (q *testQueue) bindExchange(t *testing.T, kind, key string) string {
	t.Helper()
	exchange := q.name + "-" + kind
	must(t, q.ExchangeDeclare(exchange, kind, true, false, false, false, nil))
	must(t, q.QueueBind(q.name, key, exchange, false, nil))
	return exchange
}

// publish adds persistent messages and waits until the server has them.
func (q *testQueue) publish(t *testing.T, messages ...amqp091.Publishing) {
	t.Helper()
	for i := range messages {
		messages[i].DeliveryMode = amqp091.Persistent
	}

	q.publishExactly(t, messages...)
}

func (q *testQueue) publishExactly(t *testing.T, messages ...amqp091.Publishing) {
	t.Helper()
	confirmations := make([]*amqp091.DeferredConfirmation, len(messages))
	for i, m := range messages {
		var err error
		if confirmations[i], err = q.PublishWithDeferredConfirm("", q.name, true, false, m); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range confirmations {
		if !c.Wait() {
			t.Fatal("the server did not take a message")
		}
	}
}

func texts(payloads ...string) (out []amqp091.Publishing) {
	for _, payload := range payloads {
		out = append(out, amqp091.Publishing{Body: []byte(payload)})
	}

	return out
}

// take removes all messages.
func (q *testQueue) take(t *testing.T) (out []amqp091.Delivery) {
	t.Helper()
	for {
		m, ok, err := q.Get(q.name, true)
		if err != nil {
			t.Fatal(err)
		}

		if !ok {
			return out
		}

		out = append(out, m)
	}
}

// waiting returns how many messages can be delivered.
func (q *testQueue) waiting(t *testing.T) int {
	t.Helper()
	found, err := q.QueueDeclarePassive(q.name, true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}

	return found.Messages
}

// newSource makes the source of an endpoint with the given keys.
func newSource(t *testing.T, keys string, args ...any) connectors.Source {
	t.Helper()
	return runs.Source(t, "amqp: {"+fmt.Sprintf(keys, args...)+"}")
}

// newSink makes the sink of an endpoint with the given keys.
func newSink(t *testing.T, keys string, args ...any) connectors.Sink {
	t.Helper()
	return runs.Sink(t, "amqp: {"+fmt.Sprintf(keys, args...)+"}")
}
