package script

import (
	"errors"
	"fmt"
	"slices"

	"go.starlark.net/starlark"

	mqb "github.com/mqbridge/mqb/message"
)

// Field is an item of metadata.
type Field struct{ Name, Value string }

// Message is what a script gets and returns.
type Message struct {
	Payload []byte
	// Key is nil if the message has none.
	Key  []byte
	Meta []Field
	// Time is in milliseconds since 1970.
	Time    int64
	HasTime bool

	// Table describes the fields of an input. It may be nil.
	Table *mqb.Table
	// Typed lists the fields of a result whose columns are known, since the script has only moved their values.
	Typed []TypedField
}

// TypedField is a field with the column that its value has had. That may be inside another one, or have another name.
type TypedField struct {
	Name   string
	Column *mqb.Column
}

// messageFields are the names that may follow a dot without a call.
var messageFields = []string{"key", "meta", "payload", "text", "time"}

// message is a Message inside a script.
type message struct {
	meter *meter
	base  Message
	// If these aren't nil, they replace the fields of base.
	payload starlark.Value
	meta    *dict
	isInput bool // the payload of base is that of the input
}

func (*message) Type() string          { return "message" }
func (*message) String() string        { return "<message>" }
func (*message) Truth() starlark.Bool  { return true }
func (*message) Hash() (uint32, error) { return 0, errors.ErrUnsupported }
func (*message) Freeze()               {} // the top level has no messages
func (*message) AttrNames() []string   { return messageFields }

// Attr implements starlark.HasAttrs.
func (m *message) Attr(name string) (_ starlark.Value, err error) {
	switch name {
	case "payload":
		if m.payload == nil {
			if m.payload, err = m.meter.parse(view(m.base.Payload)); err != nil {
				m.payload = nil
				return nil, fmt.Errorf("the payload %w", adviseText(err))
			}

			if fields, ok := m.payload.(*dict); ok && m.meter.origins != nil {
				fields.payloadOf = &message{meter: m.meter, base: m.base, isInput: m.isInput}
			}
		}

		return m.payload, nil
	case "text":
		text, err := m.text()
		return starlark.String(text), err
	case "key":
		if m.base.Key != nil {
			return starlark.String(view(m.base.Key)), nil
		}
	case "time":
		if m.base.HasTime {
			return starlark.MakeInt64(m.base.Time), nil
		}
	case "meta":
		if m.meta == nil {
			m.meta = &dict{meter: m.meter}
			for i := 0; i < len(m.base.Meta) && err == nil; i++ {
				err = m.meta.SetKey(starlark.String(m.base.Meta[i].Name), starlark.String(m.base.Meta[i].Value))
			}
		}

		return m.meta, err
	}

	return starlark.None, nil
}

func adviseText(err error) error {
	if errors.Is(err, errNotJSON) {
		return fmt.Errorf("%w (msg.text has any payload as a text)", err)
	}

	return fmt.Errorf("can't be decoded: %w", err)
}

// SetField implements starlark.HasSetField.
func (m *message) SetField(name string, value starlark.Value) error {
	switch name {
	case "payload":
		m.payload = value
	case "text":
		text, ok := value.(starlark.String)
		if !ok {
			return fmt.Errorf("msg.text %w (set msg.payload instead)", wrongType("a text", value))
		}

		m.payload, m.base.Payload, m.base.Typed, m.isInput = nil, bytesOf(string(text)), nil, false
	case "key":
		if m.base.Key = nil; value != starlark.None {
			text, err := scalarText(value)
			if err != nil {
				return fmt.Errorf("msg.key %w", err)
			}

			if m.base.Key = []byte{}; text != "" {
				m.base.Key = bytesOf(text)
			}
		}
	case "meta":
		fields, ok := value.(*dict)
		if !ok {
			return fmt.Errorf("msg.meta %w", wrongType("a dict", value))
		}

		m.meta = &dict{meter: m.meter}

		return m.meta.update(fields)
	default:
		return fmt.Errorf("can't set %s: a script sets payload, text, key and meta", name)
	}

	return nil
}

// scalarText returns the text of a key or of metadata.
func scalarText(v starlark.Value) (string, error) {
	switch v := v.(type) {
	case starlark.String:
		return string(v), nil
	case starlark.Int, *number:
		return v.String(), nil
	case starlark.Bool:
		return fmt.Sprint(bool(v)), nil
	case date:
		plain, err := v.plain()
		if err != nil {
			return "", err
		}

		return scalarText(plain)
	}

	return "", wrongType("a text or a number", v)
}

func (m *message) text() (string, error) {
	if m.payload == nil {
		return view(m.base.Payload), nil
	}

	return m.meter.encode(m.payload, view(m.base.Payload))
}

// result returns the message as it is now. Later changes of its values don't reach the result.
func (m *message) result() (Message, error) {
	result := m.base
	text, err := m.text()
	if err != nil {
		return result, err
	}

	if m.payload != nil {
		result.Typed, err = m.typedFields()
	}

	if result.Payload = bytesOf(text); m.meta != nil && err == nil {
		result.Meta, err = m.metaFields()
	}

	return result, err
}

func (m *message) metaFields() ([]Field, error) {
	if err := m.meter.allocate(m.meta.Len()+len(m.base.Meta), itemBytes); err != nil {
		return nil, err
	}

	fields := make([]Field, 0, m.meta.Len())
	err := m.meta.each(func(key, value starlark.Value) error {
		name, ok := key.(starlark.String)
		if !ok {
			return fmt.Errorf("a name in msg.meta %w", wrongType("a text", key))
		}

		text, err := scalarText(value)
		if err != nil {
			return fmt.Errorf("msg.meta[%s] %w", shorten(name.String(), 100), err)
		}

		fields = append(fields, Field{string(name), text})

		return nil
	})
	if err != nil {
		return nil, err
	}

	return withRepeats(fields, m.base.Meta), nil
}

// withRepeats restores the earlier values of a name that came several times, unless the script has changed it.
func withRepeats(fields, original []Field) []Field {
	if len(original) < 2 || slices.Equal(fields, original) {
		return fields
	}

	byName := make(map[string][]Field, len(original))
	for _, field := range original {
		byName[field.Name] = append(byName[field.Name], field)
	}

	all := make([]Field, 0, len(fields))
	for _, field := range fields {
		if same := byName[field.Name]; len(same) > 1 && same[len(same)-1] == field {
			all = append(all, same...)
		} else {
			all = append(all, field)
		}
	}

	return all
}

// copyMessage is msg.copy(payload=…, key=…). The copy shares nothing with the message or the arguments.
func copyMessage(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	if len(args) > 1 {
		return nil, errors.New("takes named arguments, as in msg.copy(payload=…, key=…)")
	}

	changed := *args[0].(*message)
	for _, argument := range kwargs {
		if err := changed.SetField(string(argument[0].(starlark.String)), argument[1]); err != nil {
			return nil, err
		}
	}

	base, err := changed.result()
	if err != nil {
		return nil, err
	}

	return &message{meter: m, base: base, isInput: changed.isInput && changed.payload == nil}, m.allocate(1, fieldBytes)
}
