// Package mysql connects to MySQL and MariaDB, for stores and connectors. It parses and
// masks URLs, configures sessions, names and ends them, and knows the relevant error
// numbers.
//
// URLs must name the server itself. A proxy that shares sessions between clients
// (ProxySQL, MaxScale) could make a checkpoint record name the session of another
// client.
package mysql

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/dial/rdsiam"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Options configures connections.
type Options struct {
	// ConnectTimeout bounds each attempt to connect; 0 means 10 s.
	ConnectTimeout time.Duration
	// LockTimeout is how long a statement waits for a locked row or table. It is
	// rounded to whole seconds, at least one. 0 keeps the server's setting, by default
	// 50 s for rows.
	LockTimeout time.Duration
	// ReplyTimeout is how long the server may take to reply before the connection
	// counts as lost; 0 means forever.
	ReplyTimeout time.Duration
	// MaxConns bounds the pool; 0 means no limit, and 10 for a checkpoint store.
	MaxConns int
	// MaxIdle and MaxConnLifetime close pooled connections. 0 means after a minute and
	// never; a checkpoint store closes them after 30 minutes.
	MaxIdle, MaxConnLifetime time.Duration
	// MultiStatements allows ExecAll.
	MultiStatements bool
	// TLS replaces ssl-mode and ssl-ca of the URL.
	TLS *tls.Config
	// Access limits which files are read and which addresses are connected to.
	Access *access.Rules
}

// Config is a parsed URL with its options. It is immutable and safe for concurrent use.
type Config struct {
	url string
	cfg *mysql.Config
	opt Options
	iam *rdsiam.Login // or nil
}

// strictMode refuses data that does not fit, instead of truncating it.
const strictMode = "STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION,ERROR_FOR_DIVISION_BY_ZERO"

// Parse reads mysql:// and mariadb:// URLs, for example
// "mysql://user:password@host:3306/db". The URL may have the parameters ssl-mode
// (disabled, preferred, required, verify_ca or verify_identity; default preferred) and
// ssl-ca, a PEM file, which makes verify_ca the default. With rds_iam, it logs in with the AWS identity of the process.
// Errors never contain the password (invariant 11).
func Parse(rawURL string, opt Options) (*Config, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, errors.New("mysql: the URL is malformed") // the parser's error would quote it
	}

	if u.Scheme != "mysql" && u.Scheme != "mariadb" {
		return nil, errors.New("mysql: not a mysql:// URL")
	}

	fail := func(format string, args ...any) (*Config, error) {
		return nil, fmt.Errorf("mysql: %s: %w", Mask(rawURL), fmt.Errorf(format, args...))
	}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.User = "tcp", u.User.Username()
	cfg.Passwd, _ = u.User.Password()
	port := cmp.Or(u.Port(), "3306")
	cfg.Addr = net.JoinHostPort(u.Hostname(), port)
	cfg.DBName = strings.TrimPrefix(u.Path, "/")
	switch {
	case u.Hostname() == "":
		return fail("the URL names no host")
	case cfg.DBName == "" || strings.Contains(cfg.DBName, "/"):
		return fail("the URL must name a database (mysql://host/database)")
	}

	if err := setTLS(cfg, u, opt); err != nil {
		return fail("%w", err)
	}

	iam, err := useIAM(cfg, u.Query(), opt.Access)
	if err != nil {
		return fail("%w", err)
	}

	cfg.Timeout = cmp.Or(opt.ConnectTimeout, 10*time.Second)
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: cfg.Timeout}, Rules: opt.Access}
	cfg.DialFunc = dialer.DialContext
	cfg.ReadTimeout, cfg.WriteTimeout = opt.ReplyTimeout, opt.ReplyTimeout
	// Count matched rows instead of changed ones. Otherwise an UPDATE that changes
	// nothing would return 0, as if the record had been fenced.
	cfg.ClientFoundRows = true
	cfg.InterpolateParams = true // one round trip per statement
	cfg.MultiStatements = opt.MultiStatements
	cfg.ParseTime = true
	cfg.Loc = time.UTC
	if err := cfg.Apply(mysql.Charset("utf8mb4", "utf8mb4_bin")); err != nil {
		return fail("%w", err)
	}

	cfg.ConnectionAttributes = "program_name:mqb"
	cfg.Params = map[string]string{
		"sql_mode":   "'" + strictMode + ",NO_ZERO_DATE,NO_ZERO_IN_DATE'",
		"autocommit": "1",
		"time_zone":  "'+00:00'",
	}
	if opt.LockTimeout > 0 {
		seconds := strconv.FormatInt(max(1, int64(opt.LockTimeout/time.Second)), 10)
		cfg.Params["innodb_lock_wait_timeout"], cfg.Params["lock_wait_timeout"] = seconds, seconds
	}

	cfg.Logger = silentLogger{} // it also returns the errors that it logs
	return &Config{url: rawURL, cfg: cfg, opt: opt, iam: iam}, nil
}

type silentLogger struct{}

func (silentLogger) Print(...any) {}

// Pool returns a pool that connects when it is first used. The pool drops connections
// after errors that leave their state in doubt. The caller closes it.
func (c *Config) Pool() (*sql.DB, error) {
	connector, err := mysql.NewConnector(c.cfg)
	if err != nil {
		return nil, fmt.Errorf("mysql: pool for %s: %w", c.Address(), err)
	}

	db := sql.OpenDB(readCommitted{connector})
	db.SetMaxOpenConns(c.opt.MaxConns)
	db.SetMaxIdleConns(max(2, c.opt.MaxConns))
	// A minute is shorter than the server's wait_timeout and the idle timeouts of
	// firewalls.
	db.SetConnMaxIdleTime(cmp.Or(c.opt.MaxIdle, time.Minute))
	db.SetConnMaxLifetime(c.opt.MaxConnLifetime)
	return db, nil
}

// readCommitted sets the isolation level of each new session, since the variable has
// different names in MySQL and MariaDB. At this level, a locking read of a missing row
// locks no gap. With a gap lock, two sessions that create the same row would deadlock.
type readCommitted struct{ driver.Connector }

func (c readCommitted) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}

	if _, err := conn.(driver.ExecerContext).ExecContext(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", nil); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	return conn, nil
}

// Address returns the server and the database without secrets, for example
// "host:3306/db".
func (c *Config) Address() string { return c.cfg.Addr + "/" + c.cfg.DBName }

// User returns the name of the user.
func (c *Config) User() string { return c.cfg.User }

// Database returns the name of the database.
func (c *Config) Database() string { return c.cfg.DBName }

// Mask returns the URL with its password replaced.
func Mask(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return "mysql://…"
	}

	return u.Redacted()
}

// Error numbers that callers handle individually.
const (
	// CodeDuplicate means that the key exists.
	CodeDuplicate = 1062
	// CodeLockTimeout means that innodb_lock_wait_timeout or lock_wait_timeout expired.
	// The server undoes only the statement, so the caller must roll the transaction
	// back.
	CodeLockTimeout = 1205
	// CodeDeadlock means that the server rolled the transaction back.
	CodeDeadlock = 1213
	// CodeNoSuchTable means that the table does not exist.
	CodeNoSuchTable = 1146
	// codeNoSuchThread means that the session to KILL does not exist.
	codeNoSuchThread = 1094
)

// Code returns the error number, 0 if the server did not send the error.
func Code(err error) uint16 {
	if mysqlErr, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return mysqlErr.Number
	}

	return 0
}

// State returns the SQLSTATE, "" if the server did not send the error.
func State(err error) string {
	if mysqlErr, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return string(mysqlErr.SQLState[:])
	}

	return ""
}

// IsLost reports whether the connection to the server was lost or could not be made.
func IsLost(err error) bool {
	var network net.Error
	return errors.Is(err, mysql.ErrInvalidConn) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, sql.ErrConnDone) || errors.Is(err, net.ErrClosed) || errors.As(err, &network) || errors.Is(err, context.DeadlineExceeded)
}

// Querier is a pool, a connection or a transaction.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}
