//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// openDraining opens a reader with exit_on_empty and batches of two rows.
func openDraining(t *testing.T, url, keys string) connectors.Reader {
	t.Helper()
	reader, err := newSource(t, url, keys).Open(t.Context(), connectors.Claim{
		Epoch: 1, Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
		Spec: &route.Spec{Name: "orders", BatchSize: 2, MaxRecordBytes: 1 << 20, ExitOnEmpty: true},
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = reader.Close() })
	return reader
}

// countRows reads until an error, but at most 100 rows.
func countRows(t *testing.T, reader connectors.Reader, patience time.Duration) (rows int, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for rows < 100 {
		batch, err := reader.Read(ctx)
		if err != nil {
			return rows, err
		}

		rows += batch.Len()
		batch.Release()
	}

	return rows, nil
}

// Regression: SQLite gave the id of a deleted row to the next one, which an inbox then skipped.
func TestNewRowsOfAnEmptiedQueueHaveNewIDs(t *testing.T) {
	t.Parallel()
	for step, db := range []*sourceDatabase{newSQLite(t), newQueueTable(t, "SQLite")} {
		output := start(t, sqlx.Config{URL: db.url, Table: "jobs", AutoCreateTable: true}, 1)
		reader, seen := openDraining(t, db.url, "table: jobs, delete_after_read: true"), map[string]bool{}
		for round := range 2 {
			if err := output.commit(t.Context(), batchOf(1, ids(round*step))); err != nil { // our own table gets equal payloads
				t.Fatal(err)
			}

			batch, err := reader.Read(t.Context())
			if err == nil {
				err = reader.Settle(t.Context(), batch.End)
			}

			if err != nil {
				t.Fatal(err)
			}

			id, _ := batch.Meta(0, route.MessageIDKey)
			seen[string(id)] = true
		}

		if len(seen) != 2 {
			t.Errorf("ids %v", seen)
		}
	}
}

func TestADrainWaitsForTheRowsOfAKilledConsumer(t *testing.T) {
	t.Parallel()
	for name, soon := range map[string]string{"PostgreSQL": "now() + interval '2 s'", "MariaDB": "now() + interval 2 second", "SQLite": "datetime('now', '+2 seconds')"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newQueueTable(t, name)
			reader := openDraining(t, db.url, "table: jobs")
			db.exec(t, "INSERT INTO jobs (payload, locked_until) VALUES ('claimed', "+soon+"), ('done', '9999-12-31 00:00:00')")
			if rows, err := countRows(t, reader, time.Minute); rows != 1 || !errors.Is(err, connectors.ErrEndOfInput) {
				t.Errorf("%d rows, %v", rows, err)
			}
		})
	}
}

func TestAQueueWhoseServerIsDownIsRetried(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"postgres://u@127.0.0.1:1/d", "mysql://u@127.0.0.1:1/d"} {
		if err := newSource(t, url, "table: jobs").Check(t.Context()); connectors.Classify(err) != connectors.ClassConnection {
			t.Errorf("class %s: %v", connectors.Classify(err), err)
		}
	}
}

// An output that drops repeated ids would lose a row that took over the id of a deleted one.
func TestRowsWithEqualCursorValuesKeepTheirIDs(t *testing.T) {
	t.Parallel()
	db := newSQLite(t)
	db.exec(t, "CREATE TABLE events (id integer PRIMARY KEY, day integer NOT NULL)")
	db.exec(t, "INSERT INTO events VALUES (1, 5), (2, 5)")
	lastID := func() string {
		batch, err := openDraining(t, db.url, "table: events, cursor_column: day").Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		id, _ := batch.Meta(batch.Len()-1, route.MessageIDKey)
		return string(id)
	}

	before := lastID()
	db.exec(t, "DELETE FROM events WHERE id = 1")
	if after := lastID(); after != before || after == "" {
		t.Errorf("row 2 had the id %q, and now has %q", before, after)
	}
}

// Regression: the rest of the equal rows was skipped after the end of a batch.
func TestEqualValuesWithoutAKeyStopTheReader(t *testing.T) {
	t.Parallel()
	for _, name := range databaseNames {
		db := newQueueTable(t, name)
		db.exec(t, "CREATE TABLE t (at int)")
		db.exec(t, "INSERT INTO t VALUES (1), (2), (2), (3)")
		rows, err := countRows(t, openDraining(t, db.url, "table: t, cursor_column: at, select_query: SELECT * FROM t"), time.Minute)
		if rows > 1 || !strings.Contains(fmt.Sprint(err), "several rows have at = 2") {
			t.Errorf("%s: %d rows, %v", name, rows, err)
		}
	}
}

// Regression: a binary key, such as a UUID, was compared as text. Rows were lost or repeated forever.
func TestBinaryKeysTellEqualValuesApart(t *testing.T) {
	t.Parallel()
	for typ, db := range map[string]*sourceDatabase{"binary(2)": newMariaDB(t), "varbinary(2)": newMySQL(t), "blob": newSQLite(t)} {
		db.exec(t, "CREATE TABLE t (at int, k "+typ+" PRIMARY KEY)")
		db.exec(t, "INSERT INTO t VALUES (1, x'0001'), (1, x'0002'), (1, x'fe01'), (1, x'fe02'), (1, x'ff00')")
		if rows, err := countRows(t, openDraining(t, db.url, "table: t, cursor_column: at"), time.Minute); rows != 5 || !errors.Is(err, connectors.ErrEndOfInput) {
			t.Errorf("%s: %d rows, %v", typ, rows, err)
		}
	}
}

// Regression: values got the names of the old columns.
func TestAnInputTableThatIsAlteredIsNotMisread(t *testing.T) {
	t.Parallel()
	for _, db := range []*sourceDatabase{newMariaDB(t), newSQLite(t)} {
		db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, a int, b int)")
		reader := openDraining(t, db.url, "table: t, cursor_column: id")
		db.exec(t, "ALTER TABLE t DROP COLUMN a")
		db.exec(t, "ALTER TABLE t ADD COLUMN c int")
		db.exec(t, "INSERT INTO t VALUES (1, 2, 3)")
		if rows, err := countRows(t, reader, time.Minute); rows != 0 || connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "altered") {
			t.Errorf("%d rows, %v", rows, err)
		}
	}
}

// expectLateRow writes two rows to the table t, of which the first commits late. release is called
// before that.
func expectLateRow(t *testing.T, db *sourceDatabase, table string, release func()) {
	t.Helper()
	late, err := db.BeginTx(t.Context(), nil)
	if err == nil {
		_, err = late.ExecContext(t.Context(), "INSERT INTO t VALUES (1)")
	}

	if err != nil {
		t.Fatal(err)
	}

	db.exec(t, "INSERT INTO t VALUES (2)")
	reader := openDraining(t, db.url, "cursor_column: id, table: "+table)
	early, _ := countRows(t, reader, time.Second)
	release()
	if err := late.Commit(); err != nil {
		t.Fatal(err)
	}

	if rows, err := countRows(t, reader, time.Minute); early != 0 || rows != 2 {
		t.Errorf("%d rows before the commit and %d after it: %v", early, rows, err)
	}
}

func TestRowsOfAViewThatCommitLateAreNotLost(t *testing.T) {
	t.Parallel()
	db := newQueueTable(t, "PostgreSQL")
	harness.PostgresExec(t, db.url, "CREATE TABLE t (id int); CREATE VIEW u AS TABLE t; CREATE VIEW v AS TABLE u")
	expectLateRow(t, db, "v", func() {})
}

func TestRowsOfMySQLThatCommitLateAreNotLost(t *testing.T) {
	t.Parallel()
	db := newMySQL(t)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")
	expectLateRow(t, db, "t", func() {})
}

// InnoDB doesn't update its list of transactions while others, such as a second route, keep reading it.
func TestAStaleListOfTransactionsLosesNoRow(t *testing.T) {
	t.Parallel()
	server := harness.StartMariaDB(t)
	url := server.URL(server.NewDatabase(t))
	pool, err := mysql.Parse(url, mysql.Options{})
	db := openPool(t, url, pool, err)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")

	const list = "SELECT count(*) FROM information_schema.innodb_trx"
	db.exec(t, list)
	var other sync.WaitGroup
	defer other.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	other.Go(func() {
		for ctx.Err() == nil {
			_, _ = db.ExecContext(ctx, list)
		}
	})

	expectLateRow(t, db, "t", stop)
}
