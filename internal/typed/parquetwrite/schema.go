package parquetwrite

import (
	"math/bits"
	"slices"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

// schema is the layout of the files of a set. It never changes.
type schema struct {
	root     *node
	leaves   []leaf
	elements []format.SchemaElement
}

type nodeKind uint8

const (
	numberNode nodeKind = iota // up to 64 bits
	bytesNode
	structNode
	listNode // a map is a list of structs
)

// node is a value of a record.
type node struct {
	kind     nodeKind
	children []*node
	// definition is the level of a value that is set, and repetition that of a list's later elements.
	definition, repetition uint8
	// It has the leaves [first, end).
	first, end int
}

// position is where a field is in the schema.
type position struct {
	path                   []string
	definition, repetition uint8
}

// leaf is a column of the file.
type leaf struct {
	position
	column   *message.Column
	physical format.Type
}

func newSchema(columns []message.Column) *schema {
	s := &schema{elements: []format.SchemaElement{{Name: "schema", NumChildren: thrift.New(int32(len(columns)))}}}
	s.root = s.addFields(columns, position{})

	return s
}

// enter adds an element, and returns its position.
func (s *schema) enter(parent position, name string, repetition format.FieldRepetitionType, element format.SchemaElement) position {
	element.Name, element.RepetitionType = name, thrift.New(repetition)
	s.elements = append(s.elements, element)

	at := parent
	at.path = append(slices.Clip(parent.path), name)
	if repetition != format.Required {
		at.definition++
	}

	if repetition == format.Repeated {
		at.repetition++
	}

	return at
}

func (s *schema) addFields(columns []message.Column, at position) *node {
	added := &node{kind: structNode, definition: at.definition, first: len(s.leaves)}
	for i := range columns {
		added.children = append(added.children, s.add(&columns[i], at))
	}

	added.end = len(s.leaves)

	return added
}

func (s *schema) add(column *message.Column, parent position) *node {
	element, repetition := elementOf(column), format.Required
	if column.Nullable {
		repetition = format.Optional
	}

	at := s.enter(parent, column.Name, repetition, element)
	added := &node{kind: listNode, definition: at.definition, repetition: at.repetition + 1, first: len(s.leaves)}
	switch nested := column.Nested; {
	case nested == nil:
		s.leaves = append(s.leaves, leaf{at, column, element.Type.V})
		if added.kind = numberNode; element.Type.V == format.ByteArray || element.Type.V == format.FixedLenByteArray {
			added.kind = bytesNode
		}
	case nested.Kind == message.NestedStruct:
		return s.addFields(nested.Fields, at)
	case nested.Kind == message.NestedList:
		added.children = []*node{s.add(nested.Element, s.enter(at, "list", format.Repeated, group(1)))}
	default:
		entry := []message.Column{*nested.Key, *nested.Element}
		added.children = []*node{s.addFields(entry, s.enter(at, "key_value", format.Repeated, group(2)))}
	}

	added.end = len(s.leaves)

	return added
}

func group(children int) format.SchemaElement {
	return format.SchemaElement{NumChildren: thrift.New(int32(children))}
}

func primitive(physical format.Type) format.SchemaElement {
	return format.SchemaElement{Type: thrift.New(physical)}
}

func fixed(size int) format.SchemaElement {
	return format.SchemaElement{Type: thrift.New(format.FixedLenByteArray), TypeLength: thrift.New(int32(size))}
}

const noConvertedType deprecated.ConvertedType = -1

// annotate sets the logical type, and its equivalent for older readers.
func annotate(element format.SchemaElement, logical format.LogicalTypeValue, converted deprecated.ConvertedType) format.SchemaElement {
	if element.LogicalType.Value = logical; converted != noConvertedType {
		element.ConvertedType.Set(converted)
	}

	return element
}

func elementOf(column *message.Column) format.SchemaElement {
	switch column.Type {
	case message.TypeUnknown:
		return annotate(primitive(format.Int32), &format.NullType{}, noConvertedType)
	case message.TypeBool:
		return primitive(format.Boolean)
	case message.TypeInt:
		return intElement(column)
	case message.TypeFloat:
		if column.Size == 32 {
			return primitive(format.Float)
		}

		return primitive(format.Double)
	case message.TypeDecimal:
		return decimalElement(column)
	case message.TypeBytes:
		return primitive(format.ByteArray)
	case message.TypeUUID:
		return annotate(fixed(16), &format.UUIDType{}, noConvertedType)
	case message.TypeDate:
		return annotate(primitive(format.Int32), &format.DateType{}, deprecated.Date)
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return clockElement(column)
	case message.TypeJSON:
		return nestedElement(column.Nested)
	}

	return annotate(primitive(format.ByteArray), &format.StringType{}, deprecated.UTF8)
}

func nestedElement(nested *message.Nested) format.SchemaElement {
	switch {
	case nested == nil:
		return annotate(primitive(format.ByteArray), &format.JsonType{}, deprecated.Json)
	case nested.Kind == message.NestedList:
		return annotate(group(1), &format.ListType{}, deprecated.List)
	case nested.Kind == message.NestedMap:
		return annotate(group(1), &format.MapType{}, deprecated.Map)
	}

	return group(len(nested.Fields))
}

func intElement(column *message.Column) format.SchemaElement {
	physical, converted := format.Int32, deprecated.Int8
	if column.Size == 64 {
		physical = format.Int64
	}

	if column.Unsigned {
		converted = deprecated.Uint8
	}

	converted += deprecated.ConvertedType(bits.TrailingZeros(uint(column.Size / 8))) // the wider ones follow

	return annotate(primitive(physical), &format.IntType{BitWidth: int8(column.Size), IsSigned: !column.Unsigned}, converted)
}

func decimalElement(column *message.Column) format.SchemaElement {
	const maxInt32Digits = 9

	element := fixed(scalar.DecimalSize(column.Size))
	if column.Size <= maxInt32Digits {
		element = primitive(format.Int32)
	} else if column.Size <= scalar.MaxIntDigits {
		element = primitive(format.Int64)
	}

	element.Precision, element.Scale = thrift.New(int32(column.Size)), thrift.New(int32(column.Scale))

	return annotate(element, &format.DecimalType{Precision: element.Precision.V, Scale: element.Scale.V}, deprecated.Decimal)
}

// clockUnits are indexed by the digits of the seconds.
var clockUnits = map[int]struct {
	unit            format.TimeUnitValue
	timeType        format.Type
	time, timestamp deprecated.ConvertedType
}{
	3: {&format.MilliSeconds{}, format.Int32, deprecated.TimeMillis, deprecated.TimestampMillis},
	6: {&format.MicroSeconds{}, format.Int64, deprecated.TimeMicros, deprecated.TimestampMicros},
	9: {&format.NanoSeconds{}, format.Int64, noConvertedType, noConvertedType},
}

func clockElement(column *message.Column) format.SchemaElement {
	clock := clockUnits[column.Scale]
	unit := format.TimeUnit{Value: clock.unit}
	if column.Type == message.TypeTime {
		return annotate(primitive(clock.timeType), &format.TimeType{Unit: unit}, clock.time)
	}

	return annotate(primitive(format.Int64), &format.TimestampType{IsAdjustedToUTC: column.Type == message.TypeInstant, Unit: unit}, clock.timestamp)
}
