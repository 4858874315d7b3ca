//go:build servers

package sqlx_test

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/test/harness"
)

// The first owner stops in the middle of its load, and its session stays. When it wakes, it
// must not commit what the next owner has loaded as well.
func TestAnOwnerThatWakesInItsLoadIsFenced(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range loadDatabases(t) {
		if system == "SQLite" {
			continue // its lock keeps the next owner out, see TestOwnerKilledInATransactionOfSQLiteLeavesNothing
		}

		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t)
			db.exec("CREATE TABLE t (id int)")
			db.exec("INSERT INTO t VALUES (-1)")
			cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto", LoadMode: "replace"}
			old := start(t, cfg, 1)
			if _, err := old.add(t.Context(), batchOf(1000, ids(0))); err != nil {
				t.Fatal(err)
			}

			next := start(t, cfg, 2)
			if _, err := next.add(t.Context(), batchOf(1000, ids(0))); err != nil {
				t.Fatalf("the successor: %v", err)
			}

			if err := old.endLoad(t.Context()); connectors.Classify(err) != connectors.ClassFenced {
				t.Errorf("the woken owner: class %s: %v", connectors.Classify(err), err)
			}

			if err := next.endLoad(t.Context()); err != nil {
				t.Fatal(err)
			}

			if got := db.value("SELECT count(*) FROM t"); got != "1000" {
				t.Errorf("%s rows, want 1000", got)
			}
		})
	}
}

// MySQL ends the whole transaction when it finds a deadlock. The rows after it must not be
// committed on their own.
func TestADeadlockEndsTheLoad(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, v int)")
	db.exec(t, "INSERT INTO t VALUES (1, 0), (2, 0)")
	r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto", Key: []string{"id"}, LoadMode: "atomic_append"}, 1)
	if _, err := r.add(t.Context(), batchOf(1, func(int) string { return `{"id":1,"v":1}` })); err != nil {
		t.Fatal(err)
	}

	// The other transaction has changed more rows, so the server gives up the load.
	other := db.open(t)
	harness.MariaDBExec(t, other, "START TRANSACTION")
	harness.MariaDBExec(t, other, "INSERT INTO t SELECT seq, 0 FROM seq_10_to_5000")
	harness.MariaDBExec(t, other, "UPDATE t SET v = 7 WHERE id = 2")
	waiting := make(chan error, 1)
	go func() {
		_, err := other.ExecContext(context.Background(), "UPDATE t SET v = 7 WHERE id = 1")
		waiting <- err
	}()
	if _, err := r.add(t.Context(), batchOf(1, func(int) string { return `{"id":2,"v":1}` })); connectors.Classify(err) != connectors.ClassRetryable {
		t.Errorf("class %s: %v", connectors.Classify(err), err)
	}

	if err := <-waiting; err != nil {
		t.Fatal(err)
	}

	harness.MariaDBExec(t, other, "COMMIT")
	if _, err := r.add(t.Context(), batchOf(1, func(int) string { return `{"id":3,"v":1}` })); err == nil {
		t.Error("the load goes on without its first rows")
	}

	db.expect(t, "SELECT count(*) FROM t WHERE v = 1", "0")
}
