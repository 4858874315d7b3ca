//go:build servers

package amqp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/amqp"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/runs"
)

func TestGuarantees(t *testing.T) {
	t.Parallel()
	const (
		queue  = `amqp: {url: "amqp://h", queue: a}`
		stream = `amqp: {url: "amqp://h", queue: a, stream: true}`
		copies = `amqp: {url: "amqp://h", exchange: a, subscribe_mode: true}`
		kafka  = `kafka: {url: h, topic: t, group_id: g}`
		other  = `amqp: {url: "amqp://h", queue: b}`
		memory = `amqp: {url: "amqp://h", queue: b, no_persistence: true}`
	)
	for _, c := range []struct {
		input, output string
		want          route.Guarantee
	}{
		{queue, other, route.AtLeastOnce},
		{kafka, other, route.AtLeastOnce},
		{queue, `sqlx: {url: "postgres://h/d", table: t}`, route.AtLeastOnce},
		{stream, `sqlx: {url: "postgres://h/d", table: t}`, route.ExactlyOnce},
		{copies, other, route.AtMostOnce},
		{kafka, memory, route.AtMostOnce},
	} {
		inferred := route.Infer(runs.Decode(t, c.input, c.output), builtin.Registry())
		if inferred.Guarantee != c.want || inferred.Raise == "" && c.want != route.ExactlyOnce {
			t.Errorf("%s to %s: %s, want %s; raise %q", c.input, c.output, inferred.Guarantee, c.want, inferred.Raise)
		}

		if said := strings.Join(inferred.Lines(), "\n"); c.input == queue && !strings.Contains(said, "As long as: crashes don't return") {
			t.Errorf("%s does not mention the delivery limit", said)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`{url: "http://h", queue: a}`:                               "url: not an address",
		`{url: "amqp://mqb:hunter2#x@h:y", queue: a}`:               "url: not an address",
		`{url: "amqp://h"}`:                                         "queue: missing",
		`{url: "amqp://h", queue: a, subscribe_mode: true}`:         "subscribe_mode: is for inputs",
		`{url: "amqp://h", queue: a, password: hunter2}`:            "username: missing",
		`{url: "amqp://h", queue: a, prefetch_count: 0}`:            "prefetch_count",
		`{url: "amqp://h", queue: a, tls: {key_file: k}}`:           "tls.cert_file: missing",
		`{url: "rabbitmqs://mqb:hunter2@h:1/orders", exchange: a}`:  "",
		`{url: "amqp://guest:guest@rabbitmq:5672/%2f", queue: "a"}`: "",
	} {
		_, err := route.DecodeRoute("orders", "input: {static: x}\noutput: {amqp: "+output+"}\n", builtin.Registry())
		switch {
		case want == "" && err != nil, want != "" && err == nil:
			t.Errorf("%s: %v", output, err)
		case err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", output, err, want)
		}
	}
}

func TestSettingsThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ input, output, want string }{
		{`queue: "${payload:a}"`, `queue: b`, "is a template"},
		{`queue: a, routing_key: k`, `queue: b`, "routing_key: is for outputs"},
		{`queue: a, headers: {a: b}`, `queue: b`, "headers: is for outputs"},
		{`queue: a, stream: true, subscribe_mode: true`, `queue: b`, "can't be a stream"},
		{`queue: a, stream: true, consumer_timeout: 1m`, `queue: b`, "a stream doesn't need it"},
		{`queue: a`, `queue: b, consumer_timeout: 1m`, "consumer_timeout: is for inputs"},
		{`queue: a`, `queue: b, routing_key: k`, "routing_key: needs exchange"},
		{`queue: a`, `queue: b, exchange: e, routing_key: k`, "queue is the routing key already"},
		{`queue: a`, `exchange: e, stream: true`, "creates no queue"},
		{`queue: a`, `queue: b, max_destinations: 5`, "no effect without a template"},
		{`queue: a`, `queue: b, headers: {CC: x}`, "CC is never sent"},
		{`queue: a`, `queue: "${payload:a"`, "never closed"},
	} {
		text := fmt.Sprintf("input: {amqp: {url: 'amqp://h', %s}}\noutput: {amqp: {url: 'amqp://h', %s}}\n", c.input, c.output)
		if _, err := route.DecodeRoute("orders", text, builtin.Registry()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s to %s: %v, want %q", c.input, c.output, err, c.want)
		}
	}
}

func TestSettingsWithoutEffectAreNamed(t *testing.T) {
	t.Parallel()
	f, err := route.Decode("orders.yaml", []byte(`input: {amqp: {url: "amqp://h", queue: a, exchange: e, no_declare_queue: true}}
output: {amqp: {url: "amqp://h", queue: b, delayed_ack: true, prefetch_count: 5, source_metadata: true}}
`), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	if said := strings.Join(f.Warnings, "\n"); len(f.Warnings) != 5 || !strings.Contains(said, "delayed_ack has no effect") || !strings.Contains(said, "exchange has no effect") {
		t.Errorf("%q", f.Warnings)
	}
}

func TestACopyNamesServerAndQueueInItsURI(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Source: "rabbitmq://mqb:x@h:5672/%2f?queue=orders&heartbeat=5", Destination: "null:"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if c := spec.Input.Config.(*amqp.Config); c.URL != "rabbitmq://mqb:x@h:5672/%2f?heartbeat=5" || c.Queue != "orders" {
		t.Errorf("%+v", c)
	}
}
