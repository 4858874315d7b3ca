package dbtest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func refusef(format string, args ...any) error {
	return fault.Permanent(fmt.Errorf(format, args...), "")
}

// edit gives a function a copy of a table, and stores it afterwards.
func (s State) edit(name db.Name, change func(*Content) error) error {
	content, exists := s[name.Table]
	if !exists {
		return refusef("no table %s", name)
	}

	content = content.Edited(func(*db.Table) {})
	content.Rows = slices.Clone(content.Rows)
	err := change(&content)
	s[name.Table] = content
	return err
}

func (s State) rename(from, to string) error {
	if s[from].Table == nil || s[to].Table != nil {
		return refusef("can't rename %s to %s", from, to)
	}

	s[to] = s[from].Edited(func(table *db.Table) { table.Name.Table = to })
	delete(s, from)
	return nil
}

func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	content, err := s.read(ctx, name)
	return content.Table, err
}

func (*session) Holds(from *db.Table, column int, existing *db.Column) bool {
	return db.HasSameBase(&from.Columns[column].Column, &existing.Column)
}

func (*session) Explain(table db.Placement, change db.Alteration) string {
	return fmt.Sprintf("%s %+v", table.Name, change)
}

func (*session) ExplainRebuild(context.Context, db.Placement, []int, bool) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func (s *session) Alter(ctx context.Context, table db.Placement, change db.Alteration) error {
	return s.define(ctx, func(tables State) error {
		if change.Kind == db.RenameTable {
			return tables.rename(change.Name, table.Name.Table)
		}

		return tables.edit(table.Name, func(c *Content) error { return c.alter(change, table.From.Columns[change.Column]) })
	})
}

func (c *Content) alter(change db.Alteration, column db.Column) error {
	switch former, present := c.Find(change.Name), c.Find(column.Name); {
	case change.Kind == db.AddColumn && present < 0:
		column.Nullable = true
		c.Columns = append(c.Columns, db.Column{Column: column.Column})
		*c = c.Mapped(func(row db.Row) db.Row { return append(row, column.Fill) })
	case change.Kind == db.RenameColumn && former >= 0 && present < 0:
		c.Columns[former].Name = column.Name
	case change.Kind == db.ChangeType && present >= 0:
		copyType(&c.Columns[present], column)
	case change.Kind == db.AllowNull && former >= 0:
		c.Columns[former].Nullable = true
	default:
		return refusef("can't make the change %+v for column %s", change, column.Name)
	}

	return nil
}

func copyType(to *db.Column, from db.Column) {
	from.Name, from.Nullable = to.Name, to.Nullable
	to.Column = from.Column
}

func (s *session) Stage(ctx context.Context, table db.Staged) error {
	return s.define(ctx, func(tables State) error {
		staging := &db.Table{Name: table.Staging, System: sourceSystem, Key: table.From.Key}
		for i, column := range table.From.Columns {
			if existing := tables[table.Name.Table]; existing.Table != nil && existing.Find(table.Lender(i)) >= 0 {
				copyType(&column, existing.Columns[existing.Find(table.Lender(i))])
			}

			staging.Columns = append(staging.Columns, db.Column{Column: column.Column})
		}

		tables[table.Staging.Table] = Content{Table: staging}
		return nil
	})
}

func (s *session) Index(ctx context.Context, _ db.Staged) error { return s.link(ctx) }

func (s *session) Reveal(ctx context.Context, table db.Staged) error {
	return s.define(ctx, func(tables State) error { return tables.rename(table.Staging.Table, table.Name.Table) })
}

func (s *session) Drop(ctx context.Context, staging db.Name) error {
	return s.define(ctx, func(tables State) error {
		delete(tables, staging.Table)
		return nil
	})
}

func (s *session) Rebuild(ctx context.Context, table db.Staged) error {
	return s.define(ctx, func(tables State) error {
		return tables.edit(table.Name, func(c *Content) error {
			staging := tables[table.Staging.Table]
			for i, column := range c.Columns {
				if c.Columns[i].Nullable = true; staging.Table != nil && staging.Find(column.Name) >= 0 {
					c.Columns[i] = staging.Columns[staging.Find(column.Name)]
				}
			}

			c.Key = lists.Map(table.From.Key, func(i int) int { return c.Find(table.From.Columns[i].Name) })
			return c.replace(table.From, staging)
		})
	})
}
