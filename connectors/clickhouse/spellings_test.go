//go:build servers

package clickhouse_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/harness"
)

func TestColumnsReadEachSpellingOfAPath(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(a String) ENGINE = Memory")

	for _, spelling := range testkit.PathSpellings {
		writer := openWriter(t, newSink(t, server.URL(), table, fmt.Sprintf("columns: {a: %q}", "${payload:"+spelling.Path+"}")))
		if err := writer.Write(t.Context(), batchOf(spelling.Payload), 0, 1); err != nil {
			t.Fatal(err)
		}
	}

	if got := server.Query(t, "SELECT a FROM "+table); strings.Count(got, "HIT") != len(testkit.PathSpellings) {
		t.Errorf("got %q", got)
	}
}
