//go:build servers

package ibmmq_test

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// blocked is longer than a round trip on a busy machine.
const blocked = 200 * time.Millisecond

// queues numbers the queues of all tests, which share a broker.
var queues atomic.Int64

// queue is a queue that belongs to a single test.
type queue struct {
	testing.TB
	server   *harness.ArtemisServer
	name     string
	sender   *amqp.Sender
	receiver *amqp.Receiver // nil until the first message is taken
}

func newQueue(t testing.TB, server *harness.ArtemisServer) *queue {
	t.Helper()
	q := &queue{TB: t, server: server, name: fmt.Sprint("ORDERS.", queues.Add(1))}
	q.create()
	q.connect()
	return q
}

func (q *queue) create() {
	q.Helper()
	q.server.Manage(q, "createQueue", fmt.Sprintf(`{"name":%q,"address":%[1]q,"routing-type":"ANYCAST","durable":true,"auto-create-address":true}`, q.name))
}

// connect is needed again after a restart of the broker.
func (q *queue) connect() {
	q.Helper()
	var err error
	if q.sender, err = q.server.Session(q).NewSender(q.Context(), q.name, nil); err != nil {
		q.Fatal(err)
	}

	q.receiver = nil
}

func (q *queue) keys() string { return q.keysAt(q.server.Addr) }

func (q *queue) keysAt(address string) string {
	return fmt.Sprintf("ibmmq: {url: %q, queue: %s}", address, q.name)
}

// send adds messages and waits until the broker has them.
func (q *queue) send(messages ...*amqp.Message) {
	q.Helper()
	receipts := make([]amqp.SendReceipt, len(messages))
	for i, m := range messages {
		m.Header = cmp.Or(m.Header, &amqp.MessageHeader{Durable: true})
		var err error
		if receipts[i], err = q.sender.SendWithReceipt(q.Context(), m, nil); err != nil {
			q.Fatal(err)
		}
	}

	for _, receipt := range receipts {
		state, err := receipt.Wait(q.Context())
		if _, ok := state.(*amqp.StateAccepted); !ok {
			q.Fatalf("%v, %v", state, err)
		}
	}
}

func texts(payloads ...string) (out []*amqp.Message) {
	for _, payload := range payloads {
		out = append(out, &amqp.Message{Value: payload})
	}

	return out
}

// take removes the messages that have arrived.
func (q *queue) take() (out []*amqp.Message) {
	q.Helper()
	if q.receiver == nil {
		var err error
		if q.receiver, err = q.server.Session(q).NewReceiver(q.Context(), q.name, &amqp.ReceiverOptions{Credit: 1000}); err != nil {
			q.Fatal(err)
		}
	}

	for m := q.receiver.Prefetched(); m != nil; m = q.receiver.Prefetched() {
		if err := q.receiver.AcceptMessage(q.Context(), m); err != nil {
			q.Fatal(err)
		}

		out = append(out, m)
	}

	return out
}

// takeAll removes all messages.
func (q *queue) takeAll() (out []*amqp.Message) {
	q.Helper()
	harness.Eventually(q, 20*time.Second, func() error {
		out = append(out, q.take()...)
		if n := q.server.Count(q, q.name); n > 0 {
			return fmt.Errorf("%d messages are left", n)
		}

		return nil
	})
	return out
}

func bodies(messages []*amqp.Message) (out []string) {
	for _, m := range messages {
		text, isText := m.Value.(string)
		if !isText {
			text = string(m.GetData())
		}

		out = append(out, text)
	}

	return out
}

func payload(i int) string { return fmt.Sprintf(`{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 500)) }

func TestSource(t *testing.T) {
	t.Parallel()
	server := harness.Artemis(t)
	sourcetest.Run(t, sourcetest.Harness{Blocked: blocked, New: func(t *testing.T) *sourcetest.Subject {
		queue := newQueue(t, server)
		return &sourcetest.Subject{
			Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
			Open: func(t *testing.T) connectors.Source {
				return runs.Source(t, strings.Replace(queue.keys(), "}", ", internal_buffer_size: 10000}", 1))
			},
			Append: func(_ *testing.T, from, n int) {
				payloads := make([]string, n)
				for i := range payloads {
					payloads[i] = payload(from + i)
				}

				queue.send(texts(payloads...)...)
			},
			Payload:    func(i int) []byte { return []byte(payload(i)) },
			Redelivers: true,
			AppendBad:  func(*testing.T) { queue.send(texts(strings.Repeat("x", 2000))...) },
		}
	}})
}

func TestSink(t *testing.T) {
	t.Parallel()
	server := harness.Artemis(t)
	sinktest.Run(t, sinktest.Harness{Blocked: blocked, New: func(t *testing.T) *sinktest.Subject {
		queue, proxy := newQueue(t, server), harness.NewProxy(t, server.Addr)
		var rows [][]byte
		collect := func() [][]byte {
			for _, body := range bodies(queue.takeAll()) {
				rows = append(rows, []byte(body))
			}

			return rows
		}

		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink { return runs.Sink(t, queue.keysAt(proxy.Addr)) },
			Rows: func(*testing.T) [][]byte { return collect() },
			Block: func(*testing.T) func() {
				proxy.Still(harness.Requests)
				return proxy.Heal
			},
			Troubles: []sinktest.Trouble{
				{Name: "queue full", Begin: func(t *testing.T) func() {
					server.Manage(t, "addAddressSettings", queue.name, `{"maxSizeMessages":1,"addressFullMessagePolicy":"FAIL"}`)
					return func() {
						server.Manage(t, "addAddressSettings", queue.name, `{"maxSizeMessages":1000,"addressFullMessagePolicy":"FAIL"}`)
						collect()
					}
				}},
				{Name: "queue deleted", Begin: func(t *testing.T) func() {
					collect()
					server.Manage(t, "destroyQueue", queue.name, true, true)
					return func() {
						queue.create()
						queue.connect()
					}
				}},
			},
		}
	}})
}

func TestNothingIsLostInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.StartArtemis(t)
	in, out := newQueue(t, server), newQueue(t, server)
	setup := storm.Storm{
		Input:       strings.Replace(in.keys(), "}", ", internal_buffer_size: 50}", 1),
		Output:      out.keys(),
		Messages:    2000,
		Publish:     func(payloads []string) { in.send(texts(payloads...)...) },
		Collect:     func() []string { return bodies(out.take()) },
		SlowRestart: true,
		Restart: func() {
			// The consumers continue by themselves when the login is corrected.
			server.Secure(t, true)
			source := runs.Source(t, strings.Replace(in.keys(), "}", ", username: mqb, password: hunter2}", 1))
			runs.WantRetry(t, source.Check(t.Context()), "route orders: ibmmq: connect to "+server.Addr+": login failed", "(check username and password")

			server.Secure(t, false)
			in.connect()
			out.connect()
		},
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)
}
