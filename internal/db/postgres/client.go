package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/mqbridge/mqb/internal/db/pool"
)

// Client borrows connections from those of its node. It is safe for concurrent use.
//
// Clients with the same URL use each other's connections, so a session gets its settings whenever it changes
// hands. Behind a pooler, the session may change with each transaction. So each transaction sets them for itself.
type Client struct {
	config *Config
	client *pool.Client
	// startup has only the parameters that are the same for all clients of a URL.
	startup *pgx.ConnConfig
	// setSession and setLocal apply the settings, to a session or to a transaction.
	setSession, setLocal string
	// fromLogin has the settings that only the login can bring through a pooler.
	fromLogin map[string]string
	// hasSeenPooler saves the first of two attempts to connect.
	hasSeenPooler atomic.Bool
	created       time.Time
	replyTimeout  time.Duration
}

// clientSettings are those of Parse that a transaction can set for itself. sessionSettings are the others.
var (
	clientSettings  = []string{"application_name", "synchronous_commit", "lock_timeout", "statement_timeout", "idle_in_transaction_session_timeout"}
	sessionSettings = []string{"default_transaction_isolation", "tcp_keepalives_idle", "tcp_keepalives_interval", "tcp_keepalives_count", "tcp_user_timeout"}
)

// NewClient returns a client that connects when it is first used. The sessions of an input have the settings of
// ConnectText. The caller closes the client.
func (c *Config) NewClient(opt pool.Options) *Client {
	client := &Client{config: c, startup: c.pool.ConnConfig.Copy(), created: time.Now(), replyTimeout: opt.ReplyTimeout}
	session, local := listSettings(client.startup), map[string]string{}
	for _, name := range clientSettings {
		local[name] = session[name]
	}

	if opt.IsInput {
		maps.Copy(local, textFormats)
	}

	maps.DeleteFunc(client.startup.RuntimeParams, func(name, _ string) bool {
		return name != "application_name" && (slices.Contains(clientSettings, name) || slices.Contains(sessionSettings, name))
	})

	fromLogin := map[string]string{}
	for name, value := range session {
		if _, isLocal := local[name]; loginEffects[name] != "" {
			fromLogin[name] = value
		} else if !isLocal && !slices.Contains(sessionSettings, name) {
			local[name] = value
		}
	}

	maps.Copy(session, local)
	client.setSession = "RESET ALL; " + applySQL(session, session, false)
	client.setLocal, client.fromLogin = applySQL(local, session, true), fromLogin

	type login struct {
		url         string
		credentials any
	}
	client.client = pool.NewClient(pool.Driver{
		Server: "postgres://" + c.Server(), Login: login{client.startup.ConnString(), opt.Credentials},
		Connect: client.connect, Reuse: client.reuse,
	}, c.withURLOptions(opt))
	return client
}

// withURLOptions fills the gaps of opt from the driver's parameters in the URL, such as pool_max_conns.
func (c *Config) withURLOptions(opt pool.Options) pool.Options {
	_, rawQuery, _ := strings.Cut(c.pool.ConnString(), "?")
	query, _ := url.ParseQuery(rawQuery)
	if query.Has("pool_max_conns") {
		opt.Max = cmp.Or(opt.Max, int(c.pool.MaxConns))
	}

	if query.Has("pool_max_conn_idle_time") {
		opt.MaxIdle = cmp.Or(opt.MaxIdle, c.pool.MaxConnIdleTime)
	}

	if query.Has("pool_max_conn_lifetime") {
		opt.MaxLifetime = cmp.Or(opt.MaxLifetime, c.pool.MaxConnLifetime)
	}

	opt.Min = cmp.Or(opt.Min, int(c.pool.MinConns))
	return opt
}

// Server returns the host and the port.
func (c *Config) Server() string {
	return net.JoinHostPort(c.pool.ConnConfig.Host, strconv.Itoa(int(c.pool.ConnConfig.Port)))
}

// Acquire waits for a connection. The caller releases it, and acquires no other one before that.
func (c *Client) Acquire(ctx context.Context) (*Conn, error) {
	lease, err := c.client.Acquire(ctx)
	if err != nil {
		return nil, err
	}

	return &Conn{backend: lease.Conn().(*backend), client: c, lease: lease}, nil
}

// Use calls use with a connection. The wait for that connection doesn't count towards the ReplyTimeout.
func (c *Client) Use(ctx context.Context, use func(context.Context, *Conn) error) error {
	conn, err := c.Acquire(ctx)
	if err != nil {
		return err
	}

	limited, cancel := ctx, func() {}
	if c.replyTimeout > 0 {
		limited, cancel = context.WithTimeout(ctx, c.replyTimeout)
	}

	defer cancel()
	defer conn.ReleaseAfter(limited)

	if err = use(limited, conn); err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("no reply from %s within %s (check the server and its synchronous standbys): %w", c.config.Address(), c.replyTimeout, err)
	}

	return err
}

// Close closes the idle connections that no other client can use.
func (c *Client) Close() error { return c.client.Close() }

func (c *Client) connect(ctx context.Context) (pool.Conn, error) {
	expectsPooler := c.hasSeenPooler.Load()
	b, err := c.openBackend(ctx, expectsPooler)
	if err == nil && b.isPooled && !expectsPooler {
		// The driver can't stop naming its statements on an open connection.
		c.hasSeenPooler.Store(true)
		_ = b.Close()
		b, err = c.openBackend(ctx, true)
	}

	if err != nil {
		return nil, fmt.Errorf("postgres: connect to %s: %w", c.config.Address(), err)
	}

	return b, nil
}

func (c *Client) openBackend(ctx context.Context, expectsPooler bool) (*backend, error) {
	password, err := c.config.Password(ctx)
	if err != nil {
		return nil, err
	}

	cfg := c.startup.Copy()
	cfg.Password = password
	if expectsPooler {
		cfg.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}

	opened, err := stdlib.GetConnector(*cfg).Connect(ctx)
	if err != nil {
		return nil, c.config.explainRefusal(err)
	}

	b := &backend{sql: opened.(*stdlib.Conn), prepared: map[string]bool{}, temporary: map[string]bool{}}
	b.Conn = b.sql.Conn()
	if err = b.inspect(ctx, c.fromLogin); err == nil {
		err = c.reuse(ctx, b, 0)
	}

	if err != nil {
		_ = b.Close()
		return nil, err
	}

	return b, nil
}

// clientCheckSQL is the statement of setClientCheck.
const clientCheckSQL = "SET client_connection_check_interval = '1s'"

// inspect finds out what is at the other end. Behind a pooler, only the login can give settings to statements outside of
// a transaction, so those in fromLogin must be in effect.
func (b *backend) inspect(ctx context.Context, fromLogin map[string]string) error {
	pooled, err := inspect(ctx, b.PgConn(), "SELECT 1 WHERE NOT "+isDirectSQL(b.PgConn()))
	if err != nil {
		return err
	}

	if b.isPooled = pooled != nil; b.isPooled {
		b.losesCommits = fact(b.PgConn(), "synchronous_commit") == "off"
		return requireEffects(ctx, b.PgConn(), fromLogin)
	}

	err = b.exec(ctx, clientCheckSQL)
	if b.checksClient = err == nil; Code(err) != "" {
		return nil // older than version 14, or not supported on its platform
	}

	return err
}

func (c *Client) reuse(ctx context.Context, conn pool.Conn, idle time.Duration) error {
	b := conn.(*backend)
	if !b.isPooled && b.settings != c.setSession {
		b.settings = c.setSession
		if b.checksClient {
			return b.exec(ctx, c.setSession+"; "+clientCheckSQL)
		}

		return b.exec(ctx, c.setSession)
	}

	if idle > pool.TestAfter {
		return b.Ping(ctx)
	}

	return nil
}

// backend is a pool.Conn.
type backend struct {
	*pgx.Conn
	sql *stdlib.Conn

	isPooled     bool
	losesCommits bool // outside of a transaction that has set synchronous_commit
	checksClient bool
	settings     string          // the last Client.setSession
	prepared     map[string]bool // statements, by name
	temporary    map[string]bool // see Conn.Temporary
	// cachedSince is when database/sql first used the connection, or zero.
	cachedSince time.Time
}

// maxPrepared bounds the memory of a session, which outlives the routes that prepare statements.
const maxPrepared = 1000

func (b *backend) IsReusable() bool {
	pg := b.PgConn()
	return !pg.IsClosed() && !pg.IsBusy() && pg.TxStatus() == 'I' && len(b.prepared) < maxPrepared
}

func (b *backend) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return b.Conn.Close(ctx)
}

func (b *backend) exec(ctx context.Context, sql string) error {
	return b.PgConn().Exec(ctx, sql).Close()
}

// Conn is a borrowed connection. Only one goroutine at a time uses it.
type Conn struct {
	*backend
	client *Client
	lease  *pool.Lease
}

// Release returns the connection. If it is within a transaction or a result, it is closed.
func (c *Conn) Release() { c.lease.Release() }

// ReleaseAfter is Release after work with ctx. If its deadline has broken the connection, the others to the server are
// replaced too. They may lead to a replaced primary, where each would wait just as long.
func (c *Conn) ReleaseAfter(ctx context.Context) {
	if c.IsClosed() && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c.client.client.Reconnect()
	}

	c.Release()
}

// Discard closes the connection instead of returning it.
func (c *Conn) Discard() { c.lease.Discard() }

// Keep is pool.Lease.Keep.
func (c *Conn) Keep() bool { return c.lease.Keep() }

// IsPooled reports whether the URL leads to a pooler, such as PgBouncer. Then settings, prepared statements and
// temporary tables can be relied on only until the end of a transaction.
func (c *Conn) IsPooled() bool { return c.isPooled }

// BeginSQL returns the statements that begin a transaction with the settings of the client.
func (c *Conn) BeginSQL() string {
	if c.isPooled {
		return "BEGIN ISOLATION LEVEL READ COMMITTED; " + c.client.setLocal
	}

	return "BEGIN"
}

// Temporary returns a set in which callers note their temporary tables. It lasts as long as the connection.
func (c *Conn) Temporary() map[string]bool { return c.temporary }

// Rows runs one statement as a transaction of its own, with the settings of the client, and calls visit for each row.
// It is a single message to the server, so a process that freezes holds no lock.
func (c *Client) Rows(ctx context.Context, visit func(pgx.Rows) error, sql string, args ...any) (tag pgconn.CommandTag, err error) {
	read := func(rows pgx.Rows) error {
		for rows.Next() {
			if err := visit(rows); err != nil {
				return err
			}
		}

		tag = rows.CommandTag()
		return rows.Err()
	}

	err = c.Use(ctx, func(ctx context.Context, conn *Conn) error {
		var batch pgx.Batch
		if conn.isPooled {
			batch.Queue(c.setLocal)
		}

		batch.Queue(sql, args...).Query(read)
		return conn.SendBatch(ctx, &batch).Close()
	})

	return tag, err
}

// Exec is Rows for a statement whose rows don't matter.
func (c *Client) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	return c.Rows(ctx, func(pgx.Rows) error { return nil }, sql, args...)
}

// QueryRow is Rows for a single row. The statement runs when the row is scanned.
func (c *Client) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	return scanFunc(func(targets ...any) error {
		isFound := false
		_, err := c.Rows(ctx, func(rows pgx.Rows) error {
			isFound = true
			return rows.Scan(targets...)
		}, sql, args...)
		if err == nil && !isFound {
			return pgx.ErrNoRows
		}

		return err
	})
}

type scanFunc func(targets ...any) error

func (f scanFunc) Scan(targets ...any) error { return f(targets...) }
