package pgtarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// usualType is typeOf, unless the whole schema of MySQL moves. Then it is the type that applications expect, which may not
// hold all values. The user can give such a column its exact type, and the sync keeps that.
func (s *session) usualType(from *db.Table, column int) string {
	switch is := &from.Columns[column].Column; {
	case from.System != message.SystemMySQL || !s.Choices.IsFull():
	case strings.HasPrefix(is.Native, "tinyint(1)"), is.Native == "bit(1)":
		return "boolean"
	case is.Type == message.TypeInt && is.Size == 64: // not only ids, since many columns refer to one without a foreign key
		return "bigint"
	case is.Type == message.TypeTime:
		return postgres.TypeOf(message.SystemPostgres, message.Column{Type: is.Type, Scale: is.Scale})
	}

	return typeOf(from, column)
}

func (s *session) isNarrowed(from *db.Table, column int) bool {
	return s.usualType(from, column) != typeOf(from, column)
}

// findWidened returns the columns to which the user has given their exact type in an earlier staging table.
func (s *session) findWidened(ctx context.Context, table db.Staged) ([]int, error) {
	narrowed := slices.DeleteFunc(postgres.AllColumns(table.From), func(i int) bool { return !s.isNarrowed(table.From, i) })
	if len(narrowed) == 0 {
		return nil, nil
	}

	earlier, err := s.Describe(ctx, table.Staging)
	if earlier == nil {
		return nil, err
	}

	return slices.DeleteFunc(narrowed, func(i int) bool {
		at := earlier.Find(table.From.Columns[i].Name)
		return at < 0 || shortType(&earlier.Columns[at].Column) != typeOf(table.From, i)
	}), nil
}

// fit converts a value. If only its usualType refuses it, the error has the statement that widens the column.
func (s *session) fit(f *field, value []byte) (colconv.Value, error) {
	fitted, err := s.converter.ValueFor(f.from, f.column, value, f.to)
	if err == nil && fitted.Type == message.TypeTime && f.from.System == message.SystemMySQL && s.Choices.IsFull() && !isTimeOfDay(fitted.Text) {
		err = db.WrapUnfit(f.from, f.column, colconv.Unfit(fitted, f.to))
	}

	if err == nil || !s.isNarrowed(f.from, f.column) || shortType(f.to) != s.usualType(f.from, f.column) {
		return fitted, err
	}

	// The rollback may take a new column with it.
	exact := typeOf(f.from, f.column)
	add := "ALTER TABLE " + s.quoted(f.table) + " ADD COLUMN IF NOT EXISTS " + f.quoted + " " + exact
	return fitted, fault.Permanent(fmt.Errorf("target: %w", err), "run this in the target, and start the sync again: "+add+"; "+s.widenSQL(f.table, f.to, exact)+";")
}

func isTimeOfDay(clock []byte) bool {
	return len(clock) > 2 && clock[2] == ':' && string(clock[:2]) < "24"
}

// widenSQL gives a column from MySQL a type that holds all of its values.
func (s *session) widenSQL(table db.Name, column *message.Column, wider string) string {
	name := postgres.Quote(column.Name)
	sql := "ALTER TABLE " + s.quoted(table) + " ALTER COLUMN " + name + " TYPE " + wider
	switch column.Type {
	case message.TypeBool:
		return sql + " USING " + name + "::integer::" + wider
	case message.TypeBits: // they are a number, so the zeros go to the left
		return sql + " USING " + name + "::bigint::" + wider
	}

	return sql
}
