//go:build servers

package ibmmq_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// randomMessage has only what a copy keeps. TestAFaithfulCopyKeepsChangesAndCountsLosses, TestSymbolsThatBecomeStringsAreCounted,
// TestAFooterIsCountedAndAnEndlessTTLIsNone and TestReservedMetadataOfASenderIsLeftOut pin the rest.
func randomMessage(random *rand.Rand) *amqp.Message {
	text := func() *string { return pick(random, nil, new("a"), new("b/c")) }
	id := func() any {
		return pick[any](random, nil, "id", []byte{0, 0xff}, []byte("id"), uint64(7), amqp.UUID{1})
	}
	m := pick(random,
		&amqp.Message{Value: "ä"}, &amqp.Message{Value: ""}, &amqp.Message{Value: []byte("bytes")}, &amqp.Message{Value: amqp.Null{}},
		&amqp.Message{Value: map[string]any{"n": int32(1)}}, &amqp.Message{Value: 1.5}, &amqp.Message{Sequence: [][]any{{"x", int64(1)}}},
		&amqp.Message{Data: [][]byte{[]byte("text")}}, &amqp.Message{Data: [][]byte{{0xff}}}, &amqp.Message{Data: [][]byte{{}}}, &amqp.Message{Data: [][]byte{{1}, {2}}},
	)

	m.Header = &amqp.MessageHeader{Durable: pick(random, true, false), Priority: pick[uint8](random, 0, 4, 9), TTL: pick(random, 0, time.Hour)}
	m.Properties = &amqp.MessageProperties{
		MessageID: id(), CorrelationID: id(), UserID: pick(random, nil, []byte{0xff}),
		Subject: text(), ReplyTo: pick(random, text(), new("")), ContentType: text(), ContentEncoding: text(), GroupID: text(), ReplyToGroupID: text(),
		GroupSequence:      pick(random, nil, new(uint32(0)), new(uint32(7))),
		CreationTime:       pick(random, nil, new(time.UnixMilli(random.Int64N(1<<40)))),
		AbsoluteExpiryTime: pick(random, nil, new(time.UnixMilli(1<<43))),
	}

	for range random.IntN(5) {
		if m.ApplicationProperties == nil {
			m.ApplicationProperties = map[string]any{}
		}

		name := pick(random, "kind", "n", "a.b", "JMSXAppID", "correlation_id", "reply_to")
		m.ApplicationProperties[name] = pick[any](random, nil, "", "a", "id", true, int8(-1), int64(1), uint16(1), float32(0.1), []byte{0xff}, time.UnixMilli(5), amqp.UUID{2})
	}

	return m
}

// copyFaithfully copies n messages. edit may change each batch, as a middleware does.
func copyFaithfully(t *testing.T, from, to *queue, n int, edit func(*message.Batch)) (dropped map[string]int64) {
	t.Helper()
	p := runs.NewPartition(t)
	p.Claim.Spec.FaithfulCopy, p.Claim.Dropped = true, new(connectors.DroppedFields)
	reader, writer := p.Open(runs.Source(t, from.keys())), p.Writer(runs.Sink(t, to.keys()))
	defer reader.Close()

	for n > 0 {
		batch, err := reader.Read(p.Timeout())
		if err != nil {
			t.Fatal(err)
		}

		edit(batch)
		if err := errors.Join(writer.Write(p.Timeout(), batch, 0, batch.Len()), reader.Settle(p.Timeout(), batch.End)); err != nil {
			t.Fatal(err)
		}

		n -= batch.Len()
		batch.Release()
	}

	return p.Claim.Dropped.Counts()
}

// fieldsOf returns all that a reader sees of a message, except its address, which TestOnlyNamesThatIBMMQAcceptsBecomeProperties pins.
func fieldsOf(m *amqp.Message) []any {
	properties := *m.Properties
	properties.To = nil
	return []any{*m.Header, properties, m.ApplicationProperties, m.Value, m.Data, m.Sequence, m.Annotations}
}

// The original is read back, too, so that both have passed through the same library and broker.
func TestAFaithfulCopyKeepsAllFields(t *testing.T) {
	t.Parallel()
	const count = 200
	server := harness.Artemis(t)
	from, to, originals := newQueue(t, server), newQueue(t, server), newQueue(t, server)

	random, messages := rand.New(rand.NewPCG(1, 2)), make([]*amqp.Message, count)
	for i := range messages {
		messages[i] = randomMessage(random)
	}

	// The broker sorts by priority. Messages of one priority keep their order.
	from.send(messages...)
	originals.send(messages...)
	if dropped := copyFaithfully(t, from, to, count, func(*message.Batch) {}); dropped != nil {
		t.Errorf("dropped %v", dropped)
	}

	got, want := to.takeAll(), originals.takeAll()
	if len(got) != count || len(want) != count {
		t.Fatalf("%d copies of %d messages", len(got), len(want))
	}

	for i := range got {
		if got, want := fieldsOf(got[i]), fieldsOf(want[i]); !reflect.DeepEqual(got, want) {
			t.Fatalf("message %d:\n got %#v\nwant %#v", i, got, want)
		}
	}
}

func TestAFaithfulCopyKeepsChangesAndCountsLosses(t *testing.T) {
	t.Parallel()
	from, to := newQueue(t, harness.Artemis(t)), newQueue(t, harness.Artemis(t))
	from.send(&amqp.Message{
		Value: int32(1), Properties: &amqp.MessageProperties{MessageID: uint64(1)}, Annotations: amqp.Annotations{"x-opt-a": "b"},
		ApplicationProperties: map[string]any{"changed": int32(1), "same": int32(1)},
	})

	dropped := copyFaithfully(t, from, to, 1, func(batch *message.Batch) {
		batch.SetPayload(0, []byte("2"))
		batch.PutMeta(0, "changed", []byte("2"))
		batch.PutMeta(0, route.MessageIDKey, []byte("2"))
		batch.AddText("twice", "first")
		batch.AddText("twice", "last")
	})
	if want := map[string]int64{"ibmmq.annotations": 1, "metadata twice": 1}; !maps.Equal(dropped, want) {
		t.Errorf("dropped %v, want %v", dropped, want)
	}

	got := to.takeAll()
	if len(got) != 1 || got[0].Value != "2" || got[0].Properties.MessageID != "2" ||
		!maps.Equal(got[0].ApplicationProperties, map[string]any{"changed": "2", "same": int32(1), "twice": "last"}) {
		t.Errorf("%+v", got)
	}
}

func TestSymbolsThatBecomeStringsAreCounted(t *testing.T) {
	t.Parallel()
	from, to := newQueue(t, harness.Artemis(t)), newQueue(t, harness.Artemis(t))
	const lookalike = "\xa3\x01a"
	from.send(
		&amqp.Message{Value: amqp.Symbol("a")},
		&amqp.Message{Value: "a", ApplicationProperties: map[string]any{"n": int64(1 << 40), "kind": amqp.Symbol("a")}},
		&amqp.Message{Sequence: [][]any{{amqp.UUID{}, []string{"a"}, map[string]any{"a": []any{1.5, amqp.Symbol("a")}}}}},
		// These lose nothing.
		&amqp.Message{Value: []any{[]amqp.Symbol{"a"}, []byte(lookalike), uint8(lookalike[0])}},
		&amqp.Message{Data: [][]byte{[]byte(lookalike)}, Properties: &amqp.MessageProperties{ContentType: new("text/plain")}},
	)

	if dropped, want := copyFaithfully(t, from, to, 5, func(*message.Batch) {}), map[string]int64{"ibmmq.symbols": 3}; !maps.Equal(dropped, want) {
		t.Errorf("dropped %v, want %v", dropped, want)
	}
}
