package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/route"
)

func TestWhichRoutesOutlastAnOutage(t *testing.T) {
	t.Parallel()
	const (
		kafka   = `kafka: {url: "b:9092", topic: t, group_id: g}`
		webhook = `http: {url: "127.0.0.1:8080"}`
		table   = `sqlx: {url: "postgres://h/d", table: t, columns: auto}`
		topic   = `kafka: {url: "b:9092", topic: u}`
		lookup  = `, middlewares: [{lookup: {into: a, from: {http: {url: "http://h/"}}}}]`
	)
	for _, c := range []struct {
		input, output, keys string
		want                outage.Mode
		says                string
	}{
		{kafka, table, "", outage.Fenced, "but waits before"},
		{kafka, `kafka: {url: "b:9092", topic: u, transactions: true}`, "", outage.Fenced, "15 minutes"},
		{kafka, `mongodb: {url: "mongodb://h/?replicaSet=r", database: d, collection: c}`, "", outage.Fenced, ""},
		{kafka + `, middlewares: [{filter: "a > 1"}]`, table, "", outage.Fenced, ""},
		{`sync: {url: "postgres://h/d"}`, `sync: {url: "postgres://h/e"}`, "", outage.Fenced, ""},

		{webhook, table, "", outage.Listens, "continues for up to 15 minutes"},
		{webhook + lookup, topic, "", outage.Listens, ""},
		{webhook, `fanout: [{` + table + `}, {` + topic + `}]`, "", outage.Listens, ""},

		{kafka, topic, "", outage.Waits, "kafka does not commit"},
		{kafka, `file: {path: /out, name_by: source_position}`, "", outage.Waits, "file does not commit"},
		{kafka, `fanout: [{` + table + `}, {` + topic + `}]`, "", outage.Waits, "kept outside its outputs"},
		{kafka + lookup, table, "", outage.Waits, "requests of lookup"},
		{kafka + `, middlewares: [{deduplication: {key: "${payload:id}", store: "postgres://h/d", ttl_seconds: 60}}]`, table, "", outage.Waits, "deduplication keeps its state"},
		{`zeromq: {url: "tcp://h:1"}`, table, "", outage.Waits, "would not deliver again"},
		{`sync: {url: "postgres://h/d"}`, `sync: {url: "clickhouse://h/e"}`, "", outage.Waits, "sync does not commit"},
		{webhook, `file: {path: /out/all.jsonl}`, "", outage.Waits, "file does not commit"},
		{webhook, `reader: {` + kafka + `}`, "", outage.Waits, "reader does not commit"},
		{webhook, topic, "delivery_mode: shared_outbox", outage.Waits, "outbox"},
	} {
		text := "input: {" + c.input + "}\noutput: {" + c.output + "}\n" + c.keys + "\n"
		spec, err := route.DecodeRoute("r", text, builtin.Registry())
		if err != nil {
			t.Errorf("%s%v", text, err)
			continue
		}

		mode, _ := outage.ModeOf(spec, builtin.Registry())
		if said := outage.Explain(spec, builtin.Registry()); mode != c.want || !strings.Contains(said, c.says) {
			t.Errorf("%sgot mode %d, want %d with %q: %s", text, mode, c.want, c.says, said)
		}
	}
}

// No built-in type has these capabilities, but those of other programs do.
func TestHandlersAndOutputsWithoutTheFencedGateWait(t *testing.T) {
	newConfig := func() any { return new(struct{}) }
	table := func(name string, usesFencedGate bool) connectors.Type {
		return connectors.Type{EndpointType: route.EndpointType{
			Name: name, NewConfig: newConfig,
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, Locality: route.Shared}
			},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Repeat: route.RepeatByTransaction, UsesFencedGate: usesFencedGate, Durable: true, Locality: route.Shared}
			},
		}}
	}
	types := connectors.NewRegistry([]connectors.Type{table("fenced", true), table("strict", false)}, []connectors.MiddlewareType{{
		MiddlewareType: route.MiddlewareType{Name: "charge", NewConfig: newConfig, Input: true, IsHandler: true, Capabilities: func(any) route.MiddlewareCapabilities {
			return route.MiddlewareCapabilities{}
		}},
	}})

	for text, want := range map[string]string{
		"input: {strict: {}}\noutput: {fenced: {}}":                  "continues",
		"input: {fenced: {}}\noutput: {strict: {}}":                  "waits, because strict needs the node's lease",
		"input: {strict: {}}\nhandler: charge\noutput: {fenced: {}}": "waits, because no fence covers the effects of the handler",
	} {
		spec, err := route.DecodeRoute("r", text, types)
		if err != nil {
			t.Fatal(err)
		}

		if got := outage.Explain(spec, types); !strings.HasPrefix(got, want) {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}
