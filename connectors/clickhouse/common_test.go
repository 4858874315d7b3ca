//go:build servers

package clickhouse_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

const (
	fromQueue   = `mqtt: {url: h, topic: a}`
	fromChanges = `postgres_cdc: {url: "postgres://h/d", publication: p}`
)

// newStrictSink makes the sink of a route with required_delivery: effectively-once.
func newStrictSink(t *testing.T, input, url, table, keys string) connectors.Sink {
	t.Helper()
	text := fmt.Sprintf("input: {%s}\noutput: {clickhouse: {url: %q, table: %s, %s}}\nrequired_delivery: effectively-once", input, url, table, keys)
	spec, err := route.DecodeRoute("orders", text, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}
