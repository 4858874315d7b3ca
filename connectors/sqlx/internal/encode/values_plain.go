package encode

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Most values need no conversion, such as 42 for a bigint. The checks in this file recognize them at a
// fraction of the cost of package convert. They may miss a value, but they never pass one that convert
// would change or refuse, unless the server refuses it too.

// A float and a double keep each number with this many digits.
const floatDigits, doubleDigits = 6, 15

// readsPlainly reports whether the column takes values of a source column like those of plain JSON.
func readsPlainly(t *tableinfo.ColumnType, from *message.Column) bool {
	if from.Spelling == message.SpellingExtendedJSON || from.Notation != nil && (from.Notation.DecimalComma || from.Notation.AmbiguousPoint) && !t.IsText() {
		return false
	}

	switch from.Type {
	case message.TypeUnknown, message.TypeText:
		return true
	case message.TypeBytes, message.TypeBits, message.TypeJSON, message.TypeArray:
		return false
	}

	return t.Is(from.Type)
}

// keeps reports whether a column of PostgreSQL holds a text exactly, if it accepts it.
func keeps(t *tableinfo.ColumnType, text []byte) bool {
	switch column := t.Column; column.Type {
	case message.TypeText:
		return column.Size == 0 || len(text) <= column.Size
	case message.TypeJSON, message.TypeEnum, message.TypeUUID:
		return len(text) > 0 && text[0] > ' ' // an empty cell is NULL
	case message.TypeBool:
		return string(text) == "true" || string(text) == "false"
	case message.TypeInt:
		_, ok := pgbinary.ParseInt(text, 1<<(column.Size-1)-1)
		return ok && !column.Unsigned
	case message.TypeFloat:
		whole, fraction, ok := countDigits(text)
		return ok && (whole+fraction <= floatDigits || column.Size == 64 && whole+fraction <= doubleDigits)
	case message.TypeDecimal:
		whole, fraction, ok := countDigits(text)
		return ok && (column.Size == 0 || fraction <= column.Scale && whole <= column.Size-column.Scale)
	case message.TypeDate:
		if len(text) != len("2006-01-02") {
			return false
		}

		_, ok := pgbinary.ParseDate(text)
		return ok
	case message.TypeTimestamp, message.TypeInstant:
		_, hasZone, ok := pgbinary.ParseTimestamp(text)
		return ok && hasZone == (column.Type == message.TypeInstant) && (column.Scale == microDigits || bytes.IndexByte(text, '.') < 0)
	}

	return false
}

// FitsAsWritten reports whether a value is a plain number, date or timestamp that its column holds exactly. Like the
// other checks, it may miss one.
func FitsAsWritten(t *tableinfo.ColumnType, raw []byte, from *message.Column) bool {
	if t.Column.Unsigned || from != nil && !readsPlainly(t, from) {
		return false
	}

	if raw[0] == '"' && from != nil { // a string of plain JSON is text
		raw = raw[1 : len(raw)-1]
	}

	switch t.Column.Type {
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		return jsontext.IsNumber(raw) && keeps(t, raw)
	case message.TypeDate, message.TypeTimestamp:
		return keeps(t, raw)
	}

	return false
}

// isShortText reports whether a JSON value fits each text type of MySQL and SQLite that has no size.
func isShortText(t *tableinfo.ColumnType, raw []byte) bool {
	const tinyText = 255
	return t.Column.Type == message.TypeText && t.Column.Labels == nil && !t.Column.Padded && len(raw) <= tinyText
}

// appendPlainLiteral appends the usual numbers and short texts with escapes for MySQL. The literal is the
// same as after package convert.
func (e *values) appendPlainLiteral(dst []byte, v fieldValue, to *tableinfo.ColumnType) (out []byte, ok bool) {
	if to.Column == nil || to.InExpression || v.isJSONNull || v.from != nil && !readsPlainly(to, v.from) {
		return dst, false
	}

	text := v.raw
	if text[0] == '"' {
		text = text[1 : len(text)-1]
	}

	switch column := to.Column; {
	case column.Type == message.TypeInt && !strings.HasPrefix(column.Native, "year"):
		if number, ok := pgbinary.ParseInt(text, 1<<(column.Size-1)-1); ok && (text[0] != '-' || number != 0 && !column.Unsigned) {
			return strconv.AppendInt(dst, number, 10), true
		}
	case column.Native == "double":
		if number, ok := parseDouble(text); ok {
			return strconv.AppendFloat(dst, number, 'e', -1, 64), true
		}
	case v.raw[0] == '"' && isShortText(to, v.raw):
		if e.text = appendUnescaped(e.text[:0], text); keeps(to, e.text) {
			return e.literals.AppendText(dst, e.text), true
		}
	}

	return dst, false
}

// powersOfTen are exact as doubles.
var powersOfTen = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// parseDouble parses a number without an exponent if a double gives it back with the same digits.
func parseDouble(text []byte) (number float64, ok bool) {
	whole, fraction, ok := countDigits(text)
	if !ok {
		return 0, false
	}

	if whole+fraction > doubleDigits {
		var printed [32]byte
		number, err := strconv.ParseFloat(ViewString(text), 64)
		return number, err == nil && whole <= doubleDigits && bytes.Equal(strconv.AppendFloat(printed[:0], number, 'f', -1, 64), text)
	}

	var digits int64
	for _, c := range text {
		if c >= '0' {
			digits = 10*digits + int64(c-'0')
		}
	}

	// Both operands are exact, so the quotient is rounded correctly.
	if number = float64(digits) / powersOfTen[fraction]; text[0] == '-' {
		number = -number
	}

	return number, true
}

// countDigits counts the digits before and after the point of a number such as -12.50.
func countDigits(text []byte) (whole, fraction int, ok bool) {
	if len(text) > 0 && text[0] == '-' {
		text = text[1:]
	}

	whole = len(text)
	for i, c := range text {
		if c-'0' <= 9 {
			continue
		}

		if c != '.' || whole < len(text) {
			return 0, 0, false
		}

		whole, fraction = i, len(text)-i-1
	}

	return whole, fraction, whole > 0
}
