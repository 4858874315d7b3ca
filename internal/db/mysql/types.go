package mysql

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/message"
)

var integerBits = map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "integer": 32, "bigint": 64}

// DescribeColumn describes a column of MySQL or MariaDB by its COLUMN_TYPE in information_schema, such as
// "decimal(12,2) unsigned". The caller sets Spelling and Nullable.
//
// tinyint(1) is an integer, since it holds more than 0 and 1. A set is text, and a geometry is bytes. The
// limits of the text and blob types are left to the server.
func DescribeColumn(name, columnType string) message.Column {
	base, arguments, attributes := splitType(columnType)
	first, second, _ := strings.Cut(arguments, ",")
	size, _ := strconv.Atoi(first)
	scale, _ := strconv.Atoi(second)

	column := message.Column{Name: name, Native: columnType, Unsigned: strings.Contains(attributes, "unsigned")}
	switch base {
	case "tinyint", "smallint", "mediumint", "int", "integer", "bigint":
		column.Type, column.Size = message.TypeInt, integerBits[base]
	case "year":
		column.Type, column.Size = message.TypeInt, 16
	case "decimal":
		column.Type, column.Size, column.Scale = message.TypeDecimal, cmp.Or(size, 10), scale
	case "float":
		column.Type, column.Size = message.TypeFloat, 32
	case "double":
		column.Type, column.Size = message.TypeFloat, 64
	case "bit":
		column.Type, column.Size, column.Padded = message.TypeBits, max(size, 1), true
	case "char", "varchar":
		column.Type, column.Size, column.Padded = message.TypeText, size, base == "char"
	case "tinytext", "text", "mediumtext", "longtext", "set":
		column.Type = message.TypeText
	case "binary", "varbinary":
		column.Type, column.Size, column.Padded = message.TypeBytes, size, base == "binary"
	case "tinyblob", "blob", "mediumblob", "longblob", "vector", "geometry", "point", "linestring", "polygon",
		"multipoint", "multilinestring", "multipolygon", "geometrycollection", "geomcollection":
		column.Type = message.TypeBytes
	case "date":
		column.Type = message.TypeDate
	case "time":
		column.Type, column.Scale = message.TypeTime, size
	case "datetime":
		column.Type, column.Scale = message.TypeTimestamp, size
	case "timestamp":
		column.Type, column.Scale = message.TypeInstant, size
	case "enum":
		column.Type, column.Labels = message.TypeEnum, parseLabels(arguments)
	case "json":
		column.Type = message.TypeJSON
	case "uuid":
		column.Type = message.TypeUUID
	default:
		column.Type = message.TypeOther
	}

	return column
}

// BaseType returns the first word of a COLUMN_TYPE, such as "decimal".
func BaseType(columnType string) string {
	base, _, _ := splitType(columnType)
	return base
}

// Labels returns the labels in the COLUMN_TYPE of an enum or a set.
func Labels(columnType string) []string {
	_, arguments, _ := splitType(columnType)
	return parseLabels(arguments)
}

func splitType(columnType string) (base, arguments, attributes string) {
	end := strings.IndexAny(columnType, "( ")
	if end < 0 {
		return strings.ToLower(columnType), "", ""
	}

	base, attributes = columnType[:end], columnType[end:]
	if closing := strings.LastIndexByte(attributes, ')'); attributes[0] == '(' && closing > 0 {
		arguments, attributes = attributes[1:closing], attributes[closing+1:]
	}

	return strings.ToLower(base), arguments, strings.ToLower(attributes)
}

var labelEscapes = map[byte]byte{'0': 0, 'n': '\n', 'r': '\r', 'Z': 0x1A}

// parseLabels reads a list of quoted texts.
func parseLabels(list string) []string {
	var labels []string
	var label []byte
	isQuoted := false
	for i := 0; i < len(list); i++ {
		switch char, hasNext := list[i], i+1 < len(list); {
		case !isQuoted:
			isQuoted = char == '\''
		case char == '\\' && hasNext, char == '\'' && hasNext && list[i+1] == '\'':
			i++
			if escaped, ok := labelEscapes[list[i]]; ok {
				label = append(label, escaped)
			} else {
				label = append(label, list[i])
			}
		case char == '\'':
			labels, label, isQuoted = append(labels, string(label)), label[:0], false
		default:
			label = append(label, char)
		}
	}

	return labels
}

// Limits of the server.
const (
	maxDecimalDigits, maxDecimalScale = 65, 30
	maxSecondDigits                   = 6
	bytesPerChar                      = 4 // of utf8mb4
	maxRowBytes                       = 65535
)

// TypeOf returns the type to create for a column of a system: its own within MySQL, and otherwise the
// closest one that holds its values exactly. It returns "" for TypeUnknown.
func TypeOf(from message.System, column message.Column) string {
	if from == message.SystemMySQL && isCreatable(column) {
		return column.Native
	}

	seconds := ""
	if column.Scale > 0 {
		seconds = "(" + strconv.Itoa(min(column.Scale, maxSecondDigits)) + ")"
	}

	switch column.Type {
	case message.TypeUnknown:
		return ""
	case message.TypeBool:
		return "boolean"
	case message.TypeInt:
		return integerType(column)
	case message.TypeDecimal:
		scale := max(column.Scale, 0)
		if digits := max(column.Size-column.Scale, 0) + scale; column.Size > 0 && digits <= maxDecimalDigits && scale <= maxDecimalScale {
			return fmt.Sprintf("decimal(%d,%d)", digits, scale)
		}
	case message.TypeFloat:
		if column.Size == 32 {
			return "float"
		}

		return "double"
	case message.TypeText: // not char, which would drop spaces at the end
		if column.Size > 0 && column.Size*bytesPerChar < maxRowBytes {
			return fmt.Sprintf("varchar(%d)", column.Size)
		}
	case message.TypeBytes:
		return "longblob"
	case message.TypeBits:
		if column.Padded && column.Size <= 64 {
			return fmt.Sprintf("bit(%d)", column.Size)
		}
	case message.TypeDate:
		return "date"
	case message.TypeTime:
		return "time" + seconds
	case message.TypeTimestamp, message.TypeInstant: // not timestamp, which ends in 2038
		return "datetime" + seconds
	case message.TypeUUID:
		return "char(36)"
	case message.TypeJSON, message.TypeArray:
		return "json"
	case message.TypeEnum: // not enum, since the source may get more labels
		longest := 255
		for _, label := range column.Labels {
			longest = max(longest, utf8.RuneCountInString(label))
		}

		return fmt.Sprintf("varchar(%d)", longest)
	}

	return "longtext"
}

// isCreatable reports whether the native type gives the same column in a table with utf8mb4.
func isCreatable(column message.Column) bool {
	switch BaseType(column.Native) {
	case "":
		return false
	case "enum", "set": // information_schema shows ? for characters of four bytes
		return !strings.Contains(column.Native, "?")
	case "varchar":
		return column.Size*bytesPerChar < maxRowBytes
	}

	return true
}

func integerType(column message.Column) string {
	names := []string{"tinyint", "smallint", "mediumint", "int", "bigint"}
	i := slices.IndexFunc(names, func(name string) bool { return integerBits[name] >= column.Size })
	switch {
	case column.Size == 0 || i < 0:
		return "longtext"
	case column.Unsigned:
		return names[i] + " unsigned"
	}

	return names[i]
}
