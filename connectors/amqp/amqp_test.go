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
	if _, err := q.QueueDeclare(q.name, true, false, false, false, arguments); err != nil {
		t.Fatal(err)
	}

	if err := q.Confirm(false); err != nil {
		t.Fatal(err)
	}

	return q
}

// publish adds messages and waits until the server has them.
func (q *testQueue) publish(t *testing.T, messages ...amqp091.Publishing) {
	t.Helper()
	confirmations := make([]*amqp091.DeferredConfirmation, len(messages))
	for i, m := range messages {
		m.DeliveryMode = amqp091.Persistent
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
