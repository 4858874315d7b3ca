package debezium

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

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

// The types of Kafka Connect.
const (
	typeBoolean = "boolean"
	typeInt16   = "int16"
	typeInt32   = "int32"
	typeInt64   = "int64"
	typeFloat   = "float"
	typeDouble  = "double"
	typeString  = "string"
	typeBytes   = "bytes"
	typeArray   = "array"
	typeStruct  = "struct"
)

// The names of logical types, which say what a value of Kafka Connect means.
const (
	nameDecimal         = "org.apache.kafka.connect.data.Decimal"
	nameVariableDecimal = "io.debezium.data.VariableScaleDecimal"
	nameBits            = "io.debezium.data.Bits"
	nameEnum            = "io.debezium.data.Enum"
	nameEnumSet         = "io.debezium.data.EnumSet"
	nameJSON            = "io.debezium.data.Json"
	nameLtree           = "io.debezium.data.Ltree"
	nameUUID            = "io.debezium.data.Uuid"
	nameXML             = "io.debezium.data.Xml"
	nameGeometry        = "io.debezium.data.geometry.Geometry"
	namePoint           = "io.debezium.data.geometry.Point"
	nameDate            = "io.debezium.time.Date"
	nameInterval        = "io.debezium.time.Interval"
	nameYear            = "io.debezium.time.Year"
	nameZonedTime       = "io.debezium.time.ZonedTime"
	nameZonedTimestamp  = "io.debezium.time.ZonedTimestamp"

	timePrefix = "io.debezium.time."
)

// The parameters of logical types.
const (
	parameterScale     = "scale"
	parameterPrecision = "connect.decimal.precision"
	parameterLength    = "length"
	parameterAllowed   = "allowed"
)

// kind is how an event spells the values of a field.
type kind uint8

const (
	kindAny kind = iota // the event has no schema
	kindUnknown
	kindBool
	kindInt
	kindFloat
	kindString
	kindEnum
	kindBytes
	kindBits            // little-endian bytes
	kindDecimal         // the digits as big-endian bytes in two's complement
	kindVariableDecimal // the same, in an object with the scale
	kindDate            // days since 1970
	kindTime            // units since midnight
	kindTimestamp       // units since 1970
	kindDuration        // units
	kindInterval        // ISO 8601, as are the next three
	kindInstant
	kindZonedTime
	kindLocal // with a Z that means nothing
	kindJSON  // in a string
	kindMap
	kindGeometry
	kindArray
)

// format says how to read and write the values of a field.
type format struct {
	kind kind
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

// knownType is a type of Kafka Connect or a logical type.
type knownType struct {
	base   string
	kind   kind
	column message.Column
}

func integer(base string, bits int) knownType {
	return knownType{base, kindInt, message.Column{Type: message.TypeInt, Size: bits}}
}

func known(base string, kind kind, typ message.Type, scale int) knownType {
	return knownType{base, kind, message.Column{Type: typ, Scale: scale}}
}

var knownTypes = map[string]knownType{
	typeBoolean: known(typeBoolean, kindBool, message.TypeBool, 0),
	"int8":      integer("int8", 8),
	typeInt16:   integer(typeInt16, 16),
	typeInt32:   integer(typeInt32, 32),
	typeInt64:   integer(typeInt64, 64),
	typeFloat:   {typeFloat, kindFloat, message.Column{Type: message.TypeFloat, Size: 32}},
	typeDouble:  {typeDouble, kindFloat, message.Column{Type: message.TypeFloat, Size: 64}},
	typeString:  known(typeString, kindString, message.TypeText, 0),
	typeBytes:   {typeBytes, kindBytes, message.Column{Type: message.TypeBytes, Spelling: message.SpellingBase64}},
	typeArray:   known(typeArray, kindArray, message.TypeArray, 0),
	"map":       known("map", kindMap, message.TypeJSON, 0),

	nameDecimal:         known(typeBytes, kindDecimal, message.TypeDecimal, 0),
	nameVariableDecimal: known(typeStruct, kindVariableDecimal, message.TypeDecimal, 0),
	nameBits:            known(typeBytes, kindBits, message.TypeBits, 0),
	nameEnum:            known(typeString, kindEnum, message.TypeEnum, 0),
	nameEnumSet:         known(typeString, kindString, message.TypeText, 0),
	nameJSON:            known(typeString, kindJSON, message.TypeJSON, 0),
	nameLtree:           known(typeString, kindString, message.TypeOther, 0),
	nameUUID:            known(typeString, kindString, message.TypeUUID, 0),
	nameXML:             known(typeString, kindString, message.TypeOther, 0),
	nameGeometry:        known(typeStruct, kindGeometry, message.TypeOther, 0),
	namePoint:           known(typeStruct, kindGeometry, message.TypeOther, 0),

	"io.debezium.data.geometry.Geography": known(typeStruct, kindGeometry, message.TypeOther, 0),
	"io.debezium.data.FloatVector":        known(typeArray, kindArray, message.TypeArray, 0),
	"io.debezium.data.DoubleVector":       known(typeArray, kindArray, message.TypeArray, 0),

	nameYear:                      integer(typeInt32, 16),
	nameDate:                      known(typeInt32, kindDate, message.TypeDate, 0),
	nameInterval:                  known(typeString, kindInterval, message.TypeInterval, 6),
	nameZonedTime:                 known(typeString, kindZonedTime, message.TypeOther, 0),
	nameZonedTimestamp:            known(typeString, kindInstant, message.TypeInstant, 6),
	timePrefix + "Time":           known(typeInt32, kindTime, message.TypeTime, 3),
	timePrefix + "MicroTime":      known(typeInt64, kindTime, message.TypeTime, 6),
	timePrefix + "NanoTime":       known(typeInt64, kindTime, message.TypeTime, 9),
	timePrefix + "Timestamp":      known(typeInt64, kindTimestamp, message.TypeTimestamp, 3),
	timePrefix + "MicroTimestamp": known(typeInt64, kindTimestamp, message.TypeTimestamp, 6),
	timePrefix + "NanoTimestamp":  known(typeInt64, kindTimestamp, message.TypeTimestamp, 9),
	timePrefix + "MicroDuration":  known(typeInt64, kindDuration, message.TypeInterval, 6),
	timePrefix + "NanoDuration":   known(typeInt64, kindDuration, message.TypeInterval, 9),
	timePrefix + "IsoDate":        known(typeString, kindLocal, message.TypeDate, 0),
	timePrefix + "IsoTime":        known(typeString, kindLocal, message.TypeTime, 6),
	timePrefix + "IsoTimestamp":   known(typeString, kindLocal, message.TypeTimestamp, 6),

	"org.apache.kafka.connect.data.Date":      known(typeInt32, kindDate, message.TypeDate, 0),
	"org.apache.kafka.connect.data.Time":      known(typeInt32, kindTime, message.TypeTime, 3),
	"org.apache.kafka.connect.data.Timestamp": known(typeInt64, kindTimestamp, message.TypeTimestamp, 3),
}

// maxBits is the longest Bits that is filled up with zeros. Debezium gives a varbit without a limit the
// length 2147483647.
const maxBits = 1 << 16

// describe returns how to read a field, and the column of the result. A type that mqb doesn't know is no
// error yet, since all its values may be null.
func (s *schema) describe(system message.System) (format, message.Column, error) {
	typ, isKnown := knownTypes[cmp.Or(s.Name, s.Type)]
	switch {
	case !isKnown && s.Type == typeString:
		typ = knownTypes[typeString]
	case !isKnown || typ.base != s.Type:
		typ = knownType{kind: kindUnknown}
	}

	field, column := format{kind: typ.kind, base: s.Type, name: s.Name, scale: typ.column.Scale}, typ.column
	column.Name, column.Nullable = s.Field, s.Optional

	var err error
	switch typ.kind {
	case kindDecimal:
		if field.scale, err = strconv.Atoi(s.Parameters[parameterScale]); err != nil || !isScale(int64(field.scale)) {
			return field, column, errors.New("is a Decimal without a valid scale")
		}

		if digits, _ := strconv.Atoi(s.Parameters[parameterPrecision]); digits > 0 && digits >= field.scale {
			column.Size, column.Scale = digits, field.scale
		}
	case kindBits:
		if length, _ := strconv.Atoi(s.Parameters[parameterLength]); length > 0 && length <= maxBits {
			field.length, column.Size, column.Padded = length, length, true
		}
	case kindGeometry:
		if system == message.SystemMySQL {
			column.Type, column.Spelling = message.TypeBytes, message.SpellingBase64
		}
	case kindArray:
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
	case field.kind == kindJSON:
		// An element stays in its string. Otherwise its null could be SQL's, and its array another dimension.
		field.kind, column.Spelling = kindString, message.SpellingQuoted
	}

	return &field, &column, err
}

// newSchema returns the schema of a key of knownTypes.
func newSchema(name string) schema {
	if base := knownTypes[name].base; base != name {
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
		return ColumnType{schema{Type: typeArray, Optional: true, Items: &element.schema}}, err
	}

	word, argument, hasArgument := strings.Cut(text, "(")
	found := ""
	for name, typ := range knownTypes {
		// Kafka's own Date, Time and Timestamp equal those of Debezium.
		if strings.EqualFold(shortName(name), word) && typ.kind != kindArray {
			found = max(found, name)
		}
	}

	if found == "" {
		return ColumnType{}, fmt.Errorf("%q is not a type of Debezium", text)
	}

	typ := newSchema(found)
	parameter := map[string]string{nameDecimal: parameterScale, nameBits: parameterLength}[found]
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
