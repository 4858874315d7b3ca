//go:build servers

package nats_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// batchTo returns one message for each value of the metadata "to".
func batchTo(values ...string) *message.Batch {
	batch := message.NewBatch()
	for n, value := range values {
		batch.Append(fmt.Appendf(nil, `{"n":%d}`, n), int64(n), int64(n+1))
		batch.AddText("to", value)
	}

	return batch
}

// wantRefused fails unless exactly these messages are bad records.
func wantRefused(t *testing.T, err error, indexes ...int) {
	t.Helper()
	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		t.Fatalf("got %v, want the bad records %v", err, indexes)
	}

	var got []int
	for _, row := range rows.Rows {
		t.Log(row.Err)
		got = append(got, row.Index)
		if connectors.Classify(row.Err) != connectors.ClassData {
			t.Errorf("the route would retry: %v", row.Err)
		}
	}

	if !slices.Equal(got, indexes) {
		t.Errorf("messages %v are refused, want %v", got, indexes)
	}
}

func TestSubjectAndHeadersComeFromTheRecord(t *testing.T) {
	t.Parallel()
	server, p, name := harness.NATS(t), runs.NewPartition(t), fmt.Sprintf("s%d", streams.Add(1))
	sink := newSink(t, `url: %s, subject: "%s.${metadata:to}.new", headers: {Number: "n${payload:n}", to: hidden}, max_destinations: 2, stream_max_bytes: 1MB`, server.URL(), name)
	batch := batchTo("eu", "*", ">", "a.b", "", "a b", "a\r\nPUB x 0", "\xff", strings.Repeat("x", 5000), "us", "third", "eu")
	wantRefused(t, p.Writer(sink).Write(p.Timeout(), batch, 0, batch.Len()), 1, 2, 3, 4, 5, 6, 7, 8, 10)

	stream, err := reconnect(t, server).Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, msg := range (&testStream{Stream: stream}).messages(t) {
		got = append(got, fmt.Sprint(strings.TrimPrefix(msg.Subject, name), " ", msg.Header))
	}

	if want := []string{".eu.new map[Number:[n0] to:[hidden]]", ".us.new map[Number:[n9] to:[hidden]]", ".eu.new map[Number:[n11] to:[hidden]]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAWholeSubjectFromARecordReachesOnlyStreams(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	first, second := newStream(t, server), newStream(t, server)
	batch := batchTo(first.subject("a.b"), second.subject("a"), "nobody.takes.this", "$JS.API.STREAM.DELETE."+first.config.Name)
	for keys, refused := range map[string][]int{"": {2, 3}, ", stream: " + first.config.Name: {1, 2, 3}} {
		p := runs.NewPartition(t)
		writer := p.Writer(newSink(t, `url: %s, subject: "${metadata:to}"%s`, server.URL(), keys))
		wantRefused(t, writer.Write(p.Timeout(), batch, 0, batch.Len()), refused...)
	}

	if a, b := len(first.messages(t)), len(second.messages(t)); a != 2 || b != 1 {
		t.Errorf("the streams have %d and %d messages, want 2 and 1", a, b)
	}
}

func TestCoreMessagesAndRequestsNeverGoToTheSubjectsOfTheSystem(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	for _, isRequest := range []bool{false, true} {
		subject, arrived := fmt.Sprintf("service%d.a", streams.Add(1)), make(chan string, 1)
		answer(t, server, subject, func(msg *natsgo.Msg) {
			arrived <- msg.Header.Get("Number")
			_ = msg.Respond(nil)
		})

		p := runs.NewPartition(t)
		writer := p.Writer(newSink(t, `url: %s, subject: "${metadata:to}", headers: {Number: "${payload:n}"}, no_jetstream: true, request_reply: %t`, server.URL(), isRequest))
		batch := batchTo("$JS.API.STREAM.DELETE."+stream.config.Name, "_INBOX.x", "$KV.b.key", subject)
		wantRefused(t, writer.Write(p.Timeout(), batch, 0, batch.Len()), 0, 1, 2)
		select {
		case got := <-arrived:
			if got != "3" {
				t.Errorf("the header is %q", got)
			}
		case <-p.Timeout().Done():
			t.Error("the good message has not arrived")
		}
	}

	if _, err := stream.Info(t.Context()); err != nil {
		t.Error(err)
	}
}

// Hazard: a small message fits into a full stream, and overtakes the large one before it.
func TestNoMessageOvertakesOneThatWaitsForRoom(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxBytes, c.Discard = 5000, jetstream.DiscardNew })
	writer := p.Writer(newSink(t, "url: %s, subject: %s, deduplicate: true", server.URL(), stream.subject("a")))
	stream.publish(t, "other", 0, 7)

	batch := runs.Batch("a", strings.Repeat("b", 2000), "c")
	wantFailed(t, writer.Write(p.Timeout(), batch, 0, 3), "probably full", 1, 2)
	if err := stream.Purge(t.Context(), jetstream.WithPurgeSubject(stream.subject("other"))); err != nil {
		t.Fatal(err)
	}

	if err := writer.Write(p.Timeout(), batch, 1, 3); err != nil {
		t.Fatal(err)
	}

	if got := fmt.Sprintf("%.1s", stream.payloads(t)); got != "[a b c]" {
		t.Errorf("the stream has %s", got)
	}
}

func TestAMessageThatNeverFitsIsABadRecord(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxBytes, c.Discard = 1000, jetstream.DiscardNew })
	wantRefused(t, p.Write(newSink(t, "url: %s, subject: %s", server.URL(), stream.subject("a")), "a", strings.Repeat("b", 2000), "c"), 1)
	if got := fmt.Sprintf("%s", stream.payloads(t)); got != "[a c]" {
		t.Errorf("the stream has %s", got)
	}
}

func TestAnInstructionThatARecordSpoilsConcernsOnlyThatRecord(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.AllowMsgTTL = true })
	writer := p.Writer(newSink(t, `url: %s, subject: %s, headers: {Nats-TTL: "${metadata:to}"}`, server.URL(), stream.subject("a")))
	wantRefused(t, writer.Write(p.Timeout(), batchTo("1h", "soon", "60"), 0, 3), 1)
}

// overloadedStream answers in place of a stream. A real one refuses a message with 429 only under a load
// that no test can time.
type overloadedStream struct {
	mu      sync.Mutex
	refused []byte // once
	ids     map[string]bool
	rows    [][]byte
}

func newOverloadedStream(t *testing.T, server *harness.NATSServer) (*testStream, *overloadedStream) {
	stream, s := newStream(t, server, func(c *jetstream.StreamConfig) { c.NoAck = true }), &overloadedStream{ids: map[string]bool{}}
	answer(t, server, stream.subject(">"), func(msg *natsgo.Msg) {
		s.mu.Lock()
		defer s.mu.Unlock()

		id, format := msg.Header.Get(jetstream.MsgIDHeader), `{"stream":%q,"seq":1}`
		switch {
		case bytes.Equal(msg.Data, s.refused):
			s.refused, format = nil, `{"error":{"code":429,"err_code":10167,"description":"too many requests"},"stream":%q,"seq":0}`
		case s.ids[id]:
			format = `{"stream":%q,"seq":1,"duplicate":true}`
		default:
			s.ids[id], s.rows = id != "", append(s.rows, msg.Data)
		}

		_ = msg.Respond(fmt.Appendf(nil, format, stream.config.Name))
	})

	return stream, s
}

func (s *overloadedStream) failOnce(_ *testing.T, payload []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = payload
}

func (s *overloadedStream) payloads(*testing.T) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.rows)
}

// Hazard: the stream drops the repeat that would put a message after the refused one again.
func TestAMessageThatOvertookARefusedOneIsWrittenAfterIt(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for _, c := range []struct {
		deduplicate bool
		required    route.Guarantee
		want, warns string
	}{
		{false, "", "1 2 0 2", ""},
		{true, "", "1 2 0 2", "repeated after it"},
		{true, route.EffectivelyOnce, "1 2 0", "forbids a repeat"},
	} {
		stream, overloaded := newOverloadedStream(t, server)
		p, batch := runs.NewPartition(t), batchTo("a", "b", "a")
		p.Claim.Spec.RequiredDelivery = c.required
		sink := newSink(t, `url: %s, subject: "%s", deduplicate: %t`, server.URL(), stream.subject("${metadata:to}"), c.deduplicate)
		overloaded.failOnce(t, batch.Payload(0))
		wantFailed(t, p.Writer(sink).Write(p.Timeout(), batch, 0, 3), "too many requests", 0, 2)

		for _, m := range []int{0, 2} {
			if err := p.Writer(sink).Write(p.Timeout(), batch, m, m+1); err != nil {
				t.Fatal(err)
			}
		}

		got := strings.NewReplacer(`{"n":`, "", "}", "").Replace(string(bytes.Join(overloaded.payloads(t), []byte(" "))))
		if got != c.want || !strings.Contains(p.Log.String(), c.warns) {
			t.Errorf("%+v: the stream has %s, and the log %q", c, got, p.Log.String())
		}
	}
}

// Hazard: an answer of somebody else settles a message, or hides the confirmation that follows it.
func TestOnlyTheConfirmationOfTheStreamCounts(t *testing.T) {
	t.Parallel()
	server, p := harness.StartNATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.Name, c.NoAck = "error", true })
	answer(t, server, stream.config.Subjects[0], func(msg *natsgo.Msg) {
		for text := range strings.SplitSeq(string(msg.Data), "|") {
			_ = msg.Respond([]byte(text))
		}
	})

	writer := p.Writer(newSink(t, "url: %s, stream: error, subject: %q", server.URL(), strings.Replace(stream.config.Subjects[0], ">", "a", 1)))
	batch := runs.Batch(`ok|{"stream":"error","seq":1}`, `ok`, `{"stream":"error"}`, `{"stream":"error","seq":0}`, `{"stream":"other","seq":1}`)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	wantFailed(t, writer.Write(ctx, batch, 0, batch.Len()), "not the confirmation", 1, 2, 3, 4)
}

// Hazard: the server doesn't answer a message that the user may not publish, so one record blocked its route.
func TestARecordIsBadIfOnlyItsSubjectIsDenied(t *testing.T) {
	t.Parallel()
	server, p := harness.StartNATSWith(t, `no_auth_user: admin
		authorization { users: [{user: admin, password: a}, {user: u, password: p, permissions: {publish: ["$JS.API.>", "*.open"]}}] }`), runs.NewPartition(t)
	stream := newStream(t, server)
	writer := p.Writer(newSink(t, `url: %s, username: u, password: p, subject: "%s"`, server.URL(), stream.subject("${metadata:to}")))
	batch := batchTo("closed", "closed", "open", "closed", "open", "closed")

	if err := writer.Write(p.Timeout(), batch, 0, 2); !batches.IsUndecided(err) {
		t.Errorf("while no record has passed: %v", err)
	}

	wantRefused(t, writer.Write(p.Timeout(), batch, 0, 5), 0, 1, 3)
	wantFailed(t, writer.Write(p.Timeout(), batch, 4, 6), "give the user this permission", 5) // All rights may be gone by now.
	if got := fmt.Sprintf("%s", stream.payloads(t)); got != `[{"n":2} {"n":4} {"n":4}]` {
		t.Errorf("the stream has %s", got)
	}
}

func TestARecordCannotNameTheInputOfItsRoute(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream, other := newStream(t, server), newStream(t, server)
	batch := batchTo(stream.subject("in"), stream.subject("out"), other.subject("in"), "$JS.x")
	for _, c := range []struct {
		input, output string
		refused       []int
	}{
		{"stream: " + stream.config.Name, "", []int{0, 1, 3}},
		{"subject: " + stream.subject("in"), "", []int{0, 3}},
		{"stream: " + stream.config.Name + ", consumer: c", "", []int{3}},
		{`subject: "*.in", no_jetstream: true`, ", no_jetstream: true", []int{0, 2, 3}},
		{"stream: " + stream.config.Name + ", username: of-another-account", "", []int{3}},
	} {
		spec := decode(t, fmt.Sprintf("nats: {url: %s, %s}", server.URL(), c.input), fmt.Sprintf(`nats: {url: %s, subject: "${metadata:to}"%s}`, server.URL(), c.output))
		sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = sink.Close() })
		p := runs.NewPartition(t)
		wantRefused(t, p.Writer(sink).Write(p.Timeout(), batch, 0, batch.Len()), c.refused...)
	}
}

// Hazard: the first stream of the account stood in for all, and its short window stopped the route.
func TestAStreamThatNoRecordNamesIsNotChecked(t *testing.T) {
	t.Parallel()
	server, p := harness.StartNATS(t), runs.NewPartition(t)
	newStream(t, server, func(c *jetstream.StreamConfig) { c.Name, c.Duplicates = "a", time.Second })
	batch := batchTo(newStream(t, server).subject("a"))
	if err := p.Writer(newSink(t, `url: %s, subject: "${metadata:to}", deduplicate: true`, server.URL())).Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Error(err)
	}
}
