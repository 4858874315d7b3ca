//go:build servers

package histories

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver

	"github.com/mqbridge/mqb/test/harness"
)

// system is a kind of source or target.
type system string

const (
	postgres   system = "postgres"
	postgres18 system = "postgres18"
	mysql      system = "mysql"
	mysql84    system = "mysql84"
	mariadb    system = "mariadb"
	sqlite     system = "sqlite"
	// captureRoute is a target that a route writes, and not a sync.
	captureRoute system = "route"
)

func (s system) isPostgres() bool { return s == postgres || s == postgres18 }
func (s system) isMySQL() bool    { return s == mysql || s == mysql84 || s == mariadb }

// quiet keeps the logs of servers out of reports. They are full of refused statements.
type quiet struct{ testing.TB }

func (quiet) Logf(string, ...any) {}

// startServer starts a server without durability, and returns a function that creates a database there.
// Sources and targets share no server, or each sync would have to read the writes of all others.
func startServer(t *testing.T, kind system) func() *database {
	switch {
	case kind.isPostgres():
		server := harness.StartPostgresVersion(quiet{t}, map[system]int{postgres18: 18}[kind], "fsync=off", "full_page_writes=off", "jit=off", "timezone=UTC",
			"shared_buffers=64MB", "max_connections=200", "log_min_messages=fatal",
			"plan_cache_mode=force_generic_plan")

		return func() *database {
			url := server.NewDatabase(t) + "?sslmode=disable"
			return newDatabase(t, &database{system: kind, url: url, driver: "pgx", address: url + "&default_query_exec_mode=simple_protocol"})
		}
	case kind.isMySQL():
		server := startMySQL(quiet{t}, kind)

		return func() *database {
			name := server.NewDatabase(t)
			address := fmt.Sprintf("mqb:%s@tcp(127.0.0.1:%d)/%s?multiStatements=true&sql_mode=TRADITIONAL", harness.MariaDBPassword, server.Port, name)
			return newDatabase(t, &database{system: kind, url: server.URL(name), name: name, driver: "mysql", address: address})
		}
	case kind != sqlite:
		t.Fatalf("unknown system %q", kind)
	}

	return func() *database {
		path := filepath.Join(t.TempDir(), "target.db")
		return newDatabase(t, &database{system: kind, url: "sqlite://" + path, name: path, driver: "sqlite", address: "file:" + path + "?_pragma=journal_mode(WAL)"})
	}
}

func startMySQL(t testing.TB, kind system) *harness.MySQLAccess {
	args := []string{"--binlog-row-metadata=FULL", "--innodb-doublewrite=0", "--innodb-flush-method=nosync",
		"--innodb-file-per-table=0", "--innodb-stats-persistent=0", "--innodb-buffer-pool-size=128M", "--max-binlog-size=256K", "--max-connections=400",
		"--character-set-server=utf8mb4", "--default-time-zone=+00:00"}
	if kind == mariadb {
		return &harness.StartMariaDB(t, args...).MySQLAccess
	}

	// MySQL needs a file for each partition.
	args = append(args, "--innodb-file-per-table=1", "--innodb-log-writer-threads=OFF")
	if kind == mysql84 {
		return &harness.StartMySQL84(t, args...).MySQLAccess
	}

	return &harness.StartMySQL8(t, append(args, "--tls-version=", "--default-authentication-plugin=mysql_native_password")...).MySQLAccess
}

// database is a source or a target, with one session. It serves one history after another.
type database struct {
	system
	url, name       string
	driver, address string
	pool            *sql.DB
	conn            *sql.Conn
}

func newDatabase(t *testing.T, d *database) *database {
	if err := d.connect(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(d.close)
	return d
}

func (d *database) connect() (err error) {
	if d.pool, err = sql.Open(d.driver, d.address); err != nil {
		return err
	}

	d.conn, err = d.pool.Conn(context.Background())
	return err
}

func (d *database) close() {
	_ = d.conn.Close()
	_ = d.pool.Close()
}

func (d *database) exec(statement string) error {
	_, err := d.conn.ExecContext(context.Background(), statement)
	return err
}

// query returns the result as text.
func (d *database) query(statement string) (result content, err error) {
	rows, err := d.conn.QueryContext(context.Background(), statement)
	if err != nil {
		return result, err
	}
	defer rows.Close()

	if result.names, err = rows.Columns(); err != nil {
		return result, err
	}

	values := make([]any, len(result.names))
	for i := range values {
		values[i] = new(any)
	}

	for rows.Next() {
		if err := rows.Scan(values...); err != nil {
			return result, err
		}

		row := make([]string, len(values))
		for i, value := range values {
			row[i] = asText(*value.(*any))
		}

		result.rows = append(result.rows, row)
	}

	return result, rows.Err()
}

func asText(value any) string {
	switch value := value.(type) {
	case nil:
		return null
	case []byte:
		return string(value)
	case time.Time:
		return value.UTC().Format(time.RFC3339Nano)
	}

	return fmt.Sprint(value)
}

func (d *database) quote(name string) string {
	if d.isMySQL() {
		return "`" + name + "`"
	}

	return `"` + name + `"`
}

const clearPostgres = `DO $$ DECLARE name text; BEGIN
	WHILE (SELECT count(pg_terminate_backend(pid)) > 0 FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid())
		OR EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND active) LOOP
		PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
	END LOOP;
	PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database();
	FOR name IN SELECT pubname FROM pg_publication LOOP EXECUTE format('DROP PUBLICATION %I', name); END LOOP;
	FOR name IN SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema)' LOOP EXECUTE format('DROP SCHEMA %I CASCADE', name); END LOOP;
	CREATE SCHEMA public;
END $$`

// clear removes all that a history has left.
func (d *database) clear() error {
	switch {
	case d.isPostgres():
		return d.exec(clearPostgres)
	case d.isMySQL():
		return d.exec(strings.ReplaceAll("SET foreign_key_checks = 1; DROP DATABASE @; CREATE DATABASE @; USE @", "@", d.name))
	}

	d.close()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		_ = os.Remove(d.name + suffix)
	}

	return d.connect()
}
