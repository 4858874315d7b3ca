package mysql

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// WithPrefix returns the tables of all schemas whose names begin with a text. They have only Schema and Table.
func (c Catalog) WithPrefix(ctx context.Context, prefix string) (tables []Listed, err error) {
	var t Listed
	rows := sqlrows.Query(ctx, c.DB, "SELECT table_schema, table_name FROM information_schema.tables WHERE instr(table_name, ?) = 1", prefix)
	err = rows.Each([]any{&t.Schema, &t.Table}, func() { tables = append(tables, t) })

	return tables, err
}

// ReferencesUsing returns the foreign keys from and to some columns of a table. The schema must not be empty.
func (c Catalog) ReferencesUsing(ctx context.Context, schema, table string, isChosen func(column string) bool) (references []Reference, err error) {
	const query = `SELECT constraint_name, table_schema, table_name, referenced_table_schema, referenced_table_name, %scolumn_name
		FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL AND %[1]stable_schema = ? AND %[1]stable_name = ?`

	var r Reference
	var column string
	for _, side := range []string{"", "referenced_"} {
		err := sqlrows.Query(ctx, c.DB, fmt.Sprintf(query, side), schema, table).Each([]any{&r.Name, &r.Schema, &r.Table, &r.ParentSchema, &r.ParentTable, &column}, func() {
			if isChosen(column) && !slices.Contains(references, r) {
				references = append(references, r)
			}
		})
		if err != nil {
			return nil, err
		}
	}

	return references, nil
}
