//go:build servers

package nats_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func workQueue(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy }

func TestQueueSource(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sourcetest.Subject {
			stream := newStream(t, server, workQueue)
			return &sourcetest.Subject{
				Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open: func(t *testing.T) connectors.Source {
					return newSource(t, "url: %s, stream: %s, consumer: c", server.URL(), stream.config.Name)
				},
				Append:     func(t *testing.T, from, n int) { stream.publish(t, "a", from, n) },
				Payload:    payload,
				Redelivers: true,
				AppendBad: func(t *testing.T) {
					if _, err := stream.js.Publish(t.Context(), stream.subject("a"), make([]byte, 2000)); err != nil {
						t.Fatal(err)
					}
				},
			}
		},
	})
}

func TestNothingOfAQueueIsLostInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	conn := server.Client(t)
	in := newStream(t, server, workQueue)
	if _, err := in.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second, MaxAckPending: -1}); err != nil {
		t.Fatal(err)
	}

	out := newStream(t, server)
	next := uint64(1)
	setup := storm.Storm{
		Input:    fmt.Sprintf("nats: {url: %q, stream: %s, consumer: c, prefetch_count: 50}", server.URL(), in.config.Name),
		Output:   fmt.Sprintf("nats: {url: %q, stream: %s, subject: %s}", server.URL(), out.config.Name, out.subject("a")),
		Messages: 4000,
		Publish: func(payloads []string) {
			js := jetStream(t, conn)
			for _, payload := range payloads {
				if _, err := js.Publish(t.Context(), in.subject("a"), []byte(payload)); err != nil {
					t.Fatal(err)
				}
			}
		},
		Collect: func() (payloads []string) {
			stream, err := jetStream(t, conn).Stream(t.Context(), out.config.Name)
			if err != nil {
				t.Fatal(err)
			}

			for ; next <= stream.CachedInfo().State.LastSeq; next++ {
				msg, err := stream.GetMsg(t.Context(), next)
				if err != nil {
					t.Fatal(err)
				}

				payloads = append(payloads, string(msg.Data))
			}

			return payloads
		},
		Restart: func() {
			server.Process().Kill()
			server.Restart(t)
			conn = server.Client(t)
		},
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)
}

func jetStream(t *testing.T, conn *natsgo.Conn) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}

	return js
}

// nextRun claims the partition again, as a node does.
func nextRun(p *runs.Partition, source connectors.Source) connectors.Reader {
	p.Helper()
	var err error
	if p.Claim.Record.Source, err = source.Identify(p.Timeout(), p.Claim.Partition, p.Claim.Record.Source); err != nil {
		p.Fatal(err)
	}

	return p.Open(source)
}

// wantPayloads reads the payloads [from, from+n), and settles none.
func wantPayloads(p *runs.Partition, reader connectors.Reader, from, n int) {
	p.Helper()
	if got, err := p.Read(reader, n, 0); err != nil || len(got) != n || got[0] != string(payload(from)) {
		p.Fatalf("got %.8q, %v; want %d from %d", got, err, n, from)
	}
}

func (s *testStream) deleteConsumer(t *testing.T) {
	t.Helper()
	if err := s.DeleteConsumer(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
}

// Hazard: a new consumer skips the unacknowledged messages of the deleted one, or hides their loss.
func TestADeletedConsumerIsCreatedAgain(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for _, c := range []struct {
		retention jetstream.RetentionPolicy
		policy    string
		required  route.Guarantee
		first     int // of the first consumer
	}{
		{jetstream.WorkQueuePolicy, "all", route.ExactlyOnce, 0},
		{jetstream.LimitsPolicy, "new", route.AtLeastOnce, 1},
		{jetstream.InterestPolicy, "all", "", 1},
	} {
		t.Run(c.retention.String(), func(t *testing.T) {
			t.Parallel()
			stream, p := newStream(t, server, func(s *jetstream.StreamConfig) { s.Retention = c.retention }), runs.NewPartition(t)
			source := newSource(t, "url: %s, stream: %s, consumer: c, deliver_policy: %s", server.URL(), stream.config.Name, c.policy)
			p.Claim.Spec.RequiredDelivery = c.required
			stream.publish(t, "a", 0, 1)
			reader := nextRun(p, source)
			stream.publish(t, "a", 1, 2)
			wantPayloads(p, reader, c.first, 3-c.first)
			_ = nextRun(p, source).Close() // It begins while the messages are unacknowledged.

			stream.deleteConsumer(t)
			_, err := p.Read(reader, 1, 0)
			runs.WantRetry(t, err, "consumer is gone")
			_ = reader.Close()
			stream.publish(t, "a", 3, 1)

			first, isLost := c.first, c.retention == jetstream.InterestPolicy
			if isLost {
				first = 4
				if err := stream.Purge(t.Context()); err != nil { // The server would do it in the background.
					t.Fatal(err)
				}
			}

			reader = nextRun(p, source)
			defer reader.Close()
			stream.publish(t, "a", 4, 1)
			wantPayloads(p, reader, first, 5-first)
			if log := p.Log.String(); !strings.Contains(log, "created again") || strings.Contains(log, "loss=true") != isLost {
				t.Errorf("the log has %q", log)
			}
		})
	}
}

func TestADeletedStreamIsWrittenAndConsumedAgain(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 1)
	source := newSource(t, "url: %s, stream: %s, consumer: c, deliver_policy: new", server.URL(), stream.config.Name)
	sink := newSink(t, "url: %s, subject: %s, stream_max_bytes: 1MB", server.URL(), stream.subject("a"))
	_ = nextRun(p, source).Close()
	writer := p.Writer(sink)
	if err := stream.js.DeleteStream(t.Context(), stream.config.Name); err != nil {
		t.Fatal(err)
	}

	runs.WantRetry(t, source.Check(p.Timeout()), "(create the stream")
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a"), 0, 1), "(check that the stream still exists")
	if err := p.Write(sink, string(payload(1)), string(payload(2))); err != nil {
		t.Fatal(err)
	}

	reader := nextRun(p, source)
	defer reader.Close()
	wantPayloads(p, reader, 1, 2)
	if log := p.Log.String(); !strings.Contains(log, "loss=true") {
		t.Errorf("the log has %q", log)
	}
}

// Hazard: a new consumer takes the subjects of others, or repeats what the output has forgotten.
func TestADeletedConsumerIsNotReplacedIfThatCouldDoHarm(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for filter, says := range map[string]string{"*": "required_delivery", "b": "other subjects"} {
		stream, r := newStream(t, server), newRun(t, message.Position{})
		r.claim.Spec.RequiredDelivery = route.ExactlyOnce
		source := newSource(t, "url: %s, subject: %s, consumer: c", server.URL(), stream.subject("*"))
		for range 2 {
			if _, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", FilterSubject: stream.subject(filter)}); err != nil {
				t.Fatal(err)
			}

			if _, err := r.open(source); err != nil {
				t.Fatal(err)
			}

			stream.deleteConsumer(t)
			if _, err := r.open(source); err == nil || !strings.Contains(err.Error(), says) {
				t.Fatalf("%v does not say %q", err, says)
			}
		}
	}
}

// Hazard: a slow output holds messages longer than the server waits for an acknowledgement. It
// delivers them to another consumer, and they are written twice.
func TestMessagesOfASlowRunAreNotDeliveredAgain(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, workQueue)
	if _, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second}); err != nil {
		t.Fatal(err)
	}

	stream.publish(t, "a", 0, 10)
	slow := newRun(t, message.Position{})
	reader, err := slow.open(newSource(t, "url: %s, stream: %s, consumer: c", server.URL(), stream.config.Name))
	if err != nil {
		t.Fatal(err)
	}

	if _, err := slow.read(reader, 10); err != nil {
		t.Fatal(err)
	}

	consumer, err := stream.Consumer(t.Context(), "c")
	if err != nil {
		t.Fatal(err)
	}

	messages, err := consumer.Fetch(10, jetstream.FetchMaxWait(4*time.Second))
	if err != nil {
		t.Fatal(err)
	}

	for msg := range messages.Messages() {
		t.Errorf("another consumer got %s", msg.Data())
	}
}

// openQueue starts a run that reads the stream through the consumer c.
func openQueue(t *testing.T, p *runs.Partition, address string, stream *testStream, prefetch int) connectors.Reader {
	t.Helper()
	source := newSource(t, "url: %q, stream: %s, consumer: c, prefetch_count: %d", address, stream.config.Name, prefetch)
	return nextRun(p, source)
}

// Hazard: a copy reported success with messages missing, because the broker was silent for a second.
func TestADrainOutlastsASlowOutputAndASilentServer(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, workQueue)
	proxy, p := harness.NewProxy(t, server.Addr), runs.NewPartition(t)
	p.Claim.Spec.ExitOnEmpty = true
	reader := openQueue(t, p, proxy.Addr, stream, 5)
	defer reader.Close()
	stream.publish(t, "a", 0, 20)
	p.DrainSlowly(reader, 20)

	proxy.Still(harness.Replies)
	defer proxy.Heal()
	p.WantNoEnd(reader)
}

// Hazard: a copy that was killed and started again ended before its old messages came back.
func TestADrainWaitsForTheMessagesOfADeadConsumer(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, workQueue)
	stream.publish(t, "a", 0, 1)
	dead, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 3 * time.Second})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := dead.Next(); err != nil {
		t.Fatal(err)
	}

	p.Claim.Spec.ExitOnEmpty = true
	reader := openQueue(t, p, server.Addr, stream, 5)
	defer reader.Close()
	if _, err := p.Read(reader, 1, 1); err != nil {
		t.Error(err)
	}
}

// Hazard: a new stream counts from 1 again, and the inbox of a database took its messages for repeats.
func TestAStreamThatIsCreatedAgainHasOtherIDs(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, workQueue)
	firstID := func() string {
		p := runs.NewPartition(t)
		stream.publish(t, "a", 0, 1)
		reader := openQueue(t, p, server.Addr, stream, 1)
		defer reader.Close()
		batch, err := reader.Read(p.Timeout())
		if err != nil {
			t.Fatal(err)
		}

		id, _ := batch.Meta(0, route.MessageIDKey)
		return string(id)
	}

	before := firstID()
	if err := stream.js.DeleteStream(t.Context(), stream.config.Name); err != nil {
		t.Fatal(err)
	}

	stream.create(t)
	if firstID() == before {
		t.Errorf("two messages have the id %s", before)
	}
}

// Hazard: a run with a full window requests nothing, so it tried to acknowledge forever.
func TestAConsumerThatIsDeletedUnderAFullWindowEndsTheRun(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, workQueue)
	stream.publish(t, "a", 0, 1)
	reader := openQueue(t, p, server.Addr, stream, 1)
	defer reader.Close()
	batch, err := reader.Read(p.Timeout())
	if err != nil {
		t.Fatal(err)
	}

	if err := stream.DeleteConsumer(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}

	runs.WantRetry(t, reader.Settle(p.Timeout(), batch.End), "consumer is gone")
	_, err = p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "consumer is gone")
}

// Hazard: prefetch_count messages of a megabyte each waited in memory for a slow output.
func TestTheMessagesThatWaitForTheOutputAreLimitedInBytes(t *testing.T) {
	t.Parallel()
	const messages = 40
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, workQueue)
	for range messages {
		if _, err := stream.js.Publish(p.Timeout(), stream.subject("a"), make([]byte, 1_000_000)); err != nil {
			t.Fatal(err)
		}
	}

	p.Claim.Spec.ExitOnEmpty = true
	reader := openQueue(t, p, server.Addr, stream, 10_000)
	defer reader.Close()
	p.DrainSlowly(reader, messages)
}

func TestAConsumerOfAnotherSubjectIsRefused(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	if _, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", FilterSubject: stream.subject("a.*")}); err != nil {
		t.Fatal(err)
	}

	for subject, fits := range map[string]bool{"a.*": true, ">": true, "*.*": true, "b.*": false, "a.x": false, "*": false, "a.*.>": false} {
		source := newSource(t, "url: %s, subject: %q, consumer: c", server.URL(), stream.subject(subject))
		if _, err := source.Identify(t.Context(), connectors.Partition{}, ""); !fits {
			runs.WantRetry(t, err, "another subject", "use another name")
		} else if err != nil {
			t.Errorf("%s: %v", subject, err)
		}
	}
}

func TestAFullStreamThatDeletesOldMessagesIsReported(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"stream_max_messages: 2", "stream_max_bytes: 1400"} {
		p := runs.NewPartition(t)
		writer := p.Writer(newSink(t, "url: %s, subject: s%d.a, %s", harness.NATS(t).URL(), streams.Add(1), limit))
		for i, want := range []int{0, 0, 1, 1} {
			err := writer.Write(p.Timeout(), runs.Batch(string(payload(i))), 0, 1)
			if log := p.Log.String(); err != nil || strings.Count(log, "loss=true") != want {
				t.Fatalf("%s, message %d: %v, and the log has %q", limit, i, err, log)
			}
		}
	}
}

// Hazard: the stream knows the id from the message's first subject, and drops it on the second one.
func TestAStreamDropsOnlyTheRepeatsOfTheSameOutput(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream, p := newStream(t, server), runs.NewPartition(t)
	sink := newSink(t, "url: %s, subject: %s, deduplicate: true", server.URL(), stream.subject("a"))
	for i, output := range []struct{ route, leg string }{{"r", "out"}, {"r", "dlq"}, {"r", "archive"}, {"next", "out"}} {
		for delivery := range int64(2) {
			p.Claim.RouteUID, p.Claim.Leg, p.Claim.Partition.ID = output.route, output.leg, fmt.Sprint(delivery)
			batch := runs.Batch("x")
			batch.Msg(0).Ordinal = delivery
			batch.AddText(route.MessageIDKey, "same")
			batch.AddText(route.IDKey, "same")
			if err := p.Writer(sink).Write(p.Timeout(), batch, 0, 1); err != nil || len(stream.payloads(t)) != i+1 {
				t.Fatalf("%v, delivery %d: %d messages, %v", output, delivery, len(stream.payloads(t)), err)
			}
		}
	}
}

func TestMetadataThatAStreamCannotHoldConcernsOnlyItsMessage(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream, p := newStream(t, server), runs.NewPartition(t)
	batch := runs.Batch("", "b", "c")
	batch.PutMeta(0, "Status", []byte("404"))
	batch.PutMeta(1, "large", bytes.Repeat([]byte("x"), 1<<17))

	err := p.Writer(newSink(t, "url: %s, subject: %s", server.URL(), stream.subject("a"))).Write(p.Timeout(), batch, 0, 3)
	refused, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || len(refused.Rows) != 2 || len(stream.payloads(t)) != 1 {
		t.Fatal(err)
	}

	for _, row := range refused.Rows {
		if connectors.Classify(row.Err) != connectors.ClassData {
			t.Errorf("the route would retry: %v", row.Err)
		}
	}
}

// Hazard: a message that looks like a signal of the server is skipped, or blocks all later ones.
func TestEmptyMessagesWithAStatusAreRead(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	statuses := []string{"shipped", "100", "404", "409", "503"}
	for _, status := range statuses {
		if _, err := stream.js.PublishMsg(t.Context(), &natsgo.Msg{Subject: stream.subject("a"), Header: natsgo.Header{"Status": {status}}}); err != nil {
			t.Fatal(err)
		}
	}

	for _, consumer := range []string{"", "c"} {
		p := runs.NewPartition(t)
		reader := nextRun(p, newSource(t, "url: %s, stream: %s, consumer: %q", server.URL(), stream.config.Name, consumer))
		if got, err := p.Read(reader, len(statuses), 0); err != nil || len(got) != len(statuses) {
			t.Errorf("consumer %q: got %q, %v", consumer, got, err)
		}

		_ = reader.Close()
	}
}

func TestTheDeliverPolicyChoosesTheFirstMessage(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for _, c := range []struct {
		subject, keys string
		isRewound     bool
		want          []int
	}{
		{">", "deliver_policy: last", false, []int{3, 4}},
		{"*.a", "deliver_policy: last", false, []int{1}},
		{"x.c", "deliver_policy: last", false, []int{4}},
		{">", "deliver_policy: last", true, []int{0, 1, 2, 3, 4}},
		{">", "deliver_policy: new", true, []int{0, 1, 2, 3, 4}},
		{">", "deliver_policy: last, consumer: c", false, []int{3, 4}},
		{">", "deliver_policy: last_per_subject, consumer: c", false, []int{1, 3, 4}},
	} {
		stream, p := newStream(t, server), runs.NewPartition(t)
		stream.publish(t, "x.a", 0, 2)
		stream.publish(t, "x.b", 2, 2)
		p.Claim.Rewound = c.isRewound
		reader := nextRun(p, newSource(t, "url: %s, subject: %q, %s", server.URL(), stream.subject(c.subject), c.keys))
		stream.publish(t, "x.c", 4, 1)

		got, err := p.Read(reader, len(c.want), 0)
		if err != nil || !slices.EqualFunc(got, c.want, func(text string, n int) bool { return text == string(payload(n)) }) {
			t.Errorf("%+v: got %.8q, %v", c, got, err)
		}

		_ = reader.Close()
	}
}
