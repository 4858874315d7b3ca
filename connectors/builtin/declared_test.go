package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/sequence"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

func TestATypeUnderAnotherNameIsTreatedLikeTheOriginal(t *testing.T) {
	t.Parallel()
	endpoints, middlewares := []connectors.Type{file.Type(), null.Type(), sequence.Type()}, middleware.Types()
	for i := range endpoints {
		endpoints[i].Name, endpoints[i].URIs = "own_"+endpoints[i].Name, nil
	}

	for i := range middlewares {
		middlewares[i].Name = "own_" + middlewares[i].Name
	}

	registry := builtin.Registry().With(endpoints, middlewares)
	spec, err := route.DecodeRoute("r", `
input:
  own_sequence: {endpoints: [{file: {path: in}}], checkpoint_store: /positions}
  middlewares: [own_filter: a > 1]
output:
  fanout:
    - switch: {metadata_key: k, cases: {a: {own_file: {path: out}}, b: {own_file: {path: out}}}}
    - own_null: {}
    - own_null: {}
  middlewares: [dlq: {endpoint: {file: {path: dead}, middlewares: [own_filter: a > 1]}}]
`, registry)
	if err != nil {
		t.Fatal(err)
	}

	if legs := len(spec.Outputs()); legs != 3 || !spec.Input.ReadsFields(route.Input) || spec.CheckpointStore != "file:///positions" {
		t.Errorf("%d legs, reads fields: %t, store %s", legs, spec.Input.ReadsFields(route.Input), spec.CheckpointStore)
	}
}

func TestEndpointsCompleteTheirURIs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		copy route.Copy
		want string
		has  bool
	}{
		{route.Copy{Destination: "out.csv", Strict: true}, "on_mismatch: fail", true},
		{route.Copy{Destination: "out.csv"}, "on_mismatch", false},
		{route.Copy{Destination: "postgres://h/d?table=t&columns=auto", Strict: true}, "on_mismatch: fail", true},
		{route.Copy{Destination: "postgres://h/d?table=t", Strict: true}, "on_mismatch", false},
		{route.Copy{Destination: "null:", DeadLetters: "dead.csv", Strict: true}, "on_mismatch", false},
		{route.Copy{Destination: "null:", DeadLetters: "dead.jsonl"}, "format: json", true},
		{route.Copy{Destination: "null:", DeadLetters: "dead.jsonl?format=raw"}, "format: raw", true},
	} {
		c.copy.Name, c.copy.Source = "copy", "static:x"
		spec, err := c.copy.Spec(builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		if text := spec.Normalized(); strings.Contains(text, c.want) != c.has {
			t.Errorf("want %q: %t, got:\n%s", c.want, c.has, text)
		}
	}
}
