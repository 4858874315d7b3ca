package tableinfo

import (
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// Column is a column of a table.
type Column struct {
	Name string
	Type ColumnType
	// NoDefault means that the column has neither a default nor a sequence. If it is
	// omitted, it gets NULL.
	NoDefault bool
	// IsRequired means NOT NULL.
	IsRequired bool
	// IsIdentity means GENERATED ALWAYS AS IDENTITY: an INSERT may override the value, but no UPDATE can set it.
	IsIdentity bool
	isComputed bool
	// isInvisible means that an INSERT of MySQL without a list of columns has no value for it.
	isInvisible bool
}

// Table describes a table in the database.
type Table struct {
	Name    string // quoted, with its schema
	Columns []Column
	Keys    []UniqueKey
	Shape   Shape
	Source  dialect.TableName // of MySQL and SQLite
	// Generated has the names of the columns that only the server fills.
	Generated []string
	// insertColumns are those that an INSERT of MySQL or SQLite may list. In MySQL, a computed one takes DEFAULT.
	insertColumns []Column
}

// LeaveToServer moves columns from Columns to Generated.
func (t *Table) LeaveToServer(isGenerated func(Column) bool) {
	for _, column := range t.Columns {
		if isGenerated(column) {
			t.Generated = append(t.Generated, column.Name)
		}
	}

	t.Columns = slices.DeleteFunc(slices.Clone(t.Columns), isGenerated)
}

// HasColumn reports whether a writable column has exactly this name.
func (t *Table) HasColumn(column string) bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Name == column })
}

// IsUnique reports whether one of the Keys has exactly these columns, in any order.
func (t *Table) IsUnique(columns ...string) bool {
	sorted := slices.Sorted(slices.Values(columns))
	return slices.ContainsFunc(t.Keys, func(key UniqueKey) bool { return slices.Equal(slices.Sorted(slices.Values(key.Columns)), sorted) })
}

// ColumnType has what the encoders need to know about a column, or about a value of a statement.
type ColumnType struct {
	// OID is the type in PostgreSQL. For a domain it is the base type, whose input format is the same.
	OID uint32
	// Column is nil if the type is unknown. Values are then written as the payload spells them.
	Column *message.Column
	// Field is empty for a value without a column.
	Field colconv.Field
	// InExpression means that the statement computes with the value. Its casts may round.
	InExpression bool
	// HasDecimalComma means that the server reads 10.50 as 1050. It is so for money, depending on lc_monetary.
	HasDecimalComma bool
}

// Is reports whether the type is known, and is typ.
func (t ColumnType) Is(typ message.Type) bool { return t.Column != nil && t.Column.Type == typ }

// TakesObject reports whether the column can hold a JSON object.
func (t ColumnType) TakesObject() bool { return t.IsJSON() || t.IsText() }

// IsText reports whether the column holds text as it is.
func (t ColumnType) IsText() bool { return t.OID == pgtype.TextOID || t.Is(message.TypeText) }

// IsJSON reports whether the column holds JSON.
func (t ColumnType) IsJSON() bool {
	return t.OID == pgtype.JSONOID || t.OID == pgtype.JSONBOID || t.Is(message.TypeJSON)
}

// IsBytes reports whether the column holds any bytes.
func (t ColumnType) IsBytes() bool { return t.OID == pgtype.ByteaOID || t.Is(message.TypeBytes) }

// UniqueKey is a unique index.
type UniqueKey struct {
	// Columns has "" for an expression, and for the beginning of a column.
	Columns []string
	// Covered also names the columns of which MySQL indexes only the beginning.
	Covered []string
	// Generated means that a column of the key is auto-incremented.
	Generated bool
}
