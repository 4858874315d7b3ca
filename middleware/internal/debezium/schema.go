package debezium

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// schema describes a value in the terms of Kafka Connect.
type schema struct {
	Type       string            `json:"type"`
	Fields     []schema          `json:"fields,omitzero"`
	Items      *schema           `json:"items,omitempty"`
	Optional   bool              `json:"optional"`
	Name       string            `json:"name,omitempty"`
	Version    int               `json:"version,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Default    json.RawMessage   `json:"default,omitempty"`
	Field      string            `json:"field,omitempty"`
}

// format says how to read and write the values of a field.
type format struct {
	kind connect.Kind
	// base is the type of Kafka Connect, and name that of the logical type or "".
	base, name string
	// scale is the digits after the point of a decimal, or of the seconds in a unit of time.
	scale int
	// length is the number of bits, or 0 if it varies.
	length  int
	element *format
}

// typeName returns the name of the type for errors.
func (f *format) typeName() string { return cmp.Or(shortName(f.name), f.base) }

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// maxBits is the longest Bits that is filled up with zeros. Debezium gives a varbit without a limit the
// length 2147483647.
const maxBits = 1 << 16

// describe returns how to read a field, and the column of the result. A type that mqb doesn't know is no
// error yet, since all its values may be null.
func (s *schema) describe(system message.System) (format, message.Column, error) {
	typ, isKnown := connect.Types[cmp.Or(s.Name, s.Type)]
	switch {
	case !isKnown && s.Type == connect.String:
		typ = connect.Types[connect.String]
	case !isKnown || typ.Base != s.Type:
		typ = connect.Type{Kind: connect.KindUnknown}
	}

	field, column := format{kind: typ.Kind, base: s.Type, name: s.Name, scale: typ.Column.Scale}, typ.Column
	column.Name, column.Nullable = s.Field, s.Optional
	if s.Name == connect.NameYear {
		column.Unit.Type = message.TypeOther
	}

	var err error
	switch typ.Kind {
	case connect.KindDecimal:
		if field.scale, err = strconv.Atoi(s.Parameters[connect.ParameterScale]); err != nil || !isScale(int64(field.scale)) {
			return field, column, errors.New("is a Decimal without a valid scale")
		}

		if digits, _ := strconv.Atoi(s.Parameters[connect.ParameterPrecision]); digits > 0 && digits >= field.scale {
			column.Size, column.Scale = digits, field.scale
		}
	case connect.KindBits:
		if length, _ := strconv.Atoi(s.Parameters[connect.ParameterLength]); length > 0 && length <= maxBits {
			field.length, column.Size, column.Padded = length, length, true
		}
	case connect.KindGeometry:
		if system == message.SystemMySQL {
			column.Type, column.Spelling = message.TypeBytes, message.SpellingBase64
		}
	case connect.KindArray:
		field.element, column.Element, err = s.describeElements(system)
	}

	return field, column, err
}

func (s *schema) describeElements(system message.System) (*format, *message.Column, error) {
	if s.Items == nil {
		return nil, nil, errors.New("is an array without items")
	}

	field, column, err := s.Items.describe(system)
	switch {
	case column.Element != nil:
		column = *column.Element
	case field.kind == connect.KindJSON:
		// An element stays in its string. Otherwise its null could be SQL's, and its array another dimension.
		field.kind, column.Spelling = connect.KindString, message.SpellingQuoted
	}

	return &field, &column, err
}

// newSchema returns the schema of a key of connect.Types.
func newSchema(name string) schema {
	if base := connect.Types[name].Base; base != name {
		return schema{Type: base, Name: name, Version: 1, Optional: true}
	}

	return schema{Type: name, Optional: true}
}

// ColumnType is the type of a column in events without a schema.
type ColumnType struct{ schema schema }

// ParseColumnType reads the last word of a type's name in a schema, such as MicroTimestamp or bytes.
// Decimal(2) has a scale, Bits(10) a length, and Date[] is an array.
func ParseColumnType(text string) (ColumnType, error) {
	if elements, isArray := strings.CutSuffix(text, "[]"); isArray {
		element, err := ParseColumnType(elements)
		return ColumnType{schema{Type: connect.Array, Optional: true, Items: &element.schema}}, err
	}

	word, argument, hasArgument := strings.Cut(text, "(")
	found := ""
	for name, typ := range connect.Types {
		// Kafka's own Date, Time and Timestamp equal those of Debezium.
		if strings.EqualFold(shortName(name), word) && typ.Kind != connect.KindArray {
			found = max(found, name)
		}
	}

	if found == "" {
		return ColumnType{}, fmt.Errorf("%q is not a type of Debezium", text)
	}

	typ := newSchema(found)
	parameter := map[string]string{connect.NameDecimal: connect.ParameterScale, connect.NameBits: connect.ParameterLength}[found]
	if parameter == "" {
		if hasArgument {
			return ColumnType{}, fmt.Errorf("%s takes no number", word)
		}

		return ColumnType{typ}, nil
	}

	argument, isClosed := strings.CutSuffix(argument, ")")
	if number, err := strconv.ParseInt(argument, 10, 64); err != nil || !isClosed || !isScale(number) {
		return ColumnType{}, fmt.Errorf("%s needs its %s, as in %[1]s(2)", word, parameter)
	}

	typ.Parameters = map[string]string{parameter: argument}
	return ColumnType{typ}, nil
}
