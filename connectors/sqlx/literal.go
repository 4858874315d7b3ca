package sqlx

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"strconv"
	"time"
	"unsafe"

	"github.com/jackc/pgx/v5/pgtype"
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

// valueTypes returns the types of the columns that the values of a statement go to. The type
// is zero for a value within an expression.
func (s *statement) valueTypes(t *table, d dialect) []columnType {
	types := make([]columnType, s.valueCount())
	if s.group == "" {
		return types
	}

	var columns []string
	listed := false
	for _, word := range splitWords(s.head, d) { // INSERT INTO t (a, b) VALUES
		listed = listed || word.text == "("
		if listed && word.kind != wordOther && !word.isKeyword("VALUES") {
			columns = append(columns, word.name())
		}
	}

	if !listed {
		for _, column := range t.columns {
			columns = append(columns, column.name)
		}
	}

	words := splitWords(s.group, d)
	value, position, depth := 0, 0, 0
	for i, word := range words {
		depth += word.nestingChange()
		switch {
		case word.text == "," && depth == 1:
			position++
		case word.kind == wordParam:
			alone := depth == 1 && (words[i-1].text == "(" || words[i-1].text == ",") && (words[i+1].text == ")" || words[i+1].text == ",")
			if alone && position < len(columns) {
				types[value] = t.typeOf(columns[position])
			}

			value++
		}
	}

	return types
}

var (
	errFraction = errors.New("has a fraction, but the column is for whole numbers")
	errLarge    = errors.New("is larger than the integers of SQLite, which have 64 bits (use a text column)")
	errNULLite  = errors.New("contains a NUL character, which SQLite can't store as text")
)

// appendLiteral appends a valid JSON value as an SQL literal.
func (e *values) appendLiteral(dst, raw []byte, typ columnType) ([]byte, error) {
	if raw == nil {
		return append(dst, "NULL"...), nil
	}

	switch raw[0] {
	case 'n':
		return append(dst, "NULL"...), nil
	case '"':
		s := raw[1 : len(raw)-1]
		if bytes.IndexByte(s, '\\') >= 0 {
			e.text = appendUnescaped(e.text[:0], s)
			s = e.text
		}

		return e.appendTextLiteral(dst, s, typ)
	case '{', '[':
		return e.appendTextLiteral(dst, raw, typ)
	}

	if typ.isText() || typ.isJSON() || typ.oid == pgtype.ByteaOID {
		return e.appendTextLiteral(dst, raw, typ) // as it was written: 1.10 stays 1.10
	}

	if raw[0] == 't' || raw[0] == 'f' {
		return append(dst, raw...), nil
	}

	whole := !bytes.ContainsAny(raw, ".eE")
	switch {
	case whole && e.literals == dialectSQLite:
		if _, ok := parseInt(raw, math.MaxInt64); !ok {
			return dst, errLarge
		}
	case !whole && e.literals == dialectMySQL && typ.oid == pgtype.Int8OID:
		if f, err := strconv.ParseFloat(viewString(raw), 64); err != nil || f != math.Trunc(f) {
			return dst, errFraction // the server would round it
		}
	}

	return append(dst, raw...), nil
}

// appendTextLiteral appends text or bytes as a literal for a column.
func (e *values) appendTextLiteral(dst, s []byte, typ columnType) ([]byte, error) {
	switch typ.oid {
	case pgtype.ByteaOID:
		if e.literals == dialectSQLite {
			return append(hex.AppendEncode(append(dst, "x'"...), s), '\''), nil
		}

		return appendQuoted(append(dst, "_binary"...), s, e.literals), nil
	case pgtype.Int8OID, pgtype.BoolOID:
		switch string(s) {
		case "true", "false":
			return append(dst, s...), nil
		}

		if _, ok := parseInt(s, math.MaxInt64); ok {
			return append(dst, s...), nil
		}
	case pgtype.TimestampOID:
		if e.literals == dialectMySQL {
			if at, err := time.Parse(time.RFC3339Nano, viewString(s)); err == nil {
				return at.UTC().AppendFormat(dst, "'2006-01-02 15:04:05.999999'"), nil
			}
		}
	}

	if e.literals == dialectSQLite && bytes.IndexByte(s, 0) >= 0 {
		return dst, errNULLite
	}

	return appendQuoted(dst, s, e.literals), nil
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
