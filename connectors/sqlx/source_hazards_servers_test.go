//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/test/harness"
)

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
