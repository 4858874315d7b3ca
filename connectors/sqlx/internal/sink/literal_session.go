package sink

import (
	"context"
	"database/sql"
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
)

// literalSession is the session of MySQL and SQLite. In MySQL, it borrows a connection for each commit. A file of SQLite
// stays open.
type literalSession struct {
	db *sql.DB
	// mark lets the next owner end a transaction. It is nil in SQLite.
	mark *mysql.Writer

	sessionState
	conn *sql.Conn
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

// release lets others use the session only after an outcome that has certainly ended the transaction. MySQL's driver
// doesn't know whether one is open.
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
