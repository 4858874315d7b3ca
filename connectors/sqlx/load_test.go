//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// loadDatabase is a database with a function that runs a query.
type loadDatabase struct {
	url  string
	exec func(statement string)
	// value returns the first value of a query.
	value func(query string) string
}

func loadDatabases(t *testing.T) map[string]func(t *testing.T) loadDatabase {
	t.Helper()
	all := map[string]func(t *testing.T) loadDatabase{"PostgreSQL": func(t *testing.T) loadDatabase {
		url := harness.Postgres(t).NewDatabase(t)
		return loadDatabase{
			url, func(statement string) { harness.PostgresExec(t, url, statement) },
			func(query string) string { return harness.PostgresValue[string](t, url, "SELECT ("+query+")::text") },
		}
	}}
	for name, open := range maps.All(databases) {
		all[name] = func(t *testing.T) loadDatabase {
			db := open(t)
			return loadDatabase{
				db.url, func(statement string) { db.exec(t, statement) },
				func(query string) string { return harness.MariaDBValue[string](t, db.open(t), query) },
			}
		}
	}

	return all
}

// add writes a transaction of the load. It returns the rows that were refused and left out.
func (r *run) add(ctx context.Context, batch *message.Batch) (refused int, err error) {
	txn := r.writer.Begin()
	defer txn.Discard()
	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		return 0, err
	}

	for {
		err := txn.Commit(ctx, r.swap())
		var rows *connectors.RowsError
		if !errors.As(err, &rows) {
			return refused, err
		}

		for n, row := range rows.Rows {
			txn.Drop(row.Index - n)
			refused++
		}
	}
}

// swap moves the position to 1, the end of the load.
func (r *run) swap() connectors.Swap {
	next := r.held
	next.Version++
	next.Position = message.Position{Sort: message.SortKey(1)}
	return connectors.Swap{Key: r.claim.Key, Expected: r.held.Version, Record: next}
}

func (r *run) endLoad(ctx context.Context) error {
	return r.writer.(connectors.LoadWriter).CommitLoad(ctx, r.swap())
}

func TestReadersSeeALoadAtOnce(t *testing.T) {
	t.Parallel()
	const summary = "SELECT CONCAT(count(*), ' ', sum(id), ' ', min(v))"
	for system, newDatabase := range loadDatabases(t) {
		for name, c := range map[string]struct {
			cfg  sqlx.Config
			want string
		}{
			// Rows 0 and 1 exist, with v = 1. The load has rows 1 to 6000 with v = 2, without 666.
			"replace":                {sqlx.Config{LoadMode: "replace", Table: "t", Columns: "auto"}, "5999 18002334 2"},
			"replace through query":  {sqlx.Config{LoadMode: "replace", InsertQuery: "INSERT INTO t (id, v) VALUES (${payload:id}, ${payload:v})"}, "5999 18002334 2"},
			"atomic_append by a key": {sqlx.Config{LoadMode: "atomic_append", Table: "t", Columns: "auto", Key: []string{"id"}}, "6000 18002334 1"},
		} {
			t.Run(system+" "+name, func(t *testing.T) {
				t.Parallel()
				db := newDatabase(t)
				db.exec("CREATE TABLE t (id int PRIMARY KEY CHECK (id <> 666), v int)")
				db.exec("INSERT INTO t VALUES (0, 1), (1, 1)")
				c.cfg.URL = db.url
				r := start(t, c.cfg, 1)
				for part := range 3 {
					refused, err := r.add(t.Context(), batchOf(2000, func(i int) string { return fmt.Sprintf(`{"id":%d,"v":2}`, 2000*part+i+1) }))
					if err != nil || refused != map[int]int{0: 1}[part] {
						t.Fatalf("part %d: %d refused, %v", part, refused, err)
					}

					if got := db.value(summary + " FROM t"); got != "2 1 1" {
						t.Fatalf("after part %d, others see %s", part, got)
					}
				}

				if err := r.endLoad(t.Context()); err != nil {
					t.Fatal(err)
				}

				if got := db.value(summary + " FROM t"); got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		}
	}
}

// A load into a staging table and the statement that merges it are one transaction.
func TestStatementsBeforeAndAfterALoadArePartOfIt(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range loadDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t)
			db.exec("CREATE TABLE staging (id int)")
			db.exec("CREATE TABLE t (id int)")
			db.exec("INSERT INTO t VALUES (1)")
			cfg := sqlx.Config{URL: db.url, Table: "staging", Columns: "auto", LoadMode: "replace", BeforeLoad: "UPDATE t SET id = 2;"}
			for epoch, after := range []string{"INSERT INTO t SELECT id FROM nowhere", "INSERT INTO t SELECT id FROM staging; DELETE FROM staging"} {
				cfg.AfterLoad = after
				r := start(t, cfg, uint64(epoch+1))
				if _, err := r.add(t.Context(), batchOf(3, ids(5))); err != nil {
					t.Fatal(err)
				}

				want, err := "20", r.endLoad(t.Context()) // 2, 5, 6 and 7
				if epoch == 0 {
					want = "1"
					if err == nil || !strings.Contains(err.Error(), "run after_load") || !strings.Contains(err.Error(), "nowhere") {
						t.Errorf("a wrong statement: %v", err)
					}
				} else if err != nil {
					t.Fatal(err)
				}

				if got := db.value("SELECT sum(id) FROM t"); got != want {
					t.Errorf("after %q: the sum is %s, want %s", after, got, want)
				}

				_ = r.writer.Close()
			}
		})
	}
}

func TestALoadWithoutRowsLeavesTheTableAndMovesThePosition(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range loadDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t)
			db.exec("CREATE TABLE t (id int)")
			db.exec("INSERT INTO t VALUES (1)")
			cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto", LoadMode: "replace"}
			r := start(t, cfg, 1)
			if _, err := r.add(t.Context(), message.NewBatch()); err != nil {
				t.Fatal(err)
			}

			if err := r.endLoad(t.Context()); err != nil {
				t.Fatal(err)
			}

			if err := r.writer.Close(); err != nil {
				t.Fatal(err)
			}

			next := start(t, cfg, 2)
			if n, _ := next.held.Position.Number(); n != 1 {
				t.Errorf("the position is %d, want 1", n)
			}

			// The input has grown since.
			if _, err := next.add(t.Context(), batchOf(1, ids(2))); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "replace would keep only the new rows") {
				t.Errorf("class %s: %v", connectors.Classify(err), err)
			}

			if got := db.value("SELECT count(*) FROM t"); got != "1" {
				t.Errorf("%s rows, want 1", got)
			}
		})
	}
}

func TestALoadIntoTheFileOfItsInputIsRefused(t *testing.T) {
	t.Parallel()
	url := "sqlite://" + filepath.Join(t.TempDir(), "t.db") + "?mode=rwc"
	spec := &route.Spec{Name: "r", Input: route.Endpoint{Type: "sqlx", Config: &sqlx.Config{URL: url, Table: "a"}}}
	_, err := sqlx.Type().NewSink(&sqlx.Config{URL: url, Table: "b", LoadMode: "replace"}, connectors.Site{Spec: spec})
	if err == nil || !strings.Contains(err.Error(), "write to another file") {
		t.Errorf("%v", err)
	}
}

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
