package avro

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

const (
	defaultRecordName = "Record"
	// originalName is the property of a field that keeps a name that Avro forbids.
	originalName = "mqb.name"
	nameRule     = "Avro allows only A-Z, a-z, 0-9 and _, and no digit first"
)

var forbiddenLetter = regexp.MustCompile(`^[0-9]|[^A-Za-z0-9_]`)

func isValidName(name string) bool {
	return name != "" && len(name) <= maxNameBytes && !forbiddenLetter.MatchString(name)
}

// Derive returns a schema for the rows of a table. name is the full name of the record, or "".
//
// All fields are optional, since a deleted row has only its key. That also keeps the schemas compatible
// when columns come and go.
func Derive(table *message.Table, name string) (*Schema, error) {
	if table == nil || len(table.Columns) == 0 {
		return nil, errors.New("derive an Avro schema: the input describes no columns (give a schema)")
	}

	name = cmp.Or(name, defaultRecordName)
	for part := range strings.SplitSeq(name, ".") {
		if !isValidName(part) {
			return nil, fmt.Errorf("derive an Avro schema: invalid record name %q: %s", name, nameRule)
		}
	}

	var d deriver
	schema, err := d.derive(table.Columns, name)
	if len(d.renamed) > 0 {
		return nil, fmt.Errorf("derive an Avro schema: invalid field name %q: %s (rename the field)", d.renamed[0].from, nameRule)
	}

	return schema, err
}

type object = map[string]any

type renaming struct{ from, to string }

type deriver struct {
	// hasNullColumns means that a column of TypeUnknown has only nulls, and not any JSON.
	hasNullColumns bool
	typeNames      map[string]bool
	renamed        []renaming
	mapKeys        []*message.Column // those that aren't text
}

func (d *deriver) derive(columns []message.Column, name string) (*Schema, error) {
	d.typeNames = map[string]bool{}
	return parseType(d.recordType(columns, name))
}

func parseType(definition any) (*Schema, error) {
	text, err := json.Marshal(definition)
	if err != nil {
		return nil, err
	}

	return Parse(string(text))
}

func (d *deriver) recordType(columns []message.Column, name string) object {
	name = claimName(d.typeNames, name)
	fieldNames := map[string]bool{}
	for _, column := range columns {
		fieldNames[column.Name] = true
	}

	members := make([]object, len(columns))
	for i, column := range columns {
		member, fieldName := object{"default": nil}, column.Name
		if !isValidName(fieldName) {
			fieldName = claimName(fieldNames, escapeName(fieldName))
			member[originalName] = column.Name
			d.renamed = append(d.renamed, renaming{column.Name, fieldName})
		}

		member["name"], member["type"] = fieldName, d.optionalType(&column, name+"_"+fieldName)
		members[i] = member
	}

	return object{"type": "record", "name": name, "fields": members}
}

// escapeName turns "unit price" into unit_x20price, and "2nd" into _2nd.
func escapeName(name string) string {
	return forbiddenLetter.ReplaceAllStringFunc(cmp.Or(name, "_"), func(letter string) string {
		if '0' <= letter[0] && letter[0] <= '9' {
			return "_" + letter
		}

		return fmt.Sprintf("_x%X", []rune(letter)[0])
	})
}

func claimName(isTaken map[string]bool, wanted string) string {
	wanted = wanted[:min(len(wanted), maxNameBytes/2)]
	name := wanted
	for i := 2; isTaken[name]; i++ {
		name = fmt.Sprintf("%s_%d", wanted, i)
	}

	isTaken[name] = true

	return name
}

func (d *deriver) optionalType(column *message.Column, name string) any {
	if column = cmp.Or(column, &message.Column{}); column.Type == message.TypeUnknown && d.hasNullColumns {
		return "null"
	}

	return []any{"null", d.requiredType(column, name)}
}

func (d *deriver) requiredType(column *message.Column, name string) any {
	switch nested := column.Nested; {
	case column.Type == message.TypeArray:
		return object{"type": "array", "items": d.optionalType(column.Element, name)}
	case nested == nil:
		return scalarType(column)
	case nested.Kind == message.NestedList:
		return object{"type": "array", "items": d.optionalType(nested.Element, name)}
	case nested.Kind == message.NestedMap:
		if nested.Key != nil && nested.Key.Type != message.TypeText {
			d.mapKeys = append(d.mapKeys, nested.Key)
		}

		return object{"type": "map", "values": d.optionalType(nested.Element, name)}
	}

	return d.recordType(column.Nested.Fields, name)
}

func scalarType(column *message.Column) any {
	switch column.Type {
	case message.TypeBool:
		return "boolean"
	case message.TypeInt:
		return integerType(column)
	case message.TypeBits:
		if number := scalar.BitsAsNumber(column); number != nil {
			return integerType(number)
		}
	case message.TypeFloat:
		if column.Size == 32 {
			return "float"
		}

		return "double"
	case message.TypeDecimal:
		// Few readers know big-decimal, so a decimal without a precision is a string.
		if precision := max(column.Size, column.Scale, column.Size-column.Scale); column.Size > 0 && precision <= fields.MaxDecimalDigits {
			return decimalType(precision, max(column.Scale, 0))
		}
	case message.TypeBytes:
		return "bytes"
	case message.TypeUUID:
		return object{"type": "string", "logicalType": "uuid"}
	case message.TypeDate:
		return object{"type": "int", "logicalType": "date"}
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return timeType(column)
	case message.TypeJSON, message.TypeUnknown:
		if column.Type == message.TypeJSON || column.Spelling != message.SpellingCell {
			return object{"type": "string", "sqlType": "JSON"}
		}
	}

	return "string"
}

func integerType(column *message.Column) any {
	for _, name := range [...]string{connect.TimePrefix + "MicroDuration", connect.TimePrefix + "NanoDuration"} {
		if column.Unit == unitOf(name) && column.Size == 64 && !column.Unsigned {
			return object{"type": "long", "connect.name": name}
		}
	}

	bits := cmp.Or(column.Size, 64)
	if column.Unsigned {
		bits++
	}

	switch {
	case bits == 8 || bits == 16:
		return object{"type": "int", "connect.type": fmt.Sprint("int", bits)}
	case bits <= 32:
		return "int"
	case bits <= 64:
		return "long"
	}

	return decimalType(bits*30103/100000+1, 0) // the digits of 2^bits
}

func decimalType(precision, scale int) object {
	return object{"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
}

func timeType(column *message.Column) object {
	unit := "micros" // also for the scale 0, which some inputs report if they don't know it
	if column.Scale > 6 {
		unit = "nanos"
	} else if 0 < column.Scale && column.Scale <= 3 {
		unit = "millis"
	}

	switch {
	case column.Type == message.TypeInstant:
		return object{"type": "long", "logicalType": "timestamp-" + unit}
	case column.Type == message.TypeTimestamp:
		return object{"type": "long", "logicalType": "local-timestamp-" + unit}
	case unit == "millis":
		return object{"type": "int", "logicalType": "time-millis"}
	case unit == "micros":
		return object{"type": "long", "logicalType": "time-micros"}
	}

	return object{"type": "long", "connect.name": connect.TimePrefix + "NanoTime"} // Avro has no time-nanos
}
