package pgsource

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// writerPatience is how long a transaction may take from its place in the log until it is visible, unless it waits
// for a standby.
const writerPatience = time.Second

// writersSQL lists the transactions that have written the relations $1. $2 restricts them, unless it is NULL.
const writersSQL = `SELECT coalesce(array_agg(DISTINCT virtualtransaction), '{}') FROM pg_locks
	WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND relation = ANY ($1::int8[]::oid[])
	AND mode = 'RowExclusiveLock' AND granted AND coalesce(virtualtransaction = ANY ($2::text[]), true)`

// awaitStandbysSQL ends when the synchronous standbys have confirmed all earlier commits at the level $1. No table
// sees its message.
const awaitStandbysSQL = `SELECT set_config('synchronous_commit', $1, true), pg_logical_emit_message(true, 'mqb', '')`

// awaitsReplaySQL is true if one of the transactions $1 waits for a standby.
const awaitsReplaySQL = `SELECT EXISTS (SELECT FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE virtualtransaction = ANY ($1::text[]) AND wait_event = 'SyncRep')`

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

	if err := awaitStandbys(bounded, conn, open); err != nil {
		return cmp.Or(context.Cause(bounded), err)
	}

	_, err = awaitWriters(ctx, conn, leaves, open)
	return err
}

// awaitStandbys waits for the replay of all earlier commits, which is the most that a writer can wait for. A remote log
// would take minutes for that. There it waits for the flush, and then for the writers that have asked for more.
func awaitStandbys(ctx context.Context, conn *pgx.Conn, writers []string) error {
	provider, err := postgres.FindProvider(ctx, conn)
	if err != nil {
		return err
	}

	if !provider.HasRemoteLog {
		_, err := conn.Exec(ctx, awaitStandbysSQL, "remote_apply")
		return err
	}

	if _, err := conn.Exec(ctx, awaitStandbysSQL, "on"); err != nil {
		return err
	}

	for range wait.Poll(ctx, 50*time.Millisecond) {
		var isWaiting bool
		if err := conn.QueryRow(ctx, awaitsReplaySQL, writers).Scan(&isWaiting); err != nil || !isWaiting {
			return err
		}
	}

	return ctx.Err()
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
