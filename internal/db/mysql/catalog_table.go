package mysql

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// Table has the columns and indexes of a table or a view.
type Table struct {
	Columns []Column
	// Indexes are in the order of their names, and include PrimaryKey.
	Indexes []Index
}

// Column is a column of a Table.
type Column struct {
	// Column is the result of DescribeColumn, with Nullable.
	message.Column
	// Charset and Collation are empty if the values aren't text.
	Charset, Collation string
	// MaxBytes is the greatest length of a string.
	MaxBytes int64
	// Default is as the server shows it. MariaDB quotes texts, and shows DEFAULT NULL as the word NULL.
	Default sql.NullString
	// IsKey means that it is in the primary key, or in the unique index that the server uses instead.
	IsKey                                    bool
	IsAutoIncrement, IsComputed, IsInvisible bool
}

// PrimaryKey is the name of each primary key.
const PrimaryKey = "PRIMARY"

// Index is an index of a Table.
type Index struct {
	// Type is BTREE, HASH, FULLTEXT and so on.
	Name, Type string
	IsUnique   bool
	Parts      []KeyPart
}

// KeyPart is a column of an index.
type KeyPart struct {
	// Column is an index into Table.Columns, or -1 for an expression.
	Column int
	// Prefix is the indexed length, or 0 for all.
	Prefix       int
	IsDescending bool
}

// Find returns the index of the column with a name, or -1.
func (t *Table) Find(name string) int {
	return slices.IndexFunc(t.Columns, func(column Column) bool { return column.Name == name })
}

// Table describes a table. It has no columns if it is missing or hidden.
func (c Catalog) Table(ctx context.Context, schema, name string) (*Table, error) {
	table := &Table{}
	return table, c.readTables(ctx, schema, name, func(string) *Table { return table })
}

// Columns is Table without the indexes, which takes one query.
func (c Catalog) Columns(ctx context.Context, schema, name string) (*Table, error) {
	table := &Table{}
	return table, c.readColumns(ctx, schema, name, func(string) *Table { return table })
}

// Tables describes the tables of a schema with two queries. find returns the empty Table to fill for a name, or nil.
func (c Catalog) Tables(ctx context.Context, schema string, find func(name string) *Table) error {
	return c.readTables(ctx, schema, "", find)
}

func (c Catalog) readTables(ctx context.Context, schema, name string, find func(string) *Table) error {
	if err := c.readColumns(ctx, schema, name, find); err != nil {
		return err
	}

	return c.readIndexes(ctx, schema, name, find)
}

func (c Catalog) readColumns(ctx context.Context, schema, name string, find func(string) *Table) error {
	var scanned Column
	var extra string
	rows := c.query(ctx, `SELECT table_name, column_name, column_type, is_nullable = 'YES', coalesce(character_set_name, ''), coalesce(collation_name, ''),
		coalesce(character_octet_length, 0), column_default, column_key = 'PRI', upper(coalesce(extra, ''))
		FROM information_schema.columns WHERE {match} ORDER BY ordinal_position`, schema, name)
	targets := []any{&name, &scanned.Name, &scanned.Native, &scanned.Nullable, &scanned.Charset, &scanned.Collation, &scanned.MaxBytes, &scanned.Default, &scanned.IsKey, &extra}
	has := func(word string) bool { return strings.Contains(extra, word) }

	return rows.Each(targets, func() {
		table := find(name)
		if table == nil {
			return
		}

		column := scanned
		column.Column = DescribeColumn(scanned.Name, scanned.Native)
		column.Nullable = scanned.Nullable
		column.IsAutoIncrement, column.IsInvisible = has("AUTO_INCREMENT"), has("INVISIBLE")
		column.IsComputed = has("VIRTUAL") || has("STORED") || has("PERSISTENT")
		table.Columns = append(table.Columns, column)
	})
}

func (c Catalog) readIndexes(ctx context.Context, schema, name string, find func(string) *Table) error {
	var column string
	var index Index
	var part KeyPart
	rows := c.query(ctx, `SELECT table_name, index_name, index_type, non_unique = 0, coalesce(column_name, ''), coalesce(collation, '') = 'D', coalesce(sub_part, 0)
		FROM information_schema.statistics WHERE {match} ORDER BY seq_in_index`, schema, name)

	return rows.Each([]any{&name, &index.Name, &index.Type, &index.IsUnique, &column, &part.IsDescending, &part.Prefix}, func() {
		table := find(name)
		if table == nil {
			return
		}

		at, found := slices.BinarySearchFunc(table.Indexes, index.Name, func(known Index, name string) int { return strings.Compare(known.Name, name) })
		if !found {
			table.Indexes = slices.Insert(table.Indexes, at, index)
		}

		part.Column = table.Find(column)
		table.Indexes[at].Parts = append(table.Indexes[at].Parts, part)
	})
}

// FindJSON gives message.TypeJSON to the JSON columns of MariaDB, which are longtext with a JSONCheck. It finds none in
// a view, or if the user has privileges only on columns.
func (c Catalog) FindJSON(ctx context.Context, schema, name string, table *Table) error {
	if !slices.ContainsFunc(table.Columns, func(column Column) bool { return column.Native == "longtext" }) {
		return nil
	}

	create, err := c.ShowCreate(ctx, schema, name)
	for i := range table.Columns {
		if column := &table.Columns[i]; column.Native == "longtext" && strings.Contains(create, JSONCheck(column.Name)) {
			column.Type = message.TypeJSON
		}
	}

	return err
}

// JSONCheck returns the end of the definition of a JSON column in MariaDB.
func JSONCheck(column string) string { return " CHECK (json_valid(" + QuoteName(column) + "))" }
