package postgres

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"sync"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Column is a column of a result or of a replicated table.
type Column struct {
	Name string
	Type uint32 // its OID
}

// RowEncoder writes rows as flat JSON objects. It reads values in the server's text format
// and allocates nothing per row.
//
// Numbers, booleans, JSON and arrays keep their form. Other values become strings, and so
// does numeric, since many readers would round it. NaN and Infinity are strings, too. So is an
// array that a JSON array can't express, such as one that doesn't begin at index 1.
type RowEncoder struct {
	fields     []rowField
	jsonFields []int
}

type rowField struct {
	prefix []byte // `,"name":`
	kind   valueKind
	// elements is the kind of the elements of an array.
	elements valueKind
}

type valueKind uint8

const (
	textValue valueKind = iota
	numberValue
	boolValue
	jsonValue  // as it is
	looseValue // JSON whose line breaks become spaces
	arrayValue
	timeValue
	bytesValue
)

var builtinTypes = sync.OnceValue(pgtype.NewMap)

// RowFormat says how to write values for which JSON has no type. The zero value keeps the text
// of the server.
type RowFormat struct {
	// RFC3339 is for timestamps. The session must have the time zone UTC.
	RFC3339 bool
	// Base64 is for bytea.
	Base64 bool
	// KeepsLineBreaks is for json. Without it, they become spaces, so that a row is one line.
	KeepsLineBreaks bool
}

// NewRowEncoder returns an encoder for rows with these columns.
func NewRowEncoder(columns []Column, format RowFormat) *RowEncoder {
	e := &RowEncoder{fields: make([]rowField, len(columns))}
	for i, column := range columns {
		field := &e.fields[i]
		field.prefix = append(jsontext.AppendString([]byte{','}, []byte(column.Name)), ':')
		field.kind = kindOf(column.Type, format)
		if known, ok := builtinTypes().TypeForOID(column.Type); ok && column.Type != pgtype.BoxArrayOID { // boxes have another separator
			if array, ok := known.Codec.(*pgtype.ArrayCodec); ok {
				field.kind, field.elements = arrayValue, kindOf(array.ElementType.OID, format)
			}
		}

		if field.kind.isJSON() {
			e.jsonFields = append(e.jsonFields, i)
		}
	}

	return e
}

func (k valueKind) isJSON() bool { return k == jsonValue || k == looseValue }

// SetSpellings says in the result of DescribeColumns how the encoder writes each column.
func (e *RowEncoder) SetSpellings(columns []message.Column) {
	for i, field := range e.fields {
		column, kind := &columns[i], field.kind
		if column.Type == message.TypeArray {
			column, kind = column.Element, field.elements
		}

		switch {
		case kind == bytesValue:
			column.Spelling = message.SpellingBase64
		case column.Type == message.TypeBytes:
			column.Spelling = message.SpellingHex
		case kind == textValue && (column.Type == message.TypeJSON || column.Type == message.TypeBool):
			column.Spelling = message.SpellingQuoted
		}
	}
}

// AppendJSONNulls appends the columns of a row that have JSON's null, and not that of SQL.
func (e *RowEncoder) AppendJSONNulls(columns []int, values [][]byte) []int {
	for _, i := range e.jsonFields {
		if i < len(values) && isJSONNull(values[i]) {
			columns = append(columns, i)
		}
	}

	return columns
}

func isJSONNull(value []byte) bool { return string(bytes.TrimSpace(value)) == "null" }

func kindOf(oid uint32, format RowFormat) valueKind {
	switch oid {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.Float4OID, pgtype.Float8OID:
		return numberValue
	case pgtype.BoolOID:
		return boolValue
	case pgtype.JSONBOID:
		return jsonValue
	case pgtype.JSONOID:
		if format.KeepsLineBreaks {
			return jsonValue
		}

		return looseValue
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		if format.RFC3339 {
			return timeValue
		}
	case pgtype.ByteaOID:
		if format.Base64 {
			return bytesValue
		}
	}

	return textValue
}

// AppendRow appends a row as a JSON object. A nil value is null.
func (e *RowEncoder) AppendRow(dst []byte, values [][]byte) []byte {
	start := len(dst)
	for i, value := range values {
		dst = e.AppendField(dst, i, value)
	}

	return jsontext.CloseObject(dst, start)
}

// AppendField appends one field with a comma before it. jsontext.CloseObject ends the object.
func (e *RowEncoder) AppendField(dst []byte, i int, value []byte) []byte {
	field := &e.fields[i]
	dst = append(dst, field.prefix...)
	return field.appendValue(dst, value)
}

// AppendValue appends only the value of a field.
func (e *RowEncoder) AppendValue(dst []byte, i int, value []byte) []byte {
	return e.fields[i].appendValue(dst, value)
}

func (f *rowField) appendValue(dst, value []byte) []byte {
	switch {
	case value == nil:
		return append(dst, "null"...)
	case f.kind == arrayValue && fitsJSONArray(value, f.elements):
		return appendArray(dst, value, f.elements)
	}

	return appendScalar(dst, value, f.kind)
}

func appendScalar(dst, value []byte, kind valueKind) []byte {
	if len(value) == 0 {
		kind = textValue
	}

	switch kind {
	case numberValue:
		if last := value[len(value)-1]; last <= '9' {
			return append(dst, value...)
		}
	case boolValue:
		if value[0] == 't' {
			return append(dst, "true"...)
		}

		return append(dst, "false"...)
	case jsonValue:
		return append(dst, value...)
	case looseValue:
		start := len(dst)
		dst = append(dst, value...)
		// Line breaks are only between the values, since strings can't contain any.
		for i := bytes.IndexAny(dst[start:], "\r\n"); i >= 0; i = bytes.IndexAny(dst[start:], "\r\n") {
			start += i
			dst[start] = ' '
		}

		return dst
	case timeValue:
		return appendTime(dst, value)
	case bytesValue:
		if encoded, ok := appendBase64(dst, bytes.TrimPrefix(value, []byte(`\x`))); ok {
			return encoded
		}
	}

	return jsontext.AppendString(dst, value)
}

// appendBase64 appends a string with the bytes that hexadecimal digits stand for.
func appendBase64(dst, digits []byte) (_ []byte, ok bool) {
	var chunk [3 * 64]byte // a multiple of 3 needs no padding
	dst = append(dst, '"')
	for len(digits) > 0 {
		n, err := hex.Decode(chunk[:], digits[:min(len(digits), 2*len(chunk))])
		if err != nil {
			return nil, false
		}

		dst, digits = base64.StdEncoding.AppendEncode(dst, chunk[:n]), digits[2*n:]
	}

	return append(dst, '"'), true
}

// appendTime turns "2026-10-04 09:15:23.9+00" into "2026-10-04T09:15:23.9Z". Other forms,
// such as infinity and BC dates, stay as they are.
func appendTime(dst, value []byte) []byte {
	if len(value) < len("2006-01-02 15:04:05") || value[4] != '-' || value[10] != ' ' || value[len(value)-1] == 'C' {
		return jsontext.AppendString(dst, value)
	}

	dst = append(dst, '"')
	dst = append(dst, value[:10]...)
	dst = append(dst, 'T')
	clock, isUTC := bytes.CutSuffix(value[11:], []byte("+00"))
	dst = append(dst, clock...)
	if isUTC {
		dst = append(dst, 'Z')
	}

	return append(dst, '"')
}

// fitsJSONArray reports whether a JSON array says all that the server's text of an array says. It
// has no bounds, as in [0:1]={1,2}. Among elements that are JSON, it can't tell null from NULL, or a
// further dimension from an element that is an array.
func fitsJSONArray(value []byte, elements valueKind) bool {
	switch {
	case bytes.HasPrefix(value, []byte("[")):
		return false
	case !elements.isJSON():
		return true
	case bytes.HasPrefix(value, []byte("{{")):
		return false
	}

	// The server quotes the element null, to tell it from NULL.
	for i := 0; i < len(value); i++ {
		if value[i] != '"' {
			continue
		}

		start := i + 1
		for i = start; i < len(value) && value[i] != '"'; i++ {
			if value[i] == '\\' {
				i++
			}
		}

		if isJSONNull(value[start:min(i, len(value))]) {
			return false
		}
	}

	return true
}

// appendArray turns {1,NULL,"a \"b\""} into a JSON array. Arrays with several dimensions are
// nested.
func appendArray(dst, value []byte, kind valueKind) []byte {
	for i := 0; i < len(value); {
		switch value[i] {
		case '{':
			dst = append(dst, '[')
			i++
		case '}':
			dst = append(dst, ']')
			i++
		case ',':
			dst = append(dst, ',')
			i++
		case '"':
			var element []byte
			element, i = quotedElement(value, i+1)
			dst = appendScalar(dst, element, kind)
		default:
			end := i + bytes.IndexAny(value[i:], ",}")
			if end < i {
				end = len(value)
			}

			if element := value[i:end]; string(element) == "NULL" {
				dst = append(dst, "null"...)
			} else {
				dst = appendScalar(dst, element, kind)
			}

			i = end
		}
	}

	return dst
}

// quotedElement returns the element whose content begins at i, and the index after it.
func quotedElement(value []byte, i int) (element []byte, next int) {
	start := i
	for i < len(value) && value[i] != '"' && value[i] != '\\' {
		i++
	}

	if i == len(value) || value[i] == '"' {
		return value[start:i], i + 1
	}

	element = append(element, value[start:i]...)
	for ; i+1 < len(value) && value[i] != '"'; i++ {
		if value[i] == '\\' {
			i++
		}

		element = append(element, value[i])
	}

	return element, i + 1
}
