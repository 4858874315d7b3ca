package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// causes has the kind of each SQLSTATE, and what the message quotes.
var causes = map[string]cause.Cause{
	"28P01":            {Kind: cause.Password},
	"28000":            {Kind: cause.Login},
	codePrivilege:      {Kind: cause.Permission},
	CodeUndefinedTable: {Kind: cause.Missing, Object: "table"},
	"42703":            {Kind: cause.Missing, Object: "column"},
	"3D000":            {Kind: cause.Missing, Object: "database"},
	"3F000":            {Kind: cause.Missing, Object: "schema"},
	CodeLockTimeout:    {Kind: cause.Locked},
	"53100":            {Kind: cause.Full},
	"53200":            {Kind: cause.Overloaded},
	"53300":            {Kind: cause.Overloaded},
	codeReadOnly:       {Kind: cause.ReadOnly},
	"57P03":            {Kind: cause.Unreachable}, // it starts or shuts down
}

// Diagnose recognizes the errors of the server.
func Diagnose(err error) cause.Cause {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return cause.Cause{}
	}

	if Classify(err) == ClassData {
		return cause.Cause{Field: refusedColumn(pg)}
	}

	found := causes[pg.Code]
	if found.Object != "" {
		found.Object = cause.Quoted(found.Object, pg.Message, `"`)
	}

	if connect, ok := errors.AsType[*pgconn.ConnectError](err); ok && (found.Kind == cause.Password || found.Kind == cause.Login) {
		found.Object = cause.Named("user", connect.Config.User)
	}

	return found
}

// copyColumn matches the only place in which the server names the column of a refused COPY. The value follows it.
var copyColumn = regexp.MustCompile(`^COPY [^,:\n]*, line \d+, column ([^:\n]*):`)

func refusedColumn(pg *pgconn.PgError) string {
	if match := copyColumn.FindStringSubmatch(pg.Where); match != nil {
		return match[1]
	}

	return pg.ColumnName
}

// findLockSQL finds a session that blocks one with our application name. It prefers one that doesn't wait itself.
// A session that waits for a row has a lock on its tuple. Every role may see these columns.
const findLockSQL = `SELECT coalesce((SELECT l.relation::regclass::text FROM pg_locks l
			WHERE l.pid = w.pid AND l.relation IS NOT NULL AND (NOT l.granted OR l.locktype = 'tuple') LIMIT 1), ''),
		b.pid, coalesce(h.usename::text, ''), coalesce(h.application_name, '')
	FROM pg_stat_activity w CROSS JOIN unnest(pg_blocking_pids(w.pid)) b (pid) LEFT JOIN pg_stat_activity h ON h.pid = b.pid
	WHERE w.wait_event_type = 'Lock' AND w.datname = current_database() AND w.application_name = current_setting('application_name')
	ORDER BY cardinality(pg_blocking_pids(b.pid)), b.pid LIMIT 1`

// FindLock returns the lock for which a session of the client waits, or no cause.
func (c *Client) FindLock(ctx context.Context) (cause.Cause, error) {
	var table, user, application string
	var pid int
	err := c.QueryRow(ctx, findLockSQL).Scan(&table, &pid, &user, &application)
	if errors.Is(err, pgx.ErrNoRows) {
		return cause.Cause{}, nil
	}

	if err != nil {
		return cause.Cause{}, fmt.Errorf("postgres: look for locks: %w", err)
	}

	lock := cause.Cause{Kind: cause.Locked, Holder: cause.Session(int64(pid), user, application)}
	if table != "" {
		lock.Object = cause.Named("table", table)
	}

	if pid == 0 {
		lock.Holder, lock.Hint = "a prepared transaction", "commit it or roll it back: pg_prepared_xacts lists it"
	} else {
		lock.Hint = fmt.Sprintf("let its transaction end, or end it with `SELECT pg_terminate_backend(%d)`", pid)
	}

	return lock, nil
}
