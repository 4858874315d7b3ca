package schema

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// flatSchema is the compiled form of simple schemas: one object whose fields have
// types. It checks and converts a record in one pass over its text, and copies
// everything that does not change. Other schemas need treeSchema, which gives the same
// results. Immutable; its flatState is not.
type flatSchema struct {
	options Options
	fields  []flatField
	byName  map[string]int
	// closed: fields that are not declared are refused.
	closed bool
}

type flatField struct {
	name     string
	want     jsonTypes
	content  bool // a string that holds JSON, to be decoded
	required bool
	// declared is false for a name that is only required: it has no schema.
	declared bool
	// fallback is the default, and insert `"name":default`; nil without one.
	fallback, insert []byte
}

// schemaDraft is the default for schemas without $schema.
const schemaDraft = "https://json-schema.org/draft/2020-12/schema"

// annotations are keywords without an effect on validation.
var annotations = []string{"$id", "$comment", "title", "description", "examples", "deprecated", "readOnly", "writeOnly"}

// compileFlat compiles a simple schema. The library has already accepted it. ok is
// false for other schemas.
func compileFlat(schema any, o Options) (*flatSchema, bool) {
	m, ok := schema.(map[string]any)
	if !ok || m["type"] != "object" {
		return nil, false
	}

	s := &flatSchema{options: o, byName: map[string]int{}}
	properties, _ := m["properties"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		f, ok := compileFlatField(name, properties[name], o)
		if !ok {
			return nil, false
		}

		s.byName[name] = len(s.fields)
		s.fields = append(s.fields, f)
	}

	required, _ := m["required"].([]any)
	for _, r := range required {
		name, _ := r.(string)
		at, ok := s.byName[name]
		if !ok {
			at = len(s.fields)
			s.byName[name] = at
			s.fields = append(s.fields, flatField{name: name})
			if m["additionalProperties"] == false {
				return nil, false // no record can match: the library has a better error
			}
		}

		s.fields[at].required = true
	}

	for key, v := range m {
		switch {
		case key == "type", key == "properties", key == "required", slices.Contains(annotations, key):
		case key == "$schema":
			// Older drafts know fewer keywords.
			if v != schemaDraft && v != "https://json-schema.org/draft/2019-09/schema" && v != "http://json-schema.org/draft-07/schema#" {
				return nil, false
			}
		case key == "additionalProperties":
			open, ok := v.(bool)
			if !ok {
				return nil, false
			}

			s.closed = !open
		default:
			return nil, false
		}
	}

	return s, true
}

func compileFlatField(name string, schema any, o Options) (f flatField, ok bool) {
	f.name, f.declared = name, true
	if schema == true {
		return f, true
	}

	m, ok := schema.(map[string]any)
	if !ok {
		return f, false
	}

	for key, v := range m {
		switch {
		case slices.Contains(annotations, key):
		case key == "type":
			types, list := v.([]any)
			if !list {
				types = []any{v}
			}

			for _, t := range types {
				f.want |= schemaTypes[t.(string)]
			}
		case key == "contentMediaType":
			if _, encoded := m["contentEncoding"]; encoded {
				return f, false
			}

			f.content = v == jsonContent
		case key == "default":
			if !o.Defaults {
				continue
			}

			value, err := json.Marshal(v)
			if err != nil {
				return f, false
			}

			f.fallback = value
			f.insert = append(append(jsontext.AppendString(nil, []byte(name)), ':'), value...)
		default:
			return f, false
		}
	}

	if f.fallback != nil && (!f.want.allows(kindOfValue(f.fallback)) || f.content || o.EmptyAsNull && string(f.fallback) == `""`) {
		return f, false // the default itself needs a conversion
	}

	return f, true
}

// flatState applies a flatSchema for one worker. Not safe for concurrent use.
type flatState struct {
	*flatSchema
	names jsonfield.Names
	// seen[i] == record means that the current record has field i.
	seen   []uint32
	record uint32
}

func newFlatState(s *flatSchema) *flatState {
	return &flatState{flatSchema: s, names: jsonfield.NewNames(s.byName), seen: make([]uint32, len(s.fields))}
}

// apply appends the converted record src to dst. After an error, the bytes after the
// old length of dst are undefined.
func (s *flatState) apply(dst, src []byte) ([]byte, error) {
	i := jsontext.SkipSpace(src, 0)
	if i == len(src) || src[i] != '{' {
		return dst, jsonfield.NotAnObject(src)
	}

	if s.record++; s.record == 0 { // once in four billion records
		clear(s.seen)
		s.record = 1
	}

	from, members := i, 0 // src[from:i] is not copied yet
	dst, from, i = skipSpace(dst, src, from, i+1)
	if i < len(src) && src[i] == '}' {
		i++
	} else {
		for {
			at, value, p := s.names.Read(src, i, members)
			if p != jsontext.OK {
				return dst, jsonfield.NotJSON(p)
			}

			members++
			dst, from, value = skipSpace(dst, src, from, value)
			if at < 0 {
				if s.closed {
					return dst, jsonfield.Error(s.names.NameAt(src, i), "is not part of the schema")
				}

				if i, p = jsonfield.SkipValue(src, value); p != jsontext.OK {
					return dst, jsonfield.NotJSON(p)
				}
			} else {
				if s.seen[at] == s.record {
					return dst, jsonfield.Error(s.fields[at].name, "appears twice")
				}

				s.seen[at] = s.record
				var err error
				if i, from, dst, err = s.appendValue(dst, src, from, value, &s.fields[at]); err != nil {
					return dst, err
				}
			}

			if dst, from, i = skipSpace(dst, src, from, i); i == len(src) {
				return dst, jsonfield.NotJSON(jsontext.UnexpectedEnd)
			}

			if src[i] == '}' {
				i++
				break
			}

			if src[i] != ',' {
				return dst, jsonfield.NotJSON(jsontext.UnexpectedByte)
			}

			dst, from, i = skipSpace(dst, src, from, i+1)
		}
	}

	if jsontext.SkipSpace(src, i) != len(src) {
		return dst, jsonfield.NotJSON(jsontext.TrailingBytes)
	}

	dst = append(dst, src[from:i-1]...)
	for at := range s.fields {
		f := &s.fields[at]
		if s.seen[at] == s.record {
			continue
		}

		if f.insert != nil {
			if members > 0 {
				dst = append(dst, ',')
			}

			dst = append(dst, f.insert...)
			members++
		} else if f.required {
			return dst, jsonfield.Error(f.name, "is missing")
		}
	}

	return append(dst, '}'), nil
}

// skipSpace leaves out the white space at src[i]. src[from:i] is not copied to dst yet.
func skipSpace(dst, src []byte, from, i int) (out []byte, newFrom, next int) {
	for ; i < len(src) && jsontext.IsSpace(src[i]); i++ {
		dst, from = append(dst, src[from:i]...), i+1
	}

	return dst, from, i
}

// appendValue checks and converts the value at src[i]. src[from:i] is not copied to dst
// yet.
func (s *flatState) appendValue(dst, src []byte, from, i int, f *flatField) (end, newFrom int, out []byte, err error) {
	if i == len(src) {
		return i, from, dst, jsonfield.NotJSON(jsontext.UnexpectedEnd)
	}

	if src[i] == '"' {
		return s.appendString(dst, src, from, i, f)
	}

	end, p := jsontext.Skip(src, i)
	if p != jsontext.OK {
		return end, from, dst, jsonfield.NotJSON(p)
	}

	kind := kindOfValue(src[i:end])
	switch {
	case kind == kindNull && f.want&kindNull == 0 && f.fallback != nil:
		dst = append(dst, src[from:i]...)
		return end, end, append(dst, f.fallback...), nil
	case f.want.allows(kind):
		return end, from, dst, nil
	case s.options.Coerce && f.want&kindString != 0 && kind&kindNumber != 0:
		dst = append(dst, src[from:i]...)
		if f.content { // a string that holds this very JSON
			return end, end, jsontext.AppendNumber(dst, src[i:end]), nil
		}

		dst = append(dst, '"')
		return end, end, append(jsontext.AppendNumber(dst, src[i:end]), '"'), nil
	}

	return end, from, dst, wrongTypeError(f.name, src[i:end], f.want)
}

// appendEmpty appends the replacement of an empty string that counts as null.
func (f *flatField) appendEmpty(dst []byte) ([]byte, error) {
	switch {
	case f.want&kindNull != 0 || f.want == anyKind && f.fallback == nil:
		return append(dst, "null"...), nil
	case f.fallback != nil:
		return append(dst, f.fallback...), nil
	}

	return dst, emptyStringError(f.name)
}

// appendString is appendValue for strings.
func (s *flatState) appendString(dst, src []byte, from, i int, f *flatField) (end, newFrom int, out []byte, err error) {
	plain := f.want.allows(kindString)
	if !plain || f.content {
		return s.convertString(dst, src, from, i, f)
	}

	end, p := jsontext.SkipString(src, i)
	if p != jsontext.OK {
		return end, from, dst, jsonfield.NotJSON(p)
	}

	if s.options.EmptyAsNull && end == i+2 && f.declared {
		dst, err = f.appendEmpty(append(dst, src[from:i]...))
		return end, end, dst, err
	}

	return end, from, dst, nil
}

// convertString converts a string to its JSON content or to another type.
func (s *flatState) convertString(dst, src []byte, from, i int, f *flatField) (end, newFrom int, out []byte, err error) {
	// Write the content to its final place, because it is usually the result.
	mark := len(dst)
	dst = append(dst, src[from:i]...)
	start := len(dst)
	dst, end, p := jsontext.AppendContent(dst, src, i)
	if p != jsontext.OK {
		return end, from, dst, jsonfield.NotJSON(p)
	}

	content := dst[start:]
	switch {
	case s.options.EmptyAsNull && len(content) == 0:
		dst, err = f.appendEmpty(dst)
		return end, end, dst, err
	case f.want.allows(kindString): // and f.content
		if !jsontext.Valid(content) {
			return end, from, dst, badContentError(f.name)
		}

		return end, end, trimSpaceFrom(dst, start), nil
	case s.options.Coerce:
		if value, ok := coerceString(content, f.want); ok {
			return end, end, append(dst[:start], value...), nil
		}
	}

	return end, from, dst[:mark], wrongTypeError(f.name, src[i:end], f.want)
}

// trimSpaceFrom removes white space around dst[start:].
func trimSpaceFrom(dst []byte, start int) []byte {
	if inner := bytes.TrimSpace(dst[start:]); len(inner) != len(dst)-start {
		dst = append(dst[:start], inner...)
	}

	return dst
}
