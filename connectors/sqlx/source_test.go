//go:build servers

package sqlx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// newSource makes the source of an endpoint with the given keys.
func newSource(t testing.TB, url, keys string) connectors.Source {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {sqlx: {url: %q, %s}}\noutput: {\"null\": {}}\n", url, keys), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

// sourceDatabase is a database of any kind.
type sourceDatabase struct {
	url string
	*sql.DB
}

func openPool(t testing.TB, url string, pool interface{ Pool() (*sql.DB, error) }, err error) *sourceDatabase {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}

	db, err := pool.Pool()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = db.Close() })
	return &sourceDatabase{url: url, DB: db}
}

func newSQLite(t testing.TB) *sourceDatabase {
	t.Helper()
	url := "sqlite://" + filepath.Join(t.TempDir(), "a.db") + "?mode=rwc"
	pool, err := sqlite.Parse(url, sqlite.Options{LockTimeout: 10 * time.Second})
	return openPool(t, url, pool, err)
}

func newMariaDB(t testing.TB) *sourceDatabase {
	t.Helper()
	server := harness.MariaDB(t)
	url := server.URL(server.NewDatabase(t))
	pool, err := mysql.Parse(url, mysql.Options{})
	return openPool(t, url, pool, err)
}

func newMySQL(t testing.TB) *sourceDatabase {
	t.Helper()
	server := harness.MySQL(t)
	url := server.URL(server.NewDatabase(t))
	pool, err := mysql.Parse(url, mysql.Options{})
	return openPool(t, url, pool, err)
}

func (db *sourceDatabase) exec(t testing.TB, statement string, args ...any) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), statement, args...); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func rowOf(i int) []byte {
	return fmt.Appendf(nil, `{"id":%d,"filler":"%s"}`, i, strings.Repeat("x", 500))
}

func TestOtherTablesAsSource(t *testing.T) {
	for name, open := range map[string]func(testing.TB) *sourceDatabase{"SQLite": newSQLite, "MariaDB": newMariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sourcetest.Run(t, sourcetest.Harness{
				Records: 20, Blocked: 400 * time.Millisecond,
				New: func(t *testing.T) *sourcetest.Subject {
					db := open(t)
					db.exec(t, "CREATE TABLE t (id bigint PRIMARY KEY, filler text)")
					return &sourcetest.Subject{
						Open: func(t *testing.T) connectors.Source {
							return newSource(t, db.url, "table: t, cursor_column: id, polling_interval_ms: 5")
						},
						Append: func(t *testing.T, from, n int) {
							for ; n > 0; from, n = from+100, n-100 {
								var values []string
								for i := from; i < from+min(n, 100); i++ {
									values = append(values, fmt.Sprintf("(%d, '%s')", i, strings.Repeat("x", 500)))
								}

								db.exec(t, "INSERT INTO t VALUES "+strings.Join(values, ", "))
							}
						},
						Payload: rowOf,
						Resumes: true,
					}
				},
			})
		})
	}
}

func TestAnyNodeMayReadSQLiteOnSharedStorage(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"cursor_column: id", "delete_after_read: true"} {
		for shared, want := range map[bool]string{false: "n1", true: ""} {
			text := fmt.Sprintf("input: {sqlx: {url: \"sqlite:///shared/t.db\", table: t, %s}}\nshared_storage: %t\n", keys, shared)
			spec, err := route.DecodeRoute("orders", text, builtin.Registry())
			if err != nil {
				t.Fatal(err)
			}

			source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
			if err != nil {
				t.Fatal(err)
			}

			t.Cleanup(func() { _ = source.Close() })
			if partitions, err := source.Partitions(t.Context()); err != nil || len(partitions) != 1 || partitions[0].Node != want {
				t.Errorf("%s%+v, %v; want one partition with the node %q", text, partitions, err, want)
			}
		}
	}
}

func TestASequenceWithSQLiteKeepsTheNameOfItsPartition(t *testing.T) {
	t.Parallel()
	const table = `{sqlx: {url: "sqlite:///shared/t.db", table: t, cursor_column: id}}`
	spec, err := route.DecodeRoute("orders", "input: {sequence: {endpoints: ["+table+", {static: x}]}}\nshared_storage: true\n", builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	if partitions, err := source.Partitions(t.Context()); err != nil || len(partitions) != 1 || partitions[0].ID != "n1/sequence" {
		t.Errorf("%+v, %v", partitions, err)
	}
}

//tier:soak large
func TestPostgresTableAsSource(t *testing.T) {
	t.Run("small", func(t *testing.T) { testPostgresTable(t, 20) })
	t.Run("large", func(t *testing.T) { testPostgresTable(t, 100) })
}

func testPostgresTable(t *testing.T, records int) {
	sourcetest.Run(t, sourcetest.Harness{
		Records: records,
		New: func(t *testing.T) *sourcetest.Subject {
			url := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY, filler text)")
			insert := func(t *testing.T, from, n int) {
				harness.PostgresExec(t, url, fmt.Sprintf("INSERT INTO t SELECT i, repeat('x', 500) FROM generate_series(%d, %d) i", from, from+n-1))
			}
			return &sourcetest.Subject{
				Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open: func(t *testing.T) connectors.Source {
					return newSource(t, url, "table: t, cursor_column: id, polling_interval_ms: 5")
				},
				Append:  insert,
				Payload: rowOf,
				Resumes: true,
				Replace: func(t *testing.T) {
					harness.PostgresExec(t, url, "DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, filler text)")
					insert(t, 0, 50)
				},
			}
		},
	})
}

// readTable reads n rows and returns them with the position after each.
func readTable(t testing.TB, source connectors.Source, from message.Position, n int) (rows []string, after []message.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	reader, err := source.Open(ctx, connectors.Claim{
		Record: checkpoint.Record{Position: from}, Budget: message.NewBudget(message.DefaultBudget),
		Spec: &route.Spec{Name: "orders", BatchSize: 3, MaxRecordBytes: 1 << 20}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	for len(rows) < n {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("after %d rows: %v", len(rows), err)
		}

		for i := range batch.Len() {
			rows, after = append(rows, string(batch.Payload(i))), append(after, batch.PositionAfter(i))
		}

		batch.Release()
	}

	return rows, after
}

// Cancelling a query closes its connection. The next Read needs another one.
func TestACancelledReadDoesNotEndTheReader(t *testing.T) {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY)")
	reader, err := newSource(t, url, "table: t, cursor_column: id, polling_interval_ms: 5").Open(t.Context(), connectors.Claim{
		Budget: message.NewBudget(message.DefaultBudget), Spec: &route.Spec{Name: "orders", BatchSize: 3, MaxRecordBytes: 1 << 20}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	other, watcher := harness.PostgresConnect(t, url), harness.PostgresConnect(t, url)
	if _, err := other.Exec(t.Context(), "BEGIN; LOCK TABLE t"); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := reader.Read(ctx)
		ended <- err
	}()
	harness.Eventually(t, 20*time.Second, func() error {
		var waits bool
		err := watcher.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 't'::regclass AND NOT granted)").Scan(&waits)
		if err == nil && !waits {
			return errors.New("the reader doesn't wait for the lock")
		}

		return err
	})
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled Read: %v", err)
	}

	if _, err := other.Exec(t.Context(), "INSERT INTO t VALUES (7); COMMIT"); err != nil {
		t.Fatal(err)
	}

	batch, err := reader.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()

	if batch.Len() != 1 {
		t.Errorf("%d rows, want 1", batch.Len())
	}
}

// A transaction takes a lower id, and commits after another one whose id was seen already.
func TestRowsThatCommitLateAreNotLost(t *testing.T) {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id bigserial PRIMARY KEY, who text) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF t DEFAULT")
	late, early := harness.PostgresConnect(t, url), harness.PostgresConnect(t, url)
	postgres := func(first bool, statement string) {
		conn := early
		if first {
			conn = late
		}

		if _, err := conn.Exec(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}

	maria := newMariaDB(t)
	maria.exec(t, "CREATE TABLE t (id bigint AUTO_INCREMENT PRIMARY KEY, who text)")
	var txn *sql.Tx
	mariadb := func(first bool, statement string) {
		var err error
		switch {
		case !first:
			maria.exec(t, statement)
		case statement == "BEGIN":
			txn, err = maria.BeginTx(t.Context(), nil)
		case statement == "COMMIT":
			err = txn.Commit()
		default:
			_, err = txn.ExecContext(t.Context(), statement)
		}

		if err != nil {
			t.Fatal(err)
		}
	}

	for name, test := range map[string]struct {
		url string
		run func(first bool, statement string)
	}{"PostgreSQL": {url, postgres}, "MariaDB": {maria.url, mariadb}} {
		t.Run(name, func(t *testing.T) {
			test.run(true, "BEGIN")
			test.run(true, "INSERT INTO t (who) VALUES ('late')")
			test.run(false, "INSERT INTO t (who) VALUES ('early')")
			committed := make(chan struct{})
			time.AfterFunc(400*time.Millisecond, func() { // the reader has to wait for it
				defer close(committed)
				test.run(true, "COMMIT")
			})
			rows, _ := readTable(t, newSource(t, test.url, "table: t, cursor_column: id"), message.Position{}, 2)
			<-committed
			if rows[0] != `{"id":1,"who":"late"}` || rows[1] != `{"id":2,"who":"early"}` {
				t.Errorf("read %v", rows)
			}
		})
	}
}

// More rows have the same value than fit into a batch. A run may resume between them.
func TestRowsWithEqualValuesAreNeitherLostNorRepeated(t *testing.T) {
	const create, insert = "CREATE TABLE t (at varchar(20), k varchar(5), PRIMARY KEY (k))", "INSERT INTO t VALUES ('a', '1'), ('b', '5'), ('b', '2'), ('b', '4'), ('b', '3'), ('b', '6'), ('c', '0')"
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, create+"; "+insert+"; CREATE TABLE keyless AS SELECT * FROM t ORDER BY k")
	maria, lite := newMariaDB(t), newSQLite(t)
	for _, db := range []*sourceDatabase{maria, lite} {
		db.exec(t, create)
		db.exec(t, insert)
	}

	for name, test := range map[string]struct{ url, table string }{
		"PostgreSQL": {url, "t"}, "PostgreSQL without a key": {url, "keyless"}, "MariaDB": {maria.url, "t"}, "SQLite": {lite.url, "t"},
	} {
		t.Run(name, func(t *testing.T) {
			source := newSource(t, test.url, "cursor_column: at, table: "+test.table)
			all, after := readTable(t, source, message.Position{}, 7)
			if want := `{"at":"a","k":"1"} {"at":"b","k":"2"} {"at":"b","k":"3"} {"at":"b","k":"4"} {"at":"b","k":"5"} {"at":"b","k":"6"} {"at":"c","k":"0"}`; strings.Join(all, " ") != want {
				t.Errorf("read %v", all)
			}

			for i := range 6 {
				if rest, _ := readTable(t, source, after[i], 6-i); rest[0] != all[i+1] {
					t.Errorf("after %s came %s", all[i], rest[0])
				}
			}
		})
	}
}

func TestValuesOfOtherDatabasesKeepTheirMeaning(t *testing.T) {
	maria, lite := newMariaDB(t), newSQLite(t)
	maria.exec(t, "CREATE TABLE t (id bigint unsigned PRIMARY KEY, d decimal(5,2), f double, at datetime(3), day date, b blob, n int)")
	maria.exec(t, "INSERT INTO t VALUES (1, 1.10, 0.5, '2026-10-04 09:15:23.9', '2026-10-04', 'hi', NULL)")
	lite.exec(t, "CREATE TABLE t (id integer PRIMARY KEY, d text, f real, at datetime, day date, b blob, n int)")
	lite.exec(t, "INSERT INTO t VALUES (1, '1.10', 0.5, '2026-10-04 09:15:23.9', '2026-10-04', x'6869', NULL)")
	for name, db := range map[string]*sourceDatabase{"MariaDB": maria, "SQLite": lite} {
		for timestamps, at := range map[string]string{"text": "2026-10-04 09:15:23.9", "rfc3339": "2026-10-04T09:15:23.9Z"} {
			rows, _ := readTable(t, newSource(t, db.url, "table: t, cursor_column: id, timestamps: "+timestamps), message.Position{}, 1)
			if want := `{"id":1,"d":"1.10","f":0.5,"at":"` + at + `","day":"2026-10-04","b":"6869","n":null}`; rows[0] != want {
				t.Errorf("%s: %s, want %s", name, rows[0], want)
			}
		}
	}
}

func TestSelectQueryReplacesTheTable(t *testing.T) {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT i, i * i FROM generate_series(1, 9) i")
	rows, _ := readTable(t, newSource(t, url, `table: t, cursor_column: id, select_query: "SELECT id, v + 1 AS w FROM t WHERE id % 4 = 0;"`), message.Position{}, 2)
	if rows[0] != `{"id":4,"w":17}` || rows[1] != `{"id":8,"w":65}` {
		t.Errorf("read %v", rows)
	}
}

// BenchmarkReadPostgres reads a table with the columns of the comparison. One op is one row.
func BenchmarkReadPostgres(b *testing.B) {
	url := harness.Postgres(b).NewDatabase(b)
	harness.PostgresExec(b, url, fmt.Sprintf(`CREATE TABLE t AS SELECT i::bigint AS id, 'first' || i %% 16 AS first_name, 'DE' AS country, i / 100.0::float8 AS amount,
		timestamptz '2020-01-01' + i * interval '40 s' AS created_at, i %% 2 = 0 AS active, jsonb_build_object('tier', 'gold', 'score', 17.25, 'tags', '["a", "b"]'::jsonb) AS attributes
		FROM generate_series(1, %d) i; ALTER TABLE t ADD PRIMARY KEY (id); ANALYZE t`, b.N))
	source := newSource(b, url, "table: t, cursor_column: id")
	b.ReportAllocs()
	b.ResetTimer()
	reader, err := source.Open(b.Context(), connectors.Claim{
		Budget: message.NewBudget(message.DefaultBudget), Spec: &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 1 << 20}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		b.Fatal(err)
	}
	defer reader.Close()

	for read := 0; read < b.N; {
		batch, err := reader.Read(b.Context())
		if err != nil {
			b.Fatal(err)
		}

		read += batch.Read
		batch.Release()
	}

	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "rows/s")

	// The limit is what the server can send.
	began := time.Now()
	if _, err := harness.PostgresConnect(b, url).PgConn().CopyTo(b.Context(), io.Discard, "COPY t TO STDOUT"); err != nil {
		b.Fatal(err)
	}

	b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), "copied-rows/s")
}
