//go:build servers

package amqp_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// faithfulCopy is both ends of a route with faithful_copy.
type faithfulCopy struct {
	*runs.Partition
	in, out *testQueue
	reader  connectors.Reader
	writer  connectors.PlainWriter
}

func newFaithfulCopy(t *testing.T, outputKeys string) *faithfulCopy {
	server := harness.RabbitMQ(t)
	c := &faithfulCopy{Partition: runs.NewPartition(t), in: newQueue(t, server, nil), out: newQueue(t, server, nil)}
	text := fmt.Sprintf("faithful_copy: true\ninput: {amqp: {url: %q, queue: %s}}\noutput: {amqp: {url: %[1]q, queue: %[3]s, %s}}\n", server.URL(), c.in.name, c.out.name, outputKeys)
	spec, err := route.DecodeRoute("orders", text, builtin.Registry())
	must(t, err)
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	must(t, err)
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	must(t, err)

	c.Claim.Spec, c.Claim.Dropped = spec, new(connectors.DroppedFields)
	c.reader, c.writer = c.Open(source), c.Writer(sink)
	t.Cleanup(func() { _ = c.reader.Close() })
	return c
}

// copy copies messages, and returns what arrives. edit stands for a middleware.
func (c *faithfulCopy) copy(t *testing.T, edit func(*message.Batch), messages ...amqp091.Publishing) []amqp091.Delivery {
	t.Helper()
	c.in.publishExactly(t, messages...)
	for copied := 0; copied < len(messages); {
		batch, err := c.reader.Read(c.Timeout())
		must(t, err)
		if edit != nil {
			edit(batch)
		}

		must(t, c.writer.Write(c.Timeout(), batch, 0, batch.Len()))
		must(t, c.reader.Settle(c.Timeout(), batch.End))
		copied += batch.Len()
		batch.Release()
	}

	return c.out.take(t)
}

func (c *faithfulCopy) wantDropped(t *testing.T, want map[string]int64) {
	t.Helper()
	if got := c.Claim.Dropped.Counts(); !maps.Equal(got, want) {
		t.Errorf("dropped %v, want %v", got, want)
	}
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func randomBytes(random *rand.Rand) []byte {
	data := make([]byte, oneOf(random, 0, 1, 16, 255))
	for i := range data {
		data[i] = byte(random.Uint32())
	}

	return data
}

func randomText(random *rand.Rand) string {
	return oneOf(random, "", "same", "grüße", string(randomBytes(random)))
}

func randomValue(random *rand.Rand, depth int) any {
	bits := random.Uint64()
	values := []any{
		nil, bits%2 == 0, int8(bits), uint8(bits), int16(bits), uint16(bits), int32(bits), uint32(bits), int64(bits),
		random.Float32(), random.NormFloat64(), amqp091.Decimal{Scale: uint8(bits), Value: int32(bits >> 8)},
		time.Unix(int64(bits>>20), 0), randomText(random), randomBytes(random),
	}
	if depth > 0 {
		items := make([]any, random.IntN(4))
		for i := range items {
			items[i] = randomValue(random, depth-1)
		}

		values = append(values, items, items, randomTable(random, depth-1))
	}

	return oneOf(random, values...)
}

func randomTable(random *rand.Rand, depth int) amqp091.Table {
	table := amqp091.Table{}
	for range random.IntN(6) {
		table[oneOf(random, "a", "b", "c", "", "x-own", "größe", "correlation_id", "reply_to")] = randomValue(random, depth)
	}

	return table
}

// randomMessage has only what a copy keeps. TestHeadersForTheServerAreDroppedAndCounted, TestAUserIDIsKeptIfTheServerAllowsIt
// and TestReservedMetadataOfASenderIsLeftOut pin the rest.
func randomMessage(random *rand.Rand) amqp091.Publishing {
	m := amqp091.Publishing{
		Body: randomBytes(random), Headers: randomTable(random, 2),
		ContentType: randomText(random), ContentEncoding: randomText(random), Type: randomText(random), AppId: randomText(random),
		MessageId: randomText(random), CorrelationId: randomText(random), ReplyTo: randomText(random), UserId: oneOf(random, "", "guest"),
		DeliveryMode: oneOf[uint8](random, 0, 1, 2), Priority: oneOf[uint8](random, 0, 5, 255), Expiration: oneOf(random, "", "600000", "0600000"),
		Timestamp: oneOf(random, time.Time{}, time.Unix(0, 0), time.Unix(1_700_000_000, 0), time.Unix(math.MaxInt64/5, 0)),
	}

	switch random.IntN(10) {
	case 0:
		m.Headers[route.MessageIDKey] = "from an earlier hop"
	case 1:
		m.Headers["x-death"] = []any{amqp091.Table{"count": int64(2), "queue": "orders", "reason": "rejected"}}
	}

	return m
}

// sentFields removes what describes the delivery.
func sentFields(d amqp091.Delivery) amqp091.Delivery {
	d.Acknowledger, d.DeliveryTag, d.MessageCount, d.RoutingKey = nil, 0, 0, ""
	return d
}

func TestAFaithfulCopyKeepsAllFields(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(26, 0))
	messages := make([]amqp091.Publishing, 300)
	for i := range messages {
		messages[i] = randomMessage(random)
	}

	direct := newQueue(t, harness.RabbitMQ(t), nil)
	direct.publishExactly(t, messages...)
	c := newFaithfulCopy(t, "")
	got, want := c.copy(t, nil, messages...), direct.take(t)
	if len(got) != len(messages) || len(want) != len(messages) {
		t.Fatalf("%d copies and %d originals of %d messages", len(got), len(want), len(messages))
	}

	for i := range want {
		if got, want := sentFields(got[i]), sentFields(want[i]); !reflect.DeepEqual(got, want) {
			t.Fatalf("message %d is\n%#v, want\n%#v", i, got, want)
		}
	}

	c.wantDropped(t, nil)
}

func TestAChangedHeaderKeepsItsNewValue(t *testing.T) {
	t.Parallel()
	edit := func(batch *message.Batch) { batch.PutMeta(0, "changed", []byte("2")) }
	sent := amqp091.Publishing{Headers: amqp091.Table{"changed": int32(1), "replaced": true, "kept": int32(1)}}
	got := newFaithfulCopy(t, "headers: {replaced: new}").copy(t, edit, sent)[0].Headers
	if want := (amqp091.Table{"changed": "2", "replaced": "new", "kept": int32(1)}); !reflect.DeepEqual(got, want) {
		t.Errorf("%#v", got)
	}
}

func TestWhatHasNoPlaceIsCounted(t *testing.T) {
	t.Parallel()
	c := newFaithfulCopy(t, "no_persistence: true")
	got := c.copy(t, func(batch *message.Batch) {
		batch.SetKey([]byte("key"))
		batch.AddText("twice", "1")
		batch.AddText("twice", "2")
		batch.AddText(faithful.Timestamp, "1700000000500")
		batch.AddText(faithful.Expiry, "999999999999")
		batch.AddText(faithful.ContentType, strings.Repeat("x", 256))
		batch.AddText(faithful.Prefix+"mqtt.retain", "true")
	}, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"CC": []any{"nowhere"}}})

	if got[0].Timestamp.Unix() != 1_700_000_000 || got[0].DeliveryMode != amqp091.Transient || len(got[0].Headers) != 1 {
		t.Errorf("%+v", got)
	}

	c.wantDropped(t, map[string]int64{"key": 1, "twice": 1, "timestamp.milliseconds": 1, "expiry": 1, "content_type": 1, "mqtt.retain": 1, "CC": 1, "persistent": 1})
}

// Hazard: the server refuses a message with the id of another user.
//
//tier:soak
func TestAUserIDIsKeptIfTheServerAllowsIt(t *testing.T) {
	t.Parallel()
	user := fmt.Sprint("mqb", queues.Add(1))
	harness.RabbitMQ(t).Control(t, "eval", `[begin
		rabbit_auth_backend_internal:add_user(User, <<"hunter2">>, <<"test">>),
		rabbit_auth_backend_internal:set_tags(User, Tags, <<"test">>),
		rabbit_auth_backend_internal:set_permissions(User, <<"/">>, <<".*">>, <<".*">>, <<".*">>, <<"test">>)
	end || {User, Tags} <- [{<<"`+user+`-plain">>, []}, {<<"`+user+`-trusted">>, [impersonator]}]].`)

	for kind, want := range map[string]string{"plain": "", "trusted": "guest"} {
		c := newFaithfulCopy(t, fmt.Sprintf("username: %s-%s, password: hunter2", user, kind))
		got := c.copy(t, nil, amqp091.Publishing{UserId: "guest"}, amqp091.Publishing{UserId: "guest"})
		if len(got) != 2 || got[0].UserId != want || got[1].UserId != want {
			t.Errorf("%s: %+v", kind, got)
		}

		if want == "" {
			c.wantDropped(t, map[string]int64{"amqp.user_id": 2})
		}
	}
}
