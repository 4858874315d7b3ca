package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v6"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Querier is a connection or a pool.
type Querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// startFormat formats backend_start in microseconds, independent of the session's time
// zone and date style.
const startFormat = `to_char(backend_start AT TIME ZONE 'UTC', 'YYYYMMDDHH24MISSUS')`

// Session returns the identity of a connection's session, "pid:backend_start". The
// server reuses process ids, but not with the same start time.
func Session(ctx context.Context, conn *pgx.Conn) (string, error) {
	var identity string
	err := conn.QueryRow(ctx, `SELECT pid || ':' || `+startFormat+` FROM pg_stat_activity WHERE pid = pg_backend_pid()`).Scan(&identity)
	if err != nil {
		return "", fmt.Errorf("postgres: session identity: %w", err)
	}

	return identity, nil
}

// SlotSession returns the session that reads a replication slot. foreign is the name of its
// application, if that isn't ours. session is "" if nobody reads the slot, or if the role may
// not see who does.
func SlotSession(ctx context.Context, db Querier, slot string) (session, foreign string, err error) {
	err = db.QueryRow(ctx, `SELECT coalesce(a.pid || ':' || `+startFormat+`, ''), coalesce(nullif(a.application_name, current_setting('application_name')), '')
		FROM pg_replication_slots s JOIN pg_stat_activity a ON a.pid = s.active_pid WHERE s.slot_name = $1`, slot).Scan(&session, &foreign)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", "", nil
	}

	if err != nil {
		return "", "", fmt.Errorf("postgres: find the reader of slot %s: %w", slot, err)
	}

	return session, foreign, nil
}

// EndSession terminates a session and waits until it is gone, with its transaction and
// locks. It returns nil if the session no longer exists. It does not touch a later session
// with the same process id. For the name of a Writer, it ends the session that is within a
// transaction of that writer. To end sessions of other roles, the role must be a member of
// pg_signal_backend.
func EndSession(ctx context.Context, db Querier, session string) error {
	pid, start, ok := strings.Cut(session, ":")
	if !ok || pid == "" || start == "" || strings.Trim(pid+start, "0123456789") != "" {
		return fmt.Errorf("postgres: malformed session name %q", session)
	}

	query, args := `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE pid = $1::text::int AND `+startFormat+` = $2 AND pid <> pg_backend_pid()`, []any{pid, start}
	if pid == writerPrefix {
		query, args = endWriterSQL, []any{start}
	}

	poll := backoff.NewExponentialBackOff()
	poll.InitialInterval, poll.MaxInterval = 2*time.Millisecond, 100*time.Millisecond
	// Repeat the signal until the session is gone: it is only a request, and a rollback
	// takes time.
	_, err := wait.Retry(ctx, func() (struct{}, error) {
		var signalled bool
		err := db.QueryRow(ctx, query, args...).Scan(&signalled)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return struct{}{}, nil
		case err != nil:
			return struct{}{}, backoff.Permanent(err)
		}

		return struct{}{}, errStillThere
	}, backoff.WithBackOff(poll), backoff.WithMaxElapsedTime(endTimeout))
	if err != nil {
		return fmt.Errorf("postgres: end session %s: %w", session, err)
	}

	return nil
}

// EndSessions is EndSession for the sessions in this database for which a condition on pg_stat_activity holds.
// It leaves out those that the role may not see.
func EndSessions(ctx context.Context, conn *pgx.Conn, condition string, args ...any) error {
	rows, _ := conn.Query(ctx, `SELECT pid || ':' || `+startFormat+` FROM pg_stat_activity
		WHERE datname = current_database() AND backend_type = 'client backend' AND `+condition, args...)
	sessions, err := pgx.CollectRows(rows, pgx.RowTo[string])
	for i := 0; err == nil && i < len(sessions); i++ {
		err = EndSession(ctx, conn, sessions[i])
	}

	return err
}

// endTimeout bounds the wait for a session to end.
const endTimeout = 10 * time.Second

var errStillThere = errors.New("still there after pg_terminate_backend")
