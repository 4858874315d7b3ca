package jsonschema

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/message"
)

// maxNestedColumns bounds a description, which references can double at each level. Further nested
// values are any JSON.
const maxNestedColumns = 10_000

// maxIndirections ends a circle of references.
const maxIndirections = 32

// describer maps schemas to columns. If in doubt, a column is any JSON.
type describer struct {
	referenceLoader
	open    []*library.Schema // the objects and arrays around the current value
	columns int
	plans   map[*library.Schema]*decimalPlan

	hasDecimals, hasUnits bool
}

func (d *describer) describeTable(root *library.Schema) *message.Table {
	schema, kind, _ := resolve(root)
	if kind != "object" {
		return nil
	}

	d.open = []*library.Schema{schema}
	return &message.Table{System: message.SystemJSONSchema, Name: root.Title, Columns: d.fields(schema)}
}

// resolve follows references, and choices between null and one other schema. kind is the only type
// beside null, or "".
func resolve(schema *library.Schema) (resolved *library.Schema, kind string, isNullable bool) {
	for range maxIndirections {
		choices := slices.Concat(schema.OneOf, schema.AnyOf)
		count := len(choices)
		choices = slices.DeleteFunc(choices, func(choice *library.Schema) bool {
			return choice.Types != nil && slices.Equal(choice.Types.ToStrings(), []string{"null"})
		})

		switch {
		case schema.Types != nil:
			types := schema.Types.ToStrings()
			isNullable = isNullable || slices.Contains(types, "null")
			if types = slices.DeleteFunc(types, func(name string) bool { return name == "null" }); len(types) == 1 {
				return schema, types[0], isNullable
			}

			return schema, "", true
		case schema.Ref != nil:
			schema = schema.Ref
		case len(choices) == 1:
			schema, isNullable = choices[0], isNullable || count > 1
		default:
			return schema, "", true
		}
	}

	return schema, "", true
}

func (d *describer) fields(object *library.Schema) (columns []message.Column) {
	for _, name := range d.propertyNames(object) {
		column := d.column(object.Properties[name])
		column.Name, column.Nullable = name, column.Nullable || !slices.Contains(object.Required, name)
		columns = append(columns, column)
	}

	return columns
}

// locate returns the URL of a schema's document, and the path within it.
func locate(schema *library.Schema) (document string, path []string) {
	document, pointer, _ := strings.Cut(schema.Location, "#")
	for _, token := range strings.Split(pointer, "/")[1:] {
		token, _ = url.PathUnescape(token)
		path = append(path, strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~"))
	}

	return document, path
}

// propertyNames has the order of the schema's text, which the library forgets.
func (d *describer) propertyNames(object *library.Schema) []string {
	document, path := locate(object)
	value := gjson.Parse(d.loaded[document])
	for _, token := range append(path, "properties") {
		value = value.Get(gjson.Escape(token))
	}

	places := map[string]int{}
	for name := range value.ForEach {
		places[name.Str] = len(places)
	}

	return slices.SortedFunc(maps.Keys(object.Properties), func(a, b string) int { return cmp.Or(places[a]-places[b], strings.Compare(a, b)) })
}

// formatTypes has the types of strings whose format is checked.
var formatTypes = map[string]message.Type{"date": message.TypeDate, "date-time": message.TypeInstant, "uuid": message.TypeUUID}

func (d *describer) column(property *library.Schema) message.Column {
	d.columns++
	schema, kind, isNullable := resolve(property)
	column := message.Column{Type: message.TypeJSON, Nullable: isNullable || !d.validates, Native: kind}
	switch kind {
	case "boolean":
		column.Type = message.TypeBool
	case "integer":
		column.Type, column.Size = message.TypeInt, 64
	case "number":
		column.Type, column.Size = message.TypeFloat, 64
	case "string":
		if column.Type = message.TypeText; schema.Format != nil {
			column.Type = cmp.Or(formatTypes[schema.Format.Name], message.TypeText)
		}

		if column.Type == message.TypeInstant {
			column.Scale = 6
		}
	case "object", "array":
		if d.columns < maxNestedColumns && !slices.Contains(d.open, schema) {
			d.open = append(d.open, schema)
			d.describeInside(&column, schema)
			d.open = d.open[:len(d.open)-1]
		}
	}

	d.applyConnect(&column, schema)

	return column
}

// describeInside describes a list, or an object that can have no other members than its properties.
func (d *describer) describeInside(column *message.Column, schema *library.Schema) {
	if column.Native == "object" {
		if isOpen, isBool := schema.AdditionalProperties.(bool); d.validates && isBool && !isOpen && len(schema.PatternProperties) == 0 && len(schema.Properties) > 0 {
			column.Nested = &message.Nested{Kind: message.NestedStruct, Fields: d.fields(schema)}
		}

		return
	}

	items, _ := schema.Items.(*library.Schema)
	if items = cmp.Or(items, schema.Items2020); items == nil || len(schema.PrefixItems) > 0 {
		return
	}

	switch element := d.column(items); {
	case element.Nested != nil || element.Type == message.TypeArray:
		column.Nested = &message.Nested{Kind: message.NestedList, Element: &element}
	case element.Type != message.TypeJSON:
		column.Type, column.Element = message.TypeArray, &element
	}
}
