// Package fields has what the codecs of Avro and Protobuf share. It matches the members of a JSON payload
// with the fields of a schema, converts decimals and intervals, and gives errors the path of their field.
package fields

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

var (
	// ErrNull refuses null, or a value that means it, such as an empty CSV cell.
	ErrNull = errors.New("is null, which the schema doesn't allow (set a value, or make the field optional)")
	// ErrRefused stands for the reason while a Reader is quiet.
	ErrRefused = errors.New("doesn't fit the schema")

	errUnknown   = errors.New("is not in the schema (add it there, or drop the field)")
	errRepeated  = errors.New("occurs twice, perhaps under another of its names (drop one)")
	errUnchanged = errors.New("was left out of the update by the input, and would be written as null (in PostgreSQL, set REPLICA IDENTITY FULL)")
)

// Value is a value in a payload.
type Value struct {
	// JSON is valid and has no white space around it. It is nil for a missing field.
	JSON []byte
	// From describes the value. It may be nil.
	From *message.Column
	// IsJSONNull means that null is the content of a JSON column, and not SQL's NULL.
	IsJSONNull bool
	// Name is that of the innermost field. A value without one, such as the key of a map, is never rounded.
	Name string
}

// IsNull reports whether the value is null or missing.
func (v Value) IsNull() bool { return len(v.JSON) == 0 || v.JSON[0] == 'n' }

// IsEmptyCell reports whether the value is an empty cell, which is null for all types but text.
func (v Value) IsEmptyCell() bool {
	return v.From != nil && v.From.Spelling == message.SpellingCell && string(v.JSON) == `""`
}

// Part returns an element of an array, or a value of a map.
func (v Value) Part(text []byte) Value {
	part := Value{JSON: text, Name: v.Name}
	switch from := v.From; {
	case from == nil:
	case from.Nested != nil:
		part.From = from.Nested.Element
	case from.Spelling == message.SpellingExtendedJSON, from.Element != nil && from.Element.Type != message.TypeJSON && text[0] == '[':
		part.From = from
	default:
		part.From = from.Element
	}

	return part
}

// Reader reads payloads for an encoder. It allocates nothing once its buffers have grown.
type Reader struct {
	// IsQuiet avoids making errors that nobody will read, while an encoder tries the branches of a union.
	IsQuiet bool
	// IsTolerant allows what colconv.Converter.FitField allows.
	IsTolerant bool

	converter  scalar.Converter
	general    colconv.Converter
	row        message.Row
	root       message.Column // only its address counts
	members    []Value        // of all open objects
	containers []byte
	name       []byte
	decimal    message.Column
	unscaled   []byte
}

// Begin checks a payload, and returns its value.
func (r *Reader) Begin(payload []byte, row message.Row) (Value, error) {
	if at, problem := jsontext.Check(payload); problem != jsontext.OK {
		return Value{}, jsontext.HintAtParse(fmt.Errorf("the payload is not JSON: %s at byte %d", problem, at), payload)
	}

	r.converter.Bytes, r.converter.HoldsInfinity = "base64", true
	r.row, r.members, r.containers = row, r.members[:0], r.containers[:0]
	if row.Table == nil {
		return Value{JSON: bytes.TrimSpace(payload), Name: "payload"}, nil
	}

	for i := 0; row.HasNotes() && i < len(row.Table.Columns); i++ {
		if row.IsUnchanged(i) {
			return Value{}, InField(row.Table.Columns[i].Name, errUnchanged)
		}
	}

	if column, ok := row.ComputedWithout(); ok {
		return Value{}, InField(string(column), errUnchanged)
	}

	return Value{JSON: bytes.TrimSpace(payload), From: &r.root, Name: "payload"}, nil
}

// Rounded has the values that a tolerant reader has rounded.
func (r *Reader) Rounded() *colconv.RoundedFields { return r.converter.Rounded() }

// SetTolerance implements typed.Tolerant for an encoder.
func (r *Reader) SetTolerance(tolerance typed.Tolerance) {
	r.IsTolerant, r.Rounded().Report = tolerance.IsOn, tolerance.Report
}

func (r *Reader) tolerantName(value Value) string {
	if !r.IsTolerant {
		return ""
	}

	return value.Name
}

// Scalar converts a value, or returns ErrNull. Its bytes are valid until the next call of a method.
func (r *Reader) Scalar(value Value, to *message.Column) (scalar.Value, error) {
	converted, err := r.converter.ConvertField(value.JSON, value.From, to, r.tolerantName(value))
	switch {
	case converted.IsNull:
		err = ErrNull
	case err != nil && to.Type == message.TypeBytes:
		err = r.Unfit(value, to.Native+" in base64")
	case err != nil && !r.IsQuiet:
		if reason, _, ok := strings.Cut(err.Error(), " (widen the column"); ok { // codecs have no on_inexact
			err = errors.New(reason + " (round it in an earlier step, or widen its type in the schema)")
		}
	}

	return converted, err
}

// Unfit returns the error for a value that isn't of a type.
func (r *Reader) Unfit(value Value, typeName string) error {
	const maxShown = 60

	switch {
	case value.IsNull() || value.IsEmptyCell():
		return ErrNull
	case r.IsQuiet:
		return ErrRefused
	case len(value.JSON) > maxShown:
		return fmt.Errorf("has the value %s…, which doesn't fit %s", bytes.ToValidUTF8(value.JSON[:maxShown], nil), typeName)
	}

	return fmt.Errorf("has the value %s, which doesn't fit %s", value.JSON, typeName)
}

// InField is the function InField, unless the reader is quiet.
func (r *Reader) InField(name string, err error) error {
	if r.IsQuiet {
		return ErrRefused
	}

	return InField(name, err)
}

// Container returns the JSON of an array or an object, also if the input has put it into a string.
func (r *Reader) Container(value Value) []byte {
	if value.JSON[0] != '"' || value.From == nil {
		return value.JSON
	}

	start := len(r.containers)
	r.containers = append(r.containers, r.converter.Container(value.JSON, value.From)...)

	return r.containers[start:]
}

// Unescape returns the content of a string without quotes. It is valid until the next call of a method.
func (r *Reader) Unescape(escaped []byte) []byte {
	if bytes.IndexByte(escaped, '\\') < 0 {
		return escaped
	}

	r.name = jsontext.AppendUnescaped(r.name[:0], escaped)

	return r.name
}

// Match returns the values of count fields, whose names are in indexes. It refuses other members.
// Call Release when the values are encoded.
func (r *Reader) Match(object Value, typeName string, indexes map[string]int, count int) ([]Value, error) {
	members, ok := jsontext.NewMembers(r.Container(object))
	if !ok {
		return nil, r.Unfit(object, typeName)
	}

	r.members = append(r.members, make([]Value, count)...)
	values := r.members[len(r.members)-count:]
	columns, rest := r.columnsOf(object)
	nextColumn := 0

	for members.Next() {
		name := r.Unescape(members.Name)
		index, isKnown := indexes[string(name)]
		if !isKnown || values[index].JSON != nil {
			r.Release(values)
			return nil, r.refuseMember(name, isKnown)
		}

		value := &values[index]
		if column := findColumn(columns, name, nextColumn); column >= 0 {
			value.JSON, value.From, nextColumn = members.Value, &columns[column], column+1
			value.IsJSONNull = value.IsNull() && object.From == &r.root && r.row.IsJSONNull(column)
		} else {
			value.JSON, value.From = members.Value, rest
		}
	}

	return values, nil
}

// Release frees the result of the last Match that is still open.
func (r *Reader) Release(values []Value) { r.members = r.members[:len(r.members)-len(values)] }

func (r *Reader) refuseMember(name []byte, isKnown bool) error {
	switch {
	case r.IsQuiet:
		return ErrRefused
	case isKnown:
		return InField(string(name), errRepeated)
	}

	return InField(string(name), errUnknown)
}

func (r *Reader) columnsOf(object Value) (columns []message.Column, rest *message.Column) {
	switch from := object.From; {
	case from == nil:
	case from == &r.root:
		return r.row.Table.Columns, r.row.Table.Rest
	case from.Nested != nil:
		return from.Nested.Fields, from.Nested.Element
	case from.Spelling == message.SpellingExtendedJSON:
		return nil, from
	}

	return nil, nil
}

// findColumn begins its search at first, since members usually have the order of their columns.
func findColumn(columns []message.Column, name []byte, first int) int {
	for i := range columns {
		if at := (first + i) % len(columns); columns[at].Name == string(name) {
			return at
		}
	}

	return -1
}
