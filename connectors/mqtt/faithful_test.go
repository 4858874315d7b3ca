//go:build servers

package mqtt_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/mqtt"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func newFaithfulPartition(t *testing.T) *runs.Partition {
	p := runs.NewPartition(t)
	p.Claim.Spec.FaithfulCopy, p.Claim.Dropped = true, new(connectors.DroppedFields)
	return p
}

// copyMessages writes the next n messages of a reader to a sink.
func copyMessages(t *testing.T, p *runs.Partition, input connectors.Reader, sink connectors.Sink, n int) {
	t.Helper()
	writer := p.Writer(sink)
	for n > 0 {
		batch, err := input.Read(p.Timeout())
		if err != nil {
			t.Fatal(err)
		}

		if err := writer.Write(p.Timeout(), batch, 0, batch.Len()); err != nil {
			t.Fatal(err)
		}

		if err := input.Settle(p.Timeout(), batch.End); err != nil {
			t.Fatal(err)
		}

		n -= batch.Len()
		batch.Release()
	}
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// randomMessage has only what a copy keeps. TestPropertiesThatDoNotFitAreCounted pins a binary payload that is marked as text,
// and TestReservedMetadataOfASenderIsLeftOut an empty id and the names of mqb.
func randomMessage(random *rand.Rand) *paho.Publish {
	m := &paho.Publish{
		Topic: pick(random, "a", "a/b", "ä b", "a//"), QoS: pick[byte](random, 0, 1, 2), Retain: pick(random, false, true),
		Payload: pick(random, nil, []byte("ä"), fmt.Append(nil, random.Int())),
		Properties: &paho.PublishProperties{
			CorrelationData: pick(random, nil, []byte("c"), []byte{0, 0xff}),
			ContentType:     pick(random, "", "text/plain"),
			ResponseTopic:   pick(random, "", "answers/1"),
			PayloadFormat:   pick(random, nil, new(byte(0)), new(byte(1))),
			MessageExpiry:   pick(random, nil, new(uint32(1000)), new(uint32(86000))),
		},
	}

	if m.Properties.PayloadFormat == nil && random.IntN(2) == 0 {
		m.Payload = []byte{0, 0xff, byte(random.Uint32())}
	}

	for range random.IntN(6) {
		m.Properties.User.Add(pick(random, "", "a", "a", "B", "correlation_id", "reply_to"), pick(random, "", "1", "ä", "#"))
	}

	if random.IntN(4) == 0 {
		m.Properties.User.Add(route.MessageIDKey, pick(random, "order-1", "sixteen\u00a0bytes.."))
	}

	return m
}

// describe returns all fields of a message but its topic. Brokers count the expiry down, so it is rounded up.
func describe(m *paho.Publish) string {
	p := m.Properties
	text := fmt.Sprintf("%q qos=%d retain=%t type=%q response=%q correlation=%q user=%q", m.Payload, m.QoS, m.Retain, p.ContentType, p.ResponseTopic, p.CorrelationData, p.User)
	if p.PayloadFormat != nil {
		text += fmt.Sprint(" format=", *p.PayloadFormat)
	}

	if p.MessageExpiry != nil {
		text += fmt.Sprint(" expiry=", (*p.MessageExpiry+99)/100*100)
	}

	return text
}

func TestAFaithfulCopyKeepsAllFieldsAndTheOrder(t *testing.T) {
	t.Parallel()
	const count = 300
	broker, from, to, p := harness.StartMosquitto(t, "allow_anonymous true", "max_inflight_messages 0", "set_tcp_nodelay true"), "from", "to", newFaithfulPartition(t)
	reader, publisher := newReaderBelow(t, broker, to), broker.Client(t, "", "")
	input := p.Open(newSource(t, "url: %q, topic: %s/#, source_metadata: true, max_inflight: 1000, queue_capacity: 1000", broker.URL(), from))
	defer input.Close()

	var want []string
	random := rand.New(rand.NewPCG(1, 2))
	for range count {
		m := randomMessage(random)
		m.Topic = from + "/" + m.Topic
		want = append(want, to+"/"+m.Topic+" "+describe(m))
		if _, err := publisher.Publish(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}

	copyMessages(t, p, input, newSink(t, `url: %q, topic: "%s/${metadata:mqb.src.mqtt_topic}"`, broker.URL(), to), count)

	// The marker of Take has another connection, so it could overtake last messages with QoS 0.
	var got []*paho.Publish
	for attempt := 0; len(got) < count && attempt < 1000; attempt++ {
		got = append(got, reader.Take(t)...)
	}

	if len(got) != count {
		t.Fatalf("%d messages, want %d", len(got), count)
	}

	for i, m := range got {
		if text := m.Topic + " " + describe(m); text != want[i] {
			t.Fatalf("message %d:\n got %s\nwant %s", i, text, want[i])
		}
	}

	wantDropped(t, p, nil)
}

func TestARetainedMessageIsCopiedAsFarAsTheOutputAllows(t *testing.T) {
	t.Parallel()
	full, small := harness.Mosquitto(t), harness.StartMosquitto(t, "allow_anonymous true", "retain_available false", "max_qos 1")
	for _, c := range []struct {
		name    string
		broker  *harness.MosquittoServer
		keys    string
		leg     string
		want    string
		dropped map[string]int64
	}{
		{"all", full, "qos: 1", connectors.LegOut, `qos=2 retain=true type="text/plain" expiry=true`, nil},
		{"a limited broker", small, "qos: 1", connectors.LegOut, `qos=1 retain=false type="text/plain" expiry=true`, map[string]int64{"mqtt.qos": 1, "mqtt.retain": 1}},
		{"3.1.1", full, "protocol: v3", connectors.LegOut, `qos=1 retain=true type="" expiry=false`, map[string]int64{"mqtt.qos": 1, "content_type": 1, "expiry": 1}},
		{"a dead letter", full, "qos: 1", connectors.LegDeadLetters, `qos=1 retain=false type="" expiry=false`, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			from, to, p := newTopic(), newTopic(), newFaithfulPartition(t)
			p.Claim.Leg = c.leg
			reader := newReaderBelow(t, c.broker, to)
			properties := &paho.PublishProperties{ContentType: "text/plain", MessageExpiry: new(uint32(600))}
			full.Client(t, "", from).Send(t, &paho.Publish{Payload: []byte("on"), QoS: 2, Retain: true, Properties: properties})

			input := p.Open(newSource(t, "url: %q, topic: %s", full.URL(), from))
			defer input.Close()
			copyMessages(t, p, input, newSink(t, "url: %q, topic: %s, %s", c.broker.URL(), to, c.keys), 1)

			var got []string
			for _, m := range reader.Take(t) {
				got = append(got, fmt.Sprintf("qos=%d retain=%t type=%q expiry=%t", m.QoS, m.Retain, m.Properties.ContentType, m.Properties.MessageExpiry != nil))
			}

			if !slices.Equal(got, []string{c.want}) {
				t.Errorf("the broker got %q, want %s", got, c.want)
			}

			wantDropped(t, p, c.dropped)
		})
	}
}

func TestPropertiesThatDoNotFitAreCounted(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), newFaithfulPartition(t)
	reader := newReaderBelow(t, broker, topic)
	batch := runs.Batch("\xff compressed by a middleware")
	batch.SetKey([]byte("k"))
	batch.AddText(faithful.Prefix+"mqtt.payload_format", "1")
	batch.AddText(faithful.ContentType, "two\nlines")
	batch.AddText(faithful.Priority, "5")
	batch.AddText(faithful.Expiry, "599001")
	if err := p.Writer(newSink(t, "url: %q, topic: %s", broker.URL(), topic)).Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	want := describe(&paho.Publish{QoS: 1, Payload: batch.Payload(0), Properties: &paho.PublishProperties{MessageExpiry: new(uint32(600))}})
	if got := reader.Take(t); len(got) != 1 || describe(got[0]) != want {
		t.Errorf("the broker got %v, want %s", got, want)
	}

	wantDropped(t, p, map[string]int64{"key": 1, "mqtt.payload_format": 1, "content_type": 1, "priority": 1})
}

// Hazard: after an outage, the messages with QoS 0 of an outbox went into the old connection, and counted as written.
func TestACopyWithQoS0IsNotWrittenToALostConnection(t *testing.T) {
	t.Parallel()
	proxy, p := harness.NewProxy(t, harness.Mosquitto(t).Addr), newFaithfulPartition(t)
	writer := p.Writer(newSink(t, "url: %q, topic: %s", proxy.Addr, newTopic()))
	proxy.Sever()
	mqtt.AwaitLoss(writer)

	batch := runs.Batch("a")
	batch.AddText(faithful.Prefix+"mqtt.qos", "0")
	runs.WantRetry(t, writer.Write(p.Timeout(), batch, 0, 1), "connection lost")
}
