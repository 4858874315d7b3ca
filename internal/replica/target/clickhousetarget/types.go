package clickhousetarget

import (
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

const maxDecimalDigits = 76

// typeOf returns the closest type that holds the values of a column exactly.
//
// An array is JSON in a String, because an Array can't be NULL and has a fixed number of dimensions.
// A time without a zone is stored as that time in UTC, which has no missing hours.
func typeOf(column *message.Column) string {
	switch column.Type {
	case message.TypeBool:
		return "Bool"
	case message.TypeInt:
		return integerType(column)
	case message.TypeDecimal:
		scale := max(column.Scale, 0)
		if digits := max(column.Size-column.Scale, 0) + scale; column.Size > 0 && digits <= maxDecimalDigits {
			return fmt.Sprintf("Decimal(%d, %d)", digits, scale)
		}
	case message.TypeFloat:
		if column.Size == 32 {
			return "Float32"
		}

		return "Float64"
	case message.TypeDate:
		return "Date32"
	case message.TypeTimestamp, message.TypeInstant:
		return fmt.Sprintf("DateTime64(%d, 'UTC')", column.Scale)
	case message.TypeUUID:
		return "UUID"
	case message.TypeEnum: // not an Enum, since the source may get more labels
		return "LowCardinality(String)"
	}

	return "String"
}

func integerType(column *message.Column) string {
	if column.Size == 0 {
		return "String"
	}

	bits := 8
	for bits < column.Size {
		bits *= 2
	}

	if column.Unsigned {
		return fmt.Sprint("UInt", bits)
	}

	return fmt.Sprint("Int", bits)
}

// contentComments mark the Strings whose content is not the text that the source spells. Without them,
// nobody could compare the two sides.
var contentComments = map[message.Type]string{message.TypeBytes: "bytes", message.TypeBits: "bits"}

// newColumn returns the column to create for one of the source.
func newColumn(from *message.Column, isNullable bool) clickhouse.Column {
	column := clickhouse.Column{Name: from.Name, Type: typeOf(from), Comment: contentComments[from.Type]}
	if isNullable {
		column.Type = nullableType(column.Type)
	}

	return column
}

func nullableType(typ string) string {
	if strings.HasPrefix(typ, "Nullable(") {
		return typ
	}

	if inner, ok := strings.CutPrefix(typ, "LowCardinality("); ok {
		return "LowCardinality(" + nullableType(strings.TrimSuffix(inner, ")")) + ")"
	}

	return "Nullable(" + typ + ")"
}

// requiredType is the opposite of nullableType.
func requiredType(typ string) string {
	if before, after, ok := strings.Cut(typ, "Nullable("); ok && (before == "" || before == "LowCardinality(") {
		return before + strings.TrimSuffix(after, ")")
	}

	return typ
}

func defineColumn(column clickhouse.Column) string {
	definition := clickhouse.QuoteName(column.Name) + " " + column.Type
	if column.Comment != "" {
		definition += " COMMENT " + clickhouse.QuoteText(column.Comment)
	}

	return definition
}

// describeColumn returns what the values of a column mean.
func describeColumn(column clickhouse.Column) message.Column {
	described := clickhouse.DescribeColumn(column.Name, column.Type)
	for typ, comment := range contentComments {
		if described.Type == message.TypeText && column.Comment == comment {
			described.Type = typ
		}
	}

	return described
}

// Holds implements db.Session.
func (*session) Holds(from *db.Table, column int, existing *db.Column) bool {
	wanted := describeColumn(newColumn(&from.Columns[column].Column, false))
	return wanted.Type == existing.Type && wanted.Size == existing.Size && wanted.Scale == existing.Scale && wanted.Unsigned == existing.Unsigned &&
		clickhouse.BaseType(&wanted) == clickhouse.BaseType(&existing.Column)
}
