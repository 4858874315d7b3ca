package dbtest

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func (s *session) HasRows(ctx context.Context, name db.Name) (bool, error) {
	content, err := s.read(ctx, name)
	return len(content.Rows) > 0, err
}

func (s *session) Scan(ctx context.Context, table, from *db.Table, keys []db.Row, each func(db.Row) error) error {
	content, err := s.read(ctx, table.Name)
	if err != nil {
		return err
	}

	var found rowList
	for i, row := range content.Rows {
		if keys == nil || slices.ContainsFunc(keys, func(key db.Row) bool { return content.locate(from, key) == i }) {
			found = append(found, row)
		}
	}

	return found.Each(ctx, each)
}

func (s *session) Load(ctx context.Context, table db.Staged, rows db.Rows) (int64, error) {
	var loaded []db.Row
	if err := rows.Each(ctx, func(row db.Row) error { loaded = append(loaded, cloneRow(row)); return nil }); err != nil {
		return 0, err
	}

	return int64(len(loaded)), s.write(ctx, func(tables State) error {
		return tables.edit(table.Staging, func(c *Content) error {
			return c.apply(&db.Set{Placement: table.Placement, Inserts: loaded})
		})
	})
}

func (s *session) Replace(ctx context.Context, staged []db.Staged) error {
	return s.write(ctx, func(tables State) error {
		for _, table := range staged {
			if err := tables.edit(table.Name, func(c *Content) error { return c.replace(table.From, tables[table.Staging.Table]) }); err != nil {
				return err
			}
		}

		return nil
	})
}

// replace doesn't keep the values of the columns that only the table has.
func (c *Content) replace(from *db.Table, staging Content) error {
	if err := staging.checkColumns(from); err != nil {
		return err
	}

	return c.apply(&db.Set{Placement: db.Placement{From: from}, Truncate: true, Inserts: lists.Map(staging.Rows, func(row db.Row) db.Row {
		return lists.Map(from.Columns, func(column db.Column) []byte { return row[staging.Find(column.Name)] })
	})})
}

func (s *session) Apply(ctx context.Context, sets []*db.Set) error {
	kept := lists.Map(sets, func(set *db.Set) *db.Set {
		return &db.Set{
			Placement: set.Placement, Truncate: set.Truncate, Deletes: lists.Map(set.Deletes, cloneRow),
			Moves:   lists.Map(set.Moves, func(move db.Move) db.Move { return db.Move{Old: cloneRow(move.Old), New: cloneRow(move.New)} }),
			Patches: lists.Map(set.Patches, cloneRow), Inserts: lists.Map(slices.Concat(set.Updates, set.Inserts), cloneRow),
		}
	})

	err := s.write(ctx, func(tables State) error {
		for _, set := range kept {
			if err := tables.edit(set.Name, func(c *Content) error { return c.apply(set) }); err != nil {
				return err
			}
		}

		return nil
	})

	for i, set := range sets {
		set.Missing = kept[i].Missing
	}

	return err
}

func (c Content) checkColumns(from *db.Table) error {
	for _, column := range from.Columns {
		if c.Table == nil || c.Find(column.Name) < 0 {
			return refusef("no column %s for %s", column.Name, from.Name)
		}
	}

	return nil
}

func (c *Content) apply(set *db.Set) error {
	if err := c.checkColumns(set.From); err != nil {
		return err
	}

	if set.Truncate {
		c.Rows = nil
	}

	for _, row := range set.Deletes {
		if at := c.locate(set.From, row); at >= 0 {
			c.Rows = slices.Delete(c.Rows, at, at+1)
		} else if len(set.From.Key) == 0 {
			set.Missing++
		}
	}

	inPlace := lists.Map(slices.Concat(set.Patches, set.Inserts), func(row db.Row) db.Move { return db.Move{Old: row, New: row} })
	for _, move := range slices.Concat(set.Moves, inPlace) {
		at := c.locate(set.From, move.Old)
		switch {
		case len(set.From.Key) == 0:
			at = -1
		case at < 0 && slices.ContainsFunc(move.New, db.IsUnchanged):
			set.Missing++
			continue
		case at < 0:
			at = c.locate(set.From, move.New)
		}

		if err := c.put(at, set.From, move.New); err != nil {
			return err
		}
	}

	return nil
}

// put updates the row at an index, or inserts one for -1. It checks the key, NULL, and texts in integers.
func (c *Content) put(at int, from *db.Table, values db.Row) error {
	row := make(db.Row, len(c.Columns))
	if at >= 0 {
		copy(row, c.Rows[at])
		c.Rows = slices.Delete(c.Rows, at, at+1)
	}

	for i, value := range values {
		if !db.IsUnchanged(value) {
			row[c.Find(from.Columns[i].Name)] = value
		}
	}

	for i, column := range c.Columns {
		if row[i] == nil && !column.Nullable || row[i] != nil && row[i][0] == '"' && column.Type == message.TypeInt {
			return refusef("column %s of %s can't have the value %.20q", column.Name, from.Name, row[i])
		}
	}

	if len(c.Key) > 0 && c.locate(c.Table, row) >= 0 {
		return db.ErrOrder
	}

	c.Rows = append(c.Rows, row)
	return nil
}
