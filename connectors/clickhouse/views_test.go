//go:build servers

package clickhouse_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAViewThatRefusesARowGetsTheOthersWithAWarning(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64, v String) ENGINE = MergeTree ORDER BY id")
	numbers := server.NewTable(t, "(n Int32) ENGINE = MergeTree ORDER BY n")
	server.Query(t, "CREATE MATERIALIZED VIEW "+table+"_view TO "+numbers+" AS SELECT toInt32(v) n FROM "+table)

	prepared, err := newSink(t, server.URL(), table, "").Prepare(t.Context(), connectors.Partition{ID: "p"})
	if err != nil {
		t.Fatal(err)
	}

	var log bytes.Buffer
	writer, err := prepared.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}

	err = writer.(connectors.PlainWriter).Write(t.Context(), batchOf(`{"id":1,"v":"1"}`, `{"id":2,"v":"x"}`, `{"id":3,"v":"3"}`), 0, 3)
	if refused, ok := errors.AsType[*connectors.RowsError](err); !ok || len(refused.Rows) != 1 || refused.Rows[0].Index != 1 {
		t.Fatal(err)
	}

	if got := server.Query(t, "SELECT n FROM "+numbers+" ORDER BY n"); got != "1\n3" || strings.Count(log.String(), "several times") != 1 {
		t.Errorf("the view has %q, and the log has %q", got, &log)
	}
}
