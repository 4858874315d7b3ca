package postgres

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"
)

// SharedConn is a connection for short queries, which several goroutines use in turn.
type SharedConn struct {
	mu   sync.Mutex
	conn *pgx.Conn
}

// Use connects again if the connection was lost.
func (c *SharedConn) Use(ctx context.Context, s *Side, operation string, run func(*pgx.Conn) error) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn == nil || c.conn.IsClosed() {
		if c.conn, _, err = s.Dial(ctx); err != nil {
			return err
		}
	}

	// After an error, the connection may be in the middle of a result. If ctx ends just after the answer has arrived,
	// the query succeeds, but the driver's background reader may keep a timeout for the next one.
	if err = run(c.conn); err != nil || ctx.Err() != nil {
		CloseConn(c.conn)
	}

	return s.WrapError(operation, err)
}

func (c *SharedConn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn != nil {
		CloseConn(c.conn)
	}
}
