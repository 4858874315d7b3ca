package pgsource

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// writerGrace is how long a transaction that has written may take to commit, before the fence ends its session.
const writerGrace = time.Second

// fencedWritersSQL lists the transactions that may have written a table with the trigger $1: all if $2 is NULL, and otherwise
// those in $2. A prepared one always counts, since its name may have changed.
const fencedWritersSQL = `WITH locks AS (SELECT * FROM pg_locks)
	SELECT DISTINCT virtualtransaction AS id, coalesce('session ' || pid, (SELECT 'the prepared transaction ' || quote_literal(min(gid))
		FROM locks own JOIN pg_prepared_xacts ON transaction = own.transactionid WHERE own.virtualtransaction = l.virtualtransaction), 'a transaction') AS who
	FROM locks l WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND relation IN (SELECT tgrelid FROM pg_trigger WHERE tgname = $1)
		AND locktype = 'relation' AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock') AND ($2::text[] IS NULL OR virtualtransaction = ANY ($2) OR pid IS NULL)`

// fencedWriter is a row of fencedWritersSQL.
type fencedWriter struct{ ID, Who string }

// awaitWriters follows a change of the function, and waits for the transactions that may have missed it. Any other one
// has to lock a table before it writes, and the server then renews what that session knows of the catalog.
func (f *fence) awaitWriters(ctx context.Context, conn *pgx.Conn) error {
	var ids []string
	who, graceEnd := "a transaction", time.After(writerGrace)
	for range wait.Poll(ctx, 10*time.Millisecond) {
		var writers []fencedWriter
		err := postgres.QueryJSON(ctx, conn, &writers, fencedWritersSQL, f.name, ids)
		if ctx.Err() != nil {
			break
		} else if err != nil || len(writers) == 0 {
			return err
		}

		who, ids = writers[0].Who, lists.Map(writers, func(writer fencedWriter) string { return writer.ID })
		select {
		case <-graceEnd:
			f.endWriters(ctx, conn, writers)
		default:
		}
	}

	return fault.Permanent(fmt.Errorf("%s has open writes in the source", who), "")
}

// endWriters only warns if the role may not end a session, since its transaction can still end in time.
func (f *fence) endWriters(ctx context.Context, conn *pgx.Conn, writers []fencedWriter) {
	for _, writer := range writers {
		ended, err := conn.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE virtualxid = $1 AND virtualtransaction = $1 AND pid IS NOT NULL", writer.ID)
		if err != nil {
			f.Log.Warn("can't end a transaction with open writes (grant pg_signal_backend to the source's role)", "of", writer.Who, "error", err)
		} else if ended.RowsAffected() > 0 {
			f.Log.Warn("a transaction with open writes was ended", "of", writer.Who)
		}
	}
}
