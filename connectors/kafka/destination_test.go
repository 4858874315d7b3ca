package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestTemplatesAreCheckedBeforeTheRouteRuns(t *testing.T) {
	for _, c := range []struct {
		side             route.Side
		topic, key, want string
	}{
		{route.Output, "orders.${metadata:type}", "${payload:id}", "[]"},
		{route.Input, "orders.${metadata:type}", "", "not a valid topic name"},
		{route.Output, "orders/${metadata:type}", "", "never gives a valid topic name"},
		{route.Output, "__${metadata:type}", "", "internal topics"},
		{route.Output, "__mqb_positions", "", "positions of routes"},
		{route.Output, "${gen:uuid}", "", "topic: template"},
		{route.Output, "orders", "${payload:id", "partition_key: template"},
	} {
		config := Config{URL: "b:9092", Topic: c.topic, PartitionKey: c.key}
		if got := fmt.Sprint(config.Validate(c.side)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestACopyWritesNoInternalTopicOfKafkaOrMqb(t *testing.T) {
	spec := &route.Spec{FaithfulCopy: true}
	spec.Input.Config = &Config{URL: "a:9092", Topic: "x,y"}
	s, err := newSink(&Config{URL: "b:9092", Topic: "${metadata:mqb.src.topic}"}, spec)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	for topic, want := range map[string]bool{"__connect-offsets": true, "__consumer_offsets": false, "._transaction.state": false, "__mqb_positions": false, "a" + marksSuffix: false} {
		if _, ok := s.targetOf(topic); ok != want {
			t.Errorf("%s is accepted: %t", topic, ok)
		}
	}
}

func TestTemplatesAllocateNothing(t *testing.T) {
	s, err := newSink(&Config{URL: "b:9092", Topic: "orders.${payload:type}", PartitionKey: "${payload:id}", Headers: &destination.Templates{"kind": "${payload:type}"}}, &route.Spec{})
	if err != nil {
		t.Fatal(err)
	}

	w, b := newWriter(s, connectors.Claim{}), message.NewBatch()
	defer w.Close()
	for i := range int64(100) {
		b.Append(fmt.Appendf(nil, `{"type":"t%d","id":%d}`, i%3, i), i, i+1)
	}

	allocations := testing.AllocsPerRun(10, func() {
		w.releaseBatch()
		w.makeRecords(b, 0, b.Len())
	})
	if last := w.records[99]; allocations > 0 || last.Topic != "orders.t0" || string(last.Key) != "99" {
		t.Errorf("%v allocations, topic %s, key %s", allocations, last.Topic, last.Key)
	}
}

func TestSettingsWithoutEffectAreRefusedOrNamed(t *testing.T) {
	for _, c := range []struct {
		side   route.Side
		config Config
		want   string
	}{
		{route.Input, Config{Headers: &destination.Templates{"a": "b"}}, "headers: only outputs"},
		{route.Input, Config{GroupID: "${payload:id}"}, "group_id: \"${payload:id}\" is a template"},
		{route.Input, Config{CreateTopic: new(false)}, "without effect on an input: create_topic"},
		{route.Output, Config{Headers: &destination.Templates{"a": "${payload:id"}}, "headers.a: template"},
		{route.Output, Config{MaxDestinations: 5}, "max_destinations: needs"},
		{route.Output, Config{CreateTopic: new(false), Partitions: new(int32(3))}, "partitions has no effect"},
		{route.Output, Config{ProducerOptions: [][2]string{{"compression.level", "3"}}}, "compression.level has no effect"},
		{route.Output, Config{ProducerOptions: [][2]string{{"sasl.mechanism", "PLAIN"}}}, "sasl.mechanism has no effect"},
		{route.Output, Config{ProducerOptions: [][2]string{{"max.in.flight", "1"}}}, "max.in.flight has no effect"},
		{route.Output, Config{Token: "t", ProducerOptions: [][2]string{{"sasl.oauthbearer.method", "oidc"}}}, "sasl.oauthbearer.method"},
	} {
		c.config.URL, c.config.Topic = "b:9092", "orders"
		if got := fmt.Sprint(c.config.Validate(c.side), c.config.Remarks(c.side)); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
