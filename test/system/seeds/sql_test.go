//go:build servers

package seeds

import (
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// versions has two versions of an order. A table keeps either firstVersions or lastVersions.
var versions = []string{`{"id":"A-1","body":"first"}`, `{"id":"A-2","body":"other"}`, `{"id":"A-1","body":"last"}`}

const (
	firstVersions = "A-1 first, A-2 other"
	lastVersions  = "A-1 last, A-2 other"

	postgresOrders = "SELECT string_agg(id || ' ' || body, ', ' ORDER BY id) FROM orders"
	sqliteOrders   = "SELECT group_concat(id || ' ' || body, ', ') FROM (SELECT * FROM orders ORDER BY id)"
)

func TestAFileIntoSQLiteFillsTheTableOnce(t *testing.T) {
	r := newRoute(t, "file-to-sqlite.yaml")
	database := filepath.Join(r.dir, "orders.db")
	harness.SQLiteExec(t, database, readText(t, "orders.sql"))
	r.write(`{"order_id":"A-1","body":"first"}`, `{"order_id":"A-2","body":"other"}`, `{"order_id":"A-1","body":"first"}`)
	r.runThroughRepeats()
	expect(t, "orders", harness.SQLiteValue[string](t, database, sqliteOrders), firstVersions)
}

func TestSQLiteKeepsTheFirstVersion(t *testing.T) {
	r := newRoute(t, "sqlite-insert-once.yaml")
	database := filepath.Join(r.dir, "orders.db")
	harness.SQLiteExec(t, database, readText(t, "orders.sql"))
	r.write(versions...)
	r.runThroughRepeats()
	expect(t, "orders", harness.SQLiteValue[string](t, database, sqliteOrders), firstVersions)
}
