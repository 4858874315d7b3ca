//go:build servers

package clickhouse_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

func TestATemplateNamesTheTables(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	first, second := server.NewTable(t, "(id Int64)"+keepsTokens), server.NewTable(t, "(id Int8)"+keepsTokens)
	writer := openWriter(t, newSink(t, server.URL(), `"tests.${payload:to}"`, ""))

	row := func(table string, id int) string {
		return fmt.Sprintf(`{"to":%q,"id":%d}`, strings.TrimPrefix(table, "tests."), id)
	}
	batch := batchOf(row(first, 1), row(second, 2), row("missing", 3), row(first, 4), row(second, 500), row("system.one", 6), `{"id":7}`)

	for range 2 { // a retry has the same tokens
		err := writer.Write(t.Context(), batch, 0, batch.Len())
		bad, ok := errors.AsType[*connectors.RowsError](err)
		if !ok || !slices.Equal(lists.Map(bad.Rows, func(row connectors.RowError) int { return row.Index }), []int{2, 4, 5, 6}) {
			t.Fatalf("want rows 2, 4, 5 and 6: %v", err)
		}
	}

	for table, want := range map[string]string{first: "1\n4", second: "2"} {
		if got := server.Query(t, "SELECT id FROM "+table+" ORDER BY id"); got != want {
			t.Errorf("%s has %q, want %q", table, got, want)
		}
	}
}
