package sqlx_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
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
	harness.LocalCases(t, "SQLite")
	for name, open := range map[string]func(testing.TB) *sourceDatabase{"SQLite": newSQLite, "MariaDB": newMariaDB} {
		harness.RunCase(t, name, func(t *testing.T) {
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
