package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// ReadPostgresTable reads the description of a table, without columns that the server computes.
func ReadPostgresTable(ctx context.Context, conn *pgx.Conn, name dialect.TableName) (*Table, error) {
	var t Table
	var schema, relation string
	err := conn.QueryRow(ctx, `SELECT c.oid, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid = to_regclass($1)`, dialect.Postgres.QuoteTable(name)).Scan(&t.oid, &schema, &relation)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, dialect.MissingTable(name)
	}

	if err != nil {
		return nil, err
	}

	t.Name = postgres.Quote(schema, relation)
	// Use the name with its schema, as the rows do. Without it, the name could mean a
	// temporary table of the session.
	if t.Shape, err = ReadShape(ctx, conn, t.Name); err != nil {
		return nil, err
	}

	t.Columns, err = readColumns(ctx, conn, t.Name)
	t.Columns = slices.DeleteFunc(t.Columns, func(column Column) bool { return column.isComputed })
	return &t, err
}

// readColumns reads all columns of a table, whose name is SQL.
func readColumns(ctx context.Context, conn *pgx.Conn, table string) ([]Column, error) {
	rows, err := conn.Query(ctx, `SELECT attname, atttypid, atttypmod, NOT atthasdef AND attidentity = '', attidentity = 'a', attgenerated <> '',
			EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND (indisunique OR indisexclusion)
				AND (attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) OR indexprs::text LIKE '%:varattno ' || attnum || ' %'))
		FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum`, table)
	if err != nil {
		return nil, err
	}

	var declared []postgres.ColumnType
	columns, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (column Column, err error) {
		var typ postgres.ColumnType
		err = row.Scan(&typ.Name, &typ.OID, &typ.Modifier, &column.NoDefault, &column.IsIdentity, &column.isComputed, &column.Type.Field.IsKey)
		column.Name, declared = typ.Name, append(declared, typ)
		return column, err
	})
	if err != nil {
		return nil, err
	}

	types, err := describeTypes(ctx, conn, declared)
	for i, typ := range types {
		typ.Field.Name, typ.Field.IsKey = columns[i].Name, columns[i].Type.Field.IsKey
		columns[i].Type = typ
	}

	return columns, err
}

// CopyObstacle says why COPY can't write to a table, or returns "".
func CopyObstacle(ctx context.Context, conn *pgx.Conn, table string) (why string, err error) {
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

// IsUnique reports whether there is a unique index on exactly these columns, as ON CONFLICT
// requires.
func (t *Table) IsUnique(ctx context.Context, conn *pgx.Conn, key []string) (unique bool, err error) {
	sorted := slices.Sorted(slices.Values(key))
	err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = $1 AND i.indisunique AND i.indimmediate
		AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
		AND $2::text[] = (SELECT array_agg(a.attname::text ORDER BY a.attname) FROM pg_attribute a
			WHERE a.attrelid = $1 AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])))`, t.oid, sorted).Scan(&unique)
	return unique, err
}

// The types money and money[], which pgtype doesn't know.
const moneyOID, moneyArrayOID = 790, 791

// describeTypes looks up types of PostgreSQL.
func describeTypes(ctx context.Context, conn *pgx.Conn, types []postgres.ColumnType) ([]ColumnType, error) {
	columns, err := postgres.DescribeColumns(ctx, conn, types)
	if err != nil {
		return nil, err
	}

	var bases []uint32
	var moneyScale int
	var moneyHasComma bool
	err = conn.QueryRow(ctx, `WITH RECURSIVE step(n, oid) AS (
			SELECT n, oid FROM unnest($1::oid[]) WITH ORDINALITY u(oid, n)
			UNION ALL SELECT n, t.typbasetype FROM step JOIN pg_type t ON t.oid = step.oid WHERE t.typtype = 'd')
		SELECT array_agg(step.oid ORDER BY n), scale(0::money::numeric), 0.5::money::text LIKE '%0,5%'
		FROM step LEFT JOIN pg_type t ON t.oid = step.oid WHERE t.typtype IS DISTINCT FROM 'd'`,
		lists.Map(types, func(typ postgres.ColumnType) uint32 { return typ.OID })).Scan(&bases, &moneyScale, &moneyHasComma)
	if err != nil {
		return nil, err
	}

	out := make([]ColumnType, len(types))
	for i := range out {
		out[i] = ColumnType{OID: bases[i], Column: &columns[i]}
		amount := &columns[i]
		if bases[i] == moneyArrayOID {
			amount = amount.Element
		} else if bases[i] != moneyOID {
			continue
		}

		amount.Type, amount.Size, amount.Scale = message.TypeDecimal, 19, moneyScale // money rounds like a decimal
		out[i].HasDecimalComma = moneyHasComma
	}

	return out, nil
}

// ReadParameterTypes describes the parameters of a PostgreSQL statement as parts of expressions.
func ReadParameterTypes(ctx context.Context, conn *pgx.Conn, oids []uint32) ([]ColumnType, error) {
	types, err := describeTypes(ctx, conn, lists.Map(oids, func(oid uint32) postgres.ColumnType { return postgres.ColumnType{OID: oid, Modifier: -1} }))
	for i := range types {
		types[i].InExpression = true
	}

	return types, err
}

// ReadValueTypes describes the values of a PostgreSQL statement. The server reports their types without
// sizes, such as numeric for numeric(12,2). So a value that goes straight to a column gets that column's type.
func ReadValueTypes(ctx context.Context, conn *pgx.Conn, stmt *syntax.Statement, oids []uint32) ([]ColumnType, error) {
	types, err := ReadParameterTypes(ctx, conn, oids)
	if err != nil || stmt.Table == "" {
		return types, err
	}

	columns, err := readColumns(ctx, conn, stmt.Table)
	if err != nil {
		return nil, err
	}

	for i, use := range valueUses(stmt, columns, dialect.Postgres) {
		if use.column == nil || use.column.Type.OID != types[i].OID {
			continue
		}

		// A cast such as ::date may round, but the column's size must not round further.
		if own, cast := use.column.Type.Column, types[i].Column; !use.hasCast || own.Size != cast.Size || own.Scale != cast.Scale {
			types[i] = use.column.Type
		}
	}

	return types, nil
}
