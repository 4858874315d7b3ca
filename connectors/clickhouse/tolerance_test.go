//go:build servers

package clickhouse_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestNegligibleDigitsAreRoundedOutsideTheSortingKey(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(k Float32, x Float32, m Float32 MATERIALIZED -x, f Array(Float32), d Decimal(10, 2), day Date) ENGINE = MergeTree ORDER BY (k, m)")
	batch := batchOf(`{"k":0.123456789}`, `{"x":0.123456789}`, `{"f":[0.123456789],"d":0.7999999999999999,"day":"03/25/2026"}`)

	if refused := refusals(t, openWriter(t, newSink(t, server.URL(), table, "on_inexact: fail")), batch); len(refused) != 3 {
		t.Errorf("on_inexact: fail refused only %v", refused)
	}

	refused := refusals(t, openWriter(t, newSink(t, server.URL(), table, "")), batch)
	if len(refused) != 2 || strings.Count(refused[0]+refused[1], "rounding a key") != 2 {
		t.Errorf("refused %v", refused)
	}

	if got := server.Query(t, "SELECT f, d, day FROM "+table); got != "[0.12345679]\t0.8\t2026-03-25" {
		t.Errorf("stored %q", got)
	}
}
