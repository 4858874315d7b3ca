//go:build servers

package amqp_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func to(name string) string { return fmt.Sprintf(`{"to":%q}`, name) }

func TestRoutingKeysAndHeadersComeFromTheRecord(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	queue := newQueue(t, server, nil)
	exchange := queue.bindExchange(t, "topic", "orders.de")
	writer := p.Writer(newSink(t, `url: %q, exchange: %s, routing_key: "orders.${payload:to}", headers: {country: "${payload:to}"}`, server.URL(), exchange))

	batch := runs.Batch(to("de"), to("#"), to("de.x"), `{}`, to("de"))
	batch.PutMeta(0, "country", []byte("old"))
	err := writer.Write(p.Timeout(), batch, 0, batch.Len())
	wantClasses(t, err, map[int]connectors.Class{1: connectors.ClassRetryable, 2: connectors.ClassData, 3: connectors.ClassData})

	got := queue.take(t)
	if len(got) != 2 || got[0].RoutingKey != "orders.de" || got[0].Headers["country"] != "de" {
		t.Errorf("%+v", got)
	}
}

func TestQueuesOfATemplateAreCreatedUpToTheLimit(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	first := newQueue(t, server, nil)
	second := &testQueue{first.Channel, first.name + "-new"}
	writer := p.Writer(newSink(t, `url: %q, queue: "${payload:to}", max_destinations: 2`, server.URL()))

	batch := runs.Batch(to(first.name), to("amq.x"), to(""), to("a\nb"), to(second.name), to(first.name+"-third"))
	err := writer.Write(p.Timeout(), batch, 0, batch.Len())
	wantClasses(t, err, map[int]connectors.Class{1: connectors.ClassData, 2: connectors.ClassData, 3: connectors.ClassData, 5: connectors.ClassData})
	if first.waiting(t) != 1 || second.waiting(t) != 1 {
		t.Error("each queue should have one message")
	}

	second.remove(t)
	wantClasses(t, writer.Write(p.Timeout(), runs.Batch(to(first.name), to(second.name)), 0, 2), map[int]connectors.Class{1: connectors.ClassConnection})
	must(t, writer.Write(p.Timeout(), batch, 4, 5))
	if second.waiting(t) != 1 {
		t.Error("the deleted queue should be back")
	}
}

// Hazard: the server closes the channel for a missing exchange, and with it all other messages.
func TestAMissingExchangeOfATemplateConcernsOnlyItsMessages(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	queue := newQueue(t, server, nil)
	exchange := queue.bindExchange(t, "fanout", "")
	writer := p.Writer(newSink(t, `url: %q, exchange: "${payload:to}"`, server.URL()))

	err := writer.Write(p.Timeout(), runs.Batch(to(exchange), to("missing"), to(""), to(exchange)), 0, 4)
	wantClasses(t, err, map[int]connectors.Class{1: connectors.ClassRetryable, 2: connectors.ClassData})
	if got := bodies(queue.take(t)); !slices.Equal(got, []string{to(exchange), to(exchange)}) {
		t.Errorf("the queue has %q", got)
	}
}

// Hazard: a message whose routing key is the name of its queue returned to that queue forever.
func TestATemplateCannotNameTheInputOfItsRoute(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	in, out := newQueue(t, server, nil), newQueue(t, server, nil)
	inExchange, outExchange := in.bindExchange(t, "fanout", ""), out.bindExchange(t, "fanout", "")
	for _, c := range []struct{ key, mode, own, other string }{
		{"queue", "", in.name, out.name},
		{"exchange", "subscribe_mode: true", inExchange, outExchange},
	} {
		spec := runs.Decode(t, fmt.Sprintf("amqp: {url: %q, %s: %s, %s}", "amqp://guest:guest@"+server.Addr, c.key, c.own, c.mode),
			fmt.Sprintf(`amqp: {url: %q, %s: "${payload:to}"}`, server.URL(), c.key))
		sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
		must(t, err)

		err = p.Writer(sink).Write(p.Timeout(), runs.Batch(to(c.own), to(c.other)), 0, 2)
		wantClasses(t, err, map[int]connectors.Class{0: connectors.ClassData})
	}
}

// Hazard: the server refuses to show such a queue, and one record for it stopped all others.
func TestAnOutputWritesToTheExclusiveQueueOfAnotherClient(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := &testQueue{server.Channel(t), fmt.Sprint("q", queues.Add(1))}
	_, err := queue.QueueDeclare(queue.name, false, false, true, false, nil)
	must(t, err)

	for _, keys := range []string{`queue: "${payload:to}"`, "no_declare_queue: true, queue: " + queue.name} {
		must(t, runs.NewPartition(t).Write(newSink(t, "url: %q, %s", server.URL(), keys), to(queue.name)))
	}

	if got := queue.take(t); len(got) != 2 {
		t.Errorf("the queue has %d messages", len(got))
	}
}

func TestAnOutputCreatesAStream(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	stream := &testQueue{server.Channel(t), fmt.Sprint("q", queues.Add(1))}
	must(t, runs.NewPartition(t).Write(newSink(t, "url: %q, queue: %s, stream: true", server.URL(), stream.name), "a"))
	stream.declare(t, amqp091.Table{"x-queue-type": "stream"}) // The server refuses another type.
}
