package sqlx

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/wait"
)

// literalSession is the session of MySQL and SQLite. In MySQL, it borrows a connection for each commit. A file of SQLite
// stays open.
type literalSession struct {
	db *sql.DB
	// mark lets the next owner end a transaction. It is nil in SQLite.
	mark *mysql.Writer

	life   wait.Lifetime
	closed atomic.Bool

	connLock sync.Mutex // guards the rest, and is held during a commit
	isOpen   bool       // the transaction of a load has begun, and keeps the connection
	conn     *sql.Conn
}

// withConnection calls use with a connection. Close ends its context. An error of the connection itself is wrapped.
func (w *literalWriter) withConnection(ctx context.Context, use func(ctx context.Context) error) error {
	w.connLock.Lock()
	defer w.connLock.Unlock()
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	if err := w.acquire(ctx); err != nil {
		return w.wrapError("connect", err)
	}

	err := use(ctx)
	w.release(ctx, err)
	return err
}

func (s *literalSession) acquire(ctx context.Context) (err error) {
	if s.conn != nil {
		return nil
	}

	if s.conn, err = s.db.Conn(ctx); err == nil && s.mark != nil {
		if err = s.mark.Enter(ctx, s.conn); err != nil {
			s.release(ctx, err)
		}
	}

	return err
}

// release returns the connection, unless a load needs it. It must come before each call of the store, which may
// have to wait for this connection. The driver doesn't know whether a transaction is open, so only an outcome that
// has certainly ended it lets others use the session.
func (s *literalSession) release(ctx context.Context, outcome error) {
	if s.conn == nil || s.mark == nil || s.isOpen {
		return
	}

	_, isRefusal := errors.AsType[*connectors.RowsError](outcome)
	if outcome != nil && !isRefusal || s.mark.Leave(ctx, s.conn) != nil {
		pool.Discard(s.conn)
	} else {
		_ = s.conn.Close()
	}

	s.conn = nil
}

// Close implements tx.Session. It interrupts a commit, and discards a load.
func (s *literalSession) Close() error {
	if s.closed.Swap(true) {
		return nil
	}

	s.life.End()
	s.connLock.Lock()
	defer s.connLock.Unlock()
	if s.conn != nil {
		pool.Discard(s.conn)
	}

	return s.db.Close()
}
