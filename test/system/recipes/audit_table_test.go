//go:build servers

package recipes

import (
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAuditTable(t *testing.T) {
	t.Parallel()
	server := harness.Postgres(t)
	shop, reports := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, shop, `CREATE TABLE orders (id int PRIMARY KEY, n int, note text); ALTER TABLE orders REPLICA IDENTITY FULL;
		CREATE TABLE plain (id int PRIMARY KEY, n int, note text); ALTER TABLE plain ALTER note SET STORAGE EXTERNAL;
		CREATE PUBLICATION audited FOR TABLE orders, plain`)
	harness.PostgresExec(t, reports, "CREATE TABLE audit (version bigint, table_name text, operation text, committed_at timestamptz, old_row jsonb, new_row jsonb)")

	r := loadRecipe(t, "audit-table", "postgres://mqb@db/shop", shop, "postgres://mqb@db/reports", reports)
	r.run()

	const clock = "SELECT date_trunc('milliseconds', clock_timestamp())::text"

	first := harness.PostgresValue[string](t, shop, clock)
	harness.PostgresExec(t, shop, "INSERT INTO orders SELECT g, 0 FROM generate_series(1, 10000) g; UPDATE orders SET n = id")
	last := harness.PostgresValue[string](t, shop, clock)

	r.killWhen(r.start("--follow"), postgresSays(t, reports, "SELECT count(*) > 0 FROM audit", "true"))
	harness.PostgresExec(t, shop, `UPDATE orders SET note = repeat('a', 20000) WHERE id = 1; UPDATE orders SET note = 'b' WHERE id = 1; DELETE FROM orders WHERE id = 1;
		INSERT INTO plain VALUES (1, 1, repeat('a', 20000)); UPDATE plain SET n = 2; DELETE FROM plain; TRUNCATE plain`)
	r.run()

	for query, want := range map[string]string{
		"SELECT (count(*), count(DISTINCT version)) FROM audit":                                    "(20007,20007)",
		"SELECT count(*) FROM audit WHERE committed_at BETWEEN '" + first + "' AND '" + last + "'": "20000",
		"SELECT count(*) FROM audit WHERE old_row->'n' = '0' AND new_row->'n' = new_row->'id'":     "10000",
		"SELECT length(old_row->>'note') FROM audit WHERE new_row->>'note' = 'b'":                  "20000",
		"SELECT old_row FROM audit WHERE table_name = 'orders' AND new_row IS NULL":                `{"n": 1, "id": 1, "note": "b"}`,
		`SELECT string_agg(concat_ws(' ', operation, old_row, '>', left(new_row::text, 17)), '; ' ORDER BY version) FROM audit WHERE table_name = 'plain'`: `insert > {"n": 1, "id": 1,; ` +
			`update {"id": 1} > {"n": 2, "id": 1}; delete {"id": 1} >; truncate >`,
	} {
		fleettest.Must(t, postgresSays(t, reports, query, want)())
	}
}
