//go:build servers

package seeds

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// The table must have the newest version, although older ones are written later.
func TestClickHouseKeepsTheNewestVersion(t *testing.T) {
	server := harness.ClickHouse(t)
	create, query, _ := strings.Cut(readText(t, "clickhouse.sql"), ";\n")
	server.Query(t, create)
	r := newRoute(t, "clickhouse.yaml", "CLICKHOUSE="+server.URL())
	r.write(`{"id":1,"body":"old","version":1}`, `{"id":1,"body":"new","version":3}`, `{"id":1,"body":"late","version":2}`, `{"id":2,"body":"other","version":1}`)
	r.runThroughRepeats()
	expect(t, "orders", server.Query(t, strings.TrimSuffix(strings.TrimSpace(query), ";")+" FORMAT CSV"), "1,\"new\",3\n2,\"other\",1")
}

// A second slot delivers all changes again. They must not replace the newer rows.
func TestOldChangesDoNotReplaceNewRows(t *testing.T) {
	server := harness.Postgres(t)
	shop, replica := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, shop, readText(t, "orders.sql"))
	harness.PostgresExec(t, replica, readText(t, "postgres-changes.sql"))
	r := newRoute(t, "postgres-changes.yaml", "SHOP="+shop, "COPY="+replica)
	r.run() // creates the slot
	harness.PostgresExec(t, shop, "SELECT pg_create_logical_replication_slot('again', 'pgoutput')")
	harness.PostgresExec(t, shop, "INSERT INTO orders VALUES ('A-1', 'first'), ('A-2', 'other')")
	r.crash()
	harness.PostgresExec(t, shop, "BEGIN; UPDATE orders SET body = 'second' WHERE id = 'A-1'; UPDATE orders SET body = 'last' WHERE id = 'A-1'; COMMIT")
	r.run()
	expect(t, "orders", harness.PostgresValue[string](t, replica, postgresOrders), lastVersions)

	harness.PostgresExec(t, replica, "UPDATE orders SET body = 'newer', lsn = pg_current_wal_lsn() WHERE id = 'A-2'")
	r.forget()
	r.env = append(r.env, "MQB__POSTGRES_CHANGES__INPUT__POSTGRES_CDC__SLOT_NAME=again")
	r.run()
	expect(t, "orders after a repeat", harness.PostgresValue[string](t, replica, postgresOrders), "A-1 last, A-2 newer")
}
