package sqltarget

import (
	"bytes"
	"encoding/hex"
	"math"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// syntax writes the names and values of a system. Values are literals, since database/sql allocates for each
// parameter, and both systems limit the parameters of a statement.
type syntax struct {
	system message.System
	// insert and update begin a statement that fails at a conflict. A table of SQLite may ask for something else.
	insert, update string
	// nullSafeEquals is the comparison for which NULL equals NULL.
	nullSafeEquals string
}

var (
	mysqlSyntax  = syntax{system: message.SystemMySQL, insert: "INSERT INTO ", update: "UPDATE ", nullSafeEquals: " <=> "}
	sqliteSyntax = syntax{system: message.SystemSQLite, insert: "INSERT OR ABORT INTO ", update: "UPDATE OR ABORT ", nullSafeEquals: " IS "}
)

func (s *syntax) isMySQL() bool { return s.system == message.SystemMySQL }

func (s *syntax) quote(name string) string {
	if s.isMySQL() {
		return "`" + strings.ReplaceAll(name, "`", "``") + "`"
	}

	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

func (s *syntax) quoteTable(name db.Name) string {
	if s.isMySQL() && name.Schema != "" {
		return s.quote(name.Schema) + "." + s.quote(name.Table)
	}

	return s.quote(flatName(name))
}

// flatName returns the name of a table in a database without schemas.
func flatName(name db.Name) string {
	if name.Schema == "" {
		return name.Table
	}

	return name.Schema + "_" + name.Table
}

// quoteColumns returns a list of some columns of a table.
func (s *syntax) quoteColumns(from *db.Table, columns []int) string {
	return joinEach(columns, ", ", func(i int) string { return s.quote(from.Columns[i].Name) })
}

func joinEach[T any](list []T, separator string, format func(T) string) string {
	parts := make([]string, len(list))
	for i, element := range list {
		parts[i] = format(element)
	}

	return strings.Join(parts, separator)
}

func (s *syntax) text(text string) string { return string(s.appendText(nil, []byte(text))) }

// appendLiteral appends a value that was converted for a column.
func (s *syntax) appendLiteral(dst []byte, value convert.Value, to *message.Column) []byte {
	if value.IsNull() {
		return append(dst, "NULL"...)
	}

	switch value.Type {
	case message.TypeBool: // in SQLite, true would mean a column of that name
		if value.Text[0] == 't' {
			return append(dst, '1')
		}

		return append(dst, '0')
	case message.TypeInt, message.TypeDecimal:
		return append(dst, value.Text...)
	case message.TypeFloat:
		return s.appendFloat(dst, value.Text, to)
	case message.TypeBits:
		number, _ := strconv.ParseUint(string(value.Text), 2, 64)
		return strconv.AppendUint(dst, number, 10)
	case message.TypeBytes:
		if s.isMySQL() {
			return s.appendText(append(dst, "_binary"...), value.Text)
		}

		return append(hex.AppendEncode(append(dst, "x'"...), value.Text), '\'')
	}

	return s.appendText(dst, value.Text)
}

// appendFloat appends a number with an exponent, which makes it a double.
func (s *syntax) appendFloat(dst, text []byte, to *message.Column) []byte {
	bits := 64
	if to.Size == 32 {
		bits = 32 // MySQL compares a float as a double, so it needs all of its digits
	}

	switch number, _ := strconv.ParseFloat(string(text), bits); {
	case math.IsInf(number, 1):
		return append(dst, "9e999"...) // only SQLite gets here
	case math.IsInf(number, -1):
		return append(dst, "-9e999"...)
	default:
		return strconv.AppendFloat(dst, number, 'e', -1, 64)
	}
}

// appendText appends a string literal. The sessions of MySQL have a sql_mode in which backslashes are escapes.
func (s *syntax) appendText(dst, text []byte) []byte {
	isMySQL := s.isMySQL()
	if !isMySQL && bytes.IndexByte(text, 0) >= 0 { // a literal of SQLite can't contain a NUL, but a JSON string can
		return append(s.appendText(append(dst, '('), jsontext.AppendString(nil, text)), " ->> '$')"...)
	}

	dst = append(dst, '\'')
	plain := 0
	for i, char := range text {
		if char == '\'' || char == '\\' && isMySQL {
			dst, plain = append(dst, text[plain:i+1]...), i
		}
	}

	return append(append(dst, text[plain:]...), '\'')
}
