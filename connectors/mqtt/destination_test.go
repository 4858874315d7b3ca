//go:build servers

package mqtt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// newReaderBelow returns a client that reads a topic and all below it, as they were published.
func newReaderBelow(t *testing.T, broker *harness.MosquittoServer, topic string) *harness.MQTTClient {
	t.Helper()
	reader := broker.Client(t, "", topic)
	subscription := paho.SubscribeOptions{Topic: topic + "/#", QoS: 2, RetainAsPublished: true}
	if _, err := reader.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{subscription}}); err != nil {
		t.Fatal(err)
	}

	return reader
}

func topicsOf(messages []*paho.Publish) (out []string) {
	for _, m := range messages {
		out = append(out, m.Topic)
	}

	return out
}

func TestATemplateKeepsTheTopicOfTheInput(t *testing.T) {
	t.Parallel()
	broker, from, to, p := harness.Mosquitto(t), newTopic(), newTopic(), runs.NewPartition(t)
	reader := newReaderBelow(t, broker, to)
	input := p.Open(newSource(t, "url: %q, topic: %s/#, source_metadata: true", broker.URL(), from))
	defer input.Close()

	broker.Client(t, "", from+"/1").Send(t, texts("on")...)
	copyMessages(t, p, input, newSink(t, `url: %q, topic: "%s/${metadata:mqb.src.mqtt_topic}"`, broker.URL(), to), 1)
	if got := topicsOf(reader.Take(t)); !slices.Equal(got, []string{to + "/" + from + "/1"}) {
		t.Errorf("the broker got %q", got)
	}
}

func TestAValueCannotChangeWhatATopicAddresses(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), runs.NewPartition(t)
	reader := newReaderBelow(t, broker, topic)
	good := fmt.Sprintf(`{"site":%q,"device":"lamp"}`, topic)
	batch := runs.Batch(good,
		`{"site":"a","device":"#"}`, `{"site":"a","device":"x+"}`, `{"site":"a","device":"x/set"}`, `{"site":"$SYS","device":"x"}`,
		`{"site":"a","device":"x\n"}`, `{"site":"a"}`, `{"site":"a","device":"`+strings.Repeat("x", 1<<16)+`"}`, good)

	writer := p.Writer(newSink(t, `url: %q, topic: "${payload:site}/${payload:device}"`, broker.URL()))
	wantBad(t, writer.Write(p.Timeout(), batch, 0, batch.Len()), ": topic: ", 1, 2, 3, 4, 5, 6, 7)
	if got := topicsOf(reader.Take(t)); !slices.Equal(got, []string{topic + "/lamp", topic + "/lamp"}) {
		t.Errorf("the broker got %q", got)
	}
}

// Mosquitto refuses $SYS with a reason code, and closes the connection at more than 200 levels.
func TestATopicThatTheBrokerRefusesConcernsNoOther(t *testing.T) {
	t.Parallel()
	broker, p := harness.Mosquitto(t), runs.NewPartition(t)
	writer := p.Writer(newSink(t, `url: %q, topic: "$S${payload:to | raw}"`, broker.URL()))
	batch := runs.Batch(`{"to":"YS/a"}`, `{"to":"a"}`, `{"to":"`+strings.Repeat("a/", 300)+`"}`, `{"to":"b"}`)
	err := writer.Write(p.Timeout(), batch, 0, 4)
	wantBad(t, err, "the broker refused", 0, 2)
	if !strings.Contains(err.Error(), "publish to $SYS/a: ") {
		t.Errorf("the topic is not named: %.300v", err)
	}
}

func TestHeadersAndTheLimitOfDestinations(t *testing.T) {
	t.Parallel()
	broker, topic, p := harness.Mosquitto(t), newTopic(), runs.NewPartition(t)
	reader := newReaderBelow(t, broker, topic)
	batch := runs.Batch(`{"n":1}`, `{"n":2}`, `{"n":3}`, `{"n":1}`)
	batch.PutMeta(0, "kind", []byte("replaced"))

	sink := newSink(t, `url: %q, topic: "%s/${payload:n}", max_destinations: 2, headers: {kind: "k${payload:n}"}`, broker.URL(), topic)
	wantBad(t, p.Writer(sink).Write(p.Timeout(), batch, 0, 4), "max_destinations", 2)

	var got []string
	for _, m := range reader.Take(t) {
		got = append(got, fmt.Sprint(strings.TrimPrefix(m.Topic, topic), m.Properties.User.GetAll("kind")))
	}

	if want := []string{"/1[k1]", "/2[k2]", "/1[k1]"}; !slices.Equal(got, want) {
		t.Errorf("the broker got %q, want %q", got, want)
	}
}
