package dbtest

import (
	"bytes"
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// Link is the network between a client and a database in memory. It is called for each request and each reply,
// and may delay or lose it.
type Link func(ctx context.Context) error

func (l Link) call(ctx context.Context, serve func() error) error {
	if err := l(ctx); err != nil {
		return err
	}

	if err := serve(); err != nil {
		return err
	}

	return l(ctx)
}

// Content is a table with its rows, whose values are JSON. It is immutable.
type Content struct {
	*db.Table
	Rows []db.Row
}

// State has the tables of a database by their names.
type State map[string]Content

// Edited returns a copy after a change of its definition.
func (c Content) Edited(edit func(*db.Table)) Content {
	return Content{nextVersion(db.Placement{From: c.Table}, edit).From, c.Rows}
}

// Mapped returns a copy after a change of each row. The function may change its argument.
func (c Content) Mapped(change func(db.Row) db.Row) Content {
	c.Rows = slices.Clone(c.Rows)
	for i, row := range c.Rows {
		c.Rows[i] = change(slices.Clone(row))
	}

	return c
}

// locate returns the index of the first row that a row of another table identifies, or -1.
func (c Content) locate(from *db.Table, wanted db.Row) int {
	return slices.IndexFunc(c.Rows, func(row db.Row) bool {
		for i, column := range from.Columns {
			if (len(from.Key) == 0 || slices.Contains(from.Key, i)) && !bytes.Equal(wanted[i], row[c.Find(column.Name)]) {
				return false
			}
		}

		return true
	})
}

// cloneRow copies a row whose memory the caller reuses.
func cloneRow(row db.Row) db.Row {
	row = slices.Clone(row)
	for i, value := range row {
		if !db.IsUnchanged(value) {
			row[i] = slices.Clone(value)
		}
	}

	return row
}
