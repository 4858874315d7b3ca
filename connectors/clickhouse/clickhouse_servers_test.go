//go:build servers

package clickhouse_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/test/harness"
)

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
