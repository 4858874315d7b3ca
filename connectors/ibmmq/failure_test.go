//go:build servers

package ibmmq_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// Hazard: a configuration for IBM's client names a port that speaks another protocol.
func TestAPortWithoutAnAMQPChannelSaysSo(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			_ = conn.Close()
		}
	}()

	source := runs.Source(t, fmt.Sprintf("ibmmq: {url: %q, queue: A}", listener.Addr()))
	runs.WantRetry(t, source.Check(t.Context()), "connect to "+listener.Addr().String()+": login failed", "that the port is that of an AMQP channel)")
}

func TestAMissingQueueIsNamedAndUsedOnceItExists(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	source, sink, p := runs.Source(t, queue.keys()), runs.Sink(t, queue.keys()), runs.NewPartition(t)
	reader, writer := p.Open(source), p.Writer(sink)
	queue.server.Manage(t, "destroyQueue", queue.name, true, true)

	for range 2 {
		_, err := p.Read(reader, 1, 0)
		runs.WantRetry(t, err, "route orders: ibmmq: read queue "+queue.name)
	}

	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a"), 0, 1), "route orders: ibmmq: write to queue "+queue.name, "does not exist")
	runs.WantRetry(t, source.Check(t.Context()), "read queue "+queue.name, "(define it on the queue manager")
	runs.WantRetry(t, sink.Check(t.Context()), "write to queue "+queue.name, "(define it on the queue manager")

	_ = reader.Close()
	queue.create()
	reader = p.Open(source)
	defer reader.Close()
	if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil {
		t.Fatal(err)
	}

	if _, err := p.Read(reader, 1, 1); err != nil {
		t.Fatal(err)
	}
}

func TestAFullQueueSaysSoAndTakesTheRestLater(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	queue.server.Manage(t, "addAddressSettings", queue.name, `{"maxSizeMessages":1,"addressFullMessagePolicy":"FAIL"}`)
	p := runs.NewPartition(t)
	writer := p.Writer(runs.Sink(t, queue.keys()))
	if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil {
		t.Fatal(err)
	}

	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("b", "c"), 0, 2), "write to queue "+queue.name, "(the queue or the disk is probably full")
	queue.takeAll()
	harness.Eventually(t, 20*time.Second, func() error { return writer.Write(p.Timeout(), runs.Batch("b"), 0, 1) })
}

// Hazard: the queue has a message whose confirmation got lost.
func TestAMessageWhoseConfirmationIsLostIsWrittenAgainWithItsID(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	proxy, p := harness.NewProxy(t, queue.server.Addr), runs.NewPartition(t)
	writer := p.Writer(runs.Sink(t, queue.keysAt(proxy.Addr)))

	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("precious"), 0, 1), "connection lost")
	if err := writer.Write(p.Timeout(), runs.Batch("precious"), 0, 1); err != nil {
		t.Fatal(err)
	}

	got := queue.takeAll()
	if len(got) != 2 || got[0].Properties.MessageID == nil || got[0].Properties.MessageID != got[1].Properties.MessageID {
		t.Errorf("%d messages", len(got))
	}
}

func TestAServerThatFreezesIsNotWaitedForForever(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	proxy, p := harness.NewProxy(t, queue.server.Addr), runs.NewPartition(t)
	reader, writer := p.Open(runs.Source(t, queue.keysAt(proxy.Addr))), p.Writer(runs.Sink(t, queue.keysAt(proxy.Addr)))
	defer reader.Close()
	proxy.Still(harness.Requests, harness.Replies)
	runs.WantRetry(t, writer.Write(t.Context(), runs.Batch("a"), 0, 1), "write to queue "+queue.name+": no answer after")

	_, err := reader.Read(t.Context())
	runs.WantRetry(t, err, "connection lost", "timeout")
}

func TestTheFirstAddressThatAnswersIsUsed(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	nobody := fmt.Sprintf("127.0.0.1(%d)", harness.FreePort(t))
	if err := runs.Source(t, queue.keysAt(nobody+", "+queue.server.Addr)).Check(t.Context()); err != nil {
		t.Error(err)
	}

	runs.WantRetry(t, runs.Source(t, queue.keysAt(nobody)).Check(t.Context()), "connect to "+nobody, "connection refused")
}

func TestPropertiesMetadataAndPayloadsSurvive(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	p := runs.NewPartition(t)
	want := map[string]string{
		route.MessageIDKey: "order-1", "correlation_id": "c", "reply_to": "ANSWERS",
		"kind": "order", "Content-Type": "text/plain", "a.b": "1", "and": "2", "JMSType": "3", "": "no name",
	}
	batch := runs.Batch("ä", "\x00\xff", "")
	for name, value := range want {
		batch.PutMeta(0, name, []byte(value))
	}

	batch.PutMeta(0, route.SourcePrefix+"kafka_topic", []byte("an earlier hop"))
	if err := p.Writer(runs.Sink(t, queue.keys())).Write(p.Timeout(), batch, 0, 3); err != nil {
		t.Fatal(err)
	}

	reader := p.Open(runs.Source(t, queue.keys()))
	defer reader.Close()
	for m := 0; m < batch.Len(); {
		got, err := reader.Read(p.Timeout())
		if err != nil {
			t.Fatal(err)
		}

		if m == 0 {
			wantMetadata(t, got, want)
		}

		for i := range got.Len() {
			if !bytes.Equal(got.Payload(i), batch.Payload(m)) {
				t.Errorf("%q, want %q", got.Payload(i), batch.Payload(m))
			}

			m++
		}
	}
}

// wantMetadata compares the metadata of the first message.
func wantMetadata(t *testing.T, got *message.Batch, want map[string]string) {
	t.Helper()
	if got.MetaLen(0) != len(want) {
		t.Errorf("%d metadata, want %d", got.MetaLen(0), len(want))
	}

	for name, value := range want {
		if text, ok := got.Meta(0, name); !ok || string(text) != value {
			t.Errorf("%q is %q, want %q", name, text, value)
		}
	}
}

// The names are what IBM MQ would refuse, but Artemis accepts.
func TestOnlyNamesThatIBMMQAcceptsBecomeProperties(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	batch := runs.Batch("a")
	for _, name := range []string{"kind", "Content-Type", "and", "JMSType"} {
		batch.PutMeta(0, name, []byte("x"))
	}

	batch.PutMeta(0, "correlation_id", []byte("\xff")) // left out, since it isn't text
	p := runs.NewPartition(t)
	if err := p.Writer(runs.Sink(t, queue.keys())).Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	got := queue.takeAll()
	if len(got) != 1 || len(got[0].ApplicationProperties) != 2 || got[0].ApplicationProperties["kind"] != "x" || *got[0].Properties.To != queue.name {
		t.Errorf("%+v", got)
	}
}

func TestMessagesOfOtherClientsBecomeText(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	queue.send(
		&amqp.Message{Data: [][]byte{[]byte("a"), []byte("b")}, Properties: &amqp.MessageProperties{MessageID: []byte{0xff, 1}}},
		&amqp.Message{Value: map[string]any{"n": int32(1)}, ApplicationProperties: map[string]any{"count": int64(3)}},
		&amqp.Message{Sequence: [][]any{{"x", int32(1)}}},
	)
	p := runs.NewPartition(t)
	reader := p.Open(runs.Source(t, queue.keys()))
	defer reader.Close()
	var got []string
	for len(got) < 3 {
		batch, err := reader.Read(p.Timeout())
		if err != nil {
			t.Fatal(err)
		}

		for i := range batch.Len() {
			id, _ := batch.Meta(i, route.MessageIDKey)
			count, _ := batch.Meta(i, "count")
			got = append(got, fmt.Sprintf("%s %s %s", batch.Payload(i), id, count))
		}

		batch.Release()
	}

	if want := []string{"ab ff01 ", `{"n":1}  3`, `["x",1]  `}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestSubscribersOfATopicGetWhatIsPublishedMeanwhile(t *testing.T) {
	t.Parallel()
	server := harness.Artemis(t)
	topic := fmt.Sprint("events", queues.Add(1))
	server.Manage(t, "createAddress", topic, "MULTICAST")
	keys := fmt.Sprintf("ibmmq: {url: %q, topic: %s}", server.Addr, topic)
	source, first, second := runs.Source(t, keys), runs.NewPartition(t), runs.NewPartition(t)
	readers := []connectors.Reader{first.Open(source), second.Open(source)}
	if err := first.Write(runs.Sink(t, keys), "a"); err != nil {
		t.Fatal(err)
	}

	for _, reader := range readers {
		if got, err := first.Read(reader, 1, 1); err != nil || strings.Join(got, "") != "a" {
			t.Errorf("%q, %v", got, err)
		}

		_ = reader.Close()
	}
}

// Hazard: the client connected to a TLS address without TLS.
func TestAnAddressWithTLSIsEncrypted(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	authority := harness.NewAuthority(t)
	secured := harness.NewTLSProxy(t, queue.server.Addr, authority.Issue(t, "server"))
	for _, keys := range []string{"amqps://%s, tls: {ca_file: %s}", "%s, tls: {ca_file: %s}"} {
		if err := runs.Source(t, fmt.Sprintf("ibmmq: {queue: "+queue.name+", url: "+keys+"}", secured, authority.CA)).Check(t.Context()); err != nil {
			t.Errorf("%s: %v", keys, err)
		}
	}

	for _, keys := range []string{"amqps://%s", "%s, tls: {required: true}", "%s, tls: {cipher_spec: ANY_TLS12}"} {
		source := runs.Source(t, fmt.Sprintf("ibmmq: {queue: "+queue.name+", url: "+keys+"}", secured))
		runs.WantRetry(t, source.Check(t.Context()), "connect to "+secured, "unknown authority")
	}
}

// Hazard: a copy reported success with messages missing, because the broker was silent for a second.
func TestADrainOutlastsASlowOutputAndASilentServer(t *testing.T) {
	t.Parallel()
	server := harness.Artemis(t)
	queue := newQueue(t, server)
	proxy, p := harness.NewProxy(t, server.Addr), runs.NewPartition(t)
	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(runs.Source(t, strings.Replace(queue.keysAt(proxy.Addr), "}", ", internal_buffer_size: 5}", 1)))
	defer reader.Close()
	queue.send(texts(slices.Repeat([]string{"a"}, 20)...)...)
	p.DrainSlowly(reader, 20)

	proxy.Still(harness.Replies)
	defer proxy.Heal()
	p.WantNoEnd(reader)
	p.WantNoFinish(reader)
}
