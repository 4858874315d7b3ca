package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/go-sql-driver/mysql"
)

// ExecAll runs statements that are separated by semicolons in one round trip, until one fails. It returns how
// many rows each has found. The connection needs Options.MultiStatements.
func ExecAll(ctx context.Context, conn *sql.Conn, statements string) (counts []int64, err error) {
	err = conn.Raw(func(raw any) error {
		result, err := raw.(driver.ExecerContext).ExecContext(ctx, statements, nil)
		if err == nil {
			counts = result.(mysql.Result).AllRowsAffected()
		}

		return err
	})

	return counts, err
}
