//go:build servers

package pairs

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// database is a new SQL database, with a session of its system's own driver.
type database struct {
	t    *testing.T
	url  string // for a route
	conn *sql.Conn
}

func postgres(t *testing.T) database {
	url := harness.Postgres(t).NewDatabase(t)
	return database{t, url, connect(t, "pgx", url)}
}

func mysql(t *testing.T) database { return mysqlDatabase(t, &harness.MySQL(t).MySQLAccess) }

func mariadb(t *testing.T) database { return mysqlDatabase(t, &harness.MariaDB(t).MySQLAccess) }

func mysqlDatabase(t *testing.T, server *harness.MySQLAccess) database {
	name := server.NewDatabase(t)
	db := database{t, server.URL(name), server.Connect(t, name)}
	db.exec("SET GLOBAL binlog_row_metadata = 'FULL'")
	return db
}

// sqlite has a write-ahead log, so that a frozen writer doesn't block the checker.
func sqlite(t *testing.T) database {
	path := filepath.Join(t.TempDir(), "t.db")
	return database{t, "sqlite://" + path, connect(t, "sqlite", "file:"+path+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(wal)")}
}

func connect(t *testing.T, driver, url string) *sql.Conn {
	pool, err := sql.Open(driver, url)
	fleettest.Must(t, err)
	t.Cleanup(func() { _ = pool.Close() })

	conn, err := pool.Conn(t.Context())
	fleettest.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (d database) exec(statement string) {
	d.t.Helper()
	_, err := d.conn.ExecContext(d.t.Context(), statement)
	fleettest.Must(d.t, err)
}

func (d database) numbers(query string) (numbers []int) {
	d.t.Helper()
	rows, err := d.conn.QueryContext(d.t.Context(), query)
	fleettest.Must(d.t, err)
	defer rows.Close()

	for rows.Next() {
		var number int
		fleettest.Must(d.t, rows.Scan(&number))
		numbers = append(numbers, number)
	}

	fleettest.Must(d.t, rows.Err())
	return numbers
}

// insert adds rows in transactions whose size is no multiple of a batch, so that strikes fall inside of them.
func (d database) insert(into, row string, ids []int) {
	for from := 0; from < len(ids); from += transactionSize {
		d.exec("INSERT INTO " + into + " VALUES " + join(row, ids[from:min(from+transactionSize, len(ids))], ","))
	}
}

const transactionSize = 73

// join formats each id.
func join(format string, ids []int, separator string) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = fmt.Sprintf(format, id)
	}

	return strings.Join(texts, separator)
}
