package capture

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

const (
	// minEstimated is the size of a range below which its rows are cheaper to count than to estimate.
	minEstimated     = 2000
	halvingsPerRange = 16
)

// Divide cuts a table into ranges of about some rows. It calls each with their last keys and estimated rows, in their
// order. The last key is nil.
//
// The primary key holds the rows, so a walk along it would read the whole table. Instead, a range is halved until the server
// estimates it small enough. The server picks each boundary from inside its range, so a bad guess only makes them uneven.
func (s *Session) Divide(ctx context.Context, table Ordered, rows int64, each func(end map[string]string, rows int64)) error {
	d := &divider{Ordered: table, rows: rows, each: each, ends: []map[string]string{nil}}
	d.keyColumns = lists.Map(table.KeyColumns(), func(i int) Column { return table.Columns[i] })
	for len(d.ends) > 0 {
		err := s.Read(ctx, table.Name, func(hold *Hold) (err error) {
			if !hold.Table.HasOrderOf(table.Table) {
				return ErrAltered
			}

			for start := time.Now(); err == nil && len(d.ends) > 0 && time.Since(start) < probeInterval; {
				err = d.step(hold)
			}

			return err
		})
		if err != nil {
			return err
		}
	}

	each(nil, d.collected)
	return nil
}

type divider struct {
	Ordered
	keyColumns []Column
	rows       int64
	each       func(map[string]string, int64)

	// The rows after a key remain. ends is a stack of boundaries among them, with the nearest one on top.
	after map[string]string
	ends  []map[string]string
	// collected are the rows up to after that each hasn't got yet.
	collected int64
	// maxHalvings is for a server whose estimates don't shrink with the ranges.
	halvings, maxHalvings int64
}

// step divides or finishes the first remaining range. It changes nothing if it fails.
func (d *divider) step(hold *Hold) error {
	top := len(d.ends) - 1
	where, err := d.Between(d.after, d.ends[top])
	if err != nil {
		return err
	}

	// MySQL doesn't look into an index that is forced.
	estimate, err := hold.EstimateRows(fmt.Sprintf("SELECT %s FROM %s USE INDEX (%s) WHERE %s", Selected(d.keyColumns), QuoteTable(d.Name), dial.QuoteName(d.KeyIndex), where))
	if err != nil {
		return err
	}

	var end map[string]string
	isLarge := estimate > 2*d.rows // InnoDB doubles the estimate of a long range
	d.maxHalvings = max(d.maxHalvings, halvingsPerRange*(estimate/d.rows))
	if isLarge && d.rows >= minEstimated && d.halvings < d.maxHalvings {
		if end, err = d.findMiddle(hold, where); err != nil {
			return err
		} else if end != nil {
			d.ends, d.halvings = append(d.ends, end), d.halvings+1
			return nil
		}
	}

	// The estimate of a new table may be far too low, and a walk costs little if it is right.
	if d.rows < minEstimated || estimate < minEstimated && top == 0 || isLarge {
		if end, err = d.findKey(hold, d.Ordered, where, d.rows-1); err != nil {
			return err
		}
	}

	if end != nil {
		d.collect(end, d.rows)
	} else {
		d.collect(d.ends[top], max(min(estimate/2, d.rows), 1))
		d.ends = d.ends[:top]
	}

	return nil
}

// collect joins small ranges.
func (d *divider) collect(end map[string]string, rows int64) {
	if d.collected+rows > d.rows {
		d.each(d.after, d.collected)
		d.collected = 0
	}

	d.after, d.collected = end, d.collected+rows
}

// findMiddle returns a key in a range that isn't its last one, or nil if it has no good guess.
func (d *divider) findMiddle(hold *Hold, where string) (map[string]string, error) {
	backward := d.reversed()
	first, err := d.findKey(hold, d.Ordered, where, 0)
	if err != nil {
		return nil, err
	}

	last, err := d.findKey(hold, backward, where, 0)
	at := slices.IndexFunc(d.keyColumns, func(column Column) bool { return first[column.Name] != last[column.Name] })
	if err != nil || at < 0 {
		return nil, err
	}

	guess := map[string]string{}
	for _, column := range d.keyColumns[:at] {
		guess[column.Name] = first[column.Name]
	}

	column := &d.keyColumns[at]
	guess[column.Name] = column.guessMiddle(first[column.Name], last[column.Name])
	before, err := Ordered{Table: d.Table, Order: backward.Order[:at+1]}.AfterKey(guess)
	if err != nil {
		return nil, nil // it is not a value of the column
	}

	middle, err := d.findKey(hold, backward, "("+where+") AND ("+before+")", 0)
	if maps.Equal(middle, last) {
		return nil, err
	}

	return middle, err
}

// findKey returns the key after some rows, or nil.
func (d *divider) findKey(hold *Hold, order Ordered, where string, offset int64) (map[string]string, error) {
	query := fmt.Sprintf("%s LIMIT 1 OFFSET %d", order.SortedQuery(d.keyColumns, where), offset)
	_, key, err := hold.ReadRows(d.keyColumns, query, func(db.Row) error { return nil })
	return key, err
}

// EstimateRows returns how many rows the server expects to read for a query.
func (h *Hold) EstimateRows(query string) (int64, error) {
	plan, err := h.Conn.QueryContext(h, "EXPLAIN FORMAT = TRADITIONAL "+query)
	if err != nil {
		return 0, err
	}
	defer plan.Close()

	if !plan.Next() {
		return 0, plan.Err()
	}

	var rows sql.NullInt64
	names, _ := plan.Columns() // Scan has the same error
	err = plan.Scan(lists.Map(names, func(name string) any {
		if name == "rows" {
			return &rows
		}

		return new(any)
	})...)
	return rows.Int64, err
}
