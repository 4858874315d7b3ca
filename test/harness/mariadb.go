package harness

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/testkit"
)

// MariaDBServer is a MariaDB server. It keeps its port and data over a restart. Safe for
// concurrent use.
type MariaDBServer struct {
	MySQLAccess

	dir  string
	args []string
	mu   sync.Mutex
	proc *Process
}

// MySQLAccess gives access to a server with the protocol of MySQL.
type MySQLAccess struct {
	// Port is the port on loopback.
	Port int
}

// mysqlDatabases counts the databases of all servers.
var mysqlDatabases atomic.Int64

// MariaDBPassword is the password of the user mqb, who has all privileges. It is the same in
// MySQL.
const MariaDBPassword = "mqb-test-secret"

var sharedMariaDB struct {
	once   sync.Once
	server *MariaDBServer
	err    error
}

// MariaDB returns the server that all tests of this binary share. Each test uses its own
// database (see NewDatabase). A test that stops, kills or freezes a server, or changes its
// settings, must use StartMariaDB. Main stops the shared server.
func MariaDB(t testing.TB) *MariaDBServer {
	t.Helper()
	s := &sharedMariaDB
	s.once.Do(func() {
		s.err = errors.New("the first test that needed it failed before the start")
		Install(t, "mariadb-server")
		s.server, s.err = startMariaDB(nil)
		if s.err == nil {
			AtEnd(s.server.stopAndRemove)
		}
	})
	if s.err != nil {
		t.Fatalf("harness: %v", s.err)
	}

	return s.server
}

// StartMariaDB starts a MariaDB server that ends with the test. It gets args on its command line.
func StartMariaDB(t testing.TB, args ...string) *MariaDBServer {
	t.Helper()
	Install(t, "mariadb-server")
	s, err := startMariaDB(args)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("last output of mariadbd:\n%s", s.Process().Log())
		}

		s.stopAndRemove()
	})
	return s
}

func startMariaDB(args []string) (*MariaDBServer, error) {
	port, err := testkit.ReservePort()
	if err != nil {
		return nil, err
	}

	dir, err := newServerDir("mariadb")
	if err != nil {
		return nil, err
	}

	s := &MariaDBServer{dir: dir, args: args}
	s.Port = port
	if err := s.initialize(); err != nil {
		_ = os.RemoveAll(dir)
		return nil, err
	}

	return s, nil
}

func (s *MariaDBServer) initialize() error {
	version, err := exec.Command("dpkg-query", "-W", "-f", "${source:Upstream-Version}", "mariadb-server").Output()
	if err != nil {
		return fmt.Errorf("find the version of mariadb-server: %w", err)
	}

	// Copying empty data is much cheaper than making it, and it holds no identity of the server.
	empty, err := cachedDir("mariadb-empty-"+string(version), func(dir string) error {
		return runQuietly(exec.Command("mariadb-install-db", "--no-defaults", "--datadir="+filepath.Join(dir, "data"), "--tmpdir="+dir,
			"--auth-root-authentication-method=normal", "--skip-test-db", mariaDBLogSize))
	})
	if err != nil {
		return err
	}

	owner, err := lookupCredential("mysql")
	if err != nil {
		return err
	}

	err = errors.Join(
		os.CopyFS(s.dir, os.DirFS(empty)),
		os.WriteFile(s.initFile(), []byte(createUser), 0o644),
		runQuietly(exec.Command("chown", "-R", fmt.Sprintf("%d:%d", owner.Uid, owner.Gid), s.dir)),
	)
	if err != nil {
		return err
	}

	return s.startServer()
}

const mariaDBLogSize = "--innodb-log-file-size=48M"

// createUser is for the option init-file.
const createUser = "CREATE USER IF NOT EXISTS mqb@'%' IDENTIFIED BY '" + MariaDBPassword + "';\nGRANT ALL ON *.* TO mqb@'%' WITH GRANT OPTION;\n"

func (s *MariaDBServer) dataDir() string  { return filepath.Join(s.dir, "data") }
func (s *MariaDBServer) initFile() string { return filepath.Join(s.dir, "init.sql") }

// startServer starts the server with little memory but full durability. That includes the
// binary log, which decides after a crash what was committed.
func (s *MariaDBServer) startServer() error {
	p, err := startProcess(context.Background(), Spec{
		Name: "mariadbd", Path: "mariadbd", User: "mysql", Dir: s.dir,
		Args: append([]string{
			"--no-defaults", "--datadir=" + s.dataDir(), "--socket=" + filepath.Join(s.dir, "sock"), "--pid-file=" + filepath.Join(s.dir, "pid"),
			"--tmpdir=" + s.dir, // a server that starts deletes the temporary tables of others
			"--port=" + strconv.Itoa(s.Port), "--bind-address=127.0.0.1", "--skip-name-resolve", "--init-file=" + s.initFile(),
			"--log-bin=bin", "--binlog-format=ROW", "--server-id=1", "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
			"--innodb-buffer-pool-size=32M", mariaDBLogSize, "--performance-schema=OFF", "--max-connections=100",
		}, s.args...),
		Ready: s.ping,
	})
	if err != nil {
		return err
	}

	s.mu.Lock()
	s.proc = p
	s.mu.Unlock()
	return nil
}

func (s *MariaDBServer) stopAndRemove() {
	s.Stop()
	_ = os.RemoveAll(s.dir)
}

// Process returns the current process of the server.
func (s *MariaDBServer) Process() *Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc
}

// Stop stops the server gracefully, without waiting for its sessions.
func (s *MariaDBServer) Stop() { s.Process().Stop() }

// Kill kills the server. Unlike a power failure, this does not lose the disk's cache.
func (s *MariaDBServer) Kill() { s.Process().Kill() }

// Restart starts a stopped or killed server with the same port and data.
func (s *MariaDBServer) Restart(t testing.TB) {
	t.Helper()
	if err := s.startServer(); err != nil {
		t.Fatalf("harness: %v", err)
	}
}

func (s *MySQLAccess) ping(ctx context.Context) error {
	db, err := s.openPool("mysql")
	if err != nil {
		return err
	}
	defer db.Close()

	return db.PingContext(ctx)
}

// URL returns the connection URL of a database.
func (s *MySQLAccess) URL(db string) string {
	return fmt.Sprintf("mysql://mqb:%s@127.0.0.1:%d/%s", MariaDBPassword, s.Port, db)
}

// openPool opens a connection pool for a database with the server's default settings.
func (s *MySQLAccess) openPool(db string) (*sql.DB, error) {
	c := mysql.NewConfig()
	c.User, c.Passwd, c.Net, c.Addr, c.DBName = "mqb", MariaDBPassword, "tcp", fmt.Sprintf("127.0.0.1:%d", s.Port), db
	c.MultiStatements, c.InterpolateParams = true, true
	c.Logger = silentLogger{}
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, err
	}

	return sql.OpenDB(connector), nil
}

// silentLogger drops the driver's log messages, such as failed connections during a start.
type silentLogger struct{}

func (silentLogger) Print(...any) {}

// NewDatabase creates an empty database and returns its name.
func (s *MySQLAccess) NewDatabase(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("t%d", mysqlDatabases.Add(1))
	MariaDBExec(t, s.Connect(t, "mysql"), "CREATE DATABASE "+name)
	return name
}

// Connect opens a session with the server's default settings. It is closed after the test.
func (s *MySQLAccess) Connect(t testing.TB, db string) *sql.Conn {
	t.Helper()
	pool, err := s.openPool(db)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	conn, err := pool.Conn(context.Background())
	if err != nil {
		_ = pool.Close()
		t.Fatalf("harness: %v", err)
	}

	t.Cleanup(func() {
		_ = conn.Close()
		_ = pool.Close()
	})
	return conn
}

// MariaDBExec runs SQL statements, separated by semicolons.
func MariaDBExec(t testing.TB, conn *sql.Conn, query string, args ...any) {
	t.Helper()
	if _, err := conn.ExecContext(context.Background(), query, args...); err != nil {
		t.Fatalf("harness: %s: %v", query, err)
	}
}

// MariaDBValue returns the single value of a query.
func MariaDBValue[T any](t testing.TB, conn *sql.Conn, query string, args ...any) T {
	t.Helper()
	var v T
	if err := conn.QueryRowContext(context.Background(), query, args...).Scan(&v); err != nil {
		t.Fatalf("harness: %s: %v", query, err)
	}

	return v
}
