package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// Load implements db.Session.
func (s *session) Load(ctx context.Context, staged db.Staged, rows db.Rows) (count int64, err error) {
	delete(s.plans, staged.Staging) // another session may have created the table again
	p, err := s.planWrites(ctx, staged.From, staged.Staging)
	if err != nil {
		return 0, s.wrap(err, "copy to table", staged.Name)
	}
	defer delete(s.plans, staged.Staging)

	// Errors of the source keep their own class.
	inserts := s.newInserts(p, p.table.quoted, "")
	err = rows.Each(ctx, func(row db.Row) error {
		count++
		return s.wrap(s.insertRow(ctx, &inserts, p, row), "copy to table", staged.Name)
	})
	if err != nil {
		return 0, err
	}

	return count, s.wrap(inserts.flush(ctx), "copy to table", staged.Name)
}

// Replace implements db.Session.
func (s *session) Replace(ctx context.Context, tables []db.Staged) error {
	for _, staged := range tables {
		if err := s.replaceRows(ctx, staged); err != nil {
			return s.wrap(err, "replace the rows of table", staged.Name)
		}
	}

	return nil
}

func (s *session) replaceRows(ctx context.Context, staged db.Staged) error {
	delete(s.plans, staged.Name)
	p, err := s.planWrites(ctx, staged.From, staged.Name)
	if err != nil {
		return err
	}

	s.db.touch(staged.Staging)
	if err := s.checkNulls(ctx, p, staged.Staging); err != nil {
		return err
	}

	staging := s.quoteTable(staged.Staging)
	insert := s.insert + p.table.quoted + " (" + p.columnList + ") SELECT " + p.columnList + " FROM " + staging + " WHERE 1"
	if len(p.from.Key) == 0 || len(p.table.columns) == len(p.from.Columns) {
		return s.exec(ctx, "DELETE FROM "+p.table.quoted, insert)
	}

	// The table has columns of its own, so the rows that stay are updated.
	deleteOthers := func(equalColumns []int) string {
		condition := joinEach(p.from.Key, " AND ", func(i int) string { return "mqb." + p.to[i].quoted + " = " + p.table.quoted + "." + p.to[i].quoted })
		for _, i := range equalColumns {
			condition += " AND " + s.exactly("mqb."+p.to[i].quoted, p.to[i]) + s.nullSafeEquals + s.exactly(p.table.quoted+"."+p.to[i].quoted, p.to[i])
		}

		return fmt.Sprintf("DELETE FROM %s WHERE NOT EXISTS (SELECT 1 FROM %s mqb WHERE %s)", p.table.quoted, staging, condition)
	}

	err = s.tryWrites(ctx, func() error { return s.exec(ctx, deleteOthers(nil), insert+p.upsert) })
	if !errors.Is(err, db.ErrOrder) {
		return err
	}

	// Rows have exchanged unique values. No order of updates may exist, so these rows are inserted again.
	unique := slices.DeleteFunc(slices.Clone(p.written), func(i int) bool { return !p.table.mayBeUnique(p.to[i].Name) })
	return s.exec(ctx, deleteOthers(unique), insert+p.upsert)
}

// checkNulls refuses a NULL for a column that doesn't allow it. Some would make up a number or a time.
func (s *session) checkNulls(ctx context.Context, p *plan, staging db.Name) error {
	for _, i := range p.written {
		if p.to[i].Nullable || !p.from.Columns[i].Nullable {
			continue
		}

		if hasNull, err := s.hasRowWith(ctx, staging, p.to[i].quoted+" IS NULL"); err != nil {
			return err
		} else if hasNull {
			return valueError(p.from, i, refusedNull)
		}
	}

	return nil
}

// mayBeUnique reports whether a unique index has a column, or an expression that may use it.
func (t *table) mayBeUnique(column string) bool {
	return slices.ContainsFunc(t.indexes, func(i index) bool {
		return i.isUnique && (containsName(i.columns, column) || containsName(i.columns, ""))
	})
}

// exactly returns an expression for a column's value that equals no other value.
func (s *syntax) exactly(value string, of *column) string {
	if of.isLenient {
		return "CAST(" + value + " AS BINARY)"
	}

	return value
}
