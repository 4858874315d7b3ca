package catalog

import (
	"context"
	"database/sql"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// Reader reads the tables of MySQL or SQLite.
type Reader interface {
	// ReadTable reads the columns of a table. Their digest reveals a later change.
	ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error)
	// columnsSQL selects the name, type, default and properties of the columns of a table.
	// Its parameters are the schema, which may be "", and the table.
	columnsSQL() string
	// NewColumn returns false for a column that no INSERT may list.
	NewColumn(name, typ, properties string, hasDefault bool) (Column, bool)
	// CheckTable returns an error if rows of the table can't be rolled back.
	CheckTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) error
	// CompleteTypes adds to the types of a table what columnsSQL doesn't tell.
	CompleteTypes(ctx context.Context, conn *sql.Conn, t *Table) error
	UniqueKeys(ctx context.Context, conn *sql.Conn, name dialect.TableName) ([]UniqueKey, error)
}

func scanTable(ctx context.Context, conn *sql.Conn, r Reader, d dialect.Dialect, name dialect.TableName) (*Table, error) {
	t := &Table{Name: d.QuoteTable(name)}
	digest := fnv.New64a()
	var column, typ, properties string
	var standard sql.NullString
	rows := sqlrows.Query(ctx, conn, r.columnsSQL(), name.Schema, name.Table)
	err := rows.Each([]any{&column, &typ, &standard, &properties}, func() {
		fmt.Fprintf(digest, "%q %q %q %q\n", column, typ, standard.String, properties)
		if c, ok := r.NewColumn(column, typ, strings.ToLower(properties), standard.Valid && standard.String != "NULL"); ok {
			t.insertColumns = append(t.insertColumns, c)
		}
	})
	if err != nil {
		return nil, err
	}

	t.Columns = slices.DeleteFunc(slices.Clone(t.insertColumns), func(c Column) bool { return c.isComputed })
	if len(t.Columns) == 0 {
		return nil, dialect.MissingTable(name)
	}

	t.Source, t.Shape = name, Shape{Table: t.Name, Digest: int64(digest.Sum64())}
	return t, nil
}

// scanKeys reads the columns of unique indexes, sorted by index. A column is "" if the index
// has only a part of it.
func scanKeys(rows sqlrows.Result) (keys []UniqueKey, err error) {
	var index, column string
	var partial, generated bool
	err = rows.Each([]any{&index, &column, &partial, &generated}, func() {
		if len(keys) == 0 || keys[len(keys)-1].name != index {
			keys = append(keys, UniqueKey{name: index})
		}

		key := &keys[len(keys)-1]
		key.Covered = append(key.Covered, column)
		if partial {
			column = ""
		}

		key.Columns, key.Generated = append(key.Columns, column), key.Generated || generated
	})

	return keys, err
}
