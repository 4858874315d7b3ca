package clickhouse_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// newSink makes the sink of a table. keys are further keys.
func newSink(t *testing.T, url, table, keys string) connectors.Sink {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {static: x}\noutput: {clickhouse: {url: %q, table: %s, %s}}\n", url, table, keys), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

func openWriter(t *testing.T, sink connectors.Sink) connectors.PlainWriter {
	t.Helper()
	prepared, err := sink.Prepare(t.Context(), connectors.Partition{ID: "p"})
	if err != nil {
		t.Fatal(err)
	}

	writer, err := prepared.Open(t.Context(), connectors.Claim{
		Route: "orders", RouteUID: "uid", Series: "s", Leg: connectors.LegOut, Partition: connectors.Partition{ID: "p"},
		Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.PlainWriter)
}

func batchOf(payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
	}

	return batch
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`url: "h:8123", table: t`:                                "url: is not the URL",
		`url: "http://h", table: "a b"`:                          "table: has characters",
		`url: "http://h", table: t, tls: {required: true}`:       "tls: does nothing with http",
		`url: "http://h", table: t, password: hunter2`:           "username: is missing",
		`url: "http://h", table: t, columns: {a: "${payload:a"}`: "columns.a",
		`url: "http://h", table: t, compression: zstd`:           "not supported yet",
		`url: "https://u:p@h", table: d.t, tls: {ca_file: c}`:    "",
	} {
		_, err := route.DecodeRoute("orders", "input: {static: x}\noutput: {clickhouse: {"+keys+"}}\n", builtin.Registry())
		switch {
		case want == "" && err != nil, want != "" && err == nil:
			t.Errorf("%s: %v", keys, err)
		case err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}
