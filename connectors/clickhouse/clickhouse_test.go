//go:build servers

package clickhouse_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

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

const keepsTokens = " ENGINE = MergeTree ORDER BY id SETTINGS non_replicated_deduplication_window = 100"

func TestSink(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: 300 * time.Millisecond,
		New: func(t *testing.T) *sinktest.Subject {
			table := server.NewTable(t, "(id Int64, text String)"+keepsTokens)
			front := newFront(t, server)
			proxy := harness.NewProxy(t, front.Listener.Addr().String())
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "http://"+proxy.Addr, table, "compression: none, request_timeout_ms: "+front.timeout(t))
				},
				Troubles:     front.troubles(server, table),
				Silence:      front.answerWith(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
				LimitBatches: func(_ *testing.T, rows int) { front.maxRows.Store(int64(rows)) },
				Rows: func(t *testing.T) (out [][]byte) {
					for line := range strings.Lines(server.Query(t, "SELECT id, text FROM "+table+" ORDER BY id")) {
						id, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
						out = append(out, fmt.Appendf(nil, `{"id":%s,"text":"%s"}`, id, text))
					}

					return out
				},
				Refused: func(int) []byte { return []byte(`{"id":"seven","text":"x"}`) },
				Block: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}

// Hazard: a table that keeps the hashes of inserts drops the second of two equal batches.
func TestOnlyARepeatedInsertIsDropped(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64)"+keepsTokens)
	writer := openWriter(t, newSink(t, server.URL(), table, "compression: none"))
	batch := batchOf(`{"id":1}`, `{"id":1}`)
	for _, rows := range [][2]int{{0, 1}, {0, 1}, {1, 2}} {
		if err := writer.Write(t.Context(), batch, rows[0], rows[1]); err != nil {
			t.Fatal(err)
		}
	}

	if got := server.Query(t, "SELECT count() FROM "+table); got != "2" {
		t.Errorf("%s rows, want 2", got)
	}
}

func TestColumnsKeepTheTypesOfTheirValues(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id UInt64, tags Array(String), topic LowCardinality(String), note String DEFAULT 'none', at DateTime) ENGINE = MergeTree ORDER BY id")
	writer := openWriter(t, newSink(t, server.URL(), table,
		`columns: {id: "${payload:order.id}", tags: "${payload:tags}", topic: "${metadata:topic}", note: "${payload:note}", at: "2026-01-02 03:04:05"}`))
	batch := batchOf(`{"order":{"id":18446744073709551615},"tags":["a","\"b\""]}`)
	batch.AddMeta("topic", []byte("new\torders"))
	if err := writer.Write(t.Context(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	want := `18446744073709551615` + "\t" + `['a','"b"']` + "\t" + `new\torders` + "\tnone\t2026-01-02 03:04:05"
	if got := server.Query(t, "SELECT * FROM "+table); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestAReplacingTableKeepsTheLastRowOfAKey(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64, v Int64) ENGINE = ReplacingMergeTree(v) ORDER BY id")
	writer := openWriter(t, newSink(t, server.URL(), table, ""))
	batch := batchOf(`{"id":1,"v":1}`, `{"id":1,"v":3}`, `{"id":1,"v":2}`)
	for i := range 3 {
		if err := writer.Write(t.Context(), batch, i, i+1); err != nil {
			t.Fatal(err)
		}
	}

	if got := server.Query(t, "SELECT id, v FROM "+table+" FINAL"); got != "1\t3" {
		t.Errorf("%s", got)
	}
}

func TestProblemsSayWhatToDo(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	err := newSink(t, server.URL(), "missing", "").Check(t.Context())
	if connectors.Classify(err) != connectors.ClassConnection || !strings.Contains(err.Error(), "create the table") {
		t.Errorf("missing table: %v", err)
	}

	table := server.NewTable(t, "(id Int64) ENGINE = MergeTree ORDER BY id")
	writer := openWriter(t, newSink(t, server.URL(), table, ""))
	err = writer.Write(t.Context(), batchOf(`{"id":1}`, `text`, `[1]`, `{"id":"x"}`), 0, 4)
	var refused *connectors.RowsError
	if !errors.As(err, &refused) || len(refused.Rows) != 3 || !strings.Contains(refused.Rows[0].Err.Error(), "set columns") {
		t.Errorf("bad rows: %v", err)
	}
}

func TestARunContinuesAfterARestartOfTheServer(t *testing.T) {
	t.Parallel()
	server := harness.StartClickHouse(t)
	table := server.NewTable(t, "(id Int64)"+keepsTokens)
	writer := openWriter(t, newSink(t, server.URL(), table, ""))
	batch := batchOf(`{"id":0}`, `{"id":1}`)
	if err := writer.Write(t.Context(), batch, 0, 2); err != nil {
		t.Fatal(err)
	}

	server.Process().Kill()
	if err := writer.Write(t.Context(), batch, 0, 2); connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("without a server: %v", err)
	}

	server.Restart(t)
	if err := writer.Write(t.Context(), batch, 0, 2); err != nil {
		t.Fatal(err)
	}

	if got := server.Query(t, "SELECT count() FROM "+table); got != "2" {
		t.Errorf("%s rows, want 2", got)
	}
}
