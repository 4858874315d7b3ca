package mysql

import (
	"context"
	"strings"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// Catalog describes tables through a pool, a connection or a transaction that its caller lends. It shows only what
// the user may see. In its methods, an empty schema is that of the session.
type Catalog struct{ DB sqlrows.Querier }

// query puts a condition for a table in the place of {match}. An empty table stands for all of the schema.
func (c Catalog) query(ctx context.Context, query, schema, table string) sqlrows.Result {
	match, args := "table_schema = DATABASE()", []any(nil)
	if schema != "" {
		match, args = "table_schema = ?", append(args, schema)
	}

	if table != "" {
		match, args = match+" AND table_name = ?", append(args, table)
	}

	return sqlrows.Query(ctx, c.DB, strings.Replace(query, "{match}", match, 1), args...)
}

// Values of Listed.Kind.
const (
	KindTable     = "BASE TABLE"
	KindView      = "VIEW"
	KindVersioned = "SYSTEM VERSIONED" // MariaDB
)

// Listed is a table or a view.
type Listed struct {
	Schema, Table, Kind string
	// Engine is empty for a view.
	Engine string
	// LacksTransactions is set for an engine such as MyISAM, and never for a view.
	LacksTransactions bool
	IsPartitioned     bool
}

// List returns the table or view with a name, or all of the schema if the name is empty.
func (c Catalog) List(ctx context.Context, schema, table string) (tables []Listed, err error) {
	var t Listed
	rows := c.query(ctx, `SELECT table_schema, table_name, table_type, coalesce(engine, ''),
		coalesce(engine NOT IN (SELECT e.engine FROM information_schema.engines e WHERE e.transactions = 'YES'), 0),
		coalesce(create_options LIKE '%partitioned%', 0)
		FROM information_schema.tables WHERE {match}`, schema, table)
	err = rows.Each([]any{&t.Schema, &t.Table, &t.Kind, &t.Engine, &t.LacksTransactions, &t.IsPartitioned}, func() { tables = append(tables, t) })

	return tables, err
}

// Find is List for one name. Kind is empty if nothing has that name.
func (c Catalog) Find(ctx context.Context, schema, table string) (Listed, error) {
	tables, err := c.List(ctx, schema, table)
	if len(tables) == 0 {
		return Listed{}, err
	}

	return tables[0], err
}

// Schemas returns the names of all databases.
func (c Catalog) Schemas(ctx context.Context) ([]string, error) {
	return scanNames(sqlrows.Query(ctx, c.DB, "SELECT schema_name FROM information_schema.schemata"))
}

// Triggers returns the names of the triggers of a table.
func (c Catalog) Triggers(ctx context.Context, schema, table string) ([]string, error) {
	return scanNames(sqlrows.Query(ctx, c.DB, `SELECT trigger_name FROM information_schema.triggers
		WHERE event_object_schema = coalesce(nullif(?, ''), DATABASE()) AND event_object_table = ?`, schema, table))
}

func scanNames(rows sqlrows.Result) (names []string, err error) {
	var name string
	err = rows.Each([]any{&name}, func() { names = append(names, name) })
	return names, err
}

// Reference is a foreign key.
type Reference struct{ Name, Schema, Table, ParentSchema, ParentTable string }

// References returns the foreign keys from and to the tables with a name, in all schemas.
func (c Catalog) References(ctx context.Context, table string) (references []Reference, err error) {
	var r Reference
	rows := sqlrows.Query(ctx, c.DB, `SELECT constraint_name, constraint_schema, table_name, unique_constraint_schema, referenced_table_name
		FROM information_schema.referential_constraints WHERE table_name = ? OR referenced_table_name = ?`, table, table)
	err = rows.Each([]any{&r.Name, &r.Schema, &r.Table, &r.ParentSchema, &r.ParentTable}, func() { references = append(references, r) })

	return references, err
}

// EstimateRows returns what the statistics say, which may be a day old. That is 0 for a view or a missing table.
func (c Catalog) EstimateRows(ctx context.Context, schema, table string) (rows int64, err error) {
	err = c.query(ctx, estimatesSQL, schema, table).Each([]any{new(string), &rows}, func() {})
	return rows, err
}

// EstimateAllRows is EstimateRows for each table of a schema.
func (c Catalog) EstimateAllRows(ctx context.Context, schema string) (map[string]int64, error) {
	var table string
	var rows int64
	estimates := map[string]int64{}
	return estimates, c.query(ctx, estimatesSQL, schema, "").Each([]any{&table, &rows}, func() { estimates[table] = rows })
}

const estimatesSQL = "SELECT table_name, coalesce(table_rows, 0) FROM information_schema.tables WHERE {match}"

// CodeTableDenied means that the user lacks a privilege for a table.
const CodeTableDenied = 1142

// ShowCreate returns the statement that creates a table. It is "" for a view, and for a table that is missing or hidden.
func (c Catalog) ShowCreate(ctx context.Context, schema, table string) (create string, err error) {
	const codeNoSuchDatabase = 1049
	rows, err := c.DB.QueryContext(ctx, "SHOW CREATE TABLE "+QuoteTable(schema, table))
	if code := Code(err); code == CodeTableDenied || code == CodeNoSuchTable || code == codeNoSuchDatabase {
		return "", nil
	} else if err != nil {
		return "", err
	}

	defer rows.Close()

	if columns, _ := rows.Columns(); len(columns) == 2 && rows.Next() { // a view has more
		if err := rows.Scan(new(string), &create); err != nil {
			return "", err
		}
	}

	return create, rows.Err()
}
