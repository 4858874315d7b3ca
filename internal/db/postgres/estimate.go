package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// Estimate is what the planner expects of a query.
type Estimate struct {
	Rows  float64 `json:"Plan Rows"`
	Width float64 `json:"Plan Width"` // bytes of a row
}

// EstimateQuery asks the planner, which also knows views and tables that were never analyzed.
func EstimateQuery(ctx context.Context, conn *pgconn.PgConn, query string) (Estimate, error) {
	result := conn.ExecParams(ctx, "EXPLAIN (FORMAT JSON) "+query, nil, nil, nil, nil).Read()
	if result.Err != nil {
		return Estimate{}, result.Err
	}

	var plans []struct{ Plan Estimate }
	if len(result.Rows) == 0 || json.Unmarshal(result.Rows[0][0], &plans) != nil || len(plans) == 0 {
		return Estimate{}, errors.New("the server's plan has no number of rows")
	}

	return plans[0].Plan, nil
}

// The layout of a table.
const pageBytes, rowHeaderBytes = 8192, 28

// SamplePages returns the TABLESAMPLE clause for a fraction of a table's rows, and the fraction to keep of
// its result. Rows of one page often have similar keys, so that leaves about two from each.
func (e Estimate) SamplePages(fraction float64) (clause string, kept float64) {
	rowsPerPage := pageBytes / (e.Width + rowHeaderBytes)
	pages := min(fraction*max(rowsPerPage/2, 1), 1)
	return fmt.Sprintf("TABLESAMPLE SYSTEM (%g)", 100*pages), fraction / pages
}
