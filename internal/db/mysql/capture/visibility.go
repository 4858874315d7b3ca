package capture

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// commitPatience is how long a logged transaction may stay invisible before that is an error, which may pass.
const commitPatience = 15 * time.Second

var errUnconfirmed = errors.New("a transaction that was read is not visible yet (check the semi-synchronous replicas, which must confirm it)")

// owningThread follows each GTID in gtid_owned.
var owningThread = regexp.MustCompile(`#\d+`)

// awaitExecuted returns gtid_executed, once no transaction of a history is still being committed. MySQL sends a
// transaction to readers of its log first. It lists and shows it only after a semi-synchronous replica has confirmed it.
func (s *Server) awaitExecuted(ctx context.Context, read binlog.History) (binlog.History, error) {
	for deadline := time.Now().Add(commitPatience); time.Now().Before(deadline); {
		// A transaction moves from the first list to the second, so this order misses none.
		owned, err := s.readVariable(ctx, "gtid_owned")
		if err != nil {
			return binlog.History{}, err
		}

		executed, err := s.readHistory(ctx, "gtid_executed")
		if err != nil || executed.Contains(read) {
			return executed, err
		}

		logged, err := binlog.ParseHistory(strings.Trim(executed.String()+","+owningThread.ReplaceAllString(owned, ""), ","), false)
		if err != nil || !logged.Contains(read) {
			return executed, s.report.WrapError("read gtid_owned", err)
		}

		if err := wait.Sleep(ctx, 20*time.Millisecond); err != nil {
			return executed, err
		}
	}

	return binlog.History{}, s.report.WrapError("read the binary log", errUnconfirmed)
}

const beginSnapshot = "START TRANSACTION WITH CONSISTENT SNAPSHOT"

// AwaitVisible returns Present, once each later snapshot sees all of it. MySQL lists a transaction only after it is
// visible, and MariaDB before.
func (s *Server) AwaitVisible(ctx context.Context) (binlog.History, error) {
	logged, err := s.Present(ctx)
	if err != nil || !s.IsMariaDB {
		return logged, err
	}

	conn, err := s.DB.Conn(ctx)
	if err != nil {
		return logged, err
	}
	defer Discard(conn)

	for deadline := time.Now().Add(commitPatience); time.Now().Before(deadline); {
		if _, err := conn.ExecContext(ctx, beginSnapshot); err != nil {
			return logged, err
		}

		if seen, err := readSnapshotOfMariaDB(ctx, conn); err != nil || seen.Contains(logged) {
			return logged, err
		}

		if err := wait.Sleep(ctx, retryPause); err != nil {
			return logged, err
		}
	}

	return logged, errUnconfirmed
}

// readSnapshotOfMariaDB returns the transactions that the snapshot of a session sees. Before version 11.4, the server
// reads a file of its log for that.
func readSnapshotOfMariaDB(ctx context.Context, conn *sql.Conn) (binlog.History, error) {
	// All sessions show these two values through one buffer, so an answer counts when it is repeated.
	var place, previous [2]string
	for reads := 0; reads < 2 || place != previous; reads++ {
		var name, value string
		previous = place
		err := sqlrows.Query(ctx, conn, "SHOW SESSION STATUS LIKE 'Binlog_snapshot_%'").Each([]any{&name, &value}, func() {
			switch strings.ToLower(name) {
			case "binlog_snapshot_file":
				place[0] = value
			case "binlog_snapshot_position":
				place[1] = value
			}
		})
		if err != nil {
			return binlog.History{}, err
		}
	}

	var seen sql.NullString
	if err := conn.QueryRowContext(ctx, "SELECT BINLOG_GTID_POS(?, ?)", place[0], place[1]).Scan(&seen); err != nil {
		return binlog.History{}, err
	}

	if !seen.Valid {
		return binlog.History{}, fmt.Errorf("the server doesn't find offset %s of its log file %q", place[1], place[0])
	}

	return binlog.ParseHistory(seen.String, true)
}

// guardTimeout is how long the server lets the guard of a table be idle, in whole seconds.
const guardTimeout = time.Second

// viewFinder returns Hold.View. It may take a while, so it is called once the Hold can give way.
type viewFinder func(context.Context) (binlog.History, error)

// beginWithView begins a snapshot while a second connection guards the table. Its view contains logged.
func (s *Session) beginWithView(ctx context.Context, table binlog.Name, logged binlog.History) (viewFinder, error) {
	guard, err := s.server.DB.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer Discard(guard)

	began := time.Now()
	isLocked, err := s.server.guardTable(ctx, guard, table)
	if err != nil && time.Since(began) >= guardTimeout && guard.PingContext(ctx) != nil {
		return nil, fmt.Errorf("%w: the server has ended an idle session: %v", ErrGaveWay, err)
	}

	if err != nil {
		return nil, err
	}

	if _, err := s.conn.ExecContext(ctx, beginSnapshot); err != nil {
		return nil, err
	}

	variable, text := "gtid_executed", ""
	if s.server.IsMariaDB {
		variable = "gtid_binlog_pos"
	}

	readErr := guard.QueryRowContext(ctx, "SELECT @@global."+variable).Scan(&text)
	if err := s.server.probe(ctx, s.conn, table); err != nil {
		return nil, err
	}

	if _, err := guard.ExecContext(ctx, "UNLOCK TABLES"); err != nil || readErr != nil {
		return nil, fmt.Errorf("%w: its lock has run out: %v", ErrGaveWay, errors.Join(readErr, err))
	}

	return func(ctx context.Context) (binlog.History, error) {
		if isLocked { // so no transaction that has changed the table was about to commit
			return binlog.ParseHistory(text, s.server.IsMariaDB)
		}

		seen, err := readSnapshotOfMariaDB(ctx, s.conn)
		if err == nil && !seen.Contains(logged) {
			err = fmt.Errorf("%w: %w", ErrGaveWay, errUnconfirmed)
		}

		return seen, err
	}, nil
}

// guardTable keeps a table from being altered, and from being changed if isLocked is true. The server ends that after
// guardTimeout, in case this process freezes.
//
// MySQL lets writers overtake a lock that waits. MariaDB would wait with a weaker lock, which can deadlock with ALTER TABLE.
func (s *Server) guardTable(ctx context.Context, guard *sql.Conn, table binlog.Name) (isLocked bool, err error) {
	if _, err := guard.ExecContext(ctx, "SET SESSION wait_timeout = ?, lock_wait_timeout = 1", int(guardTimeout.Seconds())); err != nil {
		return false, err
	}

	lock := "LOCK TABLES " + QuoteTable(table) + " READ"
	if s.IsMariaDB {
		lock += " NOWAIT"
	}

	_, err = guard.ExecContext(ctx, lock)
	switch {
	case s.IsMariaDB && dial.Code(err) != 0 && !IsDenied(err): // version 10.2 has no NOWAIT
		return false, s.beginOn(ctx, guard, table)
	case dial.Code(err) == dial.CodeLockTimeout:
		return false, fmt.Errorf("%w: its copy needs a moment at which no open transaction has changed it", ErrGaveWay)
	}

	return true, err
}
