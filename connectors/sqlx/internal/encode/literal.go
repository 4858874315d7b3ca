package encode

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"strconv"
	"unsafe"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/catalog"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

var (
	errLarge   = errors.New("is larger than the integers of SQLite, which have 64 bits (use a text column)")
	errNULLite = errors.New("contains a NUL character, which SQLite can't store as text")
)

// appendLiteral appends a value as an SQL literal.
func (e *values) appendLiteral(dst []byte, v convert.Value, to *catalog.ColumnType) ([]byte, error) {
	switch v.Type {
	case message.TypeBool, message.TypeInt:
		return append(dst, v.Text...), nil
	case message.TypeDecimal:
		if e.literals == dialect.SQLite && !bytes.ContainsAny(v.Text, ".eE") {
			if _, ok := pgbinary.ParseInt(v.Text, math.MaxInt64); !ok {
				return dst, errLarge
			}
		}

		return append(dst, v.Text...), nil
	case message.TypeFloat:
		return appendFloatLiteral(dst, v.Text, to.Column, e.literals), nil
	case message.TypeBits:
		return append(append(append(dst, "b'"...), v.Text...), '\''), nil
	case message.TypeBytes:
		return appendBytesLiteral(dst, v.Text, e.literals), nil
	}

	// A text that a database has held arrives whole. Elsewhere, a NUL is more likely a mistake.
	if e.literals == dialect.SQLite && v.From != nil && v.From.Type == message.TypeText && bytes.IndexByte(v.Text, 0) >= 0 {
		return append(AppendQuoted(append(dst, '('), jsontext.AppendString(nil, v.Text), dialect.SQLite), dialect.FromJSONString...), nil
	}

	return appendTextLiteral(dst, v.Text, e.literals)
}

// appendFloatLiteral appends a number with an exponent, which makes it a double in both databases.
func appendFloatLiteral(dst, text []byte, to *message.Column, d dialect.Dialect) []byte {
	bits := 64
	if d == dialect.MySQL && to.Size == 32 {
		bits = 32 // as a double, the short text of the largest float is out of range
	}

	switch number, _ := strconv.ParseFloat(ViewString(text), bits); {
	case math.IsInf(number, 1):
		return append(dst, "9e999"...) // only SQLite gets here
	case math.IsInf(number, -1):
		return append(dst, "-9e999"...)
	default:
		return strconv.AppendFloat(dst, number, 'e', -1, 64)
	}
}

func appendBytesLiteral(dst, data []byte, d dialect.Dialect) []byte {
	if d == dialect.SQLite {
		return append(hex.AppendEncode(append(dst, "x'"...), data), '\'')
	}

	return AppendQuoted(append(dst, "_binary"...), data, d)
}

func appendTextLiteral(dst, text []byte, d dialect.Dialect) ([]byte, error) {
	if d == dialect.SQLite && bytes.IndexByte(text, 0) >= 0 {
		return dst, errNULLite
	}

	return AppendQuoted(dst, text, d), nil
}

// AppendQuoted appends a string literal. Text must be valid UTF-8. The sessions of MySQL use
// utf8mb4, and a sql_mode in which backslashes are escapes.
func AppendQuoted(dst, s []byte, d dialect.Dialect) []byte {
	dst = append(dst, '\'')
	plain := 0
	for i, c := range s {
		if c != '\'' && (d == dialect.SQLite || c != '\\' && c != 0) {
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

// ViewString returns b as a string without a copy. It is valid as long as b doesn't change.
func ViewString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
