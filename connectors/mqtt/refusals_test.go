//go:build servers

package mqtt_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// wantBad fails unless exactly these messages are refused as bad records.
func wantBad(t *testing.T, err error, says string, indexes ...int) {
	t.Helper()
	for _, row := range wantFailed(t, err, indexes...) {
		if connectors.Classify(row.Err) != connectors.ClassData || !strings.Contains(row.Err.Error(), says) {
			t.Errorf("message %d: %s: %v, want %q", row.Index, connectors.Classify(row.Err), row.Err, says)
		}
	}
}

func TestAQoSThatTheBrokerLacksIsNamed(t *testing.T) {
	t.Parallel()
	url := harness.StartMosquitto(t, "allow_anonymous true", "max_qos 1").URL()
	for name, err := range map[string]error{
		"input":  newSource(t, "url: %q, topic: a, qos: 2", url).Check(t.Context()),
		"output": newSink(t, "url: %q, topic: a, qos: 2", url).Check(t.Context()),
		"3.1.1":  runs.NewPartition(t).Write(newSink(t, "url: %q, topic: a, qos: 2, protocol: v3", url), "a"),
	} {
		if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "supports at most QoS 1 (set qos: 1)") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Hazard: a broker of MQTT 3.1.1 closes the connection without a word, so the batch was sent forever.
func TestAMessageThatIsTooLargeForVersion3ConcernsNoOther(t *testing.T) {
	t.Parallel()
	broker, large := harness.StartMosquitto(t, "allow_anonymous true", "max_packet_size 1000"), strings.Repeat("x", 2000)
	for says, isVersion3Only := range map[string]bool{"and the limit is 1000": false, "bytes may be too large": true} {
		for _, qos := range []int{1, 2} {
			topic, front, p := newTopic(), newFront(t, broker.Addr), runs.NewPartition(t)
			front.isVersion3Only.Store(isVersion3Only)
			reader := broker.Client(t, "reader-"+topic, topic)
			writer := p.Writer(newSink(t, "url: %q, topic: %s, protocol: v3, qos: %d", front.addr, topic, qos))

			wantBad(t, writer.Write(p.Timeout(), runs.Batch(large, "a", "b", "c", large, large, "d"), 0, 7), says, 0, 4, 5)
			if got := payloadsOf(reader.Take(t)); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
				t.Errorf("QoS %d: the broker got %.9q", qos, got)
			}
		}
	}
}

func TestVersion3BlamesNoMessageForTroubleOfTheBroker(t *testing.T) {
	t.Parallel()
	front, p := newFront(t, harness.Mosquitto(t).Addr), runs.NewPartition(t)
	front.isVersion3Only.Store(true)
	writer := p.Writer(newSink(t, "url: %q, topic: %s, protocol: v3", front.addr, newTopic()))

	front.answer("longer", 1, hangUp)
	for _, payload := range []string{"a", "longer"} {
		if err := writer.Write(p.Timeout(), runs.Batch(payload), 0, 1); err != nil {
			t.Fatalf("a connection that breaks once: %v", err)
		}
	}

	front.answer("", -1, hangUp)
	for _, payload := range []string{"a", "longer than all before"} {
		if err := writer.Write(p.Timeout(), runs.Batch(payload, payload), 0, 2); connectors.Classify(err) != connectors.ClassConnection {
			t.Errorf("%s: %v", payload, err)
		}
	}
}

// Hazard: a reason for the end of the connection made all messages in flight dead letters.
func TestOnlyTheMessageThatTheBrokerRefusesIsBad(t *testing.T) {
	t.Parallel()
	broker := harness.Mosquitto(t)
	for _, c := range []struct {
		answer verdict
		says   string
		// mayRepeat means that acknowledgements get lost with the connection.
		mayRepeat bool
	}{
		{refuseWith(packets.PubackPayloadFormatInvalid), "invalid payload", false},
		{refuseWith(packets.PubackImplementationSpecificError), "0x83", false},
		{refuseWith(packets.PubackUnspecifiedError), "0x80", false},
		{disconnectWith(packets.DisconnectPacketTooLarge), "message too large", true},
		{disconnectWith(packets.DisconnectMalformedPacket), "malformed packet", true},
	} {
		topic, front, p := newTopic(), newFront(t, broker.Addr), runs.NewPartition(t)
		reader := broker.Client(t, "reader-"+topic, topic)
		front.answer("poison", -1, c.answer)
		writer := p.Writer(newSink(t, "url: %q, topic: %s", front.addr, topic))
		wantBad(t, writer.Write(p.Timeout(), runs.Batch("a", "poison", "b", "c", "d"), 0, 5), c.says, 1)

		got := payloadsOf(reader.Take(t))
		if c.mayRepeat {
			slices.Sort(got)
			got = slices.Compact(got)
		}

		if !slices.Equal(got, []string{"a", "b", "c", "d"}) {
			t.Errorf("%s: the broker got %q", c.says, got)
		}
	}
}

func TestATopicEndsWithItsLastMessageIfAnEarlierOneIsSentAgain(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), runs.NewPartition(t)
	front, reader := newFront(t, broker.Addr), broker.Client(t, "reader-"+topic, topic)
	front.answer("old", 1, refuseWith(packets.PubackUnspecifiedError))
	if err := p.Write(newSink(t, "url: %q, topic: %s", front.addr, topic), "old", "new"); err != nil {
		t.Fatal(err)
	}

	if got := payloadsOf(reader.Take(t)); !slices.Equal(got, []string{"new", "old", "new"}) {
		t.Errorf("the broker got %q", got)
	}
}

// Hazard: each PUBCOMP counted as a success.
func TestAMessageThatTheBrokerDoesNotCompleteIsNotWritten(t *testing.T) {
	t.Parallel()
	front := newFront(t, harness.Mosquitto(t).Addr)
	front.answer("", -1, answerWith(packets.PUBCOMP, packets.PubcompPacketIdentifierNotFound))
	err := runs.NewPartition(t).Write(newSink(t, "url: %q, topic: a, qos: 2", front.addr), "a")
	runs.WantRetry(t, err, "packet id not found")
}
