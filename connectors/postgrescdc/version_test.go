//go:build servers

package postgrescdc_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// One transaction is open while the table is copied, and another one commits before it.
func TestVersionsRiseWithEachChange(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)")
	conn := harness.PostgresConnect(t, db.url)
	exec := func(sql string) {
		if _, err := conn.Exec(t.Context(), sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Fatal(err)
		}
	}

	const update = "UPDATE t SET v = v + 1 WHERE id = 1;"
	exec("BEGIN;" + update + update)
	runs.NewPartition(t).CheckVersions(db.newSource(t, ", consume: capture_all"), func() int {
		exec("COMMIT; BEGIN;" + update + update)
		db.exec(t, "INSERT INTO t VALUES (2, 0); DELETE FROM t WHERE id = 2")
		exec(update + "COMMIT; BEGIN;" + update + update)
		return 7
	})
	exec("ROLLBACK")
}
