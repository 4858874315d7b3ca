package sqlx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// tableName is the name of a table in the spelling of the database.
type tableName struct {
	schema string // "": use the search path
	table  string
}

// parseTableName reads t, s.t, "t.1" and "s"."t.1".
func parseTableName(s string) (tableName, error) {
	var parts []string
	for rest := s; ; {
		var part string
		if strings.HasPrefix(rest, `"`) {
			n := quoteLen(rest, 0, false)
			if n < 2 || rest[n-1] != '"' {
				return tableName{}, fmt.Errorf("%s: a quote is never closed", s)
			}

			part, rest = strings.ReplaceAll(rest[1:n-1], `""`, `"`), rest[n:]
		} else {
			n := strings.IndexByte(rest+".", '.')
			part, rest = rest[:n], rest[n:]
		}

		if part == "" || strings.IndexByte(part, 0) >= 0 {
			return tableName{}, fmt.Errorf("%q is not a valid table name", s)
		}

		parts = append(parts, part)
		if rest == "" {
			break
		}

		if rest[0] != '.' || len(parts) == 2 {
			return tableName{}, fmt.Errorf("%s: want table or schema.table", s)
		}

		rest = rest[1:]
	}

	if len(parts) == 1 {
		return tableName{table: parts[0]}, nil
	}

	return tableName{schema: parts[0], table: parts[1]}, nil
}

// tableColumn is a column of a table.
type tableColumn struct {
	name string
	typ  columnType
	// noDefault means that the column has neither a default nor a sequence. If it is
	// omitted, it gets NULL.
	noDefault bool
	// isIdentity means GENERATED ALWAYS AS IDENTITY: an INSERT may override the value, but no UPDATE can set it.
	isIdentity bool
	isComputed bool
	// isInvisible means that an INSERT of MySQL without a list of columns has no value for it.
	isInvisible bool
}

// table describes a table in the database.
type table struct {
	name    string // quoted, with its schema
	oid     uint32
	columns []tableColumn
	shape   shape
	source  tableName // of MySQL and SQLite
	// insertColumns are those that an INSERT of MySQL or SQLite may list. In MySQL, a computed one takes DEFAULT.
	insertColumns []tableColumn
}

func (t *table) hasColumn(column string) bool {
	return slices.ContainsFunc(t.columns, func(c tableColumn) bool { return c.name == column })
}

// describeFields tells the types of MySQL or SQLite the names of their columns, and which are in a key.
func (t *table) describeFields(keys []uniqueKey) {
	for _, columns := range [][]tableColumn{t.columns, t.insertColumns} {
		for i := range columns {
			field := &columns[i].typ.field
			field.Name = columns[i].name
			field.IsKey = slices.ContainsFunc(keys, func(key uniqueKey) bool { return slices.Contains(key.covered, field.Name) })
		}
	}
}

// readTable reads the description of a table, without columns that the server computes.
func readTable(ctx context.Context, conn *pgx.Conn, name tableName) (*table, error) {
	var t table
	var schema, relation string
	err := conn.QueryRow(ctx, `SELECT c.oid, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid = to_regclass($1)`, dialectPostgres.quoteTable(name)).Scan(&t.oid, &schema, &relation)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, missingTable(name)
	}

	if err != nil {
		return nil, err
	}

	t.name = postgres.Quote(schema, relation)
	// Use the name with its schema, as the rows do. Without it, the name could mean a
	// temporary table of the session.
	if t.shape, err = readShape(ctx, conn, t.name); err != nil {
		return nil, err
	}

	t.columns, err = readColumns(ctx, conn, t.name)
	t.columns = slices.DeleteFunc(t.columns, func(column tableColumn) bool { return column.isComputed })
	return &t, err
}

// readColumns reads all columns of a table, whose name is SQL.
func readColumns(ctx context.Context, conn *pgx.Conn, table string) ([]tableColumn, error) {
	rows, err := conn.Query(ctx, `SELECT attname, atttypid, atttypmod, NOT atthasdef AND attidentity = '', attidentity = 'a', attgenerated <> '',
			EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND (indisunique OR indisexclusion)
				AND (attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) OR indexprs::text LIKE '%:varattno ' || attnum || ' %'))
		FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum`, table)
	if err != nil {
		return nil, err
	}

	var declared []postgres.ColumnType
	columns, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (column tableColumn, err error) {
		var typ postgres.ColumnType
		err = row.Scan(&typ.Name, &typ.OID, &typ.Modifier, &column.noDefault, &column.isIdentity, &column.isComputed, &column.typ.field.IsKey)
		column.name, declared = typ.Name, append(declared, typ)
		return column, err
	})
	if err != nil {
		return nil, err
	}

	types, err := describeTypes(ctx, conn, declared)
	for i, typ := range types {
		typ.field.Name, typ.field.IsKey = columns[i].name, columns[i].typ.field.IsKey
		columns[i].typ = typ
	}

	return columns, err
}

// copyObstacle says why COPY can't write to a table, or returns "".
func copyObstacle(ctx context.Context, conn *pgx.Conn, table string) (why string, err error) {
	const insteadOfInsert = "68" // in tgtype
	err = conn.QueryRow(ctx, `SELECT CASE
		WHEN relkind = 'v' AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & `+insteadOfInsert+` = `+insteadOfInsert+`) THEN 'is a view'
		WHEN relkind NOT IN ('r', 'p', 'f', 'v') THEN 'is not a table'
		WHEN row_security_active(c.oid) THEN 'has row-level security for this role'
		ELSE '' END FROM pg_class c WHERE oid = to_regclass($1)`, table).Scan(&why)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil // reading its columns returns the error
	}

	return why, err
}

// isUnique reports whether there is a unique index on exactly these columns, as ON CONFLICT
// requires.
func (t *table) isUnique(ctx context.Context, conn *pgx.Conn, key []string) (unique bool, err error) {
	sorted := slices.Sorted(slices.Values(key))
	err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = $1 AND i.indisunique AND i.indimmediate
		AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
		AND $2::text[] = (SELECT array_agg(a.attname::text ORDER BY a.attname) FROM pg_attribute a
			WHERE a.attrelid = $1 AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])))`, t.oid, sorted).Scan(&unique)
	return unique, err
}

func quoteLen(s string, prefix int, backslashes bool) int {
	quote := s[prefix]
	for i := prefix + 1; i < len(s); i++ {
		switch {
		case backslashes && s[i] == '\\', s[i] == quote && i+1 < len(s) && s[i+1] == quote:
			i++
		case s[i] == quote:
			return i + 1
		}
	}

	return len(s)
}
