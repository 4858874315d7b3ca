package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// RetainedWAL returns the bytes of WAL that the server keeps for the slots of this database whose names
// match a regular expression. It is -1 if there is no such slot.
func RetainedWAL(ctx context.Context, conn *pgx.Conn, slotPattern string) (bytes int64, err error) {
	// A slot that has lost its WAL has no restart_lsn, and greatest ignores NULL.
	err = conn.QueryRow(ctx, `SELECT coalesce(max(greatest(0,
			CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn)), -1)::bigint
		FROM pg_replication_slots WHERE database = current_database() AND slot_name::text ~ $1`, slotPattern).Scan(&bytes)
	return bytes, err
}
