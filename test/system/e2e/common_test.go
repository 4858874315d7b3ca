package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// table is an empty table of a new database, with the column id.
type table struct {
	output string // of a route
	// count returns the number of rows, and that of different ids.
	count func() (rows, ids int)
}

func newTable(url string, value func(query string) int) table {
	return table{
		fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto, auto_create_table: true}", url),
		func() (int, int) { return value("SELECT count(*) FROM t"), value("SELECT count(DISTINCT id) FROM t") },
	}
}

// routeFrom returns the exactly-once route r from growing files to the table, at the rate of the files.
func (output table) routeFrom(in *growing.Files) string { return in.Paced(output.unpacedRouteFrom(in)) }

func (output table) unpacedRouteFrom(in *growing.Files) string {
	return fmt.Sprintf(`routes:
  r:
    input:
      file: {path: %q, format: csv}
    output: {%s}
    batch_size: 50
    checkpoint_interval: 10ms
    required_delivery: exactly-once
    shared_storage: true
`, in.Pattern, output.output)
}

// sqliteTable leaves it to the route to create the table.
func sqliteTable(t *testing.T) table {
	t.Helper()
	file := filepath.Join(t.TempDir(), "t.db")
	return newTable("sqlite://"+file+"?mode=rwc", func(query string) int { return harness.SQLiteValue[int](t, file, query) })
}
