package mysql

import "context"

// KeyColumns returns the columns of the constraint PRIMARY KEY. Unlike Table, it can name a column that the server
// hides. The positions and message ids of a polled table are made of these.
func (c Catalog) KeyColumns(ctx context.Context, schema, table string) ([]string, error) {
	return scanNames(c.query(ctx, `SELECT column_name FROM information_schema.key_column_usage
		WHERE constraint_name = 'PRIMARY' AND {match} ORDER BY ordinal_position`, schema, table))
}
