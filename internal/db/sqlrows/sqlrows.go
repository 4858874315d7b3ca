// Package sqlrows reads all rows of a query of database/sql.
package sqlrows

import (
	"context"
	"database/sql"
)

// Querier is a pool, a connection or a transaction.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Result has the rows of a query, or its error.
type Result struct {
	rows *sql.Rows
	err  error
}

// Query runs a query. The caller must call Each, which also returns the error.
func Query(ctx context.Context, db Querier, query string, args ...any) Result {
	rows, err := db.QueryContext(ctx, query, args...)
	return Result{rows, err}
}

// Each scans one row after another into the targets, and calls use for each.
func (r Result) Each(targets []any, use func()) error {
	if r.err != nil {
		return r.err
	}

	defer r.rows.Close()

	for r.rows.Next() {
		if err := r.rows.Scan(targets...); err != nil {
			return err
		}

		use()
	}

	return r.rows.Err()
}

// ScanTargets returns room for the values of a row, and pointers to them.
func ScanTargets(columns int) (values, targets []any) {
	values, targets = make([]any, columns), make([]any, columns)
	for n := range values {
		targets[n] = &values[n]
	}

	return values, targets
}
