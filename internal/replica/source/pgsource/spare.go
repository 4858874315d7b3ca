package pgsource

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// spareTime is how long a connection waits for the next snapshot.
const spareTime = time.Second

// spareConn passes a connection from one snapshot to the next. A comparison takes a snapshot for each table, and a
// new session would spend more time on its caches than on a small table.
type spareConn struct {
	mu     sync.Mutex
	conn   *pgx.Conn
	expiry *time.Timer
}

// keep takes a connection outside of a transaction, or nil. It closes the one that it had.
func (s *spareConn) keep(conn *pgx.Conn) {
	if earlier := s.swap(conn); earlier != nil {
		postgres.CloseConn(earlier)
	}
}

// take returns nil unless it has a connection that still works. A new owner of the sync may have ended its session.
func (s *spareConn) take(ctx context.Context) *pgx.Conn {
	conn := s.swap(nil)
	if conn != nil && conn.Ping(ctx) != nil {
		postgres.CloseConn(conn)
		return nil
	}

	return conn
}

func (s *spareConn) swap(conn *pgx.Conn) (earlier *pgx.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if earlier, s.conn = s.conn, conn; earlier != nil {
		s.expiry.Stop()
	}

	if conn != nil {
		s.expiry = time.AfterFunc(spareTime, func() { s.keep(nil) })
	}

	return earlier
}
