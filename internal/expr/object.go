package expr

import (
	"encoding/json"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// objectValue is a JSON object in a program. It keeps the order of its fields, which keys(),
// values() and the columns of csv show. Programs never change a finished object.
type objectValue struct {
	names  []string
	values map[string]any
}

func newObject() *objectValue { return &objectValue{values: map[string]any{}} }

// setField adds a field, or replaces its value.
func (o *objectValue) setField(name string, value any) {
	if _, ok := o.values[name]; !ok {
		o.names = append(o.names, name)
	}

	o.values[name] = value
}

func (o *objectValue) setFields(from *objectValue) {
	for _, name := range from.names {
		o.setField(name, from.values[name])
	}
}

// copyObject returns a copy of v, or an empty object if v is not an object.
func copyObject(v any) *objectValue {
	object := newObject()
	if old, ok := v.(*objectValue); ok {
		object.setFields(old)
	}

	return object
}

// buildObject takes names and values in turn.
func buildObject(a []any) (any, error) {
	object := newObject()
	for i := 0; i < len(a); i += 2 {
		if isInvalidDate(a[i], 0) {
			return nil, errInvalidDate
		}

		name, ok := textArgument(a[i])
		if !ok {
			return nil, wrongArgument("a text as a name", a[i])
		}

		object.setField(name, a[i+1])
	}

	return object, nil
}

// decodeValue decodes the value at text[i], which must be valid JSON. next is the position after
// the value and any white space.
func decodeValue(text []byte, i int) (value any, next int) {
	i = jsontext.SkipSpace(text, i)
	first := text[i]
	if first != '{' && first != '[' {
		end, _ := jsontext.Skip(text, i)
		return decodeScalar(text[i:end]), jsontext.SkipSpace(text, end)
	}

	items := []any{} // of an object: names and values in turn
	for i = jsontext.SkipSpace(text, i+1); text[i] != '}' && text[i] != ']'; {
		if text[i] == ',' || text[i] == ':' {
			i++
		}

		value, i = decodeValue(text, i)
		items = append(items, value)
	}

	if value = items; first == '{' {
		value, _ = buildObject(items)
	}

	return value, jsontext.SkipSpace(text, i+1)
}

func decodeScalar(text []byte) any {
	switch text[0] {
	case '"':
		return stringView(jsontext.AppendUnescaped(nil, text[1:len(text)-1]))
	case 't', 'f':
		return text[0] == 't'
	case 'n':
		return nil
	}

	return json.Number(text)
}
