//go:build servers

package seeds

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// newTextRoute returns a route that the test has written.
func newTextRoute(t *testing.T, text string) *guideRoute {
	dir := t.TempDir()
	return &guideRoute{t: t, file: fleettest.Write(t, dir, "route.yaml", text), dir: dir}
}

// One output has the rows when the process dies. They must stay in the table for the other one.
func TestEachOfSeveralOutputsGetsAllEvents(t *testing.T) {
	t.Parallel()
	db := sqliteEvents(t)
	db.exec("CREATE TABLE outbox (" + db.columns + ", payload text); INSERT INTO outbox (seq, payload) VALUES (2, 'b'), (3, 'c')")
	r := newTextRoute(t, "routes: {r: {input: {"+db.input("outbox")+`, middlewares: [{outbox: {}}]}, output: {fanout: [
  {file: {path: slow, format: raw}, middlewares: [{delay: {delay_ms: 300}}]}, {sqlx: {url: "sqlite://fast.db?mode=rwc", table: t, auto_create_table: true}}]}}}`)
	r.crashAt("tx.committed=kill")
	db.exec("INSERT INTO outbox (seq, payload) VALUES (1, 'a')")
	r.run()
	expect(t, "file", fmt.Sprint(slices.Compact(slices.Sorted(strings.FieldsSeq(r.lines("slow"))))), "[a b c]")
	expect(t, "table", harness.SQLiteValue[string](t, filepath.Join(r.dir, "fast.db"), "SELECT count(DISTINCT payload) || '' FROM t"), "3")
}

// eventDatabase is a database with the outbox tables j, t and b, whose payloads are JSON, text and bytes.
type eventDatabase struct {
	exec func(sql string)
	// input returns the input for a table.
	input func(table string) string
	// columns declares id and seq. types are those of the payloads, and bytes is a literal.
	columns, bytes string
	types          [3]string
	// json is the text that the database gives for eventJSON.
	json       string
	isCaptured bool
}

const eventJSON = " {\"b\": 1.50,\n \"a\":[ \"é\" ]} "

func pollingInput(url string) func(string) string {
	return func(table string) string {
		return fmt.Sprintf("sqlx: {url: %q, table: %s, order_column: seq, delete_after_read: true}", url, table)
	}
}

func sqliteEvents(t *testing.T) eventDatabase {
	path := filepath.Join(t.TempDir(), "shop.db")
	return eventDatabase{
		exec: func(sql string) { harness.SQLiteExec(t, path, sql) }, input: pollingInput("sqlite://" + path),
		columns: "id text, seq integer PRIMARY KEY AUTOINCREMENT", types: [3]string{"json", "text", "blob"}, bytes: "x'00ff0a'", json: eventJSON,
	}
}
