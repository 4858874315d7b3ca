package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// ErrGaveWay means that some work was stopped because another session waited for it.
var ErrGaveWay = errors.New("another session has waited for mqb")

// CodeCanceled is the SQLSTATE of a statement that was canceled or has timed out.
const CodeCanceled = "57014"

// waiterPace lets two looks end before the default deadlock_timeout of a second, which would fail the waiter.
const waiterPace = 250 * time.Millisecond

// cancelIfAwaitedSQL leaves out those who wait for rows, of whom a busy server has many. A session that waits for a
// snapshot, as CREATE INDEX CONCURRENTLY does, waits for a virtualxid.
const cancelIfAwaitedSQL = `SELECT CASE WHEN EXISTS (SELECT FROM pg_locks WHERE CASE WHEN granted OR locktype IN ('tuple', 'transactionid') THEN false
	ELSE $1::int = ANY (pg_blocking_pids(pid)) END) THEN pg_cancel_backend($1::int) ELSE false END`

// Lender calls a function with a connection.
type Lender func(ctx context.Context, use func(*pgx.Conn) error) error

// GiveWay runs work that uses conn. If another session waits for a lock or the snapshot of conn, it cancels the present
// statement. If that doesn't help, it closes conn, and ends the context of work. In both cases, the failure of work
// becomes ErrGaveWay. watcher lends another connection of the same role, unless the work is short.
func GiveWay(ctx context.Context, conn *pgx.Conn, watcher Lender, work func(context.Context) error) error {
	working, interrupt := context.WithCancel(ctx)
	defer interrupt()

	pid, socket := processID(conn.PgConn()), conn.PgConn().Conn()
	watched := make(chan error, 1)
	go func() {
		err := panics.Guard(func() error { return watchWaiters(ctx, working, watcher, pid) })()
		if err != nil {
			_ = socket.Close()
			interrupt()
		}

		watched <- err
	}()

	err := work(working)
	interrupt()

	if reason := <-watched; reason != nil {
		if CloseConn(conn); err != nil {
			return reason
		}
	}

	if Code(err) == CodeCanceled && ctx.Err() == nil {
		return ErrGaveWay
	}

	return err
}

// watchWaiters returns nil when working ends, or the reason why the session must end. It never abandons a look, whose
// signal could then hit a later statement.
func watchWaiters(ctx, working context.Context, watcher Lender, pid uint32) error {
	for wasAwaited := false; wait.Sleep(working, waiterPace) == nil; {
		var isAwaited bool
		err := watcher(ctx, func(other *pgx.Conn) error { return other.QueryRow(ctx, cancelIfAwaitedSQL, pid).Scan(&isAwaited) })
		if err != nil {
			return fmt.Errorf("look for sessions that wait: %w", err)
		}

		if isAwaited && wasAwaited {
			return ErrGaveWay
		}

		wasAwaited = isAwaited
	}

	return nil
}
