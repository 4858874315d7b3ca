package mqtt_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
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
