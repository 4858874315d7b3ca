package postgres

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/mqbridge/mqb/internal/db/pool"
)

// errLosesCommits is permanent. Behind a pooler, a statement outside of a transaction has the settings of the role.
var errLosesCommits = errors.New("postgres: the URL leads to a connection pooler, and the role has synchronous_commit = off, " +
	"so a crash may lose commits (run ALTER ROLE … SET synchronous_commit = on, or use the address of the server itself)")

// DB returns the client for database/sql. Closing it closes the client.
func (c *Client) DB() *sql.DB { return pool.OpenDB(c.acquireSQL, c.Close) }

// BorrowedDB is DB for one of several users. The client stays open.
func (c *Client) BorrowedDB() *sql.DB { return pool.OpenDB(c.acquireSQL, nil) }

func (c *Client) acquireSQL(ctx context.Context) (*pool.Lease, pool.SQLConn, error) {
	conn, err := c.acquireWithFreshCache(ctx)
	switch {
	case err != nil:
		return nil, nil, err
	case conn.losesCommits:
		conn.Discard() // the next one sees whether the role was changed
		return nil, nil, errLosesCommits
	case conn.isPooled:
		return conn.lease, pooledSQL{conn.sql, conn}, nil
	}

	return conn.lease, conn.sql, nil
}

// acquireWithFreshCache replaces connections whose cached statements are older than the client. Their table may have
// been created again with other types since, and each of them would fail a new route once.
func (c *Client) acquireWithFreshCache(ctx context.Context) (*Conn, error) {
	for {
		conn, err := c.Acquire(ctx)
		if err != nil {
			return nil, err
		}

		if conn.cachedSince.IsZero() {
			conn.cachedSince = time.Now()
		}

		if !conn.cachedSince.Before(c.created) {
			return conn, nil
		}

		conn.Discard()
	}
}

// pooledSQL gives each transaction the settings of the client.
type pooledSQL struct {
	*stdlib.Conn
	borrowed *Conn
}

func (p pooledSQL) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.Isolation == driver.IsolationLevel(sql.LevelDefault) {
		opts.Isolation = driver.IsolationLevel(sql.LevelReadCommitted)
	}

	txn, err := p.Conn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}

	return txn, p.borrowed.exec(ctx, p.borrowed.client.setLocal)
}
