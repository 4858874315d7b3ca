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

	if err = run(c.conn); err != nil {
		CloseConn(c.conn) // it may be in the middle of a result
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
