package sqlx_test

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// Nobody can end the session of another process. The lock is free when the process is dead.
func TestOwnerKilledInATransactionOfSQLiteLeavesNothing(t *testing.T) {
	t.Parallel()
	db := databases["SQLite"](t)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")
	old := startFrozenOwner(t, "before fence", db.url)
	old.Kill()
	if err := start(t, sqlx.Config{URL: db.url, InsertQuery: keyed}, 2).commit(t.Context(), batchOf(500, ids(0))); err != nil {
		t.Fatalf("the successor: %v", err)
	}

	db.expect(t, "SELECT count(*) FROM t", "500")
}

// An owner that freezes between two transactions is fenced. Within one, it keeps the file locked,
// so its successor has to wait and resumes after its rows.
func TestFrozenOwnerInSQLiteDoublesNothing(t *testing.T) {
	t.Parallel()
	for mode, holdsLock := range map[string]bool{"before BEGIN": false, "before fence": true} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			const records = 1500
			db := databases["SQLite"](t)
			db.exec(t, "CREATE TABLE t (id int)")
			cfg := sqlx.Config{URL: db.url, InsertQuery: keyed}
			old := startFrozenOwner(t, mode, db.url)
			if holdsLock {
				sink, err := sqlx.Type().NewSink(&cfg, connectors.Site{Spec: &route.Spec{Name: "r"}})
				if err != nil {
					t.Fatal(err)
				}
				defer sink.Close()

				if _, err := openRun(t.Context(), sink, 2); err == nil || connectors.Classify(err) == connectors.ClassPermanent {
					t.Fatalf("a claim of the locked file: %v", err)
				}

				old.Thaw()
				<-old.Done()
			}

			next := start(t, cfg, 3)
			at, _ := next.held.Position.Number()
			if err := next.commit(t.Context(), batchOf(records-int(at), ids(int(at)))); err != nil {
				t.Fatal(err)
			}

			if !holdsLock {
				old.Thaw()
				<-old.Done()
			}

			count := func(what string) int {
				return harness.MariaDBValue[int](t, db.open(t), "SELECT count("+what+") FROM t")
			}
			harness.ReportOutcome(t, "SQLite", "owner frozen "+mode+", woken after its successor started", records, count("*"), count("DISTINCT id"))
		})
	}
}
