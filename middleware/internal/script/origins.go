package script

import (
	"slices"
	"unsafe"

	"go.starlark.net/starlark"

	"github.com/mqbridge/mqb/internal/jsontext"
)

// origins knows which field of the input a value is. It goes by identity, since an equal value that the script
// has made may mean something else. So it knows no integers, truths, nulls or empty texts.
type origins map[valueID]string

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

func (o origins) of(v starlark.Value) string {
	id, _ := idOf(v)
	return o[id]
}

// originOf returns the field of the input that a field of the message is, or "".
func (m *message) originOf(name string) string {
	if m.isInput {
		return name
	}

	if at := slices.IndexFunc(m.base.Copies, func(c Copy) bool { return c.Name == name }); at >= 0 {
		return m.base.Copies[at].From
	}

	return ""
}

// typedField notes the origin of a field that has been decoded, and makes a number of a decimal column's text.
func (m *message) typedField(name string, v starlark.Value) starlark.Value {
	from := m.originOf(name)
	if text, ok := v.(starlark.String); ok && m.base.IsNumeric != nil && m.base.IsNumeric(from) && jsontext.IsNumber(bytesOf(string(text))) {
		v = &number{text: string(text), isQuoted: true}
	}

	if id, ok := idOf(v); ok {
		m.meter.origins[id] = from
	}

	return v
}

// copies returns the fields of a payload that are fields of the input.
func (m *meter) copies(payload starlark.Value) (copies []Copy, err error) {
	fields, ok := payload.(*dict)
	if !ok || m.origins == nil {
		return nil, nil
	}

	for _, field := range fields.entries {
		from := m.origins.of(field.value)
		if field.value == nil && !field.isRemoved && fields.payloadOf != nil {
			from = fields.payloadOf.originOf(field.id.text)
		}

		if from != "" {
			copies = append(copies, Copy{Name: field.id.text, From: from})
		}
	}

	return copies, m.allocate(len(copies), itemBytes)
}
