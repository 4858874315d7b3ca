package pool

import (
	"context"
	"database/sql"
	"database/sql/driver"
)

// SQLConn is a connection that database/sql can use.
type SQLConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
}

// OpenDB returns a database that has no connections of its own. For each statement, transaction or sql.Conn, it
// borrows one with acquire. Closing the database calls closeClient, unless that is nil.
func OpenDB(acquire func(context.Context) (*Lease, SQLConn, error), closeClient func() error) *sql.DB {
	db := sql.OpenDB(connector{acquire, closeClient})
	db.SetMaxIdleConns(0)
	return db
}

type connector struct {
	acquire     func(context.Context) (*Lease, SQLConn, error)
	closeClient func() error
}

func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	lease, conn, err := c.acquire(ctx)
	if err != nil {
		return nil, err
	}

	return &leasedConn{SQLConn: conn, lease: lease}, nil
}

// Driver is only for sql.DB.Driver, which nobody calls.
func (connector) Driver() driver.Driver { return nil }

func (c connector) Close() error {
	if c.closeClient == nil {
		return nil
	}

	return c.closeClient()
}

// leasedConn returns its connection to the pool when database/sql closes it.
type leasedConn struct {
	SQLConn
	lease *Lease
	// isInDoubt means that the session may have a transaction or a lock.
	isInDoubt bool
}

func (c *leasedConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	c.isInDoubt = true
	txn, err := c.SQLConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}

	return leasedTx{txn, c}, nil
}

func (c *leasedConn) Close() error {
	if c.isInDoubt {
		c.lease.Discard()
	} else {
		c.lease.Release()
	}

	return nil
}

type leasedTx struct {
	txn  driver.Tx
	conn *leasedConn
}

func (t leasedTx) Commit() error { return t.ended(t.txn.Commit()) }

func (t leasedTx) Rollback() error { return t.ended(t.txn.Rollback()) }

func (t leasedTx) ended(err error) error {
	t.conn.isInDoubt = err != nil
	return err
}

// Discard closes the session of conn, so that nobody else gets it. conn is closed, too.
func Discard(conn *sql.Conn) {
	_ = conn.Raw(func(raw any) error {
		if leased, ok := raw.(*leasedConn); ok {
			leased.isInDoubt = true
		}

		return driver.ErrBadConn
	})
}
