package encode

import (
	"bytes"
	"errors"
	"math"
	"unsafe"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

var (
	errLarge   = errors.New("is larger than the integers of SQLite, which have 64 bits (use a text column)")
	errNULLite = errors.New("contains a NUL character, which SQLite can't store as text")
)

// appendLiteral appends a value as an SQL literal. Booleans and bits keep their own spelling, since an insert_query
// may pass them to a function such as JSON_OBJECT.
func (e *values) appendLiteral(dst []byte, v colconv.Value, to *tableinfo.ColumnType) ([]byte, error) {
	switch v.Type {
	case message.TypeBool, message.TypeInt:
		return append(dst, v.Text...), nil
	case message.TypeDecimal:
		if e.literals == sqltext.SQLite && !bytes.ContainsAny(v.Text, ".eE") {
			if _, ok := pgbinary.ParseInt(v.Text, math.MaxInt64); !ok {
				return dst, errLarge
			}
		}

		return append(dst, v.Text...), nil
	case message.TypeFloat:
		return e.literals.AppendFloat(dst, v.Text, to.Column), nil
	case message.TypeBits:
		return append(append(append(dst, "b'"...), v.Text...), '\''), nil
	case message.TypeBytes:
		return e.literals.AppendBytes(dst, v.Text), nil
	}

	// A text that a database has held arrives whole. Elsewhere, a NUL is more likely a mistake.
	if e.literals == sqltext.SQLite && (v.From == nil || v.From.Type != message.TypeText) && bytes.IndexByte(v.Text, 0) >= 0 {
		return dst, errNULLite
	}

	return e.literals.AppendText(dst, v.Text), nil
}

// ViewString returns b as a string without a copy. It is valid as long as b doesn't change.
func ViewString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
