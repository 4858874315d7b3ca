//go:build servers

package amqp_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func TestNothingIsLostInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.StartRabbitMQ(t)
	in, out := newQueue(t, server, nil), newQueue(t, server, nil)
	server.Control(t, "eval", "mnesia:sync_log().") // a kill loses queues that are younger than two seconds
	address := server.URL() + "?heartbeat=1"
	setup := storm.Storm{
		Input:    fmt.Sprintf("amqp: {url: %q, queue: %s, prefetch_count: 50}", address, in.name),
		Output:   fmt.Sprintf("amqp: {url: %q, queue: %s}", address, out.name),
		Messages: 4000,
		Publish:  func(payloads []string) { in.publish(t, texts(payloads...)...) },
		Collect: func() (payloads []string) {
			for _, m := range out.take(t) {
				payloads = append(payloads, string(m.Body))
			}

			return payloads
		},
		SlowRestart: true,
		Restart: func() {
			server.Process().Kill()
			server.Restart(t)
			in.Channel, out.Channel = server.Channel(t), server.Channel(t)
			if err := in.Confirm(false); err != nil {
				t.Fatal(err)
			}
		},
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)

	t.Run("a route learns the consumer timeout", func(t *testing.T) { learnsConsumerTimeout(t, server) })
	t.Run("a server without memory says so", func(t *testing.T) {
		sink := newSink(t, "url: %q, queue: %s", server.URL(), out.name)
		p := runs.NewPartition(t)
		writer := p.Writer(sink)

		server.Control(t, "set_vm_memory_high_watermark", "absolute", "1000000")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		written := make(chan error, 1)
		go func() { written <- writer.Write(ctx, runs.Batch("a", "b"), 0, 2) }()
		harness.Eventually(t, 20*time.Second, func() error {
			if log := p.Log.String(); !strings.Contains(log, "low on memory") {
				return fmt.Errorf("the log has %q", log)
			}

			return nil
		})

		cancel()
		runs.WantRetry(t, <-written, "the server accepts no messages: low on memory", "(free memory")

		server.Control(t, "set_vm_memory_high_watermark", "0.9")
		if err := writer.Write(p.Timeout(), runs.Batch("a", "b"), 0, 2); err != nil {
			t.Error(err)
		}
	})
}

// Hazard: RabbitMQ 4 deletes a message after 20 returns. A message that stops the route, or an output
// that fails for some minutes, returned all unacknowledged messages with each try.
func TestRunsThatFailDoNotUseUpTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
	queue.publish(t, texts("a", "b", "c")...)
	source := newSource(t, "url: %q, queue: %s", server.URL(), queue.name)
	p := runs.NewPartition(t)
	for range 6 {
		reader := p.Open(source)
		if got, err := p.Read(reader, 3, 0); err != nil || strings.Join(got, "") != "abc" {
			t.Fatalf("%q, %v", got, err)
		}

		_ = reader.Close()
	}

	if err := p.Claim.Carryover.Close(); err != nil {
		t.Error(err)
	}

	// The messages return when the partition leaves the node.
	p = runs.NewPartition(t)
	reader := p.Open(source)
	defer reader.Close()
	if got, err := p.Read(reader, 3, 3); err != nil {
		t.Fatalf("%q, %v", got, err)
	}

	if n := queue.waiting(t); n != 0 {
		t.Errorf("%d messages are left", n)
	}
}

// Hazard: the process leaks state for each consumer. This test runs alone, since it counts goroutines.
func TestEndedRunsLeaveNothingBehind(t *testing.T) {
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	source, sink := newSource(t, "url: %q, queue: %s", server.URL(), queue.name), newSink(t, "url: %q, queue: %s", server.URL(), queue.name)
	p := runs.NewPartition(t)
	before := runtime.NumGoroutine()
	for range 30 {
		reader := p.Open(source)
		if err := p.Write(sink, "a"); err != nil {
			t.Fatal(err)
		}

		if _, err := p.Read(reader, 1, 1); err != nil {
			t.Fatal(err)
		}

		_ = reader.Close()
	}

	harness.Eventually(t, 10*time.Second, func() error {
		found, err := queue.QueueDeclarePassive(queue.name, true, false, false, false, nil)
		if now := runtime.NumGoroutine(); err != nil || found.Consumers > 0 || now > before {
			return fmt.Errorf("%d consumers, %d goroutines, %d before, %w", found.Consumers, now, before, err)
		}

		return nil
	})
}

func TestADeletedQueueIsNamedAndCreatedAgain(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	source := newSource(t, "url: %q, queue: %s", server.URL(), queue.name)
	p := runs.NewPartition(t)
	reader := p.Open(source)
	if _, err := queue.QueueDelete(queue.name, false, false, false); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		_, err := p.Read(reader, 1, 0)
		runs.WantRetry(t, err, "route orders: amqp: read "+queue.name+": the queue was deleted")
	}

	_ = reader.Close()
	reader = p.Open(source)
	defer reader.Close()
	queue.publish(t, texts("a")...)
	if _, err := p.Read(reader, 1, 1); err != nil {
		t.Fatal(err)
	}
}

// Hazard: RabbitMQ confirms a message that no queue takes, and deletes it.
func TestAMessageWithoutAQueueIsNotTakenForWritten(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	sink := newSink(t, "url: %q, queue: %s, exchange: %s-exchange", server.URL(), queue.name, queue.name)
	p := runs.NewPartition(t)
	runs.WantRetry(t, sink.Check(t.Context()), "NOT_FOUND - no exchange", "(create it")

	if err := queue.ExchangeDeclare(queue.name+"-exchange", "direct", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}

	writer := p.Writer(sink)

	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a", "b"), 0, 2), "no queue takes the messages (bind a queue")
	if err := queue.QueueBind(queue.name, queue.name, queue.name+"-exchange", false, nil); err != nil {
		t.Fatal(err)
	}

	if err := writer.Write(p.Timeout(), runs.Batch("a", "b"), 0, 2); err != nil {
		t.Fatal(err)
	}

	if n := len(queue.take(t)); n != 2 {
		t.Errorf("%d messages, want 2", n)
	}
}

// wantFailed fails unless the write failed for these messages only, and the route tries them again.
func wantFailed(t *testing.T, err error, says string, indexes ...int) {
	t.Helper()
	rows, ok := err.(*connectors.RowsError)
	if !ok {
		t.Fatalf("%v", err)
	}

	var got []int
	for _, row := range rows.Rows {
		runs.WantRetry(t, row.Err, says)
		got = append(got, row.Index)
	}

	if !slices.Equal(got, indexes) {
		t.Errorf("messages %v failed, want %v", got, indexes)
	}
}

// wantClasses fails unless a write has failed for these messages only.
func wantClasses(t *testing.T, err error, want map[int]connectors.Class) {
	t.Helper()
	got := map[int]connectors.Class{}
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		for _, row := range rows.Rows {
			got[row.Index] = connectors.Classify(row.Err)
		}
	}

	if !maps.Equal(got, want) {
		t.Errorf("the classes are %v, want %v: %v", got, want, err)
	}
}

func bodies(messages []amqp091.Delivery) (out []string) {
	for _, m := range messages {
		out = append(out, string(m.Body))
	}

	return out
}

func TestAFullQueueSaysSoAndTakesTheRestLater(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, queue: %s", server.URL(), queue.name))
	batch := runs.Batch("a", "b", "c", "d", "e")
	wantFailed(t, writer.Write(p.Timeout(), batch, 0, 5), "the queue refused the message", 3, 4)
	runs.WantRetry(t, writer.Write(p.Timeout(), batch, 3, 5), "(it is probably full")
	if got := bodies(queue.take(t)); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the queue has %q", got)
	}

	if err := writer.Write(p.Timeout(), batch, 3, 5); err != nil {
		t.Fatal(err)
	}

	if got := bodies(queue.take(t)); !slices.Equal(got, []string{"d", "e"}) {
		t.Errorf("then the queue has %q", got)
	}
}

// Hazard: later messages overtake one that a full queue has refused.
func TestNothingMoreIsSentAfterARefusal(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	full, other := newQueue(t, server, amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"}), newQueue(t, server, nil)
	writer := p.Writer(newSink(t, `url: %q, queue: "${payload:to}"`, server.URL()))

	// A message that is larger than any before it begins a new window.
	large := fmt.Sprintf(`{"to":%q,"filler":%q}`, other.name, strings.Repeat("x", 100_000))
	err := writer.Write(p.Timeout(), runs.Batch(to(other.name), to(full.name), large), 0, 3)
	wantClasses(t, err, map[int]connectors.Class{1: connectors.ClassConnection, 2: connectors.ClassConnection})
	if n := other.waiting(t); n != 1 {
		t.Errorf("%d messages have arrived, want 1", n)
	}
}

// Hazard: one message that no queue takes caused the rest of its batch to be resent with each retry.
func TestOnlyMessagesWithoutAQueueAreTriedAgain(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	exchange := queue.name + "-headers"
	if err := queue.ExchangeDeclare(exchange, "headers", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}

	if err := queue.QueueBind(queue.name, "", exchange, false, amqp091.Table{"kind": "order"}); err != nil {
		t.Fatal(err)
	}

	batch := runs.Batch("a", "b", "c", "d")
	for _, i := range []int{0, 1, 3} {
		batch.PutMeta(i, "kind", []byte("order"))
	}

	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, exchange: %s", server.URL(), exchange))
	err := writer.Write(p.Timeout(), batch, 0, 4)
	wantFailed(t, err, "no queue takes the messages", 2)
	wantClasses(t, err, map[int]connectors.Class{2: connectors.ClassRetryable})
	if got := bodies(queue.take(t)); !slices.Equal(got, []string{"a", "b", "d"}) {
		t.Errorf("the queue has %q", got)
	}
}

//tier:soak
func TestCredentialsThatAreCorrectedOnTheServerNeedNoOtherChange(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	user := fmt.Sprint("mqb", queues.Add(1))
	source := newSource(t, "url: %q, queue: secured, username: %s, password: hunter2", server.URL(), user)
	runs.WantRetry(t, source.Check(t.Context()), "connect to amqp://"+server.Addr, "(check username, password")

	server.Control(t, "eval", `rabbit_auth_backend_internal:add_user(<<"`+user+`">>, <<"hunter2">>, <<"test">>).`)
	runs.WantRetry(t, source.Check(t.Context()), "(check the virtual host")

	server.Control(t, "set_permissions", user, ".*", ".*", ".*")
	if err := source.Check(t.Context()); err != nil {
		t.Error(err)
	}

	runs.WantRetry(t, newSource(t, "url: %q, queue: a", strings.Replace(server.URL(), "%2f", "elsewhere", 1)).Check(t.Context()), "elsewhere", "(check the virtual host")
}

// Hazard: a connection that ends before the confirmation looks like a refusal, although the queue has
// the message.
func TestAMessageWhoseConfirmationIsLostIsWrittenAgainWithItsID(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue, proxy := newQueue(t, server, nil), harness.NewProxy(t, server.Addr)
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, queue: %s", "amqp://"+proxy.Addr+"/%2f", queue.name))

	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("precious"), 0, 1), "connection lost")
	if err := writer.Write(p.Timeout(), runs.Batch("precious"), 0, 1); err != nil {
		t.Fatal(err)
	}

	got := queue.take(t)
	if len(got) != 2 || got[0].MessageId == "" || got[0].MessageId != got[1].MessageId {
		t.Errorf("%d messages", len(got))
	}
}

// Hazard: a connection that ends in the middle of a batch caused the whole batch to be resent.
func TestConfirmedMessagesAreNotWrittenAgainAfterALostConnection(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue, proxy := newQueue(t, server, nil), harness.NewProxy(t, server.Addr)
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, queue: %s", "amqp://"+proxy.Addr+"/%2f", queue.name))

	// A message that is larger than any before it is sent alone, after the others are confirmed.
	large := strings.Repeat("precious", 10_000)
	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
	batch := runs.Batch("a", "b", large, "c")
	wantFailed(t, writer.Write(p.Timeout(), batch, 0, 4), "connection lost", 2, 3)
	if err := writer.Write(p.Timeout(), batch, 2, 4); err != nil {
		t.Fatal(err)
	}

	got := bodies(queue.take(t))
	if i := slices.Index(got, large); i != 2 || !slices.Equal(got[:2], []string{"a", "b"}) || got[len(got)-1] != "c" {
		t.Errorf("%d messages, the large one is number %d", len(got), i)
	}
}

func TestAServerThatFreezesIsNotWaitedForForever(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue, proxy := newQueue(t, server, nil), harness.NewProxy(t, server.Addr)
	p := runs.NewPartition(t)
	reader := p.Open(newSource(t, "url: %q, queue: %s", "amqp://"+proxy.Addr+"/%2f?heartbeat=1", queue.name))
	defer reader.Close()
	proxy.Still(harness.Requests, harness.Replies)
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "connection lost", "timeout")
}

func TestPropertiesAndHeadersSurviveAndOrdersToTheServerDoNot(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	in, out := newQueue(t, server, nil), newQueue(t, server, nil)
	in.publish(t, amqp091.Publishing{Body: []byte("a"), MessageId: "order-1", CorrelationId: "c", ReplyTo: "answers", Headers: amqp091.Table{
		"kind": "order", "count": int32(3), "tags": []any{"x", "y"}, "mqb.src.amqp_exchange": "forged",
	}})
	p := runs.NewPartition(t)
	reader := p.Open(newSource(t, "url: %q, queue: %s, source_metadata: true", server.URL(), in.name))
	defer reader.Close()
	batch, err := reader.Read(p.Timeout())
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{route.MessageIDKey: "order-1", "correlation_id": "c", "reply_to": "answers", "kind": "order", "count": "3",
		"tags": `["x","y"]`, "mqb.src.amqp_exchange": "", "mqb.src.amqp_routing_key": in.name} {
		if got, ok := batch.Meta(0, name); !ok || string(got) != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}

	batch.AddMeta("CC", []byte(out.name)) // The server would close the channel, since it isn't a list.
	writer := p.Writer(newSink(t, "url: %q, queue: %s", server.URL(), out.name))

	if err := writer.Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	got := out.take(t)
	if len(got) != 1 || got[0].MessageId != "order-1" || got[0].CorrelationId != "c" || got[0].ReplyTo != "answers" || len(got[0].Headers) != 3 || got[0].DeliveryMode != amqp091.Persistent {
		t.Errorf("%+v", got)
	}
}

func TestMetadataThatDoNotFitConcernOnlyTheirMessage(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	batch := runs.Batch("a", "b", "c", "d")
	batch.PutMeta(1, strings.Repeat("n", 256), []byte("x"))
	batch.PutMeta(2, "large", make([]byte, 200_000))
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, queue: %s", server.URL(), queue.name))

	err := writer.Write(p.Timeout(), batch, 0, 4)
	rows, ok := err.(*connectors.RowsError)
	if !ok || len(rows.Rows) != 2 || rows.Rows[0].Index != 1 || rows.Rows[1].Index != 2 || connectors.Classify(rows.Rows[0].Err) != connectors.ClassData {
		t.Errorf("%v", err)
	}

	if n := len(queue.take(t)); n != 2 {
		t.Errorf("%d messages, want 2", n)
	}
}

func TestSubscribersGetACopyOfWhatIsPublishedMeanwhile(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil) // for its channel and its name
	source := newSource(t, "url: %q, exchange: %s-copies, subscribe_mode: true", server.URL(), queue.name)
	first, second := runs.NewPartition(t), runs.NewPartition(t)
	readers := []connectors.Reader{first.Open(source), second.Open(source)}
	if err := queue.Publish(queue.name+"-copies", "", true, false, texts("a")[0]); err != nil {
		t.Fatal(err)
	}

	for _, reader := range readers {
		if got, err := first.Read(reader, 1, 1); err != nil || !slices.Equal(got, []string{"a"}) {
			t.Errorf("%q, %v", got, err)
		}

		_ = reader.Close()
	}
}

// Hazard: the client connected to a TLS address without TLS.
func TestAnAddressWithTLSIsEncrypted(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	authority := harness.NewAuthority(t)
	secured := harness.NewTLSProxy(t, server.Addr, authority.Issue(t, "server"))
	for _, address := range []string{"amqps://guest:guest@" + secured, "amqp://guest:guest@" + secured} {
		if err := newSource(t, "url: %q, queue: secured, tls: {ca_file: %s}", address, authority.CA).Check(t.Context()); err != nil {
			t.Errorf("%s: %v", address, err)
		}
	}

	runs.WantRetry(t, newSource(t, "url: %q, queue: a", "amqps://"+secured).Check(t.Context()), "unknown authority")
	runs.WantRetry(t, newSource(t, "url: %q, queue: a, tls: {required: true}", server.URL()).Check(t.Context()), "connect to")
}

// Hazard: a copy reported success with messages missing, because the broker was silent for a second.
func TestADrainOutlastsASlowOutputAndASilentServer(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, nil)
	proxy, p := harness.NewProxy(t, server.Addr), runs.NewPartition(t)
	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(newSource(t, "url: %q, queue: %s, prefetch_count: 5", "amqp://"+proxy.Addr, queue.name))
	defer reader.Close()
	queue.publish(t, texts(slices.Repeat([]string{"a"}, 20)...)...)
	p.DrainSlowly(reader, 20)

	proxy.Still(harness.Replies)
	defer proxy.Heal()
	p.WantNoEnd(reader)
	p.WantNoFinish(reader)
}

// Hazard: with retry and a dlq the run never ends, so nobody created the queue again.
func TestAnOutputCreatesItsDeletedQueueAgain(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	queue := newQueue(t, server, nil)
	writer := p.Writer(newSink(t, "url: %q, queue: %s", server.URL(), queue.name))
	if _, err := queue.QueueDelete(queue.name, false, false, false); err != nil {
		t.Fatal(err)
	}

	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a"), 0, 1), "the queue was deleted")
	if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil || len(queue.take(t)) != 1 {
		t.Errorf("the second attempt: %v", err)
	}
}

// Hazard: the binding ends with its exchange, and the server doesn't tell the consumer.
func TestASubscriberOutlastsItsExchange(t *testing.T) {
	t.Parallel()
	for kind, warning := range map[string]string{"fanout": "", "missing": "the exchange was deleted", "direct": "inequivalent arg 'type'"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			server := harness.RabbitMQ(t)
			queue, p := newQueue(t, server, nil), runs.NewPartition(t)
			reader := p.Open(newSource(t, "url: %q, exchange: %s, subscribe_mode: true", server.URL(), queue.name))
			defer reader.Close()
			err := queue.ExchangeDelete(queue.name, false, false)
			if err == nil && kind != "missing" {
				err = queue.ExchangeDeclare(queue.name, kind, true, false, false, false, nil)
			}

			if err != nil {
				t.Fatal(err)
			}

			harness.Eventually(t, 20*time.Second, func() error {
				if log := p.Log.String(); !strings.Contains(log, warning) {
					return fmt.Errorf("the log has %q", log)
				}

				if kind == "direct" {
					return nil
				}

				// The server closes the channel if the exchange is still missing.
				if err := server.Channel(t).Publish(queue.name, "", false, false, texts("a")[0]); err != nil {
					return err
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := reader.Read(ctx)
				return err
			})
		})
	}
}
