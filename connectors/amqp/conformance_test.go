//go:build servers

package amqp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// blocked is longer than a round trip on a busy machine.
const blocked = 200 * time.Millisecond

func payload(i int) string { return fmt.Sprintf(`{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 500)) }

// numbered returns the messages [from, from+n).
func numbered(from, n int) (messages []amqp091.Publishing) {
	for i := from; i < from+n; i++ {
		messages = append(messages, texts(payload(i))...)
	}

	return messages
}

func TestSource(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sourcetest.Subject {
			queue := newQueue(t, server, nil)
			return &sourcetest.Subject{
				Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open: func(t *testing.T) connectors.Source {
					return newSource(t, "url: %q, queue: %s, prefetch_count: 10000", server.URL(), queue.name)
				},
				Append:     func(t *testing.T, from, n int) { queue.publish(t, numbered(from, n)...) },
				Redelivers: true,
				Payload:    func(i int) []byte { return []byte(payload(i)) },
				AppendBad:  func(t *testing.T) { queue.publish(t, texts(strings.Repeat("x", 2000))...) },
			}
		},
	})
}

func TestStreamSource(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		Records: 40,
		New: func(t *testing.T) *sourcetest.Subject {
			// Small segments leave holes in the offsets.
			arguments := amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 5000}
			stream := newQueue(t, server, arguments)
			replace := func(t *testing.T, from, n int) {
				stream.remove(t)
				stream.declare(t, arguments)
				stream.publish(t, numbered(from, n)...)
			}

			return &sourcetest.Subject{
				Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open: func(t *testing.T) connectors.Source {
					return newSource(t, "url: %q, queue: %s, stream: true", server.URL(), stream.name)
				},
				Append:    func(t *testing.T, from, n int) { stream.publish(t, numbered(from, n)...) },
				Resumes:   true,
				Payload:   func(i int) []byte { return []byte(payload(i)) },
				AppendBad: func(t *testing.T) { stream.publish(t, texts(strings.Repeat("x", 2000))...) },
				LoseTail:  func(t *testing.T, keep int) { replace(t, 0, keep) },
				Replace:   func(t *testing.T) { replace(t, 100, 20) },
			}
		},
	})
}

func TestSink(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			queue, proxy := newQueue(t, server, nil), harness.NewProxy(t, server.Addr)
			exchange := queue.bindExchange(t, "direct", queue.name)
			var rows [][]byte
			silence := func(*testing.T) func() {
				proxy.Still(harness.Requests)
				return proxy.Heal
			}

			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %q, queue: %s, exchange: %s", "amqp://"+proxy.Addr+"/%2f", queue.name, exchange)
				},
				Rows: func(t *testing.T) [][]byte {
					for _, m := range queue.take(t) {
						rows = append(rows, m.Body)
					}

					return rows
				},
				Refused: func(int) []byte { return make([]byte, 1_100_000) },
				Block:   silence,
				Silence: silence,
				Troubles: []sinktest.Trouble{
					{Name: "the binding is deleted", Begin: func(t *testing.T) func() {
						must(t, queue.QueueUnbind(queue.name, queue.name, exchange, nil))
						return func() { queue.bindExchange(t, "direct", queue.name) }
					}},
					{Name: "the exchange is deleted", Begin: func(t *testing.T) func() {
						must(t, queue.ExchangeDelete(exchange, false, false))
						return func() { queue.bindExchange(t, "direct", queue.name) }
					}},
					{Name: "a queue is full", Begin: func(t *testing.T) func() {
						full := newQueue(t, server, amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
						must(t, full.QueueBind(full.name, queue.name, exchange, false, nil))
						return func() { full.remove(t) }
					}},
				},
			}
		},
	})
}
