package capture

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/wait"
)

// writerPatience is how long a transaction may take from its place in the log until it is visible, unless it waits
// for a standby.
const writerPatience = time.Second

// writersSQL lists the transactions that have written the relations $1. $2 restricts them, unless it is NULL.
const writersSQL = `SELECT coalesce(array_agg(DISTINCT virtualtransaction), '{}') FROM pg_locks
	WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND relation = ANY ($1::int8[]::oid[])
	AND mode = 'RowExclusiveLock' AND granted AND coalesce(virtualtransaction = ANY ($2::text[]), true)`

// awaitStandbysSQL ends when the synchronous standbys have replayed all earlier commits, which is the most that a
// writer can wait for. No table sees its message.
const awaitStandbysSQL = `SELECT set_config('synchronous_commit', 'remote_apply', true), pg_logical_emit_message(true, 'mqb', '')`

// standbyPatience bounds that wait, since a standby may never replay anything.
const standbyPatience = time.Minute

var errNotReplayed = errors.New("a transaction that has written a table is not visible, and the synchronous standbys don't replay the log (check them, or end the transaction)")

// awaitLoggedCommits returns when the changes of some tables that a stream may have read are visible. The server
// streams a commit once it is on disk, but shows it only after its synchronous standbys have confirmed it. A snapshot
// in between would lack a transaction that the stream never brings again.
//
// Nothing tells such a transaction from one that is simply open for an hour, so the wait for writers is bounded.
func awaitLoggedCommits(ctx context.Context, conn *pgx.Conn, tables []*db.Table) error {
	leaves := leavesOf(tables...)
	open, err := awaitWriters(ctx, conn, leaves, nil)
	if err != nil || len(open) == 0 {
		return err
	}

	bounded, cancel := context.WithTimeoutCause(ctx, standbyPatience, errNotReplayed)
	defer cancel()

	if _, err := conn.Exec(bounded, awaitStandbysSQL); err != nil {
		return cmp.Or(context.Cause(bounded), err)
	}

	_, err = awaitWriters(ctx, conn, leaves, open)
	return err
}

// awaitWriters waits for some transactions, or with nil for all that are writing now. It returns those that stay open.
func awaitWriters(ctx context.Context, conn *pgx.Conn, leaves []uint32, open []string) ([]string, error) {
	deadline := time.Now().Add(writerPatience)
	for range wait.Poll(ctx, 5*time.Millisecond) {
		if err := conn.QueryRow(ctx, writersSQL, leaves, open).Scan(&open); err != nil || len(open) == 0 || time.Now().After(deadline) {
			return open, err
		}
	}

	return nil, ctx.Err()
}
