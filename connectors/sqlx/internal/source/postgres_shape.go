package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// postgresShape is what follows from the columns of a postgresTable. It is replaced when they change.
type postgresShape struct {
	fields    []pgconn.FieldDescription // the columns of table, and perhaps ctid
	table     *message.Table
	encoder   *postgres.RowEncoder
	place     []postgresPlaceColumn // the cursor column, then the key
	isInteger bool                  // the cursor column

	repeatsName bool // two columns have one name
}

// postgresPlaceColumn is a column by which the rows are sorted.
type postgresPlaceColumn struct {
	index   int    // in fields
	name    string // as SQL
	operand string // name, with a cast if operators need one
	oid     uint32 // of the type; for a domain, of its base type
	// operatorSchema has the operators that ORDER BY uses. If it isn't in the search_path, a plain > would
	// compare a type such as citext as text.
	operatorSchema string
}

func (t *postgresTable) selectSQL() string {
	if slices.Contains(t.key, "ctid") {
		return "SELECT t.*, t.ctid FROM " + t.from + " t"
	}

	return "SELECT t.* FROM " + t.from + " t"
}

// describeShape looks up the columns, unless they are still the same.
func (t *postgresTable) describeShape(ctx context.Context) error {
	statement, err := t.conn.PgConn().Prepare(ctx, "", t.selectSQL(), nil)
	if err != nil || t.table != nil && slices.Equal(statement.Fields, t.fields) {
		return err
	}

	shape, err := t.describeRows(ctx, statement.Fields)
	if err != nil {
		return err
	}

	for _, name := range append([]string{t.cfg.CursorColumn}, t.key...) {
		column, err := t.describePlaceColumn(ctx, shape.fields, name)
		if err != nil {
			return err
		}

		shape.place = append(shape.place, column)
	}

	shape.isInteger = slices.Contains([]uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID}, shape.place[0].oid)
	t.postgresShape = shape
	return nil
}

// describeRows returns the shape of a result, without its place.
func (t *postgresTable) describeRows(ctx context.Context, fields []pgconn.FieldDescription) (shape postgresShape, err error) {
	shape.fields = fields
	if slices.Contains(t.key, "ctid") {
		fields = fields[:len(fields)-1]
	}

	shape.table = &message.Table{System: message.SystemPostgres, Schema: t.schema, Name: t.name}
	if shape.table.Columns, err = t.describeFields(ctx, fields); err != nil {
		return shape, err
	}

	shape.table.Key = keyIndexes(shape.table, t.primaryKey)
	encoded := make([]postgres.Column, len(fields))
	for i, field := range fields {
		encoded[i] = postgres.Column{Name: field.Name, Type: field.DataTypeOID}
		if t.cfg.IsText() {
			encoded[i].Type = pgtype.TextOID
		}
	}

	shape.encoder = postgres.NewRowEncoder(encoded, postgres.RowFormat{RFC3339: t.cfg.Timestamps == "rfc3339", KeepsLineBreaks: t.spec.MayKeepLineBreaks()})
	shape.encoder.SetSpellings(shape.table.Columns)
	shape.repeatsName = repeated.CheckColumns(shape.table.Columns) != nil

	return shape, nil
}

// describeFields describes the columns of a result. A result has the base type in place of a domain, so
// fields that are columns of a table get their type from there.
func (t *postgresTable) describeFields(ctx context.Context, fields []pgconn.FieldDescription) ([]message.Column, error) {
	types := make([]postgres.ColumnType, len(fields))
	tables, numbers := make([]uint32, len(fields)), make([]int16, len(fields))
	for i, field := range fields {
		types[i] = postgres.ColumnType{Name: field.Name, OID: field.DataTypeOID, Modifier: field.TypeModifier}
		tables[i], numbers[i] = field.TableOID, int16(field.TableAttributeNumber)
	}

	rows, _ := t.conn.Query(ctx, `SELECT n - 1, atttypid, atttypmod, attnotnull FROM ROWS FROM (unnest($1::oid[]), unnest($2::int2[])) WITH ORDINALITY f(relation, number, n)
		JOIN pg_attribute ON attrelid = relation AND attnum = number`, tables, numbers)
	var i int
	var declared postgres.ColumnType
	var isNotNull bool
	isRequired := make([]bool, len(fields))
	_, err := pgx.ForEachRow(rows, []any{&i, &declared.OID, &declared.Modifier, &isNotNull}, func() error {
		types[i].OID, types[i].Modifier = declared.OID, declared.Modifier
		isRequired[i] = isNotNull && t.cfg.SelectQuery == "" && t.cfg.Query == "" // an outer join makes any column NULL
		return nil
	})
	if err != nil {
		return nil, err
	}

	columns, err := postgres.DescribeColumns(ctx, t.conn, types)
	for i := range columns {
		columns[i].Nullable = !isRequired[i]
	}

	return columns, err
}

func (t *postgresTable) describePlaceColumn(ctx context.Context, fields []pgconn.FieldDescription, name string) (postgresPlaceColumn, error) {
	column := postgresPlaceColumn{name: "t." + dialect.Postgres.QuoteNames(name)}
	column.index = slices.IndexFunc(fields, func(field pgconn.FieldDescription) bool { return field.Name == name })
	if column.index < 0 {
		return column, connectors.Permanent(fmt.Errorf("column %q does not exist", name), "correct cursor_column")
	}

	// The operators of enums don't take a domain.
	var cast string
	column.oid = fields[column.index].DataTypeOID
	err := t.conn.QueryRow(ctx, `SELECT CASE typtype WHEN 'e' THEN '::' || format_type(oid, NULL) ELSE '' END,
		coalesce((SELECT o.oprnamespace::regnamespace::text FROM pg_opclass c JOIN pg_am m ON m.oid = c.opcmethod
			JOIN pg_amop a ON a.amopfamily = c.opcfamily AND a.amoplefttype = c.opcintype AND a.amoprighttype = c.opcintype JOIN pg_operator o ON o.oid = a.amopopr
			WHERE m.amname = 'btree' AND c.opcdefault AND c.opcintype = t.oid AND o.oprname = '>'), 'pg_catalog')
		FROM pg_type t WHERE oid = $1`, column.oid).Scan(&cast, &column.operatorSchema)
	column.operand = column.name + cast
	return column, err
}
