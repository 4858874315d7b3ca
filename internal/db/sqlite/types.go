package sqlite

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/message"
)

// secondDigits is the Scale of times. They are texts, so the database has no limit of its own.
const secondDigits = 9

// DescribeColumn describes a column by its declared type. SQLite enforces neither the type nor a size, so
// each value may be of another kind. A column without a known type is TypeUnknown. The caller sets Spelling
// and Nullable.
//
// A column of TypeBool, TypeDecimal, TypeJSON, TypeUUID or a time has numeric affinity: it turns a text
// that looks like a number into a 64-bit integer or float.
func DescribeColumn(name, declared string) message.Column {
	upper := strings.ToUpper(declared)
	contains := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(upper, part) })
	}

	// The first four cases are SQLite's rules for affinity, in their order.
	column := message.Column{Name: name, Native: declared}
	switch {
	case contains("INT"):
		column.Type, column.Size = message.TypeInt, 64
	case contains("CHAR", "CLOB", "TEXT"):
		column.Type = message.TypeText
	case contains("BLOB"):
		column.Type = message.TypeBytes
	case contains("REAL", "FLOA", "DOUB"): //nolint:misspell // SQLite looks for these four letters
		column.Type, column.Size = message.TypeFloat, 64
	case contains("BOOL"):
		column.Type = message.TypeBool
	case contains("NUMERIC", "DECIMAL"):
		column.Type = message.TypeDecimal
	case contains("TIMESTAMPTZ", "WITH TIME ZONE"):
		column.Type, column.Scale = message.TypeInstant, secondDigits
	case contains("DATETIME", "TIMESTAMP"):
		column.Type, column.Scale = message.TypeTimestamp, secondDigits
	case upper == "DATE":
		column.Type = message.TypeDate
	case upper == "TIME":
		column.Type, column.Scale = message.TypeTime, secondDigits
	case upper == "JSON":
		column.Type = message.TypeJSON
	case upper == "UUID":
		column.Type = message.TypeUUID
	}

	return column
}

var (
	// plainType matches declared types that need no quotes, unless they have a word of constraintWord.
	plainType      = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_ ]*(\( *\d+ *(, *\d+ *)?\))?$`)
	constraintWord = regexp.MustCompile(`(?i)\b(constraint|primary|not|null|unique|check|default|collate|references|generated|as)\b`)
)

// TypeOf returns the type to create for a column of a system: its own within SQLite, and otherwise one whose
// affinity changes none of its values. It returns "" for a column that takes values of any kind.
func TypeOf(from message.System, column message.Column) string {
	if from == message.SystemSQLite {
		switch {
		case column.Native == "", strings.EqualFold(column.Native, "any"): // numeric, except in a strict table
			return ""
		case plainType.MatchString(column.Native) && !constraintWord.MatchString(column.Native):
			return column.Native
		}

		return sqltext.SQLite.QuoteName(column.Native)
	}

	switch column.Type {
	case message.TypeUnknown:
		return ""
	case message.TypeBool:
		return "boolean"
	case message.TypeInt:
		if column.Size > 0 && column.Size < 64 || column.Size == 64 && !column.Unsigned {
			return "integer"
		}
	case message.TypeFloat:
		return "real"
	case message.TypeBytes:
		return "blob"
	}

	return "text" // the only affinity that keeps all digits of a decimal
}
