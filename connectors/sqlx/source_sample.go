package sqlx

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/lists"
)

const (
	// samplesPerRange makes the sizes of ranges differ by a few percent.
	samplesPerRange = 1000
	// maxBoundaryBytes keeps the ranges of a table within one value of the coordinator.
	maxBoundaryBytes = 2048
)

// sampledTable is a table that can be split into ranges.
type sampledTable interface {
	// boundaryColumns returns the columns of a place that can bound a range, as SQL.
	boundaryColumns() []string
	// estimateRows returns the number of rows according to the server's statistics, which may be far off.
	estimateRows(ctx context.Context) (float64, error)
	// sample calls add for about this fraction of the rows, in their order. It passes their boundaryColumns.
	sample(ctx context.Context, fraction float64, add func(rowPlace)) error
}

// chooseBoundaries returns the last places of all ranges but the last one, or nil if the table is empty. The
// server sorts only a sample. Any sorted places give correct ranges: a bad sample only makes them uneven,
// and a place that repeats gives an empty range.
func chooseBoundaries(ctx context.Context, table sampledTable, ranges int) ([]rowPlace, error) {
	rows, err := table.estimateRows(ctx)
	if err != nil {
		return nil, err
	}

	wanted := ranges * samplesPerRange
	var sample evenSample
	for fraction := float64(wanted) / max(rows, 1); ; fraction *= 10 {
		sample = evenSample{limit: 2 * wanted, step: 1}
		if err := table.sample(ctx, min(fraction, 1), sample.add); err != nil {
			return nil, err
		}

		// A small sample means that the estimate was too high.
		if fraction >= 1 || sample.seen >= wanted/4 {
			return sample.quantiles(ranges), nil
		}
	}
}

// evenSample keeps each step-th of the places that it sees. It doubles the step when it is full, so an
// estimate that was too low costs no memory.
type evenSample struct {
	places            []rowPlace
	limit, step, seen int
}

func (s *evenSample) add(place rowPlace) {
	if s.seen++; s.seen%s.step != 0 {
		return
	}

	if text := strings.Join(place, " "); len(text) > maxBoundaryBytes || !utf8.ValidString(text) { // JSON would change it
		return
	}

	if s.places = append(s.places, place); len(s.places) == s.limit {
		for i := range s.limit / 2 {
			s.places[i] = s.places[2*i+1]
		}

		s.places, s.step = s.places[:s.limit/2], 2*s.step
	}
}

func (s *evenSample) quantiles(ranges int) (boundaries []rowPlace) {
	for i := 1; i < ranges && len(s.places) > 0; i++ {
		boundaries = append(boundaries, s.places[max(i*len(s.places)/ranges-1, 0)])
	}

	return boundaries
}

// boundaryColumns leaves out ctid, because an update would move a row to another range.
func (t *postgresTable) boundaryColumns() []string {
	if slices.Contains(t.key, "ctid") {
		return t.placeColumns()[:1]
	}

	return t.placeColumns()
}

// postgresEstimate is what the planner expects of a query.
type postgresEstimate struct {
	Rows  float64 `json:"Plan Rows"`
	Width float64 `json:"Plan Width"` // bytes of a row
}

// estimate asks the planner, which also knows views, queries and tables that were never analyzed.
func (t *postgresTable) estimate(ctx context.Context) (postgresEstimate, error) {
	result := t.conn.PgConn().ExecParams(ctx, "EXPLAIN (FORMAT JSON) SELECT t.* FROM "+t.from+" t", nil, nil, nil, nil).Read()
	if result.Err != nil {
		return postgresEstimate{}, result.Err
	}

	var plans []struct{ Plan postgresEstimate }
	if len(result.Rows) == 0 || json.Unmarshal(result.Rows[0][0], &plans) != nil || len(plans) == 0 {
		return postgresEstimate{}, errors.New("the server's plan has no number of rows")
	}

	return plans[0].Plan, nil
}

func (t *postgresTable) estimateRows(ctx context.Context) (float64, error) {
	estimate, err := t.estimate(ctx)
	return estimate.Rows, err
}

// The layout of a table of PostgreSQL.
const pageBytes, rowHeaderBytes = 8192, 28

// sample reads only some pages of a table. Rows of one page often have similar keys, so it takes about two
// from each. A view or a query has no pages, and is scanned.
func (t *postgresTable) sample(ctx context.Context, fraction float64, add func(rowPlace)) error {
	from := t.from + " t"
	if t.hasPages {
		estimate, err := t.estimate(ctx)
		if err != nil {
			return err
		}

		rowsPerPage := pageBytes / (estimate.Width + rowHeaderBytes)
		pages := min(fraction*max(rowsPerPage/2, 1), 1)
		from, fraction = fmt.Sprintf("%s TABLESAMPLE SYSTEM (%g)", from, 100*pages), fraction/pages
	}

	columns := strings.Join(t.boundaryColumns(), ", ")
	query := fmt.Sprintf("SELECT %s FROM %s WHERE %s AND random() < %g ORDER BY %[1]s", columns, from, t.afterRow(nil, nil), fraction)
	result := t.conn.PgConn().ExecParams(ctx, query, nil, nil, nil, nil)
	for result.NextRow() {
		add(lists.Map(result.Values(), func(value []byte) string { return string(value) }))
	}

	_, err := result.Close()
	return err
}

func (t *sqlTable) boundaryColumns() []string { return t.placeColumns() }

// estimateRows counts the rows if MySQL has no statistics, as for a view or a new table.
func (t *sqlTable) estimateRows(ctx context.Context) (rows float64, err error) {
	err = t.db.QueryRowContext(ctx, `SELECT coalesce(table_rows, 0) FROM information_schema.tables
		WHERE table_name = ? AND table_schema = coalesce(nullif(?, ''), database())`, t.cfg.table.table, t.cfg.table.schema).Scan(&rows)
	if rows == 0 && (err == nil || errors.Is(err, sql.ErrNoRows)) {
		err = t.db.QueryRowContext(ctx, "SELECT count(*) FROM "+t.from+" t").Scan(&rows)
	}

	return rows, err
}

// sample scans the index of the column, since MySQL can't sample pages.
func (t *sqlTable) sample(ctx context.Context, fraction float64, add func(rowPlace)) error {
	selected := lists.Map(t.place, func(column sqlPlaceColumn) string { return column.selected })
	query := fmt.Sprintf("SELECT %s FROM %s t WHERE %s AND RAND() < %e ORDER BY %s",
		strings.Join(selected, ", "), t.from, t.afterRow(nil, nil), fraction, strings.Join(t.placeColumns(), ", "))

	defer t.endQuery()
	if err := t.startQuery(ctx, query, nil); err != nil {
		return err
	}

	values, targets := scanTargets(len(t.place))
	for t.rows.Next() {
		if err := t.rows.Scan(targets...); err != nil {
			return err
		}

		place := make(rowPlace, len(values))
		for i, value := range values {
			place[i] = string(t.place[i].appendText(nil, value))
		}

		add(place)
	}

	return t.rows.Err()
}
