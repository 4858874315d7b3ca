package avro

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

var baseColumns = [kindUnion + 1]message.Column{
	kindBoolean: {Type: message.TypeBool},
	kindInt:     {Type: message.TypeInt, Size: 32},
	kindLong:    {Type: message.TypeInt, Size: 64},
	kindFloat:   {Type: message.TypeFloat, Size: 32},
	kindDouble:  {Type: message.TypeFloat, Size: 64},
	kindBytes:   {Type: message.TypeBytes, Spelling: message.SpellingBase64},
	kindFixed:   {Type: message.TypeBytes, Spelling: message.SpellingBase64},
	kindString:  {Type: message.TypeText},
	kindEnum:    {Type: message.TypeEnum},
}

// annotation is a logicalType, a connect.name or an sqlType on a base type.
type annotation struct {
	name string
	base kind
}

type logicalType struct {
	kind       kind
	columnType message.Type
	scale      int
}

const (
	uuidBytes     = 16
	durationBytes = 12
)

var logicalTypes = map[annotation]logicalType{
	{"decimal", kindBytes}:               {kindDecimal, message.TypeDecimal, 0},
	{"decimal", kindFixed}:               {kindDecimal, message.TypeDecimal, 0},
	{"big-decimal", kindBytes}:           {kindBigDecimal, message.TypeDecimal, 0},
	{"uuid", kindString}:                 {kindString, message.TypeUUID, 0},
	{"uuid", kindFixed}:                  {kindUUID, message.TypeUUID, 0},
	{"date", kindInt}:                    {kindDate, message.TypeDate, 0},
	{"time-millis", kindInt}:             {kindTime, message.TypeTime, 3},
	{"time-micros", kindLong}:            {kindTime, message.TypeTime, 6},
	{"timestamp-millis", kindLong}:       {kindInstant, message.TypeInstant, 3},
	{"timestamp-micros", kindLong}:       {kindInstant, message.TypeInstant, 6},
	{"timestamp-nanos", kindLong}:        {kindInstant, message.TypeInstant, 9},
	{"local-timestamp-millis", kindLong}: {kindTimestamp, message.TypeTimestamp, 3},
	{"local-timestamp-micros", kindLong}: {kindTimestamp, message.TypeTimestamp, 6},
	{"local-timestamp-nanos", kindLong}:  {kindTimestamp, message.TypeTimestamp, 9},
	{"duration", kindFixed}:              {kindDuration, message.TypeInterval, 3},
	{"JSON", kindString}:                 {kindJSON, message.TypeJSON, 0},
	{"custom-decimal", kindLong}:         {kindDecimal, message.TypeDecimal, 0}, // of Spark
}

// connectKinds has the meanings of Kafka Connect's types that are converted. The others keep their base type.
var connectKinds = map[message.Type]kind{
	message.TypeDecimal: kindDecimal, message.TypeUUID: kindString, message.TypeJSON: kindJSON,
	message.TypeDate: kindDate, message.TypeTime: kindTime, message.TypeTimestamp: kindTimestamp, message.TypeInstant: kindInstant,
}

func findLogicalType(name string, base kind) (logical logicalType, ok bool) {
	typ, isKnown := connect.Lookup(name)
	if !isKnown || typ.Base != connectBases[base] || base == kindNull || base == kindEnum || base == kindFixed {
		logical, ok = logicalTypes[annotation{name, base}]
		return logical, ok
	}

	converted, ok := connectKinds[typ.Column.Type]
	switch typ.Kind {
	case connect.KindVariableDecimal:
		converted = kindVariableDecimal
	case connect.KindInstant:
		converted = kindString
	}

	return logicalType{converted, typ.Column.Type, typ.Column.Scale}, ok && typ.Kind != connect.KindLocal
}

var connectSizes = map[string]int{"int8": 8, "int16": 16}

// applyLogicalType keeps the base type if annotations are unknown or invalid, as the specification demands.
// A number then still has its unit.
func (n *node) applyLogicalType(source object) error {
	if size, ok := connectSizes[n.connect.Type]; ok && n.base == kindInt {
		n.column.Size = size
	}

	if n.connect.Name == connect.NameBits && n.base == kindBytes {
		n.column.Native = colconv.LittleEndianBits
	}

	for _, key := range [...]string{"logicalType", "connect.name", "sqlType", "spark.sql.catalyst.type"} {
		name := textOf(source[key])
		if unit := unitOf(name); unit != (message.Unit{}) && kindInt <= n.base && n.base <= kindDouble && key != "sqlType" {
			n.column.Unit, n.column.Native = unit, name
		}

		logical, ok := findLogicalType(name, n.base)
		if !ok || !n.hasShapeOf(logical.kind) {
			continue
		}

		column := message.Column{Type: logical.columnType, Scale: logical.scale, Native: name}
		if logical.kind == kindDecimal {
			if column.Size, column.Scale, ok = n.decimalDigits(name, source); !ok {
				continue
			}

			column.Native = fmt.Sprintf("decimal(%d,%d)", column.Size, column.Scale)
			if max(column.Size, column.Scale, -column.Scale) > fields.MaxDecimalDigits || n.size > fields.MaxDecimalBytes {
				return fmt.Errorf("%s has room for more than %d digits", column.Native, fields.MaxDecimalDigits)
			}
		}

		n.kind, n.column, n.perSecond = logical.kind, column, int64(math.Pow10(logical.scale))
		n.isDebezium = strings.HasPrefix(name, connect.TimePrefix)

		break
	}

	return nil
}

func (n *node) hasShapeOf(logical kind) bool {
	switch logical {
	case kindUUID:
		return n.size == uuidBytes
	case kindDuration:
		return n.size == durationBytes
	case kindVariableDecimal:
		return len(n.fields) == 2 && n.fields[0].node.kind == kindInt && n.fields[1].node.kind == kindBytes
	}

	return true
}

// decimalDigits returns the precision 0 if Kafka Connect doesn't know it.
func (n *node) decimalDigits(name string, source object) (precision, scale int, ok bool) {
	if name != connect.NameDecimal {
		precision, _ = integerOf(source["precision"])
		scale, ok = integerOf(source["scale"])
		hasRoom := n.base == kindBytes || n.base == kindLong && precision <= 38 || float64(precision) <= (8*float64(n.size)-1)*math.Log10(2)

		return precision, scale, (ok || source["scale"] == nil) && 0 <= scale && max(scale, 1) <= precision && hasRoom
	}

	precision, _ = integerOf(n.connect.Parameters[connect.ParameterPrecision])
	if scale, ok = integerOf(n.connect.Parameters[connect.ParameterScale]); precision < scale || scale < 0 {
		precision = 0
	}

	return precision, scale, ok
}

// infinities returns the numbers that stand for PostgreSQL's -infinity and infinity in a date or timestamp.
func (n *node) infinities() (negative, positive int64) {
	switch {
	case n.isDebezium && n.kind == kindDate:
		return connect.MinusInfiniteDate, connect.InfiniteDate
	case n.isDebezium:
		return connect.MinusInfiniteMicros, connect.InfiniteMicros
	case n.kind == kindDate:
		return -math.MaxInt32, math.MaxInt32
	}

	return -math.MaxInt64, math.MaxInt64
}

// infinityOf returns "infinity" or "-infinity" if a number means that, or else "".
func (n *node) infinityOf(units int64) string {
	switch negative, positive := n.infinities(); {
	case !n.hasInfinity():
	case n.isDebezium && n.kind == kindDate:
		return connect.InfinityOfDate(units)
	case n.isDebezium:
		return connect.InfinityOfTimestamp(units, n.column.Scale)
	case units == positive:
		return "infinity"
	case units == negative:
		return "-infinity"
	}

	return ""
}

type tableBuilder struct {
	parents []*node
	columns int
}

func tableOf(root *node) *message.Table {
	if root = root.withoutNull(); root.kind != kindRecord {
		return nil
	}

	builder := tableBuilder{parents: []*node{root}, columns: -len(root.fields)}
	_, name := splitName(root.name)

	return &message.Table{System: message.SystemAvro, Name: name, Columns: builder.describeFields(root)}
}

func (b *tableBuilder) describeFields(record *node) []message.Column {
	b.columns += len(record.fields)
	columns := make([]message.Column, len(record.fields))
	for i, field := range record.fields {
		columns[i] = b.describe(field.node)
		columns[i].Name = field.name
	}

	return columns
}

func (b *tableBuilder) describe(declared *node) message.Column {
	n := declared.withoutNull()
	column := n.column
	column.Nullable = declared.isNullable() || n.kind == kindJSON
	if n.isScalar() {
		column.Scale = max(column.Scale, 0) // the JSON has the zeros of a negative scale
		return column
	}

	column.Type = message.TypeJSON
	if slices.Contains(b.parents, n) || len(b.parents) > fields.MaxNestedDepth || b.columns+len(n.fields) > fields.MaxNestedColumns {
		return column
	}

	b.parents = append(b.parents, n)
	defer func() { b.parents = b.parents[:len(b.parents)-1] }()

	if len(n.fields) > 0 {
		column.Nested = &message.Nested{Kind: message.NestedStruct, Fields: b.describeFields(n)}
	}

	if n.element == nil {
		return column
	}

	b.columns++
	switch element := b.describe(n.element); {
	case n.kind == kindMap:
		column.Nested = &message.Nested{Kind: message.NestedMap, Key: &message.Column{Type: message.TypeText}, Element: &element}
	case element.Type == message.TypeJSON || element.Type == message.TypeArray:
		column.Nested = &message.Nested{Kind: message.NestedList, Element: &element}
	default:
		column.Type, column.Element = message.TypeArray, &element
	}

	return column
}
