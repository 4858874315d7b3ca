package capture

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// ErrOtherServer means that a connection has reached another server process than the earlier ones.
var ErrOtherServer = fault.Connection(errors.New("source: the server has restarted, or another one has taken over"))

const (
	monitorPace = time.Second
	// maxFailedPolls in a row end a Log that has a limit. Otherwise the server would keep its log forever.
	maxFailedPolls = 30
	// noLimit is the limit while the server doesn't take a Log for a synchronous standby by accident.
	noLimit = LSN(math.MaxUint64)

	codeShuttingDown = "57P03"
)

var errServerGone = fmt.Errorf("%w: it is shutting down, or can't be reached", ErrDisconnected)

// openWritersSQL lists the transactions that have an id. They keep this lock while they wait for a standby.
// $1 restricts them, unless it is empty.
const openWritersSQL = `SELECT coalesce(string_agg(transactionid::text, ','), '') FROM pg_locks
	WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted AND ($1 = '' OR transactionid::text = ANY (string_to_array($1, ',')))`

// monitor keeps the server from waiting for a Log. It has a connection of its own, since a reader that waits for its
// target sees nothing on that of the Log.
//
// A server that shuts down ends ordinary sessions at once, but waits until each stream has confirmed all of the log.
// And it may take a confirmation for that of a synchronous standby, and release commits that no standby has.
type monitor struct {
	server   *postgres.Config
	conn     *pgx.Conn
	started  int64
	failures int

	// limit is the place up to which no commit waits for a standby. nextLimit replaces it when all writers have ended.
	limit     atomic.Uint64
	nextLimit LSN
	writers   string
}

// poll returns an error if the Log must end: its server is shutting down or gone, or its limit can't be raised.
func (m *monitor) poll(ctx context.Context) (err error) {
	if m.conn != nil && m.inspect(ctx, m.conn) == nil {
		m.failures = 0
		return nil
	}

	m.close()
	if m.conn, err = m.server.Connect(ctx); err == nil {
		err = m.inspect(ctx, m.conn)
	} else if code := postgres.Code(err); code == "" || code == codeShuttingDown {
		return errServerGone // another refusal, such as for too many connections, comes from a running server
	}

	switch m.failures++; {
	case errors.Is(err, ErrOtherServer):
		return errServerGone
	case err == nil || LSN(m.limit.Load()) == noLimit:
		m.failures = 0
	case m.failures >= maxFailedPolls:
		return fmt.Errorf("the slot can't advance without a second connection, since synchronous_standby_names has *: %w", err)
	}

	return nil
}

// inspect updates the limit. Its first call is on the connection of the Log.
func (m *monitor) inspect(ctx context.Context, conn *pgx.Conn) error {
	var started int64
	var names, application string
	if err := conn.QueryRow(ctx, "SELECT "+StartedSQL+", "+standbyNamesSQL).Scan(&started, &names, &application); err != nil {
		return err
	}

	if m.started != 0 && m.started != started {
		return ErrOtherServer
	}

	m.started = started
	if matchStandby(names, application) != matchWildcard {
		m.limit.Store(uint64(noLimit))
		return nil
	}

	m.limit.CompareAndSwap(uint64(noLimit), 0)
	if m.writers != "" {
		if err := m.raiseLimit(ctx, conn); err != nil || m.writers != "" {
			return err
		}
	}

	end, err := LogEnd(ctx, conn)
	if err != nil {
		return err
	}

	m.nextLimit = end
	return m.raiseLimit(ctx, conn)
}

func (m *monitor) raiseLimit(ctx context.Context, conn *pgx.Conn) error {
	err := conn.QueryRow(ctx, openWritersSQL, m.writers).Scan(&m.writers)
	if err == nil && m.writers == "" {
		m.limit.Store(uint64(m.nextLimit))
	}

	return err
}

func (m *monitor) close() {
	if m.conn != nil {
		postgres.CloseConn(m.conn)
		m.conn = nil
	}
}
