//go:build servers

package seeds

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestPostgresKeepsTheFirstVersion(t *testing.T) {
	testPostgres(t, "postgres-insert-once.yaml", firstVersions)
}

func TestPostgresKeepsTheLastVersion(t *testing.T) {
	testPostgres(t, "postgres-upsert.yaml", lastVersions)
}

func testPostgres(t *testing.T, file, want string) {
	t.Helper()
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, readText(t, "orders.sql"))
	r := newRoute(t, file, "DATABASE_URL="+database)
	r.write(versions...)
	r.runThroughRepeats()
	expect(t, "orders", harness.PostgresValue[string](t, database, postgresOrders), want)
}

func TestMySQLKeepsTheLastVersion(t *testing.T) {
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	connection := server.Connect(t, name)
	harness.MariaDBExec(t, connection, readText(t, "orders.sql"))
	r := newRoute(t, "mysql-upsert.yaml", "DATABASE_URL="+server.URL(name))
	r.write(versions...)
	r.runThroughRepeats()
	got := harness.MariaDBValue[string](t, connection, "SELECT group_concat(id, ' ', body ORDER BY id SEPARATOR ', ') FROM orders")
	expect(t, "orders", got, lastVersions)
}
