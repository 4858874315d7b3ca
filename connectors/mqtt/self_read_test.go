//go:build servers

package mqtt_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func TestATemplateThatAlwaysNamesTheInputIsRefused(t *testing.T) {
	t.Parallel()
	const same = "${metadata:mqb.src.mqtt_topic}"
	for _, c := range []struct {
		filter, url, topic string
		isRefused          bool
	}{
		{"a/+", "mqtt://h:1883", same, true},
		{"#", "h", "copy/" + same, true},
		{"$share/g/a/+/#", "h", "a/b${payload:n}", true},
		{"a/#", "h", "copy/" + same, false},
		{"a/#", "h", "a${payload:n}", false},
		{"a/+", "h", "a/${payload:n}/b", false},
		{"#", "h", "$a/${payload:n}", false},
		{"#", "h", "fixed", false},
		{"#", "other", same, false},
		{"#", "mqtt://tenant@h", same, false},
	} {
		text := fmt.Sprintf("input: {mqtt: {url: h, topic: %q, source_metadata: true}}\noutput: {mqtt: {url: %q, topic: %q}}", c.filter, c.url, c.topic)
		_, err := route.DecodeRoute("orders", text, builtin.Registry())
		if (err != nil) != c.isRefused || err != nil && !strings.Contains(err.Error(), "the input reads this output") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// newSinkAfterInput returns the output of a route that reads filter at the same broker.
func newSinkAfterInput(t *testing.T, filter, topic, mode string) connectors.Sink {
	t.Helper()
	const text = "input: {mqtt: {url: %q, topic: %q}}\noutput: {mqtt: {url: %[1]q, topic: %[3]q}}\ndelivery_mode: %s"
	spec, err := route.DecodeRoute("orders", fmt.Sprintf(text, harness.Mosquitto(t).URL(), filter, topic, mode), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if spec.Outbox != nil {
		spec = spec.Outbox.Drainer
	}

	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

func TestARecordThatNamesTheInputIsBad(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"direct_hold", "shared_outbox"} {
		topic := newTopic()
		sink := newSinkAfterInput(t, topic+"/+/in/#", topic+"/${payload:to | raw}", mode)
		err := runs.NewPartition(t).Write(sink, `{"to":"a"}`, `{"to":"a/in"}`, `{"to":"a/inner"}`, `{"to":"/in/b/c"}`)
		wantBad(t, err, "is read by the input of this route", 1, 3)
	}
}

func TestAFixedTopicThatTheInputReadsGetsAWarning(t *testing.T) {
	t.Parallel()
	topic := newTopic()
	for level, isRead := range map[string]bool{"/a": true, "/a/b": false, "": false} {
		p := runs.NewPartition(t)
		if err := p.Write(newSinkAfterInput(t, topic+"/+", topic+level, "direct_hold"), "a"); err != nil {
			t.Fatal(err)
		}

		if strings.Contains(p.Log.String(), "the input reads the topic of the output") != isRead {
			t.Errorf("%q: the log has %q", level, p.Log.String())
		}
	}
}
