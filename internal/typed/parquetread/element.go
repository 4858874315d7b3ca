package parquetread

import (
	"fmt"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"
)

// element is a field of the schema, as the file has it.
type element struct {
	name       string
	repetition format.FieldRepetitionType
	physical   format.Type // noType for a group
	length     int         // of a FIXED_LEN_BYTE_ARRAY
	logical    logicalType
	childCount int
	writer     writerType

	// The schema's builder sets these.
	children []*element
	path     string
	levels   levels // of a value that is present
}

const noType format.Type = -1

func (e *element) isGroup() bool    { return e.physical == noType }
func (e *element) isRepeated() bool { return e.repetition == format.Repeated }

// logicalType says what stored values mean.
type logicalType struct {
	kind       logicalKind
	size       int // the digits of a decimal, or the bits of an integer
	scale      int // the digits after the point of a decimal, or of seconds
	isUnsigned bool
	isUTC      bool
}

// logicalKind is the number of a field of the union LogicalType.
type logicalKind int

const (
	logicalNone logicalKind = iota
	logicalString
	logicalMap
	logicalList
	logicalEnum
	logicalDecimal
	logicalDate
	logicalTime
	logicalTimestamp
	logicalInterval // reserved there, and only known as a converted type
	logicalInt
	logicalNull
	logicalJSON
	logicalBSON
	logicalUUID
	logicalFloat16
	logicalVariant
	logicalGeometry
	logicalGeography
)

var logicalNames = [...]string{
	"", "STRING", "MAP", "LIST", "ENUM", "DECIMAL", "DATE", "TIME", "TIMESTAMP", "INTERVAL", "INT", "UNKNOWN", "JSON", "BSON",
	"UUID", "FLOAT16", "VARIANT", "GEOMETRY", "GEOGRAPHY",
}

var timeUnits = map[int]string{0: "an unknown unit", 3: "MILLIS", 6: "MICROS", 9: "NANOS"}

func (l logicalType) String() string {
	switch l.kind {
	case logicalDecimal:
		return fmt.Sprintf("DECIMAL(%d,%d)", l.size, l.scale)
	case logicalInt:
		return fmt.Sprintf("INT(%d,%t)", l.size, !l.isUnsigned)
	case logicalTime, logicalTimestamp:
		return fmt.Sprintf("%s(%s,%t)", logicalNames[l.kind], timeUnits[l.scale], l.isUTC)
	}

	return logicalNames[l.kind]
}

// convertedTypes are the annotations that came before logical types.
var convertedTypes = map[deprecated.ConvertedType]logicalType{
	deprecated.UTF8:            {kind: logicalString},
	deprecated.Map:             {kind: logicalMap},
	deprecated.MapKeyValue:     {kind: logicalMap},
	deprecated.List:            {kind: logicalList},
	deprecated.Enum:            {kind: logicalEnum},
	deprecated.Decimal:         {kind: logicalDecimal},
	deprecated.Date:            {kind: logicalDate},
	deprecated.TimeMillis:      {kind: logicalTime, scale: 3, isUTC: true},
	deprecated.TimeMicros:      {kind: logicalTime, scale: 6, isUTC: true},
	deprecated.TimestampMillis: {kind: logicalTimestamp, scale: 3, isUTC: true},
	deprecated.TimestampMicros: {kind: logicalTimestamp, scale: 6, isUTC: true},
	deprecated.Uint8:           {kind: logicalInt, size: 8, isUnsigned: true},
	deprecated.Uint16:          {kind: logicalInt, size: 16, isUnsigned: true},
	deprecated.Uint32:          {kind: logicalInt, size: 32, isUnsigned: true},
	deprecated.Uint64:          {kind: logicalInt, size: 64, isUnsigned: true},
	deprecated.Int8:            {kind: logicalInt, size: 8},
	deprecated.Int16:           {kind: logicalInt, size: 16},
	deprecated.Int32:           {kind: logicalInt, size: 32},
	deprecated.Int64:           {kind: logicalInt, size: 64},
	deprecated.Json:            {kind: logicalJSON},
	deprecated.Bson:            {kind: logicalBSON},
	deprecated.Interval:        {kind: logicalInterval},
}

func readElement(t *thriftReader) *element {
	e := &element{physical: noType}
	var converted logicalType
	var scale, precision int
	var isAnnotated bool

	t.readStruct(func(field int) {
		switch field {
		case 1:
			e.physical = format.Type(t.readCount())
		case 2:
			e.length = t.readInt32()
		case 3:
			e.repetition = format.FieldRepetitionType(t.readInt32())
		case 4:
			e.name = t.readString()
		case 5:
			e.childCount = t.readCount()
		case 6:
			converted, isAnnotated = convertedTypes[deprecated.ConvertedType(t.readInt32())], true
		case 7:
			scale = t.readInt32()
		case 8:
			precision = t.readInt32()
		case 10:
			e.logical, isAnnotated = readLogicalType(t), true
		}
	})

	if converted.kind == logicalDecimal {
		converted.size, converted.scale = precision, scale
	}

	if e.logical.kind == logicalNone {
		e.logical = converted
	}

	if isAnnotated && e.logical.kind == logicalNone {
		e.writer = unknownType("a type of a newer Parquet version")
	}

	if e.childCount > 0 {
		e.physical = noType
	}

	return e
}

// readLogicalType returns logicalNone for a type of the future, whose values are then read as they are stored.
func readLogicalType(t *thriftReader) (l logicalType) {
	t.readStruct(func(member int) {
		if member <= 0 || member >= len(logicalNames) || logicalKind(member) == logicalInterval {
			return
		}

		l = logicalType{kind: logicalKind(member)}
		hasUnit := l.kind == logicalTime || l.kind == logicalTimestamp
		t.readStruct(func(field int) {
			switch {
			case l.kind == logicalDecimal && field == 1:
				l.scale = t.readInt32()
			case l.kind == logicalDecimal && field == 2, l.kind == logicalInt && field == 1:
				l.size = t.readInt32()
			case l.kind == logicalInt && field == 2:
				l.isUnsigned = !t.readBool()
			case hasUnit && field == 1:
				l.isUTC = t.readBool()
			case hasUnit && field == 2:
				t.readStruct(func(unit int) {
					if 1 <= unit && unit <= 3 {
						l.scale = 3 * unit
					}
				})
			}
		})
	})

	return l
}
