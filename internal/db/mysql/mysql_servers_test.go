//go:build servers

package mysql_test

import (
	"context"
	"crypto/tls"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/test/harness"
)

func connect(t *testing.T, url string, opt mysql.Options) *sql.Conn {
	t.Helper()
	c, err := mysql.Parse(url, opt)
	if err != nil {
		t.Fatal(err)
	}

	db, err := c.Pool()
	if err != nil {
		t.Fatal(err)
	}

	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = conn.Close()
		_ = db.Close()
	})
	return conn
}

func session(t *testing.T, conn *sql.Conn) string {
	t.Helper()
	s, err := mysql.Session(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}

	return s
}

func TestSettingsReachTheServer(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	conn := connect(t, server.URL(server.NewDatabase(t)), mysql.Options{LockTimeout: time.Second})
	for name, want := range map[string]string{
		"innodb_lock_wait_timeout": "1", "lock_wait_timeout": "1", "tx_isolation": "READ-COMMITTED", "autocommit": "1",
		"character_set_client": "utf8mb4", "collation_connection": "utf8mb4_bin", "time_zone": "+00:00",
	} {
		if got := harness.MariaDBValue[string](t, conn, "SELECT @@"+name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}

	if mode := harness.MariaDBValue[string](t, conn, "SELECT @@sql_mode"); !strings.Contains(mode, "STRICT_ALL_TABLES") {
		t.Errorf("sql_mode = %q", mode)
	}
}

// Without clientFoundRows, an UPDATE that changes nothing returns 0 rows, as if
// somebody else had changed the record.
func TestUnchangedRowIsCounted(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	conn := connect(t, server.URL(server.NewDatabase(t)), mysql.Options{})
	harness.MariaDBExec(t, conn, "CREATE TABLE t (a INT)")
	harness.MariaDBExec(t, conn, "INSERT INTO t VALUES (1)")
	res, err := conn.ExecContext(t.Context(), "UPDATE t SET a = 1")
	if err != nil {
		t.Fatal(err)
	}

	if n, err := res.RowsAffected(); n != 1 || err != nil {
		t.Fatalf("%d rows, %v", n, err)
	}
}

func TestEndSessionFreesTheLocksOfTheSession(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	url := server.URL(server.NewDatabase(t))
	holder := connect(t, url, mysql.Options{})
	harness.MariaDBExec(t, holder, "CREATE TABLE t (a INT)")
	// Rolling back many rows takes time, and the lock stays until then.
	harness.MariaDBExec(t, holder, "INSERT INTO t SELECT 1 FROM information_schema.collations a, information_schema.collations b LIMIT 50000")
	harness.MariaDBExec(t, holder, "BEGIN")
	harness.MariaDBExec(t, holder, "UPDATE t SET a = 2")
	name := session(t, holder)
	other := connect(t, url, mysql.Options{LockTimeout: time.Second})
	if err := mysql.EndSession(t.Context(), other, name); err != nil {
		t.Fatal(err)
	}

	harness.MariaDBExec(t, other, "SET innodb_lock_wait_timeout = 0")
	if _, err := other.ExecContext(t.Context(), "UPDATE t SET a = 3 LIMIT 1"); err != nil {
		t.Fatalf("the lock is still there: %v", err)
	}

	if _, err := holder.ExecContext(t.Context(), "COMMIT"); err == nil {
		t.Fatal("the ended session committed")
	}

	for _, s := range []string{name, session(t, other)} {
		if err := mysql.EndSession(context.WithoutCancel(t.Context()), connect(t, url, mysql.Options{}), s); err != nil {
			t.Fatalf("session %s: %v", s, err)
		}
	}
}

// The server reuses connection ids after a restart. A later session with the id in a
// record must not be killed.
func TestEndSessionSparesAReusedConnectionID(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	url := server.URL(server.NewDatabase(t))
	newer, other := connect(t, url, mysql.Options{}), connect(t, url, mysql.Options{})
	id, _, _ := strings.Cut(session(t, newer), ":")
	if err := mysql.EndSession(t.Context(), other, id+":ANOTHERTOKEN"); err != nil {
		t.Fatal(err)
	}

	if err := newer.PingContext(t.Context()); err != nil {
		t.Fatalf("a session was ended for its id alone: %v", err)
	}

	for _, bad := range []string{"", "1", "1:", ":x", "1; DROP TABLE t:2"} {
		if err := mysql.EndSession(t.Context(), other, bad); err == nil {
			t.Errorf("%q was taken for a session", bad)
		}
	}
}

func TestTheTLSBlockReplacesTheSettingsOfTheURL(t *testing.T) {
	t.Parallel()
	opt := mysql.Options{TLS: &tls.Config{MinVersion: tls.VersionTLS12}}
	if _, err := mysql.Parse("mysql://h/db?ssl-mode=required", opt); err == nil || !strings.Contains(err.Error(), "keep one of them") {
		t.Errorf("both: %v", err)
	}

	// The server has no TLS, and the connection must not continue without it.
	server := harness.MariaDB(t)
	c, err := mysql.Parse(server.URL("mysql"), opt)
	if err != nil {
		t.Fatal(err)
	}

	db, err := c.Pool()
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	if err := db.PingContext(t.Context()); err == nil {
		t.Error("connected without TLS")
	}
}

func TestNoSecretInErrorsOfTheServer(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	for _, url := range []string{
		fmt.Sprintf("mysql://mqb:hunter2@127.0.0.1:%d/mysql", server.Port),
		server.URL("nosuchdatabase"), "mysql://u:hunter2@127.0.0.1:1/db",
	} {
		c, err := mysql.Parse(url, mysql.Options{})
		if err != nil {
			t.Fatal(err)
		}

		db, err := c.Pool()
		if err != nil {
			t.Fatal(err)
		}

		err = db.PingContext(t.Context())
		_ = db.Close()
		if err == nil || strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), harness.MariaDBPassword) {
			t.Errorf("%v", err)
		}
	}
}

// beforeExec calls a function before each statement that returns no rows.
type beforeExec struct {
	*sql.Conn
	call func()
}

func (b beforeExec) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	b.call()
	return b.Conn.ExecContext(ctx, query, args...)
}

func TestEndSessionKillsAConnectionOnlyWhileTheWriterHasIt(t *testing.T) {
	t.Parallel()
	mariadb, oracle := harness.MariaDB(t), harness.MySQL(t)
	for _, url := range []string{mariadb.URL(mariadb.NewDatabase(t)), oracle.URL(oracle.NewDatabase(t))} {
		shared, successor := connect(t, url, mysql.Options{}), connect(t, url, mysql.Options{})
		writer, err := mysql.NewWriter(t.Context(), shared)
		if err != nil {
			t.Fatal(err)
		}

		leave := func() { _ = writer.Leave(t.Context(), shared) }
		if err := mysql.EndSession(t.Context(), beforeExec{successor, leave}, writer.Session()); err != nil {
			t.Fatal(err)
		}

		if err := writer.Enter(t.Context(), shared); err != nil {
			t.Fatalf("a connection was killed after the writer had returned it: %v", err)
		}

		if err := mysql.EndSession(t.Context(), successor, writer.Session()); err != nil {
			t.Fatal(err)
		}

		if shared.PingContext(t.Context()) == nil {
			t.Error("the connection of the writer is still open")
		}
	}
}
