package source

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/lib/lists"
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

// chooseBoundaries returns the last places of all ranges but the last one, or nil if the table is empty.
func chooseBoundaries(ctx context.Context, table sampledTable, ranges int) ([][]string, error) {
	rows, err := table.estimateRows(ctx)
	if err != nil {
		return nil, err
	}

	return changes.ChooseBoundaries(rows, ranges, func(fraction float64, add func([]string)) error {
		return table.sample(ctx, fraction, func(place rowPlace) { add(place) })
	})
}

// boundaryColumns leaves out ctid, because an update would move a row to another range.
func (t *postgresTable) boundaryColumns() []string {
	if slices.Contains(t.key, "ctid") {
		return t.placeColumns()[:1]
	}

	return t.placeColumns()
}

func (t *postgresTable) estimate(ctx context.Context) (estimate postgres.Estimate, err error) {
	err = t.withConnection(ctx, func() error {
		estimate, err = postgres.EstimateQuery(ctx, t.conn.PgConn(), "SELECT t.* FROM "+t.from+" t")
		return err
	})

	return estimate, err
}

func (t *postgresTable) estimateRows(ctx context.Context) (float64, error) {
	estimate, err := t.estimate(ctx)
	return estimate.Rows, err
}

// sample reads only some pages of a table. A view or a query has no pages, and is scanned.
func (t *postgresTable) sample(ctx context.Context, fraction float64, add func(rowPlace)) error {
	from := t.from + " t"
	if t.hasPages {
		estimate, err := t.estimate(ctx)
		if err != nil {
			return err
		}

		pages, kept := estimate.SamplePages(fraction)
		from, fraction = from+" "+pages, kept
	}

	columns := strings.Join(t.boundaryColumns(), ", ")
	query := fmt.Sprintf("SELECT %s FROM %s WHERE %s AND random() < %g ORDER BY %[1]s", columns, from, t.afterRow(nil, nil), fraction)
	return t.withConnection(ctx, func() error {
		result := t.conn.PgConn().ExecParams(ctx, query, nil, nil, nil, nil)
		for result.NextRow() {
			add(lists.Map(result.Values(), func(value []byte) string { return string(value) }))
		}

		_, err := result.Close()
		return err
	})
}

func (t *sqlTable) boundaryColumns() []string { return t.placeColumns() }

// estimateRows counts the rows if MySQL has no statistics, as for a view or a new table.
func (t *sqlTable) estimateRows(ctx context.Context) (float64, error) {
	rows, err := t.mysqlCatalog().EstimateRows(ctx, t.name.Schema, t.name.Table)
	if rows == 0 && err == nil {
		err = t.db.QueryRowContext(ctx, "SELECT count(*) FROM "+t.from+" t").Scan(&rows)
	}

	return float64(rows), err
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

	values, targets := sqlrows.ScanTargets(len(t.place))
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
