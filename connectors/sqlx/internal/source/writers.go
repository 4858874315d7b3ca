package source

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// writerPoll exceeds the time for which MySQL caches its list of transactions.
const writerPoll = 120 * time.Millisecond

// awaitWriters has nothing to do in SQLite, which has one writer at a time. MySQL shows its
// transactions, but not their tables.
func (t *sqlTable) awaitWriters(ctx context.Context) error {
	if t.dialect == dialect.SQLite {
		return nil
	}

	writers, err := t.findWriters(ctx)
	for try := 1; err == nil && len(writers) > 0; try++ {
		if err := pauseForList(ctx, try); err != nil {
			return err
		}

		var present []string
		present, _, err = listWriters(ctx, t.db)
		writers = slices.DeleteFunc(writers, func(writer string) bool { return !slices.Contains(present, writer) })
	}

	return err
}

// findWriters returns the transactions that may write now.
func (t *sqlTable) findWriters(ctx context.Context) ([]string, error) {
	// The server updates its list only after nobody has read it for 0.1 s, so other readers can keep
	// it stale. A list is new enough if it has a transaction that begins now. The connection is
	// discarded afterwards, so that its id names only this transaction.
	conn, err := t.db.Conn(ctx)
	if err != nil {
		return nil, err
	}

	defer pool.Discard(conn)
	if _, err := conn.ExecContext(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT"); err != nil {
		return nil, err
	}

	for try := range staleTries {
		if err := pauseForList(ctx, try); err != nil {
			return nil, err
		}

		if writers, isNew, err := listWriters(ctx, conn); isNew || err != nil {
			return writers, err
		}
	}

	return nil, errStaleWriters
}

// pauseForList makes longer and random pauses, which give the server time to update its list.
func pauseForList(ctx context.Context, try int) error {
	return wait.Sleep(ctx, writerPoll+time.Duration(min(try, staleTries))*rand.N(writerPoll)) // #nosec G404 -- not a secret
}

const staleTries = 30

var errStaleWriters = errors.New("the server doesn't update information_schema.innodb_trx (let other programs read it less often)")

// listWriters returns the transactions of MySQL that may write. hasOwn means that the list also has
// the one of this connection.
func listWriters(ctx context.Context, conn sqlrows.Querier) (writers []string, hasOwn bool, err error) {
	var id string
	var isOwn bool
	rows := sqlrows.Query(ctx, conn, `SELECT trx_id, trx_mysql_thread_id = connection_id() FROM information_schema.innodb_trx WHERE NOT trx_autocommit_non_locking
		AND (trx_mysql_thread_id = connection_id() OR NOT trx_is_read_only AND (trx_rows_modified > 0 OR trx_query NOT LIKE 'SELECT trx_id,%'))`)
	err = rows.Each([]any{&id, &isOwn}, func() {
		if isOwn {
			hasOwn = true
		} else {
			writers = append(writers, id)
		}
	})
	if mysql.Code(err) == codeNoProcessPrivilege {
		err = connectors.Permanent(fmt.Errorf("see which transactions are writing: %w", err), "GRANT PROCESS ON *.* to the user")
	}

	return writers, hasOwn, err
}

const codeNoProcessPrivilege = 1227
