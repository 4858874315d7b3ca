package avro

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	library "github.com/twmb/avro"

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
	connectData  = "org.apache.kafka.connect.data."
	debeziumData = "io.debezium.data."
	debeziumTime = "io.debezium.time."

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

	{connectData + "Decimal", kindBytes}:  {kindDecimal, message.TypeDecimal, 0},
	{connectData + "Date", kindInt}:       {kindDate, message.TypeDate, 0},
	{connectData + "Time", kindInt}:       {kindTime, message.TypeTime, 3},
	{connectData + "Timestamp", kindLong}: {kindInstant, message.TypeInstant, 3},

	{debeziumData + "VariableScaleDecimal", kindRecord}: {kindVariableDecimal, message.TypeDecimal, 0},
	{debeziumData + "Uuid", kindString}:                 {kindString, message.TypeUUID, 0},
	{debeziumData + "Json", kindString}:                 {kindJSON, message.TypeJSON, 0},
	{debeziumTime + "Date", kindInt}:                    {kindDate, message.TypeDate, 0},
	{debeziumTime + "Time", kindInt}:                    {kindTime, message.TypeTime, 3},
	{debeziumTime + "MicroTime", kindLong}:              {kindTime, message.TypeTime, 6},
	{debeziumTime + "NanoTime", kindLong}:               {kindTime, message.TypeTime, 9},
	{debeziumTime + "Timestamp", kindLong}:              {kindTimestamp, message.TypeTimestamp, 3},
	{debeziumTime + "MicroTimestamp", kindLong}:         {kindTimestamp, message.TypeTimestamp, 6},
	{debeziumTime + "NanoTimestamp", kindLong}:          {kindTimestamp, message.TypeTimestamp, 9},
	{debeziumTime + "ZonedTimestamp", kindString}:       {kindString, message.TypeInstant, 6},
}

var connectSizes = map[string]int{"int8": 8, "int16": 16}

// applyLogicalType ignores annotations that are unknown or misplaced, as the specification demands.
func (n *node) applyLogicalType(source *library.SchemaNode) error {
	if size, ok := connectSizes[n.connect.Type]; ok && n.base == kindInt {
		n.column.Size = size
	}

	sqlType, _ := source.Props["sqlType"].(string)

	for _, name := range []string{source.LogicalType, n.connect.Name, sqlType} {
		logical, ok := logicalTypes[annotation{name, n.base}]
		if !ok || !n.hasShapeOf(logical.kind) {
			continue
		}

		column := message.Column{Type: logical.columnType, Scale: logical.scale, Native: name}
		if logical.kind == kindDecimal {
			if column.Size, column.Scale, ok = n.decimalDigits(name, source); !ok {
				continue
			}

			column.Native = fmt.Sprintf("decimal(%d,%d)", column.Size, column.Scale)
			if max(column.Size, column.Scale) > fields.MaxDecimalDigits || n.size > fields.MaxDecimalBytes {
				return fmt.Errorf("%s has room for more than %d digits", column.Native, fields.MaxDecimalDigits)
			}
		}

		n.kind, n.column, n.perSecond = logical.kind, column, int64(math.Pow10(logical.scale))
		n.isDebezium = strings.HasPrefix(name, debeziumTime)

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
func (n *node) decimalDigits(name string, source *library.SchemaNode) (precision, scale int, ok bool) {
	if name == "decimal" {
		return source.Precision, source.Scale, source.OkLogicalType()
	}

	parameters := n.connect.Parameters
	precision, _ = strconv.Atoi(fmt.Sprint(parameters["connect.decimal.precision"]))
	scale, err := strconv.Atoi(fmt.Sprint(parameters["scale"]))
	if precision < scale {
		precision = 0
	}

	return precision, scale, err == nil && scale >= 0
}

// infinities returns the numbers that stand for PostgreSQL's -infinity and infinity in a date or timestamp.
func (n *node) infinities() (negative, positive int64) {
	switch {
	case n.isDebezium && n.kind == kindDate:
		return -2147472691, -2147472692
	case n.isDebezium:
		return -9223372036832400000, 9223372036825200000
	case n.kind == kindDate:
		return -math.MaxInt32, math.MaxInt32
	}

	return -math.MaxInt64, math.MaxInt64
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
