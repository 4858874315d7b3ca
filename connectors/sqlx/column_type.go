package sqlx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// columnType has what the encoders need to know about a column, or about a value of a statement.
type columnType struct {
	// oid is the type in PostgreSQL. For a domain it is the base type, whose input format is the same.
	oid uint32
	// column is nil if the type is unknown. Values are then written as the payload spells them.
	column *message.Column
	// field is empty for a value without a column.
	field convert.Field
	// inExpression means that the statement computes with the value. Its casts may round.
	inExpression bool
	// hasDecimalComma means that the server reads 10.50 as 1050. It is so for money, depending on lc_monetary.
	hasDecimalComma bool
}

func (t columnType) is(typ message.Type) bool { return t.column != nil && t.column.Type == typ }

// takesObject reports whether the column can hold a JSON object.
func (t columnType) takesObject() bool { return t.isJSON() || t.isText() }

// isText reports whether the column holds text as it is.
func (t columnType) isText() bool { return t.oid == pgtype.TextOID || t.is(message.TypeText) }

func (t columnType) isJSON() bool {
	return t.oid == pgtype.JSONOID || t.oid == pgtype.JSONBOID || t.is(message.TypeJSON)
}

func (t columnType) isBytes() bool { return t.oid == pgtype.ByteaOID || t.is(message.TypeBytes) }

// The types money and money[], which pgtype doesn't know.
const moneyOID, moneyArrayOID = 790, 791

// describeTypes looks up types of PostgreSQL.
func describeTypes(ctx context.Context, conn *pgx.Conn, types []postgres.ColumnType) ([]columnType, error) {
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

	out := make([]columnType, len(types))
	for i := range out {
		out[i] = columnType{oid: bases[i], column: &columns[i]}
		amount := &columns[i]
		if bases[i] == moneyArrayOID {
			amount = amount.Element
		} else if bases[i] != moneyOID {
			continue
		}

		amount.Type, amount.Size, amount.Scale = message.TypeDecimal, 19, moneyScale // money rounds like a decimal
		out[i].hasDecimalComma = moneyHasComma
	}

	return out, nil
}

// readParameterTypes describes the parameters of a PostgreSQL statement as parts of expressions.
func readParameterTypes(ctx context.Context, conn *pgx.Conn, oids []uint32) ([]columnType, error) {
	types, err := describeTypes(ctx, conn, lists.Map(oids, func(oid uint32) postgres.ColumnType { return postgres.ColumnType{OID: oid, Modifier: -1} }))
	for i := range types {
		types[i].inExpression = true
	}

	return types, err
}

// readValueTypes describes the values of a PostgreSQL statement. The server reports their types without
// sizes, such as numeric for numeric(12,2). So a value that goes straight to a column gets that column's type.
func readValueTypes(ctx context.Context, conn *pgx.Conn, stmt *statement, oids []uint32) ([]columnType, error) {
	types, err := readParameterTypes(ctx, conn, oids)
	if err != nil || stmt.table == "" {
		return types, err
	}

	columns, err := readColumns(ctx, conn, stmt.table)
	if err != nil {
		return nil, err
	}

	for i, use := range valueUses(stmt, columns, dialectPostgres) {
		if use.column == nil || use.column.typ.oid != types[i].oid {
			continue
		}

		// A cast such as ::date may round, but the column's size must not round further.
		if own, cast := use.column.typ.column, types[i].column; !use.hasCast || own.Size != cast.Size || own.Scale != cast.Scale {
			types[i] = use.column.typ
		}
	}

	return types, nil
}

// valueTypes returns the types of the values of a statement for MySQL or SQLite. The type is unknown for a
// value within an expression.
func valueTypes(s *statement, t *table, d dialect) []columnType {
	types := make([]columnType, s.valueCount())
	for i, use := range valueUses(s, t.insertColumns, d) {
		if use.column != nil {
			types[i] = use.column.typ
		}
	}

	return types
}
