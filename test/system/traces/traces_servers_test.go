//go:build servers

package traces_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestOneTraceLeadsThroughHTTPKafkaAndNATS(t *testing.T) {
	t.Parallel()
	kafka, broker, c := harness.Kafka(t), harness.NATS(t), newCollector(t)
	topic, address := kafka.Topic(t, 1), fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	streams, err := broker.Client(t).JetStream()
	check(t, err)

	stream := fmt.Sprint("traces", time.Now().UnixNano())
	_, err = streams.AddStream(&nats.StreamConfig{Name: stream})
	check(t, err)

	var arrived atomic.Value
	service := serve(t, func(r *http.Request, _ string) int {
		arrived.Store(r.Header.Get("Traceparent") + " " + r.Header.Get("Tracestate"))
		return http.StatusOK
	})

	inKafka, inNATS := fmt.Sprintf("kafka: {url: %q, topic: %s", kafka.Addr, topic), fmt.Sprintf("nats: {url: %q, stream: %s, subject: %[2]s}", broker.URL(), stream)
	startNode(t, "").apply(t, `a: {input: {http: {url: %q}, steps: [%s]}, output: {%s}}}`, address, c.step(), inKafka)
	startNode(t, "").apply(t, `b: {input: {%s, group_id: %s}}, output: {%s, steps: [%s]}}`, inKafka, topic, inNATS, c.step())
	startNode(t, "").apply(t, `c: {input: {%s, steps: [otel]}, output: {http: {url: %q}, steps: [%s]}}`, inNATS, service, c.step())
	call(t, address, "{}")

	spans, parent := c.await(t, 6), callerID
	for _, want := range []string{
		"a SPAN_KIND_CONSUMER http", "a SPAN_KIND_PRODUCER kafka " + topic, "b SPAN_KIND_CONSUMER kafka " + topic,
		"b SPAN_KIND_PRODUCER nats " + stream, "c SPAN_KIND_CONSUMER nats " + stream, "c SPAN_KIND_PRODUCER http",
	} {
		at := slices.IndexFunc(spans, func(s span) bool { return s["parent"] == parent })
		if at < 0 {
			t.Fatalf("the trace breaks before %s: %v", want, spans)
		}

		s := spans[at]
		got := s.show("mqb.route", "kind", "messaging.system", "messaging.destination.name", "trace", "state", "mqb.outcome", "status")
		if parent = s["id"]; got != want+" "+traceID+" shop=1 done" || s["mqb.partition"] == "" {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	if want := "00-" + traceID + "-" + parent + "-01 shop=1"; arrived.Load() != want {
		t.Errorf("the service got %v, want %s", arrived.Load(), want)
	}
}

func TestAFaithfulCopyKeepsItsTraceparent(t *testing.T) {
	t.Parallel()
	broker, c := harness.NATS(t), newCollector(t)
	streams, err := broker.Client(t).JetStream()
	check(t, err)

	from := fmt.Sprint("faithful", time.Now().UnixNano())
	for _, name := range []string{from, from + "copy"} {
		_, err = streams.AddStream(&nats.StreamConfig{Name: name})
		check(t, err)
	}

	parent := "00-" + traceID + "-" + callerID + "-01"
	_, err = streams.PublishMsg(&nats.Msg{Subject: from, Header: nats.Header{"traceparent": {parent}}})
	check(t, err)
	startNode(t, "").apply(t, `r: {faithful_copy: true, input: {nats: {url: %q, stream: %s, subject: %[2]s}, steps: [%s]},
  output: {nats: {url: %[1]q, stream: %[2]scopy, subject: %[2]scopy}}}`, broker.URL(), from, c.step())

	spans := c.await(t, 2)
	copied, err := streams.GetMsg(from+"copy", 1)
	check(t, err)

	if copied.Header.Get("traceparent") != parent || spans[0]["trace"] != traceID {
		t.Errorf("the copy has %v: %v", copied.Header, spans)
	}
}
