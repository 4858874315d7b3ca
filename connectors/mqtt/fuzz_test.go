package mqtt

import (
	"bytes"
	"fmt"
	"log/slog"
	"testing"

	v5 "github.com/eclipse/paho.golang/packets"
	v3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func FuzzPublishedPacketsReadBack(f *testing.F) {
	f.Add([]byte("a"), "kind", "order", uint8(1))
	f.Add(make([]byte, 200), correlationKey, "\xff", uint8(0))
	f.Add([]byte{}, replyKey, "#", uint8(128))
	f.Add([]byte{}, replyKey, "answers", uint8(2))
	f.Fuzz(func(t *testing.T, payload []byte, name, value string, qos uint8) {
		batch := message.NewBatch()
		batch.Append(payload, 0, 1)
		batch.AddText(name, value)
		config := &Config{Topic: "t", QoS: int(qos % 3)}
		topic, _ := config.compileTopic("")
		claim := connectors.Claim{Spec: &route.Spec{FaithfulCopy: qos > 127}, Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
		e := (&sink{client: client{config: config}, topic: topic}).newEncoder(claim)
		if err := e.load(batch, 0); err != nil {
			t.Fatal(err)
		}

		sent := bytes.NewReader(e.appendPacket(nil, 7))
		if sent.Len() != e.packetSize() {
			t.Errorf("%d bytes, want %d", sent.Len(), e.packetSize())
		}

		packet, err := v5.ReadPacket(sent)
		if err != nil || sent.Len() > 0 {
			t.Fatalf("%d bytes left, %v", sent.Len(), err)
		}

		got := (&consumer{client: &client{config: config}}).newMessage(packet.Content.(*v5.Publish))
		// TestWhatBecomesOfOddMetadata pins the other entries.
		isCarried := value != "" && name != route.MessageIDKey && claim.Dropped.Counts() == nil && !bytes.HasPrefix([]byte(name), []byte(route.SourcePrefix))
		if !bytes.Equal(got.Payload, payload) || isCarried && got.Metadata[0] != (delivery.Pair{Name: name, Value: value}) {
			t.Errorf("%q with %q", got.Payload, got.Metadata)
		}
	})
}

func TestWhatBecomesOfOddMetadata(t *testing.T) {
	const id, binaryID = route.MessageIDKey, "0123456789abcde\xff"
	const hexID = "303132333435363738396162636465ff"

	// A result is the metadata that arrives, and what is counted as dropped.
	for _, c := range []struct{ name, value, plain, faithful string }{
		{"a", "", "[{a }] map[]", "[{a }] map[]"},
		{"a", "\xff", "[] map[a:1]", "[] map[a:1]"},
		{correlationKey, "", "[] map[]", "[{correlation_id }] map[]"},
		{replyKey, "", "[] map[reply_to:1]", "[{reply_to }] map[]"},
		{replyKey, "#", "[] map[reply_to:1]", "[{reply_to #}] map[]"},
		{route.SourcePrefix + "a", "b", "[] map[]", "[] map[]"},
		{id, "order-1", "[{" + id + " order-1}] map[]", "[{" + id + " order-1}] map[]"},
		{id, binaryID, "[{" + id + " " + hexID + "}] map[]", "[{" + id + " " + hexID + "}] map[]"},
	} {
		for isFaithful, want := range map[bool]string{false: c.plain, true: c.faithful} {
			batch, config := message.NewBatch(), &Config{Topic: "t"}
			batch.Append(nil, 0, 1)
			batch.AddText(c.name, c.value)

			topic, _ := config.compileTopic("")
			claim := connectors.Claim{Spec: &route.Spec{FaithfulCopy: isFaithful}, Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
			e := (&sink{client: client{config: config}, topic: topic}).newEncoder(claim)
			if err := e.load(batch, 0); err != nil {
				t.Fatal(err)
			}

			packet, err := v5.ReadPacket(bytes.NewReader(e.appendPacket(nil, 7)))
			if err != nil {
				t.Fatal(err)
			}

			arrived := metadataOf(packet.Content.(*v5.Publish).Properties, isFaithful)
			if !isFaithful && c.name != id { // the output has added an id
				arrived = arrived[:len(arrived)-1]
			}

			if got := fmt.Sprint(arrived, claim.Dropped.Counts()); got != want {
				t.Errorf("%s=%q, faithful %t: got %s, want %s", c.name, c.value, isFaithful, got, want)
			}
		}
	}
}

func FuzzPacketsOfAVersion3Broker(f *testing.F) {
	f.Add(byte(0x20), []byte{1, 9})
	f.Add(byte(0x32), []byte("\x00\x01t\x00\x07payload"))
	f.Add(byte(0x90), []byte{0, 1, 0x80})
	f.Add(byte(0x62), []byte{0, 1})
	f.Fuzz(func(t *testing.T, header byte, body []byte) {
		body = body[:min(len(body), 127)]
		packet, err := v3.ReadPacket(bytes.NewReader(append([]byte{header, byte(len(body))}, body...)))
		if err != nil {
			return
		}

		var translated bytes.Buffer
		if _, err := toVersion5(packet).WriteTo(&translated); err != nil {
			return
		}

		answer, err := v5.ReadPacket(&translated)
		if sent, ok := packet.(*v3.PublishPacket); ok && sent.Qos <= 2 && err == nil {
			if got := answer.Content.(*v5.Publish); got.PacketID != sent.MessageID || got.QoS != sent.Qos || !bytes.Equal(got.Payload, sent.Payload) {
				t.Errorf("%v became %v", sent, got)
			}
		}
	})
}
