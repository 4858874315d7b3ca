//go:build servers

package mqtt_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

//tier:soak v3
func TestNothingIsLostInAStorm(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"v5", "v3"} {
		t.Run(protocol, func(t *testing.T) { runStorms(t, protocol) })
	}
}

func runStorms(t *testing.T, protocol string) {
	broker := harness.StartMosquitto(t)
	in, out := broker.Client(t, "", "in/a"), broker.Client(t, "reader", "out")
	var before []string // what the reader got before the broker stopped
	setup := storm.Storm{
		Input:    fmt.Sprintf("mqtt: {url: %q, topic: in/#, protocol: %s}", broker.URL(), protocol),
		Output:   fmt.Sprintf("mqtt: {url: %q, topic: out, protocol: %s}", broker.URL(), protocol),
		Messages: 4000,
		Publish:  func(payloads []string) { in.Send(t, texts(payloads...)...) },
		Collect: func() []string {
			got := append(before, payloadsOf(out.Take(t))...)
			before = nil
			return got
		},
		Restart: func() {
			broker.Process().Stop() // A kill would lose messages: Mosquitto acknowledges them before it saves them.
			before = payloadsOf(out.Rest())
			broker.Restart(t)
			in, out = broker.Client(t, "", "in/a"), broker.Client(t, "reader", "out")
		},
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)
}

// Hazard: the process leaks state for each subscriber. This test runs alone, since it counts goroutines.
func TestEndedRunsLeaveNothingBehind(t *testing.T) {
	broker, topic := harness.Mosquitto(t), newTopic()
	source, sink := newSource(t, "url: %q, topic: %s", broker.URL(), topic), newSink(t, "url: %q, topic: %s, protocol: v3", broker.URL(), topic)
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
		if now := runtime.NumGoroutine(); now > before {
			return fmt.Errorf("%d goroutines, %d before", now, before)
		}

		return nil
	})
}

// Hazard: the first greeting of the broker was taken for a lost session, and everything on the way was
// sent again.
func TestTheFirstBatchIsSentOnce(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	reader := broker.Client(t, "reader-"+topic, topic)
	source := newSource(t, "url: %q, topic: %s", broker.URL(), topic)
	p := runs.NewPartition(t)
	input := p.Open(source)
	if err := p.Write(newSink(t, "url: %q, topic: %s", broker.URL(), topic), "a", "b", "c"); err != nil {
		t.Fatal(err)
	}

	if got := payloadsOf(reader.Take(t)); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the broker got %q", got)
	}

	// The marker of the reader is the fourth message.
	if got, err := p.Read(input, 4, 4); err != nil || !slices.Equal(got[:3], []string{"a", "b", "c"}) || len(got) != 4 {
		t.Errorf("the input got %q, %v", got, err)
	}

	_ = input.Close()
	input = p.Open(source)
	defer input.Close()
	reader.Send(t, texts("d")...)
	if got, err := p.Read(input, 1, 1); err != nil || !slices.Equal(got, []string{"d"}) {
		t.Errorf("the next run got %q, %v", got, err)
	}
}

// Hazard: mqtts:// chose another port, but no encryption.
func TestAnAddressWithTLSIsEncrypted(t *testing.T) {
	t.Parallel()
	broker, authority := harness.Mosquitto(t), harness.NewAuthority(t)
	secured := harness.NewTLSProxy(t, broker.Addr, authority.Issue(t, "server"))
	for _, keys := range []string{"url: %q, topic: a, tls: {ca_file: %s}", "url: %q, topic: a, protocol: v3, tls: {ca_file: %s}"} {
		for _, scheme := range []string{"mqtts://", "mqtt://"} {
			if err := newSource(t, keys, scheme+secured, authority.CA).Check(t.Context()); err != nil {
				t.Errorf("%s: %v", scheme, err)
			}
		}
	}

	runs.WantRetry(t, newSource(t, "url: %q, topic: a", "mqtts://"+secured).Check(t.Context()), "unknown authority")
	runs.WantRetry(t, newSource(t, "url: %q, topic: a", "mqtts://"+broker.Addr).Check(t.Context()), "connect to mqtts://")
}

func TestCredentialsThatAreCorrectedOnTheBrokerNeedNoOtherChange(t *testing.T) {
	t.Parallel()
	harness.Mosquitto(t) // installs it
	passwords := filepath.Join(t.TempDir(), "passwords")
	setPassword := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("mosquitto_passwd", append([]string{"-b"}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	setPassword("-c", passwords, "mqb", "other")
	broker := harness.StartMosquitto(t, "allow_anonymous false", "password_file "+passwords)
	for _, version := range []string{"v5", "v3"} {
		source := newSource(t, "url: %q, topic: a, username: mqb, password: hunter2, protocol: %s", broker.URL(), version)
		runs.WantRetry(t, source.Check(t.Context()), "the broker refused: not authorized", "(check username, password")
	}

	setPassword(passwords, "mqb", "hunter2")
	broker.Process().Signal(syscall.SIGHUP)
	source := newSource(t, "url: %q, topic: a", strings.Replace(broker.URL(), "//", "//mqb:hunter2@", 1))
	harness.Eventually(t, 10*time.Second, func() error { return source.Check(t.Context()) })
}

func TestABrokerThatStopsIsNamedAndItsMessagesComeLater(t *testing.T) {
	t.Parallel()
	broker, topic := harness.StartMosquitto(t), newTopic()
	source, sink := newSource(t, "url: %q, topic: %s", broker.URL(), topic), newSink(t, "url: %q, topic: %s", broker.URL(), topic)
	p := runs.NewPartition(t)
	reader := p.Open(source)
	writer := p.Writer(sink)

	if err := writer.Write(p.Timeout(), runs.Batch("a", "b"), 0, 2); err != nil {
		t.Fatal(err)
	}

	if _, err := p.Read(reader, 2, 1); err != nil {
		t.Fatal(err)
	}

	// Settle only sends the acknowledgement. Mosquitto has one thread, so it reads the
	// acknowledgement before it answers a later connection.
	if err := sink.Check(p.Timeout()); err != nil {
		t.Fatal(err)
	}

	broker.Process().Stop()
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "route orders: mqtt: read "+topic+": connection lost")
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("c"), 0, 1), "connection lost")
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("c"), 0, 1), "connect to "+broker.URL())
	_ = reader.Close()

	broker.Restart(t)
	if err := writer.Write(p.Timeout(), runs.Batch("c"), 0, 1); err != nil {
		t.Fatal(err)
	}

	reader = p.Open(source)
	defer reader.Close()
	if got, err := p.Read(reader, 2, 2); err != nil || !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// wantFailed fails unless the write failed for these messages only.
func wantFailed(t *testing.T, err error, indexes ...int) (rows []connectors.RowError) {
	t.Helper()
	failed, ok := err.(*connectors.RowsError)
	if !ok {
		t.Fatalf("%v", err)
	}

	var got []int
	for _, row := range failed.Rows {
		got = append(got, row.Index)
	}

	if !slices.Equal(got, indexes) {
		t.Errorf("messages %v failed, want %v", got, indexes)
	}

	return failed.Rows
}

// Hazard: a connection that ends in the middle of a batch caused the whole batch to be resent.
func TestAcknowledgedMessagesAreNotPublishedAgainAfterALostConnection(t *testing.T) {
	t.Parallel()
	broker, topic := harness.StartMosquitto(t, "allow_anonymous true", "max_inflight_messages 1"), newTopic()
	reader, proxy := broker.Client(t, "reader-"+topic, topic), harness.NewProxy(t, broker.Addr)
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, topic: %s", "mqtt://"+proxy.Addr, topic))

	// The broker takes one message at a time.
	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
	batch := runs.Batch("a", "b", "precious", "c", "d")
	for _, row := range wantFailed(t, writer.Write(p.Timeout(), batch, 0, 5), 2, 3, 4) {
		runs.WantRetry(t, row.Err, "connection lost")
	}

	if err := writer.Write(p.Timeout(), batch, 2, 5); err != nil {
		t.Fatal(err)
	}

	got := payloadsOf(reader.Take(t))
	if len(got) < 5 || !slices.Equal(got[:3], []string{"a", "b", "precious"}) || !slices.Equal(got[len(got)-3:], []string{"precious", "c", "d"}) {
		t.Errorf("the broker got %q", got)
	}
}

func TestAMessageThatIsTooLargeConcernsNoOther(t *testing.T) {
	t.Parallel()
	broker, topic := harness.StartMosquitto(t, "allow_anonymous true", "max_packet_size 1000"), newTopic()
	reader := broker.Client(t, "reader-"+topic, topic)
	for _, qos := range []int{1, 2} {
		writer := runs.NewPartition(t).Writer(newSink(t, "url: %q, topic: %s, qos: %d", broker.URL(), topic, qos))
		err := writer.Write(t.Context(), runs.Batch("a", strings.Repeat("x", 2000), "b"), 0, 3)
		if row := wantFailed(t, err, 1)[0]; connectors.Classify(row.Err) != connectors.ClassData {
			t.Errorf("QoS %d: %v", qos, row.Err)
		}
	}

	if got := payloadsOf(reader.Take(t)); !slices.Equal(got, []string{"a", "b", "a", "b"}) {
		t.Errorf("the broker got %q", got)
	}
}

func TestABrokerThatFreezesIsNotWaitedForForever(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	proxy := harness.NewProxy(t, broker.Addr)
	p := runs.NewPartition(t)
	reader := p.Open(newSource(t, "url: %q, topic: %s, keep_alive_seconds: 1", "mqtt://"+proxy.Addr, topic))
	defer reader.Close()
	proxy.Still(harness.Requests, harness.Replies)
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "connection lost", "timed out")
}

func TestABrokerThatForgotTheSessionIsReported(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	source := newSource(t, "url: %q, topic: %s, client_id: %s, session_expiry_interval: 1000", broker.URL(), topic, topic)
	p := runs.NewPartition(t)
	_ = p.Open(source).Close()
	_ = p.Open(source).Close()
	if strings.Contains(p.Log.String(), "no session") {
		t.Errorf("the session was there: %s", p.Log.String())
	}

	_ = runs.NewPartition(t).Open(newSource(t, "url: %q, topic: %s, client_id: %s, clean_session: true", broker.URL(), topic, topic)).Close()
	_ = p.Open(source).Close()
	if !strings.Contains(p.Log.String(), "no session of an earlier run") {
		t.Errorf("nothing was said: %s", p.Log.String())
	}
}

// A previous owner that froze must not keep the session.
func TestTheNextOwnerEndsTheConnectionOfThePreviousOne(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	source := newSource(t, "url: %q, topic: %s, client_id: %s", broker.URL(), topic, topic)
	p := runs.NewPartition(t)
	reader := p.Open(source)
	defer reader.Close()
	defer runs.NewPartition(t).Open(source).Close()
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "read "+topic)
	runs.WantRetry(t, err, "client_id")
}

// Consumers of one route share the messages, and each has a session of its own.
func TestConsumersOfARouteShareTheMessages(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	spec := runs.Decode(t, fmt.Sprintf("mqtt: {url: %q, topic: %s/+}", broker.URL(), topic), `"null": {}`)
	spec.Partitions = 2
	source := newSourceOf(t, spec)
	partitions, err := source.Partitions(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	var readers []connectors.Reader
	p := runs.NewPartition(t)
	for _, partition := range partitions {
		p.Claim.Partition = partition
		reader := p.Open(source)
		defer reader.Close()
		readers = append(readers, reader)
	}

	broker.Client(t, "", topic+"/a").Send(t, texts("1", "2", "3", "4")...)
	var all []string
	for _, reader := range readers {
		got, err := p.Read(reader, 2, 2)
		if err != nil {
			t.Fatal(err)
		}

		all = append(all, got...)
	}

	slices.Sort(all)
	if !slices.Equal(all, []string{"1", "2", "3", "4"}) {
		t.Errorf("%q", all)
	}
}

func TestPropertiesAndTopicSurvive(t *testing.T) {
	t.Parallel()
	broker, topic := harness.Mosquitto(t), newTopic()
	reader := broker.Client(t, "reader-"+topic, topic+"/out")
	p := runs.NewPartition(t)
	input := p.Open(newSource(t, "url: %q, topic: %s/in/+, source_metadata: true, qos: 2", broker.URL(), topic))
	defer input.Close()
	broker.Client(t, "", topic+"/in/a").Send(t, &paho.Publish{QoS: 2, Payload: []byte("a"), Properties: &paho.PublishProperties{
		CorrelationData: []byte("c"), ResponseTopic: "answers",
		User: paho.UserProperties{{Key: "kind", Value: "order"}, {Key: route.MessageIDKey, Value: "order-1"}, {Key: "mqb.src.mqtt_topic", Value: "forged"}},
	}})
	batch, err := input.Read(p.Timeout())
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{route.MessageIDKey: "order-1", "correlation_id": "c", "reply_to": "answers", "kind": "order", "mqb.src.mqtt_topic": topic + "/in/a"} {
		if got, ok := batch.Meta(0, name); !ok || string(got) != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}

	writer := p.Writer(newSink(t, "url: %q, topic: %s/out", broker.URL(), topic))

	if err := writer.Write(p.Timeout(), runs.Batch("b"), 0, 1); err != nil {
		t.Fatal(err)
	}

	if err := writer.Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	got := reader.Take(t)
	if len(got) != 2 {
		t.Fatalf("%q", payloadsOf(got))
	}

	if own := got[0].Properties.User.Get(route.MessageIDKey); len(own) != 32 {
		t.Errorf("message id %q", own)
	}

	if properties := got[1].Properties; properties.ResponseTopic != "answers" || string(properties.CorrelationData) != "c" || len(properties.User) != 2 || properties.User.Get(route.MessageIDKey) != "order-1" {
		t.Errorf("%+v", properties)
	}
}

// Hazard: a copy reported success with messages missing, because the broker was silent for a second.
func TestADrainOutlastsASlowOutputAndASilentServer(t *testing.T) {
	t.Parallel()
	server := harness.StartMosquitto(t)
	proxy, p := harness.NewProxy(t, server.Addr), runs.NewPartition(t)
	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(newSource(t, "url: %q, topic: a, max_inflight: 5", proxy.Addr))
	defer reader.Close()
	server.Client(t, "", "a").Send(t, texts(slices.Repeat([]string{"a"}, 20)...)...)
	p.DrainSlowly(reader, 20)

	proxy.Still(harness.Replies)
	defer proxy.Heal()
	p.WantNoEnd(reader)
	proxy.Still(harness.Requests)
	p.WantNoFinish(reader)
}

// Hazard: the broker ends the connection at a line break in a property, and Kafka has binary headers.
func TestMetadataThatMQTTCannotCarryIsCountedAndCostsNoMessage(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), runs.NewPartition(t)
	p.Claim.Dropped = new(connectors.DroppedFields)
	reader := broker.Client(t, "reader-"+topic, topic)
	batch := runs.Batch("a", "b", "c", "d", "e")
	batch.PutMeta(0, "note", []byte("two\nlines"))
	batch.PutMeta(0, "kind", []byte("order"))
	batch.PutMeta(1, "note", []byte("\uffff"))
	batch.PutMeta(2, "reply_to", []byte("answers/#"))
	batch.PutMeta(3, "correlation_id", []byte{0, 0xff}) // This property is binary.
	batch.PutMeta(4, "retries", []byte{0, 0, 0, 1})
	if err := p.Writer(newSink(t, "url: %q, topic: %s", broker.URL(), topic)).Write(p.Timeout(), batch, 0, 5); err != nil {
		t.Fatal(err)
	}

	got := reader.Take(t)
	if len(got) != 5 || got[0].Properties.User.Get("kind") != "order" || string(got[3].Properties.CorrelationData) != "\x00\xff" {
		t.Errorf("the broker got %q", payloadsOf(got))
	}

	wantDropped(t, p, map[string]int64{"note": 2, "reply_to": 1, "retries": 1})
}

// Hazard: a burst overran queue_capacity, although the output was fast.
func TestQoS0IsDroppedOnlyWhileTheOutputStalls(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), runs.NewPartition(t)
	reader := p.Open(newSource(t, "url: %q, topic: %s, queue_capacity: 1", broker.URL(), topic))
	defer reader.Close()
	writer := p.Writer(newSink(t, "url: %q, topic: %s, qos: 0", broker.URL(), topic))
	burst := func() {
		if err := writer.Write(p.Timeout(), runs.Batch(slices.Repeat([]string{"a"}, 500)...), 0, 500); err != nil {
			t.Fatal(err)
		}
	}

	burst()
	if got, err := p.Read(reader, 500, 0); err != nil {
		t.Fatalf("after %d messages: %v", len(got), err)
	}

	burst()
	harness.Eventually(t, 20*time.Second, func() error {
		if log := p.Log.String(); !strings.Contains(log, "dropped=256") {
			return fmt.Errorf("the log has %q", log)
		}

		return nil
	})
}

func TestAFullBrokerIsNamedAndTakesTheRestLater(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"v5", "v3"} {
		broker, p := harness.StartMosquitto(t, "allow_anonymous true", "memory_limit 4000000"), runs.NewPartition(t)
		source := newSource(t, "url: %q, topic: a", broker.URL())
		reader, writer := p.Open(source), p.Writer(newSink(t, "url: %q, topic: a, protocol: %s", broker.URL(), protocol))
		write := func(size int) error { return writer.Write(p.Timeout(), runs.Batch(strings.Repeat("x", size)), 0, 1) }
		transfer := func(size, settled int) {
			t.Helper()
			if err := write(size); err != nil {
				t.Fatalf("%s: %v", protocol, err)
			}

			if got, err := p.Read(reader, 1, settled); err != nil || len(got[0]) != size {
				t.Fatalf("%s: %.8q, %v", protocol, got, err)
			}
		}

		for range 31 {
			transfer(100_000, 0)
		}

		runs.WantRetry(t, write(1_000_000), "publish to a", "it may be out of memory")

		transfer(1, 1)
		_ = reader.Close() // It waits until the broker has the acknowledgements.
		reader = p.Open(source)
		transfer(1_000_000, 1)
		_ = reader.Close()
	}
}

func TestQoS2OfVersion3StaysWithinTheDefaultLimitOfTheBroker(t *testing.T) {
	t.Parallel()
	sink := newSink(t, "url: %q, topic: t, protocol: v3, qos: 2", harness.StartMosquitto(t, "allow_anonymous true").URL())
	if err := runs.NewPartition(t).Write(sink, slices.Repeat([]string{"x"}, 200)...); err != nil {
		t.Fatal(err)
	}
}
