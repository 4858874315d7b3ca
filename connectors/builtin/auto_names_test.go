package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/forms"
)

const (
	autoObjects = `object_store: {url: "s3://b/p"}`
	ordersTopic = `kafka: {url: "k:9092", topic: orders}`
	ordersTable = `sqlx: {url: "postgres://h/d", table: orders, cursor_column: id}`
)

func TestAutoIsPositionalIfTheRouteAllowsIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ input, output, obstacle string }{
		{ordersTopic, autoObjects, ""},
		{ordersTable, autoObjects, ""},
		{ordersTopic, `fanout: [{` + autoObjects + `}, {file: {path: /out}}]`, ""},
		{`mqtt: {url: "mqtt://h", topic: t}`, autoObjects, "mqtt has no numbered positions"},
		{ordersTopic, autoObjects + `, middlewares: [{retry: {}}]`, "retry would have no effect"},
		{ordersTopic + `, middlewares: [{unpack: {}}]`, autoObjects, "unpack makes several messages"},
		{ordersTopic, `request: {to: {http: {url: "http://h"}}, forward_to: {` + autoObjects + `}}`, "an answer may change"},
		{ordersTable, `fanout: [{` + autoObjects + `}, {file: {path: /out}}]`, "needs a single output"},
		{ordersTopic, `fanout: [{name: a, ` + autoObjects + `}, {name: b, ` + autoObjects + `}]`, "writes to the same place"},
	} {
		spec, err := forms.Decode(c.input, c.output)
		if err != nil {
			t.Errorf("%s → %s: %v", c.input, c.output, err)
			continue
		}

		explained := strings.Join(route.Infer(spec, builtin.Registry()).Lines(), "\n")
		for _, leg := range spec.Outputs() {
			isPositional := leg.Endpoint.SinkCapabilities().Repeat == route.RepeatByName
			if leg.Endpoint.Type == "object_store" && (isPositional != (c.obstacle == "") || !strings.Contains(explained, c.obstacle)) {
				t.Errorf("%s → %s: positional is %t, want the obstacle %q in\n%s", c.input, c.output, isPositional, c.obstacle, explained)
			}
		}
	}
}

func TestAutoStaysWriteTimeAfterAnOutbox(t *testing.T) {
	t.Parallel()
	text := `{delivery_mode: shared_outbox, input: {` + ordersTopic + `}, output: {` + autoObjects + `}}`
	spec, err := route.DecodeRoute("r", text, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if explained := strings.Join(route.Infer(spec, builtin.Registry()).Lines(), "\n"); !strings.Contains(explained, "because shared_outbox has no numbered positions") {
		t.Error(explained)
	}
}

func TestAutoIsNeverRefusedOrWeakerThanWriteTime(t *testing.T) {
	t.Parallel()
	for _, input := range forms.Inputs() {
		byTime := forms.Claim(input.YAML, `object_store: {url: "s3://other/p", name_by: write_time}`)
		if auto := forms.Claim(input.YAML, `object_store: {url: "s3://other/p"}`); auto.Compare(byTime) < 0 {
			t.Errorf("%s: auto is %q, write_time %q", input.Name(), auto, byTime)
		}
	}
}
