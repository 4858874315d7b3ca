package script

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unsafe"

	"go.starlark.net/starlark"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	mqb "github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// origins knows from which column of the input a value is, at any depth. It goes by identity, since an equal value
// that the script has made may mean something else. So it knows no integers, booleans, nulls or empty texts.
type origins map[valueID]origin

type origin struct {
	column *mqb.Column
	source string // the JSON of the value when it was read
}

type valueID struct {
	address any
	length  int
}

func idOf(v starlark.Value) (id valueID, ok bool) {
	switch v := v.(type) {
	case starlark.String:
		return valueID{unsafe.StringData(string(v)), len(v)}, v != ""
	case *number, *dict, *starlark.List:
		return valueID{address: v}, true
	}

	return id, false
}

func (o origins) of(v starlark.Value) origin {
	id, _ := idOf(v)
	return o[id]
}

// hasTypes reports whether the values of a record mean more than their JSON says.
func hasTypes(table *mqb.Table) bool {
	return table != nil && len(table.Columns) > 0 || jsonfield.HasDecimalComma(table)
}

// columnOf returns the column of a field of the payload, or nil.
func (m *message) columnOf(name string) *mqb.Column {
	if !m.isInput {
		if at := slices.IndexFunc(m.base.Typed, func(f TypedField) bool { return f.Name == name }); at >= 0 {
			return m.base.Typed[at].Column
		}

		return nil
	}

	if at := m.base.Table.Index(name); at >= 0 {
		return &m.base.Table.Columns[at]
	}

	return m.base.Table.Rest
}

// withType notes the origin of a decoded value and of those inside it, and makes numbers of decimals in quotes.
func (m *meter) withType(v starlark.Value, source string, column *mqb.Column) (_ starlark.Value, err error) {
	if column == nil {
		return v, nil
	}

	switch value := v.(type) {
	case starlark.String:
		if (column.Type == mqb.TypeDecimal || column.Type == mqb.TypeInt) && jsontext.IsNumber(bytesOf(string(value))) {
			v = &number{text: string(value), isQuoted: true}
		}
	case *starlark.List:
		err = m.typeItems(value, source, column)
	case *dict:
		err = m.typeFields(value, column.Nested)
	}

	id, hasIdentity := idOf(v)
	if !hasIdentity {
		return v, err
	}

	m.origins[id] = origin{column, source}

	return v, cmp.Or(err, m.allocate(1, fieldBytes))
}

func (m *meter) typeItems(list *starlark.List, source string, column *mqb.Column) error {
	sources, _ := jsontext.NewElements(bytesOf(source))
	for i := 0; sources.Next(); i++ {
		element := column.Element
		if column.Nested != nil {
			element = column.Nested.Element
		} else if sources.Value[0] == '[' && element != nil && element.Type != mqb.TypeJSON {
			element = column // a further dimension
		}

		item, err := m.withType(list.Index(i), view(sources.Value), element)
		if err != nil {
			return err
		}

		_ = list.SetIndex(i, item) // the script doesn't have the list yet
	}

	return nil
}

func (m *meter) typeFields(d *dict, nested *mqb.Nested) error {
	for at := 0; nested != nil && at < len(d.entries); at++ {
		field, column := &d.entries[at], nested.Element
		if i := slices.IndexFunc(nested.Fields, func(c mqb.Column) bool { return c.Name == field.id.text }); i >= 0 {
			column = &nested.Fields[i]
		}

		value, err := d.valueAt(at)
		if err == nil {
			field.value, err = m.withType(value, field.sourceValue, column)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// calculatedDecimal describes a number that has replaced that of a decimal column.
var calculatedDecimal = &mqb.Column{Type: mqb.TypeDecimal, Nullable: true}

// typedFields returns the fields of the payload whose columns are known.
func (m *message) typedFields() (typed []TypedField, err error) {
	fields, ok := m.payload.(*dict)
	if !ok || m.meter.origins == nil {
		return nil, nil
	}

	for _, field := range fields.entries {
		name := field.id.text
		column, err := m.meter.columnOfValue(field.value)
		if err != nil {
			return nil, err
		}

		if field.value == nil && !field.isRemoved && fields.payloadOf != nil { // nobody has read it
			column = fields.payloadOf.columnOf(name)
		} else if at := m.base.Table.Index(name); column == nil && isNumber(field.value) && at >= 0 && m.base.Table.Columns[at].Type == mqb.TypeDecimal {
			column = calculatedDecimal
		}

		if column != nil {
			typed = append(typed, TypedField{Name: name, Column: column})
		}
	}

	return typed, m.meter.allocate(len(typed), itemBytes)
}

// columnOfValue returns nil unless a value is from the input, and still the same.
func (m *meter) columnOfValue(v starlark.Value) (*mqb.Column, error) {
	from := m.origins.of(v)
	if from.column == nil || from.source[0] != '{' && from.source[0] != '[' {
		return from.column, nil
	}

	if text, err := m.encode(v, from.source); err != nil || text != from.source {
		return nil, err
	}

	return from.column, nil
}

// checkCell refuses to read a number from a text that an output would read differently, by csv.decimal_comma.
func (m *meter) checkCell(v starlark.Value) error {
	text, _ := starlark.AsString(v)
	if column := m.origins.of(v).column; column == nil || column.Notation == nil || !column.Notation.DecimalComma {
		return nil
	}

	switch text = strings.TrimSpace(text); {
	case colconv.MayGroupThousands(bytesOf(text), '.'):
		return fmt.Errorf(`%q is from a file with decimal commas (if its point separates thousands, convert it with .replace(".", "").replace(",", ".") first)`, text)
	case strings.Contains(text, ",") && isNumeric(strings.NewReplacer(".", "", ",", ".").Replace(text)):
		return fmt.Errorf(`%q is from a file with decimal commas (convert it with .replace(".", "").replace(",", ".") first)`, shorten(text, 40))
	}

	return nil
}
