package postgrescdc

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// deferredKeysSQL names the first tables with a DEFERRABLE primary key among the OIDs $1.
const deferredKeysSQL = `SELECT coalesce(array_to_string((array_agg(indrelid::regclass::text ORDER BY indrelid))[1:10], ', '), '')
	FROM pg_index WHERE indisprimary AND NOT indimmediate AND indrelid = ANY ($1::int8[]::oid[])`

// checkDeferredKeys warns of tables in which two rows can have the same key for a moment. Outputs follow
// a plain swap, but the delete that a filter, split_key_change or a Debezium event makes of it can hit the other row.
func checkDeferredKeys(ctx context.Context, conn *pgx.Conn, oids []int64) (warnings []string, err error) {
	var tables string
	if err := conn.QueryRow(ctx, deferredKeysSQL, oids).Scan(&tables); err != nil || tables == "" {
		return nil, err
	}

	return []string{fmt.Sprintf("the output may differ from a fresh copy of %s: the primary key is DEFERRABLE, "+
		"and a row can be lost if it takes a key that another row still has (free each key before you use it again)", tables)}, nil
}
