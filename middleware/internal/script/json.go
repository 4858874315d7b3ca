package script

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
	"unsafe"

	"go.starlark.net/starlark"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

func view(text []byte) string    { return unsafe.String(unsafe.SliceData(text), len(text)) }
func bytesOf(text string) []byte { return unsafe.Slice(unsafe.StringData(text), len(text)) }

var errNotJSON = errors.New("is not JSON")

// parse checks and decodes a JSON text. The result refers to it.
func (m *meter) parse(text string) (starlark.Value, error) {
	if at, problem := jsontext.Check(bytesOf(text)); problem != jsontext.OK {
		return nil, fmt.Errorf("%w: %s at %s", errNotJSON, problem, jsontext.Place(bytesOf(text), at))
	}

	return m.decode(strings.TrimSpace(text))
}

// decode takes valid JSON without white space around it.
func (m *meter) decode(text string) (starlark.Value, error) {
	if err := m.work(len(text) / bytesPerStep); err != nil {
		return nil, err
	}

	switch text[0] {
	case '{':
		return m.decodeObject(text)
	case '[':
		return m.decodeList(text)
	case '"':
		content, err := m.unescape(text[1 : len(text)-1])
		return starlark.String(content), err
	case 't', 'f':
		return starlark.Bool(text[0] == 't'), nil
	case 'n':
		return starlark.None, nil
	}

	return numberOf(text), m.allocate(len(text), 1)
}

func (m *meter) unescape(text string) (string, error) {
	if strings.IndexByte(text, '\\') < 0 {
		return text, nil
	}

	if err := m.allocate(len(text), 1); err != nil {
		return "", err
	}

	return view(jsontext.AppendUnescaped(make([]byte, 0, len(text)), bytesOf(text))), nil
}

func (m *meter) decodeObject(text string) (starlark.Value, error) {
	object := &dict{meter: m, source: text, entries: make([]entry, 0, min(8, len(text)/6))}
	for members, _ := jsontext.NewMembers(bytesOf(text)); members.Next(); {
		name, err := m.unescape(view(members.Name))
		if err != nil {
			return nil, err
		}

		field := entry{id: keyText{text: name}, sourceName: view(members.Name), sourceValue: view(members.Value)}
		if at := object.place(field.id); at >= 0 {
			object.entries[at] = field // the last one counts
		} else if err := object.add(field); err != nil {
			return nil, err
		}
	}

	return object, m.allocate(1+cap(object.entries)-len(object.entries), fieldBytes)
}

func (m *meter) decodeList(text string) (starlark.Value, error) {
	var items []starlark.Value
	for elements, _ := jsontext.NewElements(bytesOf(text)); elements.Next(); {
		if err := m.allocate(1, itemBytes); err != nil {
			return nil, err
		}

		item, err := m.decode(view(elements.Value))
		if err != nil {
			return nil, err
		}

		items = append(items, item)
	}

	return starlark.NewList(items), nil
}

var errBrokenText = errors.New("a text is not valid UTF-8 (slices count bytes: use left(text, n) to shorten it)")

// encoder writes JSON. A value that is still what was read gets its old text, with its escapes and spaces.
type encoder struct {
	meter *meter
	text  []byte
}

// encode returns the JSON of a value that may have been read from source.
func (m *meter) encode(v starlark.Value, source string) (string, error) {
	e := encoder{meter: m, text: m.scratch[:0]}
	defer func() { m.scratch = e.text }()

	isSame, err := e.value(v, strings.TrimSpace(source), 0)
	switch {
	case err != nil:
		return "", err
	case isSame:
		return source, nil
	}

	return string(e.text), m.allocate(len(e.text), 1)
}

// write needs no count of its own: the meter has room for the whole text, which encode counts at its end.
func (e *encoder) write(text string) error {
	err := e.meter.reserve(len(e.text)+len(text), 1)
	if err == nil {
		e.text = append(e.text, text...)
	}

	return err
}

func (e *encoder) value(v starlark.Value, source string, depth int) (isSame bool, err error) {
	if err := e.meter.work(1); err != nil {
		return false, err
	}

	start := len(e.text)
	switch v := v.(type) {
	case starlark.NoneType:
		err = e.write("null")
	case starlark.Bool:
		if err = e.write(v.String()); err == nil {
			e.text[start] += 'a' - 'A'
		}
	case starlark.Int:
		err = e.write(v.String())
	case *number:
		if v.isQuoted {
			return e.value(starlark.String(v.text), source, depth)
		}

		err = e.write(v.String())
	case starlark.String:
		if strings.HasPrefix(source, `"`) && strings.IndexByte(source, '\\') >= 0 {
			if old, err := e.meter.unescape(source[1 : len(source)-1]); err != nil || old == string(v) {
				return true, errors.Join(err, e.write(source))
			}
		}

		err = e.string(string(v))
	case date:
		plain, err := v.plain()
		if err != nil {
			return false, err
		}

		return e.value(plain, source, depth)
	case *dict:
		source, isSame = v.source, v.source == source
		isUnchanged, err := e.object(v, depth)

		return isSame && isUnchanged, e.restore(start, source, isUnchanged, err)
	case *set:
		members, err := e.meter.items(v)
		if err != nil {
			return false, err
		}

		return e.value(starlark.Tuple(members), source, depth)
	case *starlark.List, starlark.Tuple:
		isSame, err = e.list(v.(starlark.Indexable), source, depth)
		return isSame, e.restore(start, source, isSame, err)
	default:
		err = fmt.Errorf("a %s can't be part of a payload", v.Type())
	}

	return view(e.text[start:]) == source, err
}

// restore replaces the text since start by its source, if the value hasn't changed.
func (e *encoder) restore(start int, source string, isUnchanged bool, err error) error {
	if err != nil || !isUnchanged {
		return err
	}

	e.text = e.text[:start]

	return e.write(source)
}

func (e *encoder) string(text string) error {
	if !utf8.ValidString(text) {
		return errBrokenText
	}

	size := len(text) + 2
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '"' || c == '\\' {
			size += 5
		}
	}

	err := e.meter.reserve(len(e.text)+size, 1)
	if err == nil {
		e.text = jsontext.AppendString(e.text, bytesOf(text))
	}

	return err
}

func (e *encoder) list(list starlark.Indexable, source string, depth int) (isSame bool, err error) {
	if depth == jsontext.MaxDepth {
		return false, errTooDeep
	}

	var old jsontext.Members
	if isSame = strings.HasPrefix(source, "["); isSame {
		old, _ = jsontext.NewElements(bytesOf(source))
	}

	e.text = append(e.text, '[')
	for i := range list.Len() {
		if i > 0 {
			e.text = append(e.text, ',')
		}

		oldItem := ""
		if old.Next() {
			oldItem = view(old.Value)
		}

		isSameItem, err := e.value(list.Index(i), oldItem, depth+1)
		if err != nil {
			return false, err
		}

		isSame = isSame && isSameItem && oldItem != ""
	}

	return isSame && !old.Next(), e.write("]")
}

func (e *encoder) object(d *dict, depth int) (isUnchanged bool, err error) {
	if depth == jsontext.MaxDepth {
		return false, errTooDeep
	}

	isUnchanged = d.source != "" && !d.isChanged
	e.text = append(e.text, '{')
	start := len(e.text)

	for at := d.skipGaps(0); at < len(d.entries); at = d.skipGaps(at + 1) {
		if len(e.text) > start {
			e.text = append(e.text, ',')
		}

		isSame, err := e.field(&d.entries[at], depth)
		if err != nil {
			return false, err
		}

		isUnchanged = isUnchanged && isSame
	}

	return isUnchanged, e.write("}")
}

func (e *encoder) field(field *entry, depth int) (isSame bool, err error) {
	switch {
	case field.id.isOther:
		return false, fmt.Errorf("the name of a field %w (convert it with str())", wrongType("a text", field.key))
	case field.sourceName != "":
		e.text = append(append(append(e.text, '"'), field.sourceName...), '"')
	default:
		if err := e.string(field.id.text); err != nil {
			return false, err
		}
	}

	if e.text = append(e.text, ':'); field.value == nil {
		return true, e.write(field.sourceValue)
	}

	isSame, err = e.value(field.value, field.sourceValue, depth+1)
	if err != nil && depth == 0 {
		err = fmt.Errorf("field %q: %w", shorten(field.id.text, 100), err)
	}

	return isSame, err
}
