// Package connect lists the types of Kafka Connect and Debezium. Each converter of Kafka Connect keeps their
// names in its schemas, so all formats and the step debezium share this list.
package connect

import "github.com/mqbridge/mqb/message"

// The types of Kafka Connect.
const (
	Boolean = "boolean"
	Int16   = "int16"
	Int32   = "int32"
	Int64   = "int64"
	Float   = "float"
	Double  = "double"
	String  = "string"
	Bytes   = "bytes"
	Array   = "array"
	Struct  = "struct"
)

// The names of logical types, which say what a value of Kafka Connect means.
const (
	NameTimestamp       = "org.apache.kafka.connect.data.Timestamp"
	NameDecimal         = "org.apache.kafka.connect.data.Decimal"
	NameVariableDecimal = "io.debezium.data.VariableScaleDecimal"
	NameBits            = "io.debezium.data.Bits"
	NameEnum            = "io.debezium.data.Enum"
	NameEnumSet         = "io.debezium.data.EnumSet"
	NameJSON            = "io.debezium.data.Json"
	NameLtree           = "io.debezium.data.Ltree"
	NameUUID            = "io.debezium.data.Uuid"
	NameXML             = "io.debezium.data.Xml"
	NameGeometry        = "io.debezium.data.geometry.Geometry"
	NamePoint           = "io.debezium.data.geometry.Point"
	NameDate            = "io.debezium.time.Date"
	NameInterval        = "io.debezium.time.Interval"
	NameYear            = "io.debezium.time.Year"
	NameZonedTime       = "io.debezium.time.ZonedTime"
	NameZonedTimestamp  = "io.debezium.time.ZonedTimestamp"

	TimePrefix = "io.debezium.time."
)

// The parameters of logical types.
const (
	ParameterScale     = "scale"
	ParameterPrecision = "connect.decimal.precision"
	ParameterLength    = "length"
	ParameterAllowed   = "allowed"
)

// Kind is how an event spells the values of a field.
type Kind uint8

// The kinds.
const (
	KindAny Kind = iota // the event has no schema
	KindUnknown
	KindBool
	KindInt
	KindFloat
	KindString
	KindEnum
	KindBytes
	KindBits            // little-endian bytes
	KindDecimal         // the digits as big-endian bytes in two's complement
	KindVariableDecimal // the same, in an object with the scale
	KindDate            // days since 1970
	KindTime            // units since midnight
	KindTimestamp       // units since 1970
	KindDuration        // units
	KindInterval        // ISO 8601, as are the next three
	KindInstant
	KindZonedTime
	KindLocal // with a Z that means nothing
	KindJSON  // in a string
	KindMap
	KindGeometry
	KindArray
)

// Type is a type of Kafka Connect or a logical type.
type Type struct {
	Base string
	Kind Kind
	// Column describes the meaning of a value. A time that is a number counts units of 10^-Scale seconds.
	Column message.Column
}

func integer(base string, bits int) Type {
	return Type{base, KindInt, message.Column{Type: message.TypeInt, Size: bits}}
}

func known(base string, kind Kind, typ message.Type, scale int) Type {
	return Type{base, kind, message.Column{Type: typ, Scale: scale}}
}

// Types has the types of Kafka Connect and the logical types, by their names. It never changes.
var Types = map[string]Type{
	Boolean: known(Boolean, KindBool, message.TypeBool, 0),
	"int8":  integer("int8", 8),
	Int16:   integer(Int16, 16),
	Int32:   integer(Int32, 32),
	Int64:   integer(Int64, 64),
	Float:   {Float, KindFloat, message.Column{Type: message.TypeFloat, Size: 32}},
	Double:  {Double, KindFloat, message.Column{Type: message.TypeFloat, Size: 64}},
	String:  known(String, KindString, message.TypeText, 0),
	Bytes:   {Bytes, KindBytes, message.Column{Type: message.TypeBytes, Spelling: message.SpellingBase64}},
	Array:   known(Array, KindArray, message.TypeArray, 0),
	"map":   known("map", KindMap, message.TypeJSON, 0),

	NameDecimal:         known(Bytes, KindDecimal, message.TypeDecimal, 0),
	NameVariableDecimal: known(Struct, KindVariableDecimal, message.TypeDecimal, 0),
	NameBits:            known(Bytes, KindBits, message.TypeBits, 0),
	NameEnum:            known(String, KindEnum, message.TypeEnum, 0),
	NameEnumSet:         known(String, KindString, message.TypeText, 0),
	NameJSON:            known(String, KindJSON, message.TypeJSON, 0),
	NameLtree:           known(String, KindString, message.TypeOther, 0),
	NameUUID:            known(String, KindString, message.TypeUUID, 0),
	NameXML:             known(String, KindString, message.TypeOther, 0),
	NameGeometry:        known(Struct, KindGeometry, message.TypeOther, 0),
	NamePoint:           known(Struct, KindGeometry, message.TypeOther, 0),

	"io.debezium.data.geometry.Geography": known(Struct, KindGeometry, message.TypeOther, 0),
	"io.debezium.data.FloatVector":        known(Array, KindArray, message.TypeArray, 0),
	"io.debezium.data.DoubleVector":       known(Array, KindArray, message.TypeArray, 0),

	NameYear:                      integer(Int32, 16),
	NameDate:                      known(Int32, KindDate, message.TypeDate, 0),
	NameInterval:                  known(String, KindInterval, message.TypeInterval, 6),
	NameZonedTime:                 known(String, KindZonedTime, message.TypeOther, 0),
	NameZonedTimestamp:            known(String, KindInstant, message.TypeInstant, 6),
	TimePrefix + "Time":           known(Int32, KindTime, message.TypeTime, 3),
	TimePrefix + "MicroTime":      known(Int64, KindTime, message.TypeTime, 6),
	TimePrefix + "NanoTime":       known(Int64, KindTime, message.TypeTime, 9),
	TimePrefix + "Timestamp":      known(Int64, KindTimestamp, message.TypeTimestamp, 3),
	TimePrefix + "MicroTimestamp": known(Int64, KindTimestamp, message.TypeTimestamp, 6),
	TimePrefix + "NanoTimestamp":  known(Int64, KindTimestamp, message.TypeTimestamp, 9),
	TimePrefix + "MicroDuration":  known(Int64, KindDuration, message.TypeInterval, 6),
	TimePrefix + "NanoDuration":   known(Int64, KindDuration, message.TypeInterval, 9),
	TimePrefix + "IsoDate":        known(String, KindLocal, message.TypeDate, 0),
	TimePrefix + "IsoTime":        known(String, KindLocal, message.TypeTime, 6),
	TimePrefix + "IsoTimestamp":   known(String, KindLocal, message.TypeTimestamp, 6),

	"org.apache.kafka.connect.data.Date": known(Int32, KindDate, message.TypeDate, 0),
	"org.apache.kafka.connect.data.Time": known(Int32, KindTime, message.TypeTime, 3),

	// Debezium sends this for timestamps without a zone. Other producers mean an instant.
	NameTimestamp: known(Int64, KindTimestamp, message.TypeTimestamp, 3),
}

// Lookup returns the logical type with a name, as it is meant outside of Debezium's change events.
func Lookup(name string) (Type, bool) {
	typ, ok := Types[name]
	if name == NameTimestamp {
		typ.Column.Type = message.TypeInstant
	}

	typ.Column.Native = name

	return typ, ok && name != typ.Base
}
