//go:build servers

package nats_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// run is a run of a route's only partition, as a node starts it.
type run struct {
	*testing.T
	claim connectors.Claim
}

func newRun(t *testing.T, from message.Position) *run {
	return &run{t, connectors.Claim{
		RouteUID: "uid", Series: "1", Leg: "out", Epoch: 1, Partition: connectors.Partition{ID: "p"}, Record: checkpoint.Record{Position: from},
		Spec:   &route.Spec{Name: "orders", BatchSize: 100, MaxRecordBytes: 1 << 20},
		Budget: message.NewBudget(message.DefaultBudget),
		Gate:   func() error { return nil },
		Log:    slog.New(slog.DiscardHandler),
	}}
}

func (r *run) context() context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), 30*time.Second)
	r.Cleanup(cancel)
	return ctx
}

// open identifies the source and opens a reader on it.
func (r *run) open(source connectors.Source) (reader connectors.Reader, err error) {
	r.claim.Record.Source, err = source.Identify(r.context(), r.claim.Partition, r.claim.Record.Source)
	if err == nil {
		reader, err = source.Open(r.context(), r.claim)
	}

	if err == nil {
		r.Cleanup(func() { _ = reader.Close() })
	}

	return reader, err
}

// read reads until n messages have come, or until an error.
func (r *run) read(reader connectors.Reader, n int) (payloads []string, err error) {
	for len(payloads) < n {
		batch, err := reader.Read(r.context())
		if err != nil {
			return payloads, err
		}

		for i := range batch.Len() {
			payloads = append(payloads, string(batch.Payload(i)))
		}

		r.claim.Record.Position = batch.End
		batch.Release()
	}

	return payloads, nil
}

// write publishes messages that are numbered from 0.
func (r *run) write(sink connectors.Sink, payloads ...string) error {
	prepared, err := sink.Prepare(r.context(), r.claim.Partition)
	if err != nil {
		return err
	}

	writer, err := prepared.Open(r.context(), r.claim)
	if err != nil {
		return err
	}

	defer writer.Close()
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
	}

	return writer.(connectors.PlainWriter).Write(r.context(), batch, 0, batch.Len())
}

// wantRetry fails unless the error is retryable and has the expected text.
func wantRetry(t *testing.T, err error, says ...string) {
	t.Helper()
	class := connectors.Classify(err)
	if err == nil || class != connectors.ClassConnection && class != connectors.ClassRetryable {
		t.Fatalf("%s: %v", class, err)
	}

	t.Log(err)
	for _, s := range says {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("%q does not say %q", err, s)
		}
	}

	if strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%q has the password", err)
	}
}

func TestAServerThatDiesAndComesBackLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	stream := newStream(t, server)
	source := newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name)
	sink := newSink(t, "url: %s, stream: %s, subject: %s, deduplicate: true", server.URL(), stream.config.Name, stream.subject("a"))
	in, out := newRun(t, message.Position{}), newRun(t, message.Position{})

	if err := out.write(sink, "0", "1"); err != nil {
		t.Fatal(err)
	}

	reader, err := in.open(source)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := in.read(reader, 2); err != nil {
		t.Fatal(err)
	}

	server.Process().Kill()
	_, err = in.read(reader, 1)
	wantRetry(t, err, "route orders: nats: read p: connection closed")

	// The sink has its own connection, and may need this write to notice the loss.
	wantRetry(t, out.write(sink, "0", "1", "2"))
	wantRetry(t, out.write(sink, "0", "1", "2"), "connect to "+server.URL())

	server.Restart(t)
	if err := out.write(sink, "0", "1", "2"); err != nil {
		t.Fatal(err)
	}

	if reader, err = in.open(source); err != nil {
		t.Fatal(err)
	}

	if got, err := in.read(reader, 1); err != nil || fmt.Sprint(got) != "[2]" {
		t.Fatalf("%v, %v", got, err)
	}
}

// openWriter returns a writer that is closed after the test.
func (r *run) openWriter(sink connectors.Sink) connectors.PlainWriter {
	prepared, err := sink.Prepare(r.context(), r.claim.Partition)
	if err != nil {
		r.Fatal(err)
	}

	writer, err := prepared.Open(r.context(), r.claim)
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PlainWriter)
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
		wantRetry(t, row.Err, says)
		got = append(got, row.Index)
	}

	if !slices.Equal(got, indexes) {
		t.Errorf("messages %v failed, want %v", got, indexes)
	}
}

// Hazard: the messages that still fitted into a full stream were resent with each retry.
func TestAFullStreamSaysSoAndTakesTheRestLater(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = 3, jetstream.DiscardNew })
	r := newRun(t, message.Position{})
	writer := r.openWriter(newSink(t, "url: %s, stream: %s, subject: %s", server.URL(), stream.config.Name, stream.subject("a")))
	batch := runs.Batch("a", "b", "c", "d", "e")
	wantFailed(t, writer.Write(r.context(), batch, 0, 5), "(it is probably full", 3, 4)
	wantRetry(t, writer.Write(r.context(), batch, 3, 5), "(it is probably full")
	if got := bytes.Join(stream.payloads(t), nil); string(got) != "abc" {
		t.Errorf("the stream has %q", got)
	}

	if err := stream.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}

	if err := writer.Write(r.context(), batch, 3, 5); err != nil {
		t.Fatal(err)
	}

	if got := bytes.Join(stream.payloads(t), nil); string(got) != "de" {
		t.Errorf("then the stream has %q", got)
	}
}

// Hazard: one missing answer made all messages of a batch come again.
func TestConfirmedMessagesAreNotPublishedAgain(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.NoAck = true })
	conn, subject := server.Client(t), stream.subject("a")
	// This service answers instead of the stream.
	if _, err := conn.Subscribe(subject, func(msg *natsgo.Msg) {
		if string(msg.Data) != "c" {
			_ = msg.Respond(fmt.Appendf(nil, `{"stream":%q,"seq":1}`, stream.config.Name))
		}
	}); err != nil {
		t.Fatal(err)
	}

	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}

	r := newRun(t, message.Position{})
	writer := r.openWriter(newSink(t, "url: %s, stream: %s, subject: %s", server.URL(), stream.config.Name, subject))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	wantFailed(t, writer.Write(ctx, runs.Batch("a", "b", "c", "d"), 0, 4), "deadline exceeded", 2)
}

func TestAServerThatFreezesIsNotWaitedForForever(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	stream := newStream(t, server)
	r := newRun(t, message.Position{})
	reader, err := r.open(newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name))
	if err != nil {
		t.Fatal(err)
	}

	server.Process().Freeze()
	defer server.Process().Thaw()
	_, err = r.read(reader, 1)
	wantRetry(t, err, "stale connection")
}

func TestAMissingStreamIsNamedAndFoundOnceItExists(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	if err := stream.js.DeleteStream(t.Context(), stream.config.Name); err != nil {
		t.Fatal(err)
	}

	source := newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name)
	wantRetry(t, source.Check(t.Context()), "find stream "+stream.config.Name, "(create the stream")

	stream.create(t)
	r := newRun(t, message.Position{})
	reader, err := r.open(source)
	if err != nil {
		t.Fatal(err)
	}

	if err := stream.js.DeleteStream(t.Context(), stream.config.Name); err != nil {
		t.Fatal(err)
	}

	_, err = r.read(reader, 1)
	wantRetry(t, err)

	stream.create(t)
	if _, err := r.open(source); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("another stream of the same name: %v", err)
	}
}

func TestCredentialsThatAreCorrectedOnTheServerNeedNoOtherChange(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "nats.conf")
	users := func(lines string) {
		if err := os.WriteFile(config, []byte("authorization { users = [ "+lines+" ] }\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	users(`{user: mqb, password: other}`)
	server := harness.StartNATS(t, "--config", config)
	source := newSource(t, "url: %s, stream: s, username: mqb, password: hunter2", server.URL())
	wantRetry(t, source.Check(t.Context()), "Authorization Violation", "(check username")

	reload := func(until string) {
		server.Process().Signal(syscall.SIGHUP)
		harness.Eventually(t, 10*time.Second, func() error {
			if err := source.Check(t.Context()); !strings.Contains(err.Error(), until) {
				return err
			}

			return nil
		})
	}
	users(`{user: mqb, password: hunter2, permissions: {publish: "orders.>"}}`)
	reload("Permissions Violation")
	wantRetry(t, source.Check(t.Context()), `"$JS.API.STREAM.INFO.s"`, "(give the user this permission)")

	users(`{user: mqb, password: hunter2}`)
	reload("stream not found")
}

func TestAServerWithoutJetStreamSaysSo(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t, "--jetstream=false")
	wantRetry(t, newSource(t, "url: %s, stream: s", server.URL()).Check(t.Context()), "set no_jetstream: true")
}

// A server that loses power can come back with an older end of its log.
func TestAStreamThatLostItsEndIsAGap(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 5)
	server.Process().Stop()
	backup := t.TempDir()
	if err := os.CopyFS(backup, os.DirFS(dataDir(server))); err != nil {
		t.Fatal(err)
	}

	server.Restart(t)
	stream = &testStream{Stream: stream.Stream, js: reconnect(t, server), config: stream.config}
	stream.publish(t, "a", 5, 5)
	source := newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name)
	r := newRun(t, message.Position{})
	reader, err := r.open(source)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := r.read(reader, 10); err != nil {
		t.Fatal(err)
	}

	server.Process().Kill()
	_, err = r.read(reader, 1)
	wantRetry(t, err, "connection closed")

	if err := errors.Join(os.RemoveAll(dataDir(server)), os.CopyFS(dataDir(server), os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}

	server.Restart(t)
	if _, err := r.open(source); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "it ends before sequence 10") {
		t.Errorf("%v", err)
	}
}

func reconnect(t *testing.T, server *harness.NATSServer) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(server.Client(t))
	if err != nil {
		t.Fatal(err)
	}

	return js
}

// The stream keeps only ten messages, and nearly all are for others.
func TestARetentionThatOvertakesAQuietSubjectIsNotAGap(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs = 10 })
	stream.publish(t, "quiet", 0, 1)
	r := newRun(t, message.Position{})
	source := newSource(t, "url: %s, stream: %s, subject: %s", server.URL(), stream.config.Name, stream.subject("quiet"))
	reader, err := r.open(source)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := r.read(reader, 1); err != nil {
		t.Fatal(err)
	}

	stream.publish(t, "loud", 0, 8)
	batch, err := reader.Read(r.context())
	if err != nil || batch.Len() > 0 {
		t.Fatalf("%d messages, %v", batch.Len(), err)
	}

	r.claim.Record.Position = batch.End
	stream.publish(t, "loud", 0, 9)
	if reader, err = r.open(source); err != nil {
		t.Fatal(err)
	}

	stream.publish(t, "quiet", 1, 1)
	if got, err := r.read(reader, 1); err != nil || got[0] != string(payload(1)) {
		t.Fatalf("%v, %v", got, err)
	}
}

// Headers that begin with Nats- are instructions to the server that stores the message.
func TestACopyNeitherDeletesNorDropsMessagesOfTheOtherStream(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.AllowRollup = true })
	stream.publish(t, "a", 0, 3)
	sink := newSink(t, "url: %s, stream: %s, subject: %s", server.URL(), stream.config.Name, stream.subject("a"))
	r := newRun(t, message.Position{})
	prepared, err := sink.Prepare(r.context(), r.claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	writer, err := prepared.Open(r.context(), r.claim)
	if err != nil {
		t.Fatal(err)
	}

	defer writer.Close()
	batch := message.NewBatch()
	for i := range 2 {
		batch.Append(payload(3+i), int64(i), int64(i+1))
		batch.AddMeta(jetstream.MsgRollup, []byte(jetstream.MsgRollupAll))
		batch.AddMeta(jetstream.MsgIDHeader, []byte("same"))
		batch.AddMeta("kind", []byte("order"))
	}

	if err := writer.(connectors.PlainWriter).Write(r.context(), batch, 0, 2); err != nil {
		t.Fatal(err)
	}

	if n := len(stream.payloads(t)); n != 5 {
		t.Errorf("%d messages, want 5", n)
	}

	msg, err := stream.GetMsg(t.Context(), 5)
	if err != nil || len(msg.Header) != 1 || msg.Header.Get("kind") != "order" {
		t.Errorf("headers %v, %v", msg.Header, err)
	}
}

func TestWhatIsReadAgainAfterAResetIsWrittenAgain(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	sink := newSink(t, "url: %s, stream: %s, subject: %s, deduplicate: true", server.URL(), stream.config.Name, stream.subject("a"))
	r := newRun(t, message.Position{})
	for _, series := range []string{"1", "1", "2"} {
		r.claim.Series = series
		if err := r.write(sink, "0", "1"); err != nil {
			t.Fatal(err)
		}
	}

	if n := len(stream.payloads(t)); n != 4 {
		t.Errorf("%d messages, want 2 of each series", n)
	}
}

func TestAStreamThatCannotKeepThePromiseIsRefused(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.Duplicates = time.Second })
	queue := newStream(t, server, func(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy })
	r := newRun(t, message.Position{})
	name := stream.config.Name

	wantRetry(t, r.write(newSink(t, "url: %s, stream: %s, subject: %s.a, deduplicate: true", server.URL(), name, name)), "duplicate window")
	wantRetry(t, r.write(newSink(t, "url: %s, stream: %s, subject: elsewhere", server.URL(), name)), "publish elsewhere to stream "+name, "(add the subject to the stream)")
	wantRetry(t, newSource(t, "url: %s, stream: %s", server.URL(), queue.config.Name).Check(t.Context()), "retention limits")
}

func TestAnOutputCreatesItsStreamWithinTheLimits(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	js := reconnect(t, server)
	name := fmt.Sprintf("s%d", streams.Add(1))
	sink := newSink(t, "url: %s, stream: %s, subject: %s.a, stream_max_messages: 2, duplicate_window: 5m", server.URL(), name, name)
	if err := newRun(t, message.Position{}).write(sink, "0", "1", "2"); err != nil {
		t.Fatal(err)
	}

	stream, err := js.Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}

	if info := stream.CachedInfo(); info.State.Msgs != 2 || info.Config.Duplicates != 5*time.Minute || info.Config.MaxBytes != 1e9 {
		t.Errorf("%+v", info)
	}
}

func TestWithoutAStreamTheSubjectFindsOrCreatesIt(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	existing := newStream(t, server)
	if err := newRun(t, message.Position{}).write(newSink(t, "url: %q, subject: %s", server.URL(), existing.subject("a")), "1"); err != nil {
		t.Fatal(err)
	}

	if got := existing.payloads(t); len(got) != 1 {
		t.Errorf("%q", got)
	}

	if err := newRun(t, message.Position{}).write(newSink(t, "url: %q, subject: refunds.new", server.URL()), "1"); err != nil {
		t.Fatal(err)
	}

	r := newRun(t, message.Position{})
	reader, err := r.open(newSource(t, "url: %q, subject: refunds.*", server.URL()))
	if err != nil {
		t.Fatal(err)
	}

	if got, err := r.read(reader, 1); err != nil || len(got) != 1 {
		t.Errorf("%q, %v", got, err)
	}

	if err := newSource(t, "url: %q, subject: nobody.>", server.URL()).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "find the stream of nobody.>") {
		t.Errorf("%v", err)
	}
}

func TestTheChoiceOfNewMessagesSurvivesACrashBeforeTheFirst(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 3)
	source := newSource(t, "url: %s, stream: %s, deliver_policy: new", server.URL(), stream.config.Name)
	r := newRun(t, message.Position{})
	reader, err := r.open(source)
	if err != nil {
		t.Fatal(err)
	}

	batch, err := reader.Read(r.context())
	if err != nil || batch.Len() > 0 {
		t.Fatalf("%d messages, %v", batch.Len(), err)
	}

	r.claim.Record.Position = batch.End
	stream.publish(t, "a", 3, 1)
	if reader, err = r.open(source); err != nil {
		t.Fatal(err)
	}

	if got, err := r.read(reader, 1); err != nil || got[0] != string(payload(3)) {
		t.Fatalf("%v, %v", got, err)
	}
}

func TestADrainEndsAlthoughTheStreamGoesOnForOthers(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 3)
	stream.publish(t, "b", 3, 3)
	r := newRun(t, message.Position{})
	r.claim.Spec.ExitOnEmpty = true
	reader, err := r.open(newSource(t, "url: %s, stream: %s, subject: %s", server.URL(), stream.config.Name, stream.subject("a")))
	if err != nil {
		t.Fatal(err)
	}

	if got, err := r.read(reader, 4); len(got) != 3 || !errors.Is(err, connectors.ErrEndOfInput) {
		t.Errorf("%d messages, %v", len(got), err)
	}
}

// The client drops messages that don't fit into its buffer. That must not look like a quiet
// subject.
func TestMessagesThatASlowOutputMissedAreReported(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	subject := natsgo.NewInbox()
	r := newRun(t, message.Position{})
	var log strings.Builder
	r.claim.Log = slog.New(slog.NewTextHandler(&log, nil))
	reader, err := r.open(newSource(t, "url: %s, subject: %s, no_jetstream: true", server.URL(), subject))
	if err != nil {
		t.Fatal(err)
	}

	// The server has the messages before the reader does. So publish more until its buffer
	// overflows.
	conn := server.Client(t)
	harness.Eventually(t, 30*time.Second, func() error {
		for range 80_000 {
			if err := conn.Publish(subject, []byte("x")); err != nil {
				return err
			}
		}

		if err := conn.Flush(); err != nil {
			return err
		}

		if _, err := r.read(reader, 1000); err != nil || !strings.Contains(log.String(), "messages were dropped") {
			return fmt.Errorf("%w, log %q", err, log.String())
		}

		return nil
	})
}

// One request brings at most a few megabytes, and the largest message must still fit.
func TestLargeMessagesNeitherStallARequestNorGetLost(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	const count = 30
	for i := range count {
		body := make([]byte, 1_000_000-i)
		if _, err := stream.js.Publish(t.Context(), stream.subject("a"), body); err != nil {
			t.Fatal(err)
		}
	}

	r := newRun(t, message.Position{})
	reader, err := r.open(newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name))
	if err != nil {
		t.Fatal(err)
	}

	got, err := r.read(reader, count)
	if err != nil || len(got[count-1]) != 1_000_001-count {
		t.Fatalf("%d messages, %v", len(got), err)
	}
}

func TestClientAndServerKnowEachOtherByCertificate(t *testing.T) {
	t.Parallel()
	authority := harness.NewAuthority(t)
	own, peer := authority.Issue(t, "server"), authority.Issue(t, "client")
	server := harness.StartNATS(t, "--tlsverify", "--tlscert", own.Cert, "--tlskey", own.Key, "--tlscacert", authority.CA)
	keys := "url: %s, subject: a, no_jetstream: true, tls: {ca_file: %s"

	if err := newSource(t, keys+", cert_file: %s, key_file: %s}", server.URL(), authority.CA, peer.Cert, peer.Key).Check(t.Context()); err != nil {
		t.Error(err)
	}

	wantRetry(t, newSource(t, keys+"}", server.URL(), authority.CA).Check(t.Context()), "tls")
	wantRetry(t, newSource(t, keys+"}", server.URL(), harness.NewAuthority(t).CA).Check(t.Context()), "unknown authority")
}

func dataDir(server *harness.NATSServer) string { return filepath.Join(server.Dir, "data") }

// Hazard: core NATS refuses a message only in an error that belongs to no call.
func TestAForbiddenSubjectIsNotWritten(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(config, []byte(`authorization { users = [{user: mqb, password: x, permissions: {publish: allowed}}] }`), 0o600); err != nil {
		t.Fatal(err)
	}

	server, p := harness.StartNATS(t, "--config", config), runs.NewPartition(t)
	for range 20 {
		sink := newSink(t, "url: %s, subject: forbidden, no_jetstream: true, username: mqb, password: x", server.URL())
		err := p.Write(sink, "a")
		runs.WantRetry(t, err, "(give the user this permission)")
		if class := connectors.Classify(err); class != connectors.ClassConnection {
			t.Fatalf("the class %s can end in a dead letter", class)
		}
	}
}
