//go:build servers

package aws_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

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

// with adds keys to an endpoint.
func with(endpoint, keys string) string { return strings.TrimSuffix(endpoint, "}") + ", " + keys + "}" }

// queue is a queue that belongs to a single test.
type queue struct {
	*testing.T
	client *sqs.Client
	url    string
	sent   int
}

// fifo are the attributes of a FIFO queue.
var fifo = map[string]string{"FifoQueue": "true"}

// newQueue creates a queue that hides messages for a few seconds.
func newQueue(t *testing.T, server *harness.AWSServer, attributes map[string]string) *queue {
	t.Helper()
	all, suffix := map[string]string{"VisibilityTimeout": "6"}, ""
	maps.Copy(all, attributes)
	if all["FifoQueue"] != "" {
		suffix = ".fifo"
	}

	return &queue{T: t, client: server.Queues(), url: server.NewQueue(t, suffix, all)}
}

// keys are those of an endpoint for the queue, through a server or proxy at this address.
func (q *queue) keys(address string) string {
	return fmt.Sprintf("aws: {queue_url: %q, endpoint_url: \"http://%s\", access_key: test, secret_key: hunter2, wait_time_seconds: 1}", q.url, address)
}

// send adds messages, each in a group of its own.
func (q *queue) send(payloads ...string) {
	q.Helper()
	for chunk := range slices.Chunk(payloads, 10) {
		entries := make([]types.SendMessageBatchRequestEntry, len(chunk))
		for i, payload := range chunk {
			q.sent++
			entries[i] = types.SendMessageBatchRequestEntry{Id: aws.String(fmt.Sprint(i)), MessageBody: aws.String(payload)}
			if strings.HasSuffix(q.url, ".fifo") {
				id := aws.String(fmt.Sprint("m", q.sent))
				entries[i].MessageGroupId, entries[i].MessageDeduplicationId = id, id
			}
		}

		answer, err := q.client.SendMessageBatch(q.Context(), &sqs.SendMessageBatchInput{QueueUrl: &q.url, Entries: entries})
		if err != nil || len(answer.Failed) > 0 {
			q.Fatalf("%v, %+v", err, answer)
		}
	}
}

// take removes all visible messages.
func (q *queue) take() (out []types.Message) {
	q.Helper()
	for {
		answer, err := q.client.ReceiveMessage(q.Context(), &sqs.ReceiveMessageInput{
			QueueUrl: &q.url, MaxNumberOfMessages: 10, MessageAttributeNames: []string{"All"}, VisibilityTimeout: 60,
			MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		})
		if err != nil {
			q.Fatal(err)
		}

		if len(answer.Messages) == 0 {
			return out
		}

		entries := make([]types.DeleteMessageBatchRequestEntry, len(answer.Messages))
		for i, m := range answer.Messages {
			entries[i] = types.DeleteMessageBatchRequestEntry{Id: aws.String(fmt.Sprint(i)), ReceiptHandle: m.ReceiptHandle}
		}

		if _, err := q.client.DeleteMessageBatch(q.Context(), &sqs.DeleteMessageBatchInput{QueueUrl: &q.url, Entries: entries}); err != nil {
			q.Fatal(err)
		}

		out = append(out, answer.Messages...)
	}
}

// awaitLoading waits until a server that was restarted has the queue. The server starts answering before that.
func (q *queue) awaitLoading() {
	q.Helper()
	harness.Eventually(q, time.Minute, func() error {
		_, err := q.client.GetQueueAttributes(q.Context(), &sqs.GetQueueAttributesInput{QueueUrl: &q.url})
		return err
	})
}

func bodies(messages []types.Message) (out []string) {
	for _, m := range messages {
		out = append(out, *m.Body)
	}

	return out
}

// payload is large, so that few messages fill the memory of a reader.
func payload(i int) string {
	return fmt.Sprintf(`{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 8000))
}

const blocked = 200 * time.Millisecond

//tier:soak large
func TestSource(t *testing.T) {
	t.Parallel()
	t.Run("small", func(t *testing.T) { testSource(t, 40) })
	t.Run("large", func(t *testing.T) { testSource(t, 150) })
}

func testSource(t *testing.T, records int) {
	server := harness.SQS(t)
	sourcetest.Run(t, sourcetest.Harness{Blocked: blocked, Records: records, New: func(t *testing.T) *sourcetest.Subject {
		queue := newQueue(t, server, nil)
		return &sourcetest.Subject{
			Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 10_000, OnError: route.OnErrorStop},
			Open: func(t *testing.T) connectors.Source { return runs.Source(t, queue.keys(server.Addr)) },
			Append: func(_ *testing.T, from, n int) {
				payloads := make([]string, n)
				for i := range payloads {
					payloads[i] = payload(from + i)
				}

				queue.send(payloads...)
			},
			Payload:    func(i int) []byte { return []byte(payload(i)) },
			Redelivers: true,
			Unordered:  true,
			AppendBad:  func(*testing.T) { queue.send(strings.Repeat("x", 20_000)) },
		}
	}})
}

func TestSink(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	for name, attributes := range map[string]map[string]string{"standard": nil, "FIFO": fifo} {
		t.Run(name, func(t *testing.T) {
			sinktest.Run(t, sinktest.Harness{Blocked: blocked, New: func(t *testing.T) *sinktest.Subject {
				front := newFaultyFront(t, server, "SendMessageBatch")
				queue, proxy := newQueue(t, server, attributes), harness.NewProxy(t, front.address)
				var rows [][]byte
				subject := &sinktest.Subject{
					Open: func(t *testing.T) connectors.Sink {
						if strings.Contains(t.Name(), "no_answer") {
							return impatientSink(t, queue.keys(proxy.Addr))
						}

						return runs.Sink(t, queue.keys(proxy.Addr))
					},
					Rows: func(*testing.T) [][]byte {
						for _, m := range queue.take() {
							rows = append(rows, []byte(*m.Body))
						}

						if attributes == nil { // A standard queue has no order.
							slices.SortFunc(rows, func(a, b []byte) int { return cmp.Or(len(a)-len(b), bytes.Compare(a, b)) })
						}

						return rows
					},
					Refused: func(int) []byte { return make([]byte, 100) },
					Absorbs: attributes != nil,
					Block: func(*testing.T) func() {
						proxy.Still(harness.Requests)
						return proxy.Heal
					},
				}
				front.addFaults(subject)
				if attributes != nil {
					subject.FailOnce = func(_ *testing.T, payload []byte) { front.failOnce(string(payload)) }
				}

				return subject
			}})
		})
	}
}

//tier:soak
func TestNothingIsLostInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.StartSQS(t)
	in, out := newQueue(t, server, nil), newQueue(t, server, nil)
	storm.Run(t, storm.Storm{
		Input:    in.keys(server.Addr),
		Output:   out.keys(server.Addr),
		Messages: 2000,
		Publish:  func(payloads []string) { in.send(payloads...) },
		Collect:  func() []string { return bodies(out.take()) },
		Restart: func() {
			server.Process().Kill()
			server.Restart(t)
			in.awaitLoading()
			out.awaitLoading()
		},
	})
}

// The consumers fail, but not the server, since ElasticMQ forgets deduplication ids when it restarts.
func TestAFIFOQueueAndATableGetEachMessageOnceInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	in, out, proxy := newQueue(t, server, nil), newQueue(t, server, fifo), harness.NewProxy(t, server.Addr)
	setup := storm.Storm{
		Input:    in.keys(proxy.Addr),
		Output:   out.keys(proxy.Addr),
		Messages: 1000,
		Publish:  func(payloads []string) { in.send(payloads...) },
		Collect:  func() []string { return bodies(out.take()) },
		Restart:  func() { proxy.Sever() },
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)
}
