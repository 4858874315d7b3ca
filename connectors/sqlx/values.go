package sqlx

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/message"
)

// values writes single values, as fields of COPY's text format or as parameters of a Bind
// message. All are text, which the server converts, except bytea.
type values struct {
	copy bool
	// literals is set if values are SQL literals of this dialect.
	literals dialect

	text   []byte // scratch: the inside a string
	array  []byte // scratch: an array's literal
	object []byte // scratch of the encoders
}

// fieldValue is a value of a payload on its way to a column.
type fieldValue struct {
	// raw is valid JSON. It is empty if the field is missing, which is NULL.
	raw []byte
	// from describes the field in the input's table. nil means plain JSON.
	from *message.Column
	// isJSONNull means that a null is the JSON value, and not SQL's NULL.
	isJSONNull bool
}

// configure applies the settings of an output.
func (e *values) configure(*Config) {}

// appendField appends a value for a column: as a field of COPY's text format, as a parameter
// or as a literal.
func (e *values) appendField(dst []byte, v fieldValue, to *columnType) ([]byte, error) {
	if len(v.raw) == 0 {
		return e.appendNull(dst), nil
	}

	return e.appendJSON(dst, v.raw, *to)
}

// appendBinaryField appends a value in COPY's binary format. ok is false if the row has to be
// sent as text.
func (e *values) appendBinaryField(dst []byte, v fieldValue, to *columnType, c codec) (out []byte, ok bool, err error) {
	return e.appendEncoded(dst, v.raw, c)
}

func (e *values) appendNull(dst []byte) []byte {
	if e.literals != dialectUnknown {
		return append(dst, "NULL"...)
	}

	if e.copy {
		return append(dst, '\\', 'N')
	}

	return append(dst, 0xff, 0xff, 0xff, 0xff)
}

// appendJSON appends a valid JSON value: the content of a string, NULL for null, an SQL array
// for a column of arrays, and the JSON text for anything else.
func (e *values) appendJSON(dst, raw []byte, typ columnType) ([]byte, error) {
	if e.literals != dialectUnknown {
		return e.appendLiteral(dst, raw, typ)
	}

	switch {
	case raw == nil || raw[0] == 'n':
		return e.appendNull(dst), nil
	case raw[0] == '"':
		s := raw[1 : len(raw)-1]
		bytea := typ.oid == pgtype.ByteaOID
		if bytes.IndexByte(s, '\\') < 0 {
			if e.copy && !bytea {
				return append(dst, s...), nil // valid JSON: no control characters either
			}

			return e.appendChecked(dst, s, bytea), nil
		}

		e.text = appendUnescaped(e.text[:0], s)
		if !bytea && bytes.IndexByte(e.text, 0) >= 0 {
			return dst, errNUL
		}

		return e.appendChecked(dst, e.text, bytea), nil
	case raw[0] == '[' && typ.elem != 0:
		var err error
		if e.array, err = e.appendArray(e.array[:0], raw, typ, 1); err != nil {
			return dst, err
		}

		return e.appendChecked(dst, e.array, false), nil
	}

	return e.appendChecked(dst, raw, typ.oid == pgtype.ByteaOID), nil
}

// appendBytes appends text or bytes after checking them.
func (e *values) appendBytes(dst, v []byte, typ columnType) ([]byte, error) {
	if e.literals != dialectUnknown {
		if typ.oid != pgtype.ByteaOID && !utf8.Valid(v) {
			return dst, errNotUTF8
		}

		return e.appendTextLiteral(dst, v, typ)
	}

	bytea := typ.oid == pgtype.ByteaOID
	if !bytea {
		if err := checkText(v); err != nil {
			return dst, err
		}
	}

	return e.appendChecked(dst, v, bytea), nil
}

func (e *values) appendChecked(dst, v []byte, bytea bool) []byte {
	switch {
	case !e.copy:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)))
		return append(dst, v...)
	case bytea:
		return hex.AppendEncode(append(dst, `\\x`...), v)
	}

	return appendCopyText(dst, v)
}

// maxDimensions is PostgreSQL's limit for nested arrays.
const maxDimensions = 6

var errDimensions = errors.New("is an array with more than 6 levels, which PostgreSQL doesn't support")

// appendArray appends a valid JSON array in SQL syntax: {1,"a",NULL}. Elements of a json or
// jsonb array remain JSON.
func (e *values) appendArray(dst, raw []byte, typ columnType, depth int) ([]byte, error) {
	if depth > maxDimensions {
		return dst, errDimensions
	}

	json := columnType{oid: typ.elem}.isJSON()
	dst = append(dst, '{')
	i := skipSpace(raw, 1)
	for n := 0; raw[i] != ']'; n++ {
		if n > 0 {
			dst = append(dst, ',')
			i = skipSpace(raw, i+1)
		}

		end := valueEnd(raw, i)
		v := raw[i:end]
		switch {
		case v[0] == 'n':
			dst = append(dst, "NULL"...)
		case v[0] == '[' && !json:
			var err error
			if dst, err = e.appendArray(dst, v, typ, depth+1); err != nil {
				return dst, err
			}
		case v[0] == '"' && !json:
			e.text = appendUnescaped(e.text[:0], v[1:len(v)-1])
			if bytes.IndexByte(e.text, 0) >= 0 {
				return dst, errNUL
			}

			dst = appendElement(dst, e.text)
		case v[0] == '"' || v[0] == '{' || v[0] == '[':
			dst = appendElement(dst, v)
		default:
			dst = append(dst, v...)
		}

		i = skipSpace(raw, end)
	}

	return append(dst, '}'), nil
}

func appendElement(dst, v []byte) []byte {
	dst = append(dst, '"')
	for _, c := range v {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}

		dst = append(dst, c)
	}

	return append(dst, '"')
}

// copyEscape is the character after the backslash for bytes with a special meaning in COPY's
// text format.
var copyEscape = [256]byte{'\\': '\\', '\n': 'n', '\r': 'r', '\t': 't'}

func appendCopyText(dst, v []byte) []byte {
	plain := 0
	for i, c := range v {
		if x := copyEscape[c]; x != 0 {
			dst = append(dst, v[plain:i]...)
			dst = append(dst, '\\', x)
			plain = i + 1
		}
	}

	return append(dst, v[plain:]...)
}
