package tableinfo

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// ReadPostgresTable reads the description of a table, without columns that the server computes.
func ReadPostgresTable(ctx context.Context, conn *pgx.Conn, name dialect.TableName) (*Table, error) {
	shape, err := ReadShape(ctx, conn, dialect.Postgres.QuoteTable(name))
	if err != nil {
		return nil, err
	}

	relation, err := postgres.FindRelation(ctx, conn, shape.Table)
	if err != nil {
		return nil, err
	}

	if relation == nil {
		return nil, dialect.MissingTable(name)
	}

	if shape.Digest == 0 && len(relation.Attributes) > 0 { // another partition has created it in between
		return ReadPostgresTable(ctx, conn, name)
	}

	// Use the name with its schema, as the rows do. Without it, the name could mean a
	// temporary table of the session.
	shape.Table = postgres.QuoteName(relation.FullName())
	t := &Table{Name: shape.Table, Shape: shape}
	for _, index := range relation.Indexes {
		if index.IsUnique && !index.IsLate && index.Columns != nil { // as ON CONFLICT requires
			t.Keys = append(t.Keys, UniqueKey{Columns: index.Columns, Covered: index.Columns})
		}
	}

	t.Columns, err = columnsOf(ctx, conn, relation)
	t.LeaveToServer(func(column Column) bool { return column.isComputed })
	return t, err
}

func columnsOf(ctx context.Context, conn *pgx.Conn, relation *postgres.Relation) ([]Column, error) {
	columns := make([]Column, len(relation.Attributes))
	for i, attribute := range relation.Attributes {
		typ, err := typeOf(ctx, conn, relation.Types[postgres.TypeKey{OID: attribute.Type, Modifier: attribute.Modifier}])
		if err != nil {
			return nil, err
		}

		typ.Column.Name, typ.Field.Name, typ.Field.IsKey = attribute.Name, attribute.Name, attribute.IsInKey
		columns[i] = Column{Name: attribute.Name, Type: typ, NoDefault: !attribute.HasDefault, IsRequired: attribute.NotNull, IsIdentity: attribute.IsFixed, isComputed: attribute.Generated}
	}

	return columns, nil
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

// The types money and money[], which pgtype doesn't know.
const moneyOID, moneyArrayOID = 790, 791

// typeOf needs the connection for money, whose format is a setting of the session.
func typeOf(ctx context.Context, conn *pgx.Conn, facts postgres.TypeFacts) (ColumnType, error) {
	typ := ColumnType{OID: facts.Base, Column: new(facts.Column())}
	amount := typ.Column
	if typ.OID == moneyArrayOID {
		amount = amount.Element
	} else if typ.OID != moneyOID {
		return typ, nil
	}

	amount.Type, amount.Size = message.TypeDecimal, 19 // money rounds like a decimal
	err := conn.QueryRow(ctx, "SELECT scale(0::money::numeric), 0.5::money::text LIKE '%0,5%'").Scan(&amount.Scale, &typ.HasDecimalComma)
	return typ, err
}

// ReadParameterTypes describes the parameters of a PostgreSQL statement as parts of expressions.
func ReadParameterTypes(ctx context.Context, conn *pgx.Conn, oids []uint32) (_ []ColumnType, err error) {
	facts := map[postgres.TypeKey]postgres.TypeFacts{}
	for _, oid := range oids {
		facts[postgres.TypeKey{OID: oid, Modifier: -1}] = postgres.TypeFacts{}
	}

	if err := postgres.DescribeTypes(ctx, conn, facts); err != nil {
		return nil, err
	}

	types := make([]ColumnType, len(oids))
	for i, oid := range oids {
		if types[i], err = typeOf(ctx, conn, facts[postgres.TypeKey{OID: oid, Modifier: -1}]); err != nil {
			return nil, err
		}

		types[i].InExpression = true
	}

	return types, nil
}

// ReadValueTypes describes the values of a PostgreSQL statement. The server reports their types without
// sizes, such as numeric for numeric(12,2). So a value that goes straight to a column gets that column's type.
func ReadValueTypes(ctx context.Context, conn *pgx.Conn, stmt *syntax.Statement, oids []uint32) ([]ColumnType, error) {
	types, err := ReadParameterTypes(ctx, conn, oids)
	if err != nil || stmt.Table == "" {
		return types, err
	}

	relation, err := postgres.FindRelation(ctx, conn, stmt.Table)
	if relation == nil {
		return types, err
	}

	columns, err := columnsOf(ctx, conn, relation)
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
