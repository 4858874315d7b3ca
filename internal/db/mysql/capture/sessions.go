package capture

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"time"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
)

// LockTimeout bounds the wait for transactions that have changed the tables. Later ones wait as well.
const LockTimeout = 5 * time.Second

// PrepareReading sets up a session for queries that fill a binlog.Row. The caller ends it with Discard.
func PrepareReading(ctx context.Context, conn *sql.Conn) error {
	// A key may be any date that some session could store. A slow output may hold up a page for long.
	_, err := conn.ExecContext(ctx, "SET SESSION sql_mode = 'ALLOW_INVALID_DATES', character_set_results = binary, net_write_timeout = 3600")
	return err
}

// BeginSnapshot calls PrepareReading, and begins a transaction that sees no later changes.
func BeginSnapshot(ctx context.Context, conn *sql.Conn) error {
	if err := PrepareReading(ctx, conn); err != nil {
		return err
	}

	if _, err := conn.ExecContext(ctx, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"); err != nil {
		return err
	}

	_, err := conn.ExecContext(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
	return err
}

// Discard ends a session, so that the pool doesn't use its settings or its transaction again.
func Discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = conn.Close()
}

// LimitLockWaits makes a session wait for a table for at most LockTimeout.
func LimitLockWaits(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, fmt.Sprintf("SET SESSION lock_wait_timeout = %d", LockTimeout/time.Second))
	return err
}

const blockedSQL = `SELECT count(*) > 0 FROM information_schema.processlist
	WHERE user = substring_index(user(), '@', 1) AND state LIKE 'Waiting for%metadata lock' AND info REGEXP 'information_schema|^SHOW' AND time >= 2`

var errBlocked = errors.New("a table is being altered")

// UnlessBlocked calls a function that holds tables in one session and reads the catalog in another. A statement for
// two tables, such as RENAME, can wait for the first session and block the second. The server sees no deadlock
// there, so the call is given up.
func (s *Server) UnlessBlocked(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	go func() {
		for wait.Sleep(ctx, time.Second) == nil {
			var isBlocked bool
			if s.DB.QueryRowContext(ctx, blockedSQL).Scan(&isBlocked) == nil && isBlocked {
				cancel(errBlocked)
			}
		}
	}()

	err := call(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errBlocked) {
		return errBlocked
	}

	return err
}

// WhileLocked calls a function while some tables are locked against changes. Then no transaction that has
// changed them is about to commit, so Present tells what a new snapshot sees of them.
func (s *Server) WhileLocked(ctx context.Context, tables []binlog.Name, call func() error) error {
	if len(tables) == 0 {
		return call()
	}

	locker, err := s.DB.Conn(ctx)
	if err != nil {
		return err
	}
	defer Discard(locker)

	if err := LimitLockWaits(ctx, locker); err != nil {
		return err
	}

	locks := lists.Map(tables, func(table binlog.Name) string { return QuoteTable(table) + " READ" })
	if _, err := locker.ExecContext(ctx, "LOCK TABLES "+strings.Join(locks, ", ")); err != nil {
		if dial.Code(err) == dial.CodeLockTimeout {
			err = fmt.Errorf("a transaction that has changed them is open for more than %v: %w", LockTimeout, err)
		}

		return err
	}

	err = call()
	_, unlockErr := locker.ExecContext(context.WithoutCancel(ctx), "UNLOCK TABLES")
	return errors.Join(err, unlockErr)
}
