package sqlx

import (
	"context"
	"database/sql"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// catalogReader reads the tables of MySQL or SQLite.
type catalogReader interface {
	// readTable reads the columns of a table. Their digest reveals a later change.
	readTable(ctx context.Context, conn *sql.Conn, name tableName) (*table, error)
	// columnsSQL selects the name, type, default and properties of the columns of a table.
	// Its parameters are the schema, which may be "", and the table.
	columnsSQL() string
	// newColumn returns false for a column that no INSERT may list.
	newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool)
	// checkTable returns an error if rows of the table can't be rolled back.
	checkTable(ctx context.Context, conn *sql.Conn, name tableName) error
	// completeTypes adds to the types of a table what columnsSQL doesn't tell.
	completeTypes(ctx context.Context, conn *sql.Conn, t *table) error
	uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error)
}

// uniqueKey is a unique index.
type uniqueKey struct {
	name    string
	columns []string
	// covered also names the columns of which MySQL indexes only the beginning.
	covered []string
	// generated means that a column of the key is auto-incremented.
	generated bool
}

func scanTable(ctx context.Context, conn *sql.Conn, r catalogReader, d dialect, name tableName) (*table, error) {
	t := &table{name: d.quoteTable(name)}
	digest := fnv.New64a()
	var column, typ, properties string
	var standard sql.NullString
	rows := sqlrows.Query(ctx, conn, r.columnsSQL(), name.schema, name.table)
	err := rows.Each([]any{&column, &typ, &standard, &properties}, func() {
		fmt.Fprintf(digest, "%q %q %q %q\n", column, typ, standard.String, properties)
		if c, ok := r.newColumn(column, typ, strings.ToLower(properties), standard.Valid && standard.String != "NULL"); ok {
			t.insertColumns = append(t.insertColumns, c)
		}
	})
	if err != nil {
		return nil, err
	}

	t.columns = slices.DeleteFunc(slices.Clone(t.insertColumns), func(c tableColumn) bool { return c.isComputed })
	if len(t.columns) == 0 {
		return nil, missingTable(name)
	}

	t.source, t.shape = name, shape{table: t.name, digest: int64(digest.Sum64())}
	return t, nil
}

// scanKeys reads the columns of unique indexes, sorted by index. A column is "" if the index
// has only a part of it.
func scanKeys(rows sqlrows.Result) (keys []uniqueKey, err error) {
	var index, column string
	var partial, generated bool
	err = rows.Each([]any{&index, &column, &partial, &generated}, func() {
		if len(keys) == 0 || keys[len(keys)-1].name != index {
			keys = append(keys, uniqueKey{name: index})
		}

		key := &keys[len(keys)-1]
		key.covered = append(key.covered, column)
		if partial {
			column = ""
		}

		key.columns, key.generated = append(key.columns, column), key.generated || generated
	})

	return keys, err
}
