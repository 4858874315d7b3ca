package clickhousetarget

import (
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

// contentComments mark the Strings whose content is not the text that the source spells. Without them,
// nobody could compare the two sides.
var contentComments = map[message.Type]string{message.TypeBytes: "bytes", message.TypeBits: "bits"}

// newColumn returns the column to create for one of the source.
func newColumn(from *message.Column, isNullable bool) clickhouse.Column {
	column := clickhouse.Column{Name: from.Name, Type: clickhouse.TypeOf(from), Comment: contentComments[from.Type]}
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
