//go:build servers

package clickhouse_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

func TestATTLThatRevivesRowsIsReported(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	for key, want := range map[string]int{"id": 1, "(id, at)": 0} {
		table := server.NewTable(t, "(id UInt64, at Date, ver UInt64, gone UInt8) ENGINE = ReplacingMergeTree(ver, gone) ORDER BY "+key+" TTL at + INTERVAL 1 YEAR")
		prepared, err := newSink(t, server.URL(), table, "operation: postgres.operation").Prepare(t.Context(), connectors.Partition{ID: "p"})
		if err != nil {
			t.Fatal(err)
		}

		var log strings.Builder
		writer, err := prepared.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }, Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()

		err = writer.(connectors.PlainWriter).Write(t.Context(), changeBatch(`insert 1 {"id":1,"at":"2020-01-01"}`), 0, 1)
		if err != nil || strings.Count(log.String(), "the TTL of the table") != want {
			t.Errorf("with the key %s: %v, and the log is\n%s", key, err, &log)
		}
	}
}
