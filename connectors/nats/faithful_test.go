//go:build servers

package nats_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func newFaithfulPartition(t *testing.T) *runs.Partition {
	p := runs.NewPartition(t)
	p.Claim.Spec.FaithfulCopy, p.Claim.Dropped = true, new(connectors.DroppedFields)
	return p
}

// copyMessages writes the next n messages of a reader.
func copyMessages(p *runs.Partition, reader connectors.Reader, sink connectors.Sink, n int) {
	p.Helper()
	for writer := p.Writer(sink); n > 0; {
		batch, err := reader.Read(p.Timeout())
		if err == nil {
			err = writer.Write(p.Timeout(), batch, 0, batch.Len())
		}

		if err != nil {
			p.Fatal(err)
		}

		n -= batch.Len()
		batch.Release()
	}
}

func wantLosses(p *runs.Partition, want map[string]int64) {
	p.Helper()
	if got := p.Claim.Dropped.Counts(); !maps.Equal(got, want) {
		p.Errorf("dropped %v, want %v", got, want)
	}
}

// randomMessages have null, empty, binary and repeated values.
// TestAFaithfulCopyCountsWhatItCannotKeep, TestACopiedIDNeverCostsAMessage and TestReservedMetadataOfASenderIsLeftOut pin
// what they leave out: instructions to the server, repeated ids, and the names of mqb.
func randomMessages(prefix string, count int) (out []*natsgo.Msg) {
	random := rand.New(rand.NewPCG(26, 1))
	binary := func() []byte {
		data := make([]byte, random.IntN(40))
		for i := range data {
			data[i] = byte(random.Uint32())
		}

		return data
	}

	names := []string{"kind", "Kind", "KIND", "x-trace.id", "Content-Type", "KV-Operation", "Nats-Service-Error", "nats-rollup"}
	for n := range count {
		msg := &natsgo.Msg{Subject: fmt.Sprintf("%s.k%d.x", prefix, random.IntN(5)), Header: natsgo.Header{}}
		msg.Data = [][]byte{nil, {}, binary(), binary()}[random.IntN(4)]
		for range random.IntN(7) {
			msg.Header.Add(names[random.IntN(len(names))], []string{"", "same", "grüße: a, b", string(binary())}[random.IntN(4)])
		}

		if random.IntN(2) == 0 {
			msg.Header.Set(jetstream.MsgIDHeader, fmt.Sprint("id", n))
		}

		if random.IntN(4) == 0 {
			msg.Header.Set(jetstream.MsgTTLHeader, []string{"1h", "3600", "never"}[random.IntN(3)])
		}

		out = append(out, msg)
	}

	return out
}

func TestAFaithfulCopyOfAStreamHasEqualMessages(t *testing.T) {
	t.Parallel()
	const count = 200
	allowTTL := func(c *jetstream.StreamConfig) { c.AllowMsgTTL = true }
	from, to := harness.NATS(t), harness.StartNATS(t)
	original := newStream(t, from, allowTTL)
	for _, msg := range randomMessages(original.config.Name, count) {
		if _, err := original.js.PublishMsg(t.Context(), msg); err != nil {
			t.Fatal(err)
		}
	}

	want := original.messages(t)
	for _, consumer := range []string{"", "c"} {
		copied, p := &testStream{js: reconnect(t, to), config: original.config}, newFaithfulPartition(t)
		copied.create(t)
		reader := nextRun(p, newSource(t, "url: %s, stream: %s, consumer: %q, source_metadata: true", from.URL(), original.config.Name, consumer))
		copyMessages(p, reader, newSink(t, `url: %s, subject: "${metadata:mqb.src.nats_subject}"`, to.URL()), count)
		_ = reader.Close()

		got := copied.messages(t)
		if len(got) != count {
			t.Fatalf("consumer %q: %d messages", consumer, len(got))
		}

		for n, msg := range got {
			if msg.Subject != want[n].Subject || !bytes.Equal(msg.Data, want[n].Data) || !maps.EqualFunc(msg.Header, want[n].Header, slices.Equal) {
				t.Fatalf("consumer %q, message %d: got %q %q %q, want %q %q %q", consumer, n, msg.Subject, msg.Header, msg.Data, want[n].Subject, want[n].Header, want[n].Data)
			}
		}

		wantLosses(p, map[string]int64{"timestamp": count})
		if err := copied.js.DeleteStream(t.Context(), copied.config.Name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAFaithfulCopyOfCoreMessagesKeepsTheirReplySubjects(t *testing.T) {
	t.Parallel()
	server, p, name := harness.NATS(t), newFaithfulPartition(t), fmt.Sprintf("core%d", streams.Add(1))
	conn := server.Client(t)
	originals, _ := conn.SubscribeSync(name + ".>")
	copies, _ := conn.SubscribeSync("copy." + name + ".>")
	reader := nextRun(p, newSource(t, "url: %s, subject: %s.>, no_jetstream: true, source_metadata: true", server.URL(), name))
	defer reader.Close()

	messages := randomMessages(name, 50)
	for n, msg := range messages {
		msg.Reply = []string{"", "answers", natsgo.NewInbox()}[n%3]
		msg.Header.Del(jetstream.MsgTTLHeader) // see TestACoreCopyDropsAndCountsTheTTL
		if err := conn.PublishMsg(msg); err != nil {
			t.Fatal(err)
		}
	}

	copyMessages(p, reader, newSink(t, `url: %s, subject: "copy.${metadata:mqb.src.nats_subject}", no_jetstream: true`, server.URL()), len(messages))
	for range messages {
		want, err := originals.NextMsg(10 * time.Second)
		if err != nil {
			t.Fatal(err)
		}

		want.Subject = "copy." + want.Subject
		if got, err := copies.NextMsg(10 * time.Second); err != nil || !got.Equal(want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
	}

	wantLosses(p, nil)
}

func TestAFaithfulCopyCountsWhatItCannotKeep(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for _, takesTTL := range []bool{false, true} {
		stream, p := newStream(t, server, func(c *jetstream.StreamConfig) { c.AllowRollup, c.AllowMsgTTL = true, takesTTL }), newFaithfulPartition(t)
		batch := runs.Batch("a", "b")
		batch.SetKey([]byte("key"))
		want := map[string]int64{"key": 1}
		for name, value := range map[string]string{
			jetstream.MsgRollup: "all", jetstream.ExpectedStreamHeader: "other", jetstream.MsgIDHeader: "id",
			"a name": "x", "lines": "a\nb", "padded": "a ", faithful.Priority: "3",
		} {
			batch.AddText(name, value)
			want[strings.TrimPrefix(name, faithful.Prefix)] = 1
		}

		batch.AddText(faithful.Expiry, "3599001")
		writer := p.Writer(newSink(t, "url: %s, subject: %s, deduplicate: true", server.URL(), stream.subject("a")))
		if err := writer.Write(p.Timeout(), batch, 0, 2); err != nil {
			t.Fatal(err)
		}

		wantHeader := natsgo.Header{jetstream.MsgIDHeader: {p.Claim.RepeatKeys().Of(batch, 1)}}
		if takesTTL {
			wantHeader.Set(jetstream.MsgTTLHeader, "3600")
		} else {
			want["expiry"] = 1
		}

		if got := stream.messages(t); len(got) != 2 || !maps.EqualFunc(got[1].Header, wantHeader, slices.Equal) {
			t.Errorf("%d messages, the last with %v", len(got), got[len(got)-1].Header)
		}

		wantLosses(p, want)
	}
}

// Hazard: ids are unique only within a window, so the stream drops a different message with a copied id.
func TestACopiedIDNeverCostsAMessage(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), newFaithfulPartition(t)
	stream := newStream(t, server)
	writer := p.Writer(newSink(t, "url: %s, subject: %s", server.URL(), stream.subject("a")))
	for _, step := range []struct{ write, want string }{
		{"a:1 b:1 c:2", "a:1 b: c:2"},
		{"c:2", "a:1 b: c:2"}, // a true repeat
		{"d:2 e:3", "a:1 b: c:2 e:3 d: e:"},
	} {
		batch := runs.Batch()
		for n, text := range strings.Fields(step.write) {
			batch.Append([]byte(text[:1]), int64(n), int64(n+1))
			batch.AddText(jetstream.MsgIDHeader, text[2:])
		}

		if err := writer.Write(p.Timeout(), batch, 0, batch.Len()); err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, msg := range stream.messages(t) {
			got = append(got, string(msg.Data)+":"+msg.Header.Get(jetstream.MsgIDHeader))
		}

		if strings.Join(got, " ") != step.want {
			t.Errorf("after %s: the stream has %q, want %s", step.write, got, step.want)
		}
	}

	wantLosses(p, map[string]int64{jetstream.MsgIDHeader: 3})
}
