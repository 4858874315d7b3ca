package middleware_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// Hazard: a small record that nests deeply takes a GiB to check against a schema.
func TestADeeplyNestedRecordTakesLittleMemory(t *testing.T) {
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", `
input:
  static: x
  middlewares:
    - transform: {schema: {$defs: {n: {properties: {a: {$ref: "#/$defs/n"}}, minProperties: 1, type: [object, "null"]}}, $ref: "#/$defs/n"}}
output: {"null": {}}
on_error: drop`, registry)
	if err != nil {
		t.Fatal(err)
	}

	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	for _, depth := range []int{9000, 1000} {
		b := message.NewBatch()
		b.Append([]byte(strings.Repeat(`{"a":`, depth)+"1"+strings.Repeat("}", depth)), 0, 0)
		stage, err := stages[0].Open(t.Context(), connectors.Claim{})
		if err != nil {
			t.Fatal(err)
		}

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err = stage.Process(t.Context(), b)
		runtime.ReadMemStats(&after)
		if err == nil {
			t.Errorf("depth %d: accepted", depth)
		}

		if used := after.TotalAlloc - before.TotalAlloc; used > 64<<20 {
			t.Errorf("depth %d: took %d MiB", depth, used>>20)
		}
	}
}
