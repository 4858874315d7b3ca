package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/db/pool"
)

// Client borrows connections from those of its node. It is safe for concurrent use.
type Client struct{ client *pool.Client }

// NewClient returns a client that connects when it is first used. It shares connections with the clients that have the
// same settings and purpose, such as "writer". The caller closes it.
func (c *Config) NewClient(purpose string, opt pool.Options) *Client {
	type login struct {
		url, settings, purpose string
		credentials            any
	}

	return &Client{pool.NewClient(pool.Driver{
		Server: "mysql://" + c.Server(), Login: login{c.url, c.cfg.FormatDSN(), purpose, opt.Credentials},
		Connect: c.connect, Reuse: testIdle,
	}, opt)}
}

// Server returns the host and the port.
func (c *Config) Server() string { return c.cfg.Addr }

// driverConn is a connection of the driver.
type driverConn interface {
	pool.SQLConn
	driver.SessionResetter
	driver.Validator
}

// sharedConn is a pool.Conn.
type sharedConn struct {
	driverConn
	// isReadOnly means that the server has refused a write. After a failover, a new connection to the same
	// name leads to the new primary.
	isReadOnly bool
}

func (c *sharedConn) IsReusable() bool { return c.IsValid() && !c.isReadOnly }

func (c *sharedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.driverConn.ExecContext(ctx, query, args)
	c.isReadOnly = c.isReadOnly || isReadOnly(err)
	return result, err
}

func (c *sharedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.driverConn.QueryContext(ctx, query, args)
	c.isReadOnly = c.isReadOnly || isReadOnly(err) // SELECT … FOR UPDATE
	return rows, err
}

// isReadOnly reports whether a server has refused a statement because it takes no writes.
func isReadOnly(err error) bool {
	code := Code(err)
	return code == 1290 || code == 1792 || code == 1836
}

func (c *Config) connect(ctx context.Context) (pool.Conn, error) {
	connector, err := mysql.NewConnector(c.cfg)
	if err != nil {
		return nil, fmt.Errorf("mysql: connect to %s: %w", c.Address(), err)
	}

	conn, err := readCommitted{connector}.Connect(ctx)
	if err != nil {
		return nil, err
	}

	return &sharedConn{driverConn: conn.(driverConn)}, nil
}

// testIdle notices a connection that the server has closed.
func testIdle(ctx context.Context, conn pool.Conn, idle time.Duration) error {
	shared := conn.(*sharedConn)
	if err := shared.ResetSession(ctx); err != nil || idle <= pool.TestAfter {
		return err
	}

	return shared.Ping(ctx)
}

// DB returns the client for database/sql. Closing it closes the client.
func (c *Client) DB() *sql.DB { return pool.OpenDB(c.acquire, c.Close) }

// BorrowedDB is DB for one of several users. The client stays open.
func (c *Client) BorrowedDB() *sql.DB { return pool.OpenDB(c.acquire, nil) }

func (c *Client) acquire(ctx context.Context) (*pool.Lease, pool.SQLConn, error) {
	lease, err := c.client.Acquire(ctx)
	if err != nil {
		return nil, nil, err
	}

	return lease, lease.Conn().(*sharedConn), nil
}

// Close closes the idle connections that no other client can use.
func (c *Client) Close() error { return c.client.Close() }
