package tableinfo

import (
	"context"
	"database/sql"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

// Reader reads the tables of MySQL or SQLite. The error for a missing one is dialect.ErrNoTable.
type Reader interface {
	// ReadTable describes a table to write to. It refuses one whose rows can't be rolled back.
	ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error)
	// ReadColumns takes one query. That is enough for the names of the columns, and for the Shape.
	ReadColumns(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error)
}

// newLiteralTable takes the columns that an INSERT may list.
func newLiteralTable(d dialect.Dialect, name dialect.TableName, columns []Column, keys []UniqueKey, digest uint64) (*Table, error) {
	for i := range columns {
		field := &columns[i].Type.Field
		field.Name = columns[i].Name
		field.IsKey = slices.ContainsFunc(keys, func(key UniqueKey) bool { return slices.Contains(key.Covered, field.Name) })
	}

	t := &Table{Name: d.QuoteTable(name), Source: name, Keys: keys, Columns: columns, insertColumns: columns}
	t.Shape = Shape{Table: t.Name, Digest: int64(digest)}
	t.LeaveToServer(func(c Column) bool { return c.isComputed })
	if len(t.Columns) == 0 {
		return nil, dialect.MissingTable(name)
	}

	return t, nil
}

func isNoDefault(expression sql.NullString) bool {
	return !expression.Valid || expression.String == "NULL"
}
