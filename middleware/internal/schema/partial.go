package schema

import (
	"encoding/json"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// compilePartial returns the schema without required fields and defaults, or nil.
func compilePartial(text []byte, options Options) *Schema {
	var keywords map[string]json.RawMessage
	if json.Unmarshal(text, &keywords) != nil {
		return nil
	}

	delete(keywords, "required")
	text, _ = json.Marshal(keywords)
	options.Defaults = false
	partial, _ := Compile(text, options)

	return partial
}

// AppendPartial converts each field of a valid object by itself, and leaves out those that don't match. It is for
// a delete that has only its key. A null stays, since a filter would take a missing field for one that the table lacks.
func (s *Schema) AppendPartial(dst, src []byte) []byte {
	partial, start := s.partial(), len(dst)
	if partial == nil {
		return append(dst, src...)
	}

	converter := partial.NewConverter()
	for members, _ := jsontext.NewMembers(src); members.Next(); {
		field := slices.Concat([]byte(`{"`), members.Name, []byte(`":`), members.Value, []byte("}"))
		if converted, err := converter.Append(nil, field); err == nil {
			field = converted
		} else if string(members.Value) != "null" {
			continue
		}

		if len(field) > len("{}") {
			dst = append(append(dst, ','), field[1:len(field)-1]...)
		}
	}

	return jsontext.CloseObject(dst, start)
}
