package sqlx

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"strconv"
	"unsafe"

	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// MySQL and SQLite get rows as SQL literals. The driver of MySQL turns parameters into literals
// anyway, and allocates for each of them. Both databases limit how many parameters a statement
// has. In SQLite, large statements of literals are about as fast as parameters.

// insertion is the text around the rows of a statement.
type insertion struct {
	head, tail string
	// single means that each row is a whole statement.
	single bool
}

// newInsertion splits a statement into the text around its rows, and the text around the
// values of a row.
func newInsertion(stmt *statement, d dialect) (out insertion, around []string) {
	row := stmt.group
	if row == "" {
		out.single, row = true, stmt.sql
	} else {
		out.head, out.tail = stmt.head, stmt.tail
	}

	from := 0
	for _, word := range splitWords(row, d) {
		if word.kind == wordParam {
			// The space separates the value from a preceding "-" or "x". Otherwise "--5" would be a comment, and
			// x'5' would be binary.
			around = append(around, row[from:word.from]+" ")
			from = word.to
		}
	}

	return out, append(around, row[from:])
}

var (
	errLarge   = errors.New("is larger than the integers of SQLite, which have 64 bits (use a text column)")
	errNULLite = errors.New("contains a NUL character, which SQLite can't store as text")
)

// appendLiteral appends a value as an SQL literal.
func (e *values) appendLiteral(dst []byte, v convert.Value, to *columnType) ([]byte, error) {
	switch v.Type {
	case message.TypeBool, message.TypeInt:
		return append(dst, v.Text...), nil
	case message.TypeDecimal:
		if e.literals == dialectSQLite && !bytes.ContainsAny(v.Text, ".eE") {
			if _, ok := pgbinary.ParseInt(v.Text, math.MaxInt64); !ok {
				return dst, errLarge
			}
		}

		return append(dst, v.Text...), nil
	case message.TypeFloat:
		return appendFloatLiteral(dst, v.Text, to.column, e.literals), nil
	case message.TypeBits:
		return append(append(append(dst, "b'"...), v.Text...), '\''), nil
	case message.TypeBytes:
		return appendBytesLiteral(dst, v.Text, e.literals), nil
	}

	// A text that a database has held arrives whole. Elsewhere, a NUL is more likely a mistake.
	if e.literals == dialectSQLite && v.From != nil && v.From.Type == message.TypeText && bytes.IndexByte(v.Text, 0) >= 0 {
		return append(appendQuoted(append(dst, '('), jsontext.AppendString(nil, v.Text), dialectSQLite), fromJSONString...), nil
	}

	return appendTextLiteral(dst, v.Text, e.literals)
}

// appendFloatLiteral appends a number with an exponent, which makes it a double in both databases.
func appendFloatLiteral(dst, text []byte, to *message.Column, d dialect) []byte {
	bits := 64
	if d == dialectMySQL && to.Size == 32 {
		bits = 32 // as a double, the short text of the largest float is out of range
	}

	switch number, _ := strconv.ParseFloat(viewString(text), bits); {
	case math.IsInf(number, 1):
		return append(dst, "9e999"...) // only SQLite gets here
	case math.IsInf(number, -1):
		return append(dst, "-9e999"...)
	default:
		return strconv.AppendFloat(dst, number, 'e', -1, 64)
	}
}

func appendBytesLiteral(dst, data []byte, d dialect) []byte {
	if d == dialectSQLite {
		return append(hex.AppendEncode(append(dst, "x'"...), data), '\'')
	}

	return appendQuoted(append(dst, "_binary"...), data, d)
}

func appendTextLiteral(dst, text []byte, d dialect) ([]byte, error) {
	if d == dialectSQLite && bytes.IndexByte(text, 0) >= 0 {
		return dst, errNULLite
	}

	return appendQuoted(dst, text, d), nil
}

// appendQuoted appends a string literal. Text must be valid UTF-8. The sessions of MySQL use
// utf8mb4, and a sql_mode in which backslashes are escapes.
func appendQuoted(dst, s []byte, d dialect) []byte {
	dst = append(dst, '\'')
	plain := 0
	for i, c := range s {
		if c != '\'' && (d == dialectSQLite || c != '\\' && c != 0) {
			continue
		}

		dst = append(dst, s[plain:i]...)
		plain = i + 1
		switch c {
		case 0:
			dst = append(dst, `\0`...)
		default:
			dst = append(dst, c, c)
		}
	}

	return append(append(dst, s[plain:]...), '\'')
}

// viewString returns b as a string without a copy. It is valid as long as b doesn't change.
func viewString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// appendIDs appends ids as literals, separated by commas. Each is between before and after.
func appendIDs(dst []byte, before string, ids []string, after string, d dialect) []byte {
	for i, id := range ids {
		if i > 0 {
			dst = append(dst, ',')
		}

		dst = append(appendQuoted(append(dst, before...), []byte(id), d), after...)
	}

	return dst
}
