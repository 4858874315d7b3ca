package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/message"
)

// Table is what the catalog says about a table or a view.
type Table struct {
	Columns []Column
	// Key has the columns of the primary key, in its order.
	Key []string
	// Indexes are sorted by name. They include the primary key, which has no name if it is the rowid.
	Indexes []Index
}

// Column is a column of a Table. Its Nullable and Spelling are not set.
type Column struct {
	message.Column
	// Default is an expression.
	Default sql.NullString
	// IsRequired means NOT NULL.
	IsRequired bool
	// IsComputed is also set for the hidden columns of a virtual table.
	IsComputed bool
}

// Index is an index of a Table.
type Index struct {
	Name                string
	IsPrimary, IsUnique bool
	// IsPartial means that it has a WHERE.
	IsPartial bool
	// Columns has "" for an expression. Collated has those with another collation than BINARY.
	Columns, Collated []string
}

// ReadTable returns nil if there is no such table or view. The schema may be "".
func ReadTable(ctx context.Context, conn sqlrows.Querier, schema, name string) (*Table, error) {
	table, err := ReadColumns(ctx, conn, schema, name)
	if table == nil {
		return nil, err
	}

	if table.Indexes, err = readIndexes(ctx, conn, cmp.Or(schema, "main"), name); err != nil {
		return nil, err
	}

	if len(table.Key) > 0 && !slices.ContainsFunc(table.Indexes, func(index Index) bool { return index.IsPrimary }) {
		table.Indexes = slices.Insert(table.Indexes, 0, Index{IsPrimary: true, IsUnique: true, Columns: table.Key})
	}

	return table, nil
}

// ReadColumns is ReadTable without the indexes, which takes one query.
func ReadColumns(ctx context.Context, conn sqlrows.Querier, schema, name string) (*Table, error) {
	schema = cmp.Or(schema, "main")
	table, key := &Table{}, map[int]string{}

	var column Column
	var keyPosition int
	err := sqlrows.Query(ctx, conn, `SELECT name, type, dflt_value, "notnull", hidden != 0, pk FROM pragma_table_xinfo(?1, ?2) ORDER BY cid`, name, schema).
		Each([]any{&column.Name, &column.Native, &column.Default, &column.IsRequired, &column.IsComputed, &keyPosition}, func() {
			column.Column = DescribeColumn(column.Name, column.Native)
			if table.Columns = append(table.Columns, column); keyPosition > 0 {
				key[keyPosition-1] = column.Name
			}
		})
	if err != nil || len(table.Columns) == 0 {
		return nil, err
	}

	for position := range len(key) {
		table.Key = append(table.Key, key[position])
	}

	return table, nil
}

func readIndexes(ctx context.Context, conn sqlrows.Querier, schema, table string) (indexes []Index, err error) {
	var index Index
	var column, collation string
	err = sqlrows.Query(ctx, conn, `SELECT l.name, l.origin = 'pk', l."unique", l.partial, coalesce(c.name, ''), c.coll
		FROM pragma_index_list(?1, ?2) l, pragma_index_xinfo(l.name, ?2) c WHERE c.key ORDER BY l.name, c.seqno`, table, schema).
		Each([]any{&index.Name, &index.IsPrimary, &index.IsUnique, &index.IsPartial, &column, &collation}, func() {
			if len(indexes) == 0 || indexes[len(indexes)-1].Name != index.Name {
				indexes = append(indexes, index)
			}

			last := &indexes[len(indexes)-1]
			if last.Columns = append(last.Columns, column); column != "" && !strings.EqualFold(collation, "binary") {
				last.Collated = append(last.Collated, column)
			}
		})

	return indexes, err
}

// Object is a table, a view, an index or a trigger.
type Object struct {
	// Kind is one of these four words.
	Kind, Name string
	// SQL is the statement that has created it.
	SQL string
}

// ReadDefinition returns a table or a view, and the indexes and triggers that were created for it. The Kind of
// a missing table is "". The schema may be "".
func ReadDefinition(ctx context.Context, conn sqlrows.Querier, schema, name string) (table Object, dependents []Object, err error) {
	var object Object
	err = sqlrows.Query(ctx, conn, "SELECT type, name, sql FROM "+sqltext.SQLite.QuoteTable(schema, "sqlite_schema")+" WHERE tbl_name = ? COLLATE NOCASE AND sql IS NOT NULL", name).
		Each([]any{&object.Kind, &object.Name, &object.SQL}, func() {
			if object.Kind == "table" || object.Kind == "view" {
				table = object
			} else {
				dependents = append(dependents, object)
			}
		})

	return table, dependents, err
}

// ReadChildren returns the tables that have a foreign key to a table.
func ReadChildren(ctx context.Context, conn sqlrows.Querier, parent string) (children []string, err error) {
	var child string
	err = sqlrows.Query(ctx, conn, `SELECT DISTINCT t.name FROM sqlite_schema t, pragma_foreign_key_list(t.name) k WHERE t.type = 'table' AND k."table" = ? COLLATE NOCASE`, parent).
		Each([]any{&child}, func() { children = append(children, child) })
	return children, err
}

// IsNameTaken reports whether an Object has a name.
func IsNameTaken(ctx context.Context, conn sqlrows.Querier, name string) (isTaken bool, err error) {
	err = sqlrows.Query(ctx, conn, "SELECT 1 FROM sqlite_schema WHERE name = ? COLLATE NOCASE", name).Each([]any{&isTaken}, func() {})
	return isTaken, err
}
