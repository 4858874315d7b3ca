package capture

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5"
)

// Witness is a transaction of our own, with a message that no table sees. A log that has it also has all
// transactions that were visible before it.
type Witness struct {
	ID uint32 `json:"id"`
	// From and Until enclose its commit, and Time is after it.
	From  LSN   `json:"from"`
	Until LSN   `json:"until"`
	Time  int64 `json:"time"`
	// Started is when the server was started.
	Started int64 `json:"started"`
}

const mayWitnessSQL = `(SELECT bool_and(has_function_privilege(oid, 'EXECUTE')) FROM pg_proc
	WHERE proname = 'pg_logical_emit_message' AND pronamespace = 'pg_catalog'::regnamespace)`

// witnessSQL is one text, so that a frozen process can't leave the transaction open. It waits for no standby.
const witnessSQL = `BEGIN; SET LOCAL synchronous_commit = local;
	SELECT json_build_object('from', pg_logical_emit_message(true, 'mqb', '') - '0/0', 'id', txid_current() % 4294967296); COMMIT;
	SELECT json_build_object('until', pg_current_wal_flush_lsn() - '0/0', 'time', ` + clockSQL + `, 'started', ` + StartedSQL + `)`

// Renew returns a witness of all transactions that are visible now. It returns the same one if the log hasn't grown,
// on a standby, or if the role may not write a message. conn is outside a transaction.
func (w Witness) Renew(ctx context.Context, conn *pgx.Conn) (Witness, error) {
	var isDue bool
	err := conn.QueryRow(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN false ELSE pg_current_wal_insert_lsn() <> $1::text::pg_lsn AND "+mayWitnessSQL+" END",
		w.Until.String()).Scan(&isDue)
	if err != nil || !isDue {
		return w, err
	}

	results, err := conn.PgConn().Exec(ctx, witnessSQL).ReadAll()
	for _, result := range results {
		if err == nil && len(result.Rows) > 0 {
			err = json.Unmarshal(result.Rows[0][0], &w)
		}
	}

	return w, err
}
