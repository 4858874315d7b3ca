package capture

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// A Hold notices a waiting session after at most probeInterval plus probeTimeout.
	probeInterval = 200 * time.Millisecond
	probeTimeout  = 400 * time.Millisecond
	retryPause    = 100 * time.Millisecond
	// quietWait is how long a session waits for a table before it logs that.
	quietWait = 10 * time.Second
)

// Errors of the server for a statement that has used up its time.
const (
	codeTimeoutOfMariaDB = 1969
	codeTimeoutOfMySQL   = 3024
)

var (
	// ErrGaveWay means that a Hold has ended early or couldn't begin, and a later one may succeed.
	ErrGaveWay = errors.New("another session needs the table")
	// ErrDropped means that the table of a Hold doesn't exist.
	ErrDropped = errors.New("the table was dropped or renamed")
)

// Session runs queries that fill a binlog.Row, in one Hold at a time. It connects when it has to.
//
// It never waits for a lock while it has one, so it can't be part of a deadlock.
type Session struct {
	server *Server
	log    *slog.Logger
	conn   *sql.Conn
	// id and host, which includes the port, identify conn in the process list.
	id   uint64
	host string
}

// NewSession returns a session, which the caller closes.
func (s *Server) NewSession(log *slog.Logger) *Session { return &Session{server: s, log: log} }

func (s *Session) connect(ctx context.Context) (err error) {
	if s.conn != nil {
		return nil
	}

	if s.conn, err = s.server.DB.Conn(ctx); err != nil {
		return err
	}

	// A key may be any date that some session could store. By default, the server sorts by only the first 1,024 bytes of a value.
	const settings = "SET SESSION sql_mode = 'ALLOW_INVALID_DATES', character_set_results = binary, completion_type = 0," +
		" max_sort_length = 65536, sort_buffer_size = 16777216"
	for _, statement := range []string{settings, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY"} {
		if _, err := s.conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}

	if err := s.conn.QueryRowContext(ctx, "SELECT CONNECTION_ID()").Scan(&s.id); err != nil {
		return err
	}

	process, err := dial.FindProcess(ctx, s.conn, s.id)
	s.host = process.Host.String
	return err
}

// Close may be repeated.
func (s *Session) Close() {
	if s.conn != nil {
		Discard(s.conn)
		s.conn = nil
	}
}

// Discard ends a session, so that the pool doesn't use its settings or its transaction again.
func Discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = conn.Close()
}

// Hold is a transaction that reads one table in one snapshot. The table can't be altered meanwhile, so the Hold
// ends by itself if another session waits for that. It is the context of its queries.
type Hold struct {
	context.Context
	Conn  *sql.Conn
	Table *Table
	// View has exactly those changes of the table that the snapshot sees, if it was asked for.
	View binlog.History

	session      *Session
	abort        context.CancelCauseFunc
	stopWatching context.CancelFunc
	watched      chan struct{}
}

// Hold waits until no other session needs a table for itself. The caller calls Release.
func (s *Session) Hold(ctx context.Context, table binlog.Name, needsView bool) (*Hold, error) {
	var logged *binlog.History
	if needsView {
		present, err := s.server.Present(ctx)
		if err != nil {
			return nil, err
		}

		logged = &present
	}

	for warnAt := time.Now().Add(quietWait); ; {
		hold, err := s.tryHold(ctx, table, logged)
		if err != nil {
			s.Close()
		}

		switch {
		case dial.Code(err) == dial.CodeNoSuchTable:
			return nil, ErrDropped
		case !errors.Is(err, ErrGaveWay):
			return hold, err
		case time.Now().After(warnAt):
			s.log.Warn("reading waits for a table", "table", table.String(), "reason", err)
			warnAt = time.Now().Add(time.Minute)
		}

		if err := wait.Sleep(ctx, retryPause); err != nil {
			return nil, err
		}
	}
}

// Read calls a function in a Hold, and again if that has given way.
func (s *Session) Read(ctx context.Context, table binlog.Name, read func(*Hold) error) error {
	for {
		hold, err := s.Hold(ctx, table, false)
		if err != nil {
			return err
		}

		if err := hold.Release(read(hold)); !errors.Is(err, ErrGaveWay) {
			return err
		}
	}
}

// tryHold finds a View that contains logged, unless that is nil.
func (s *Session) tryHold(ctx context.Context, table binlog.Name, logged *binlog.History) (_ *Hold, err error) {
	if err := s.connect(ctx); err != nil {
		return nil, err
	}

	var findView viewFinder
	if logged != nil {
		findView, err = s.beginWithView(ctx, table, *logged)
	} else {
		err = s.server.beginOn(ctx, s.conn, table)
	}

	if err != nil {
		return nil, err
	}

	hold := &Hold{Conn: s.conn, session: s, watched: make(chan struct{})}
	hold.Context, hold.abort = context.WithCancelCause(ctx)
	ctx, hold.stopWatching = context.WithCancel(hold)
	go hold.watch(ctx, table)

	if hold.Table, err = s.server.ReadTable(hold, table); err == nil && logged != nil {
		hold.View, err = findView(hold)
	}

	if err != nil {
		return nil, hold.Release(err)
	}

	return hold, nil
}

// beginOn begins a transaction in which a table can't be altered. Its snapshot begins with the first row.
func (s *Server) beginOn(ctx context.Context, conn *sql.Conn, table binlog.Name) error {
	if _, err := conn.ExecContext(ctx, "START TRANSACTION"); err != nil {
		return err
	}

	return s.probe(ctx, conn, table)
}

// probe opens a table. It returns ErrGaveWay if it has to queue, as each new reader does while ALTER TABLE waits. That
// needs no right to see other sessions.
func (s *Server) probe(ctx context.Context, session dial.Querier, table binlog.Name) error {
	limited := fmt.Sprintf("SELECT /*+ MAX_EXECUTION_TIME(%d) */", probeTimeout.Milliseconds())
	if s.IsMariaDB {
		limited = fmt.Sprintf("SET STATEMENT max_statement_time = %g FOR SELECT", probeTimeout.Seconds())
	}

	// RAND keeps the query cache from answering.
	_, err := session.ExecContext(ctx, limited+" RAND() FROM "+QuoteTable(table)+" WHERE FALSE")
	if code := dial.Code(err); code == codeTimeoutOfMariaDB || code == codeTimeoutOfMySQL {
		return ErrGaveWay
	}

	return err
}

func (h *Hold) watch(ctx context.Context, table binlog.Name) {
	defer close(h.watched)
	defer panics.Recover(h.abort)

	server := h.session.server
	for range wait.Ticks(ctx, probeInterval) {
		if err := server.probe(ctx, server.DB, table); err != nil && ctx.Err() == nil {
			h.abort(err)
		}
	}

	// The context ends only a query that is running, and a server that sorts doesn't notice even that.
	if h.Err() != nil {
		h.session.endOnServer(ctx)
	}
}

// GiveWay ends the transaction at once. Any goroutine may call it, also after Release.
func (h *Hold) GiveWay() { h.abort(ErrGaveWay) }

// Release ends the transaction, whose queries must be closed. It returns their error, or what has caused it.
func (h *Hold) Release(err error) error {
	defer h.abort(nil)

	h.stopWatching()
	<-h.watched

	// If the context ends just as the reply arrives, the driver closes the connection without an error.
	if _, rollbackErr := h.Conn.ExecContext(h, "ROLLBACK"); rollbackErr != nil || h.Err() != nil {
		if h.session.Close(); h.Err() == nil {
			return cmp.Or(err, rollbackErr)
		}
	}

	if err != nil && h.Err() != nil {
		return context.Cause(h)
	}

	return err
}

// ReadRows runs a query for some columns. It returns the number of rows, and the key of the last one.
func (h *Hold) ReadRows(columns []Column, query string, each func(db.Row) error) (count int64, last map[string]string, err error) {
	rows, err := h.Conn.QueryContext(h, query)
	if err != nil {
		return 0, nil, err
	}
	defer rows.Close()

	var row binlog.Row
	var values db.Row
	targets, all := row.Targets(Stored(columns)), make([]int, len(columns))
	for i := range all {
		all[i] = i
	}

	for ; rows.Next(); count++ {
		if err = rows.Scan(targets...); err == nil {
			values = AppendValues(values[:0], &row, all)
			err = each(values)
		}

		if err != nil {
			h.abort(err) // otherwise the driver reads all other rows
			return 0, nil, err
		}
	}

	if count == 0 {
		return 0, nil, rows.Err()
	}

	last = map[string]string{}
	for i, column := range columns {
		if column.IsKey {
			last[column.Name] = string(row.SortValue(i))
		}
	}

	return count, last, rows.Err()
}
