package clickhouse

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// Column is a row of DESCRIBE.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
	// Default is DEFAULT, MATERIALIZED, ALIAS, EPHEMERAL or "".
	Default    string `json:"default_type"`
	Expression string `json:"default_expression"`
	Comment    string `json:"comment"`
}

// ParseDescription reads the answer to DESCRIBE TABLE in the format JSONEachRow.
func ParseDescription(text []byte) (columns []Column, err error) {
	for line := range bytes.Lines(text) {
		var column Column
		if err := json.Unmarshal(line, &column); err != nil {
			return nil, fmt.Errorf("the server's list of columns is not JSON: %w", err)
		}

		columns = append(columns, column)
	}

	return columns, nil
}

// splitType splits Decimal(12, 2) into its name and the text of its arguments.
func splitType(typ string) (name, arguments string) {
	name, arguments, _ = strings.Cut(typ, "(")
	return name, strings.TrimSuffix(arguments, ")")
}

// unwrapType removes what only says how a type is stored.
func unwrapType(typ string) (inner string, isNullable bool) {
	for {
		switch name, arguments := splitType(typ); name {
		case "Nullable":
			typ, isNullable = arguments, true
		case "LowCardinality":
			typ = arguments
		case "SimpleAggregateFunction":
			_, typ, _ = strings.Cut(arguments, ", ")
		default:
			return typ, isNullable
		}
	}
}

var plainTypes = map[string]message.Column{
	"Bool":     {Type: message.TypeBool},
	"BFloat16": {Type: message.TypeFloat, Size: 32},
	"Float32":  {Type: message.TypeFloat, Size: 32},
	"Float64":  {Type: message.TypeFloat, Size: 64},
	"String":   {Type: message.TypeText},
	"UUID":     {Type: message.TypeUUID},
	"Date":     {Type: message.TypeDate},
	"Date32":   {Type: message.TypeDate},
	"DateTime": {Type: message.TypeInstant},
	"Time":     {Type: message.TypeTime},
	"IPv4":     {Type: message.TypeOther},
	"IPv6":     {Type: message.TypeOther},
	// The server checks the labels exactly.
	"Enum8":  {Type: message.TypeEnum},
	"Enum16": {Type: message.TypeEnum},
	// These may hold NULL without being Nullable.
	"Variant": {Type: message.TypeJSON, Nullable: true},
	"Dynamic": {Type: message.TypeJSON, Nullable: true},
}

// DescribeColumn maps a type of ClickHouse. Maps, tuples and shapes are JSON.
func DescribeColumn(name, typ string) message.Column {
	inner, isNullable := unwrapType(typ)
	base, arguments := splitType(inner)
	first, second, _ := strings.Cut(arguments, ", ")
	number, _ := strconv.Atoi(first)

	column, isPlain := plainTypes[base]
	switch bits, err := strconv.Atoi(strings.TrimPrefix(strings.TrimPrefix(base, "U"), "Int")); {
	case isPlain:
	case err == nil:
		column = message.Column{Type: message.TypeInt, Size: bits, Unsigned: base[0] == 'U'}
	case base == "Decimal":
		column = message.Column{Type: message.TypeDecimal, Size: number}
		column.Scale, _ = strconv.Atoi(second)
	case base == "FixedString":
		column = message.Column{Type: message.TypeText, Size: number}
	case base == "DateTime64":
		column = message.Column{Type: message.TypeInstant, Scale: number}
	case base == "Time64":
		column = message.Column{Type: message.TypeTime, Scale: number}
	case base == "Array":
		element := DescribeColumn("", arguments)
		if column = (message.Column{Type: message.TypeArray, Element: &element}); element.Type == message.TypeArray {
			column.Element = element.Element
		}
	default:
		column.Type = message.TypeJSON
	}

	column.Name, column.Native, column.Nullable = name, typ, column.Nullable || isNullable
	return column
}

// BaseType returns the name of a column's type without arguments, such as DateTime64.
func BaseType(column *message.Column) string {
	inner, _ := unwrapType(column.Native)
	name, _ := splitType(inner)
	return name
}

const maxDecimalDigits = 76

// TypeOf returns the closest type that holds the values of a column exactly.
//
// An array is JSON in a String, because an Array can't be NULL and has a fixed number of dimensions.
// A time without a zone is stored as that time in UTC, which has no missing hours.
func TypeOf(column *message.Column) string {
	switch column.Type {
	case message.TypeBool:
		return "Bool"
	case message.TypeInt:
		return integerType(column)
	case message.TypeDecimal:
		scale := max(column.Scale, 0)
		if digits := max(column.Size-column.Scale, 0) + scale; column.Size > 0 && digits <= maxDecimalDigits {
			return fmt.Sprintf("Decimal(%d, %d)", digits, scale)
		}
	case message.TypeFloat:
		if column.Size == 32 {
			return "Float32"
		}

		return "Float64"
	case message.TypeDate:
		return "Date32"
	case message.TypeTimestamp, message.TypeInstant:
		return fmt.Sprintf("DateTime64(%d, 'UTC')", column.Scale)
	case message.TypeUUID:
		return "UUID"
	case message.TypeEnum: // not an Enum, since the source may get more labels
		return "LowCardinality(String)"
	}

	return "String"
}

func integerType(column *message.Column) string {
	if column.Size == 0 {
		return "String"
	}

	bits := 8
	for bits < column.Size {
		bits *= 2
	}

	if column.Unsigned {
		return fmt.Sprint("UInt", bits)
	}

	return fmt.Sprint("Int", bits)
}
