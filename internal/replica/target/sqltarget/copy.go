package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Load implements db.Session.
func (s *Session) Load(ctx context.Context, staged db.Staged, rows db.Rows) (count int64, err error) {
	delete(s.Plans, staged.Staging) // another session may have created the table again
	p, err := s.planWrites(ctx, staged.From, staged.Staging)
	if err != nil {
		return 0, s.Wrap(err, "copy to table", staged.Name)
	}
	defer delete(s.Plans, staged.Staging)

	// Errors of the source keep their own class.
	inserts := s.writer.newInserts(p, p.Table.Quoted, p.upsert)
	err = rows.Each(ctx, func(row db.Row) error {
		count++
		return s.wrapLoad(s.writer.insertRow(ctx, &inserts, p, row), staged.Name)
	})
	if err != nil {
		return 0, err
	}

	return count, s.wrapLoad(inserts.flush(ctx), staged.Name)
}

func (s *Session) wrapLoad(err error, table db.Name) error {
	if err == nil {
		return nil
	}

	switch mysql.Code(err) {
	case mysql.CodeDeadlock, mysql.CodeLockTimeout:
		err = fmt.Errorf("%w: %w", db.ErrDeadlock, err)
	case CodeDivisionByZero: // see UpsertClause
		err = fault.Permanent(errors.New("the target takes two keys of the source for equal"), "give the key's columns a binary collation")
	}

	return s.Wrap(err, "copy to table", table)
}

// Replace implements db.Session.
func (s *Session) Replace(ctx context.Context, tables []db.Staged) error {
	for _, staged := range tables {
		if err := s.replaceRows(ctx, staged); err != nil {
			return s.Wrap(err, "replace the rows of table", staged.Name)
		}
	}

	return nil
}

func (s *Session) replaceRows(ctx context.Context, staged db.Staged) error {
	delete(s.Plans, staged.Name)
	p, err := s.planWrites(ctx, staged.From, staged.Name)
	if err != nil {
		return err
	}

	s.db.Touch(staged.Staging)
	if err := s.checkNulls(ctx, p, staged.Staging); err != nil {
		return err
	}

	staging := s.QuotePlaced(staged.Staging)
	insert := s.insert + p.Table.Quoted + " (" + p.ColumnList + ") SELECT " + p.ColumnList + " FROM " + staging + " WHERE 1"
	if len(p.From.Key) == 0 || len(p.Table.Columns) == len(p.From.Columns) {
		return s.Exec(ctx, "DELETE FROM "+p.Table.Quoted, insert)
	}

	// The table has columns of its own, so the rows that stay are updated.
	deleteOthers := func(equalColumns []int) string {
		condition := JoinEach(p.From.Key, " AND ", func(i int) string { return "mqb." + p.To[i].Quoted + " = " + p.Table.Quoted + "." + p.To[i].Quoted })
		for _, i := range equalColumns {
			condition += " AND " + s.Exactly("mqb."+p.To[i].Quoted, p.To[i]) + s.nullSafeEquals + s.Exactly(p.Table.Quoted+"."+p.To[i].Quoted, p.To[i])
		}

		return fmt.Sprintf("DELETE FROM %s WHERE NOT EXISTS (SELECT 1 FROM %s mqb WHERE %s)", p.Table.Quoted, staging, condition)
	}

	err = s.tryWrites(ctx, func() error { return s.Exec(ctx, deleteOthers(nil), insert+p.upsert) })
	if !errors.Is(err, db.ErrOrder) {
		return err
	}

	// Rows have exchanged unique values. No order of updates may exist, so these rows are inserted again.
	unique := slices.DeleteFunc(slices.Clone(p.Written), func(i int) bool { return !p.Table.mayBeUnique(p.To[i].Name) })
	return s.Exec(ctx, deleteOthers(unique), insert+p.upsert)
}

// checkNulls refuses a NULL for a column that doesn't allow it. Some would make up a number or a time.
func (s *Session) checkNulls(ctx context.Context, p *Plan, staging db.Name) error {
	for _, i := range p.Written {
		if p.To[i].Nullable || !p.From.Columns[i].Nullable {
			continue
		}

		if hasNull, err := s.HasRowWith(ctx, staging, p.To[i].Quoted+" IS NULL"); err != nil {
			return err
		} else if hasNull {
			return refuseNull(p.From, i)
		}
	}

	return nil
}

// mayBeUnique reports whether a unique index has a column, or an expression that may use it.
func (t *Table) mayBeUnique(column string) bool {
	return slices.ContainsFunc(t.Indexes, func(i Index) bool {
		return i.IsUnique && (ContainsName(i.Columns, column) || ContainsName(i.Columns, ""))
	})
}

// Exactly returns an expression for a column's value that equals no other value.
func (s *Syntax) Exactly(value string, of *Column) string {
	if of.IsLenient {
		return "CAST(" + value + " AS BINARY)"
	}

	return value
}
