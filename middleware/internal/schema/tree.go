package schema

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	validation "github.com/mqbridge/mqb/internal/typed/jsonschema"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

const jsonContent = "application/json"

// schemaURL is the name of the schema within the library. Nothing is fetched from it.
const schemaURL = "mqb:///schema.json"

// treeSchema applies any JSON schema. It parses the record into a tree, adds defaults
// and converts values, and then validates the result with the library. Immutable and
// safe for concurrent use.
type treeSchema struct {
	options Options
	// types is the schema that values are converted to.
	types *jsonschema.Schema
	// final is the schema of the result, after strings with JSON content were decoded.
	final *jsonschema.Schema
}

// noLoader refuses references to other files. With them, the result of a route would
// depend on the network.
type noLoader struct{}

func (noLoader) Load(url string) (any, error) {
	return nil, fmt.Errorf("%s is outside of the schema: copy it into $defs", url)
}

// compileTree compiles a decoded schema with json.Number for its numbers.
func compileTree(schema any, o Options) (*treeSchema, error) {
	standard := dialectSchema(schema, false)
	types, err := compileSchema(standard)
	if err != nil {
		return nil, err
	}

	// Older drafts don't know contentSchema, but mq-bridge applies it to them too.
	if keywords, ok := standard.(map[string]any); ok && types.DraftVersion < 2019 {
		delete(keywords, "$schema")
		if newest, err := compileSchema(keywords); err == nil {
			types = newest
		}
	}

	final, err := compileSchema(dialectSchema(schema, true))
	if err != nil {
		return nil, err
	}

	return &treeSchema{options: o, types: types, final: final}, nil
}

func compileSchema(schema any) (*jsonschema.Schema, error) {
	c := jsonschema.NewCompiler()
	c.AssertContent() // else the library does not keep contentMediaType

	return validation.CompileDocument(c, noLoader{}, schemaURL, schema)
}

// apply appends the converted record src to dst.
func (s *treeSchema) apply(dst, src []byte) ([]byte, error) {
	if _, p := jsontext.Check(src); p != jsontext.OK {
		return dst, jsontext.HintAtParse(jsonfield.NotJSON(p), src)
	}

	root, _ := parseTree(src, jsontext.SkipSpace(src, 0))
	if err := s.convertTree(s.types, root, nil); err != nil {
		return dst, err
	}

	value, err := root.schemaValue(nil)
	if err != nil {
		return dst, err
	}

	if err := s.final.Validate(value); err != nil {
		return dst, jsonfield.Error(validation.Violation(err))
	}

	return root.appendJSON(dst), nil
}

// tree is a JSON value. Scalars are kept as text.
type tree struct {
	raw     []byte // of a scalar, as written; '{' or '[' otherwise
	source  []byte // of an object or a list, as written; nil if it may have changed
	members []member
	items   []*tree
}

type member struct {
	name  string
	value *tree
}

// parseTree reads the value at b[i]; b has been checked.
func parseTree(b []byte, i int) (t *tree, end int) {
	t, start := &tree{raw: b[i : i+1]}, i
	switch b[i] {
	case '{':
		i = jsontext.SkipSpace(b, i+1)
		for b[i] != '}' {
			m := member{}
			end, _ = jsontext.SkipString(b, i)
			m.name = string(jsontext.AppendUnescaped(nil, b[i+1:end-1]))
			i = jsontext.SkipSpace(b, end) + 1 // the colon
			m.value, i = parseTree(b, jsontext.SkipSpace(b, i))
			t.members = append(t.members, m)
			if i = jsontext.SkipSpace(b, i); b[i] == ',' {
				i = jsontext.SkipSpace(b, i+1)
			}
		}

		t.source = b[start : i+1]
		return t, i + 1
	case '[':
		i = jsontext.SkipSpace(b, i+1)
		for b[i] != ']' {
			var item *tree
			item, i = parseTree(b, i)
			t.items = append(t.items, item)
			if i = jsontext.SkipSpace(b, i); b[i] == ',' {
				i = jsontext.SkipSpace(b, i+1)
			}
		}

		t.source = b[start : i+1]
		return t, i + 1
	}

	end, _ = jsontext.Skip(b, i)
	t.raw = b[i:end]
	return t, end
}

// keepLastValues leaves one member for each name, with its last value. It reports whether any name
// occurred twice.
func (t *tree) keepLastValues() (changed bool) {
	t.source = nil
	values := map[string]*tree{}
	t.members = slices.DeleteFunc(t.members, func(m member) bool {
		changed = m.value.keepLastValues() || changed
		earlier, isRepeated := values[m.name]
		if isRepeated {
			*earlier, changed = *m.value, true
		} else {
			values[m.name] = m.value
		}

		return isRepeated
	})

	for _, item := range t.items {
		changed = item.keepLastValues() || changed
	}

	return changed
}

func (t *tree) appendJSON(dst []byte) []byte {
	if t.source != nil {
		return append(dst, t.source...)
	}

	switch t.raw[0] {
	case '{':
		dst = append(dst, '{')
		for i, m := range t.members {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = append(jsontext.AppendString(dst, []byte(m.name)), ':')
			dst = m.value.appendJSON(dst)
		}

		return append(dst, '}')
	case '[':
		dst = append(dst, '[')
		for i, item := range t.items {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = item.appendJSON(dst)
		}

		return append(dst, ']')
	}

	return append(dst, t.raw...)
}

// unquoted returns the content of a string.
func (t *tree) unquoted() []byte { return jsontext.AppendUnescaped(nil, t.raw[1:len(t.raw)-1]) }

// schemaValue converts the tree for validation by the library.
func (t *tree) schemaValue(path *place) (any, error) {
	switch t.raw[0] {
	case '{':
		m := make(map[string]any, len(t.members))
		for _, x := range t.members {
			v, err := x.value.schemaValue(path.at(x.name))
			if err != nil {
				return nil, err
			}

			m[x.name] = v
		}

		return m, nil
	case '[':
		l := make([]any, len(t.items))
		for i, x := range t.items {
			v, err := x.schemaValue(path.at(strconv.Itoa(i)))
			if err != nil {
				return nil, err
			}

			l[i] = v
		}

		return l, nil
	case '"':
		return string(t.unquoted()), nil
	case 't', 'f':
		return t.raw[0] == 't', nil
	case 'n':
		return nil, nil
	}

	if problem := validation.NumberProblem(t.raw); problem != "" {
		return nil, jsonfield.Error(path.String(), problem)
	}

	return json.Number(t.raw), nil
}

// place is the path of a value, or nil for the record. Only an error spells it, since each field below a long
// name would copy that name.
type place struct {
	parent *place
	name   string
}

func (p *place) at(name string) *place { return &place{p, name} }

func (p *place) String() string { return string(p.appendTo(nil)) }

func (p *place) appendTo(dst []byte) []byte {
	if p == nil {
		return dst
	}

	if dst = p.parent.appendTo(dst); len(dst) > 0 {
		dst = append(dst, '.')
	}

	return append(dst, p.name...)
}

// applicableSchemas returns the schemas that always apply to a value: s, its $ref and
// its allOf. anyOf, oneOf and if can only validate.
func applicableSchemas(s *jsonschema.Schema) []*jsonschema.Schema {
	all := []*jsonschema.Schema{s}
	for i := 0; i < len(all); i++ {
		for _, next := range append([]*jsonschema.Schema{all[i].Ref}, all[i].AllOf...) {
			if next != nil && !slices.Contains(all, next) {
				all = append(all, next)
			}
		}
	}

	return all
}

// convertTree applies the types and defaults of a schema to t.
func (s *treeSchema) convertTree(schema *jsonschema.Schema, t *tree, path *place) error {
	all := applicableSchemas(schema)
	for _, p := range all {
		if err := s.coerceValue(p, t, path); err != nil {
			return err
		}
	}

	for _, p := range all {
		if t.raw[0] != '"' || !holdsJSON(p) {
			continue
		}

		text := t.unquoted()
		if p.Enum != nil && !slices.Contains(p.Enum.Values, any(string(text))) {
			return jsonfield.Error(path.String(), "does not meet the schema's enum")
		}

		if !jsontext.Valid(text) {
			return badContentError(path.String())
		}

		*t = *first(parseTree(text, jsontext.SkipSpace(text, 0)))
		if p.ContentSchema != nil {
			return s.convertTree(p.ContentSchema, t, path)
		}

		return nil // the content has no schema
	}

	switch t.raw[0] {
	case '{':
		t.source = nil
		return s.convertObject(all, t, path)
	case '[':
		for i, item := range t.items {
			for _, p := range all {
				if next := itemSchema(p, i); next != nil {
					t.source = nil
					if err := s.convertTree(next, item, path.at(strconv.Itoa(i))); err != nil {
						return err
					}
				}
			}
		}
	}

	return nil
}

func (s *treeSchema) convertObject(all []*jsonschema.Schema, t *tree, path *place) error {
	for _, p := range all {
		for i, m := range t.members {
			_, declared := p.Properties[m.name]
			if declared = declared || slices.Contains(p.Required, m.name); declared && slices.ContainsFunc(t.members[:i], func(x member) bool { return x.name == m.name }) {
				return jsonfield.Error(path.at(m.name).String(), "appears twice")
			}
		}

		if s.options.Defaults {
			for _, name := range slices.Sorted(maps.Keys(p.Properties)) {
				d := p.Properties[name].Default
				if d == nil || slices.ContainsFunc(t.members, func(x member) bool { return x.name == name }) {
					continue
				}

				value := &tree{}
				if err := value.setDefault(p.Properties[name], path.at(name)); err != nil {
					return err
				}

				t.members = append(t.members, member{name, value})
			}
		}

		for _, m := range t.members {
			for _, next := range memberSchemas(p, m.name) {
				if err := s.convertTree(next, m.value, path.at(m.name)); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// memberSchemas returns the schemas of p for a member.
func memberSchemas(p *jsonschema.Schema, name string) (out []*jsonschema.Schema) {
	if x := p.Properties[name]; x != nil {
		out = append(out, x)
	}

	for re, x := range p.PatternProperties {
		if re.MatchString(name) {
			out = append(out, x)
		}
	}

	if x, ok := p.AdditionalProperties.(*jsonschema.Schema); ok && out == nil {
		out = append(out, x)
	}

	return out
}

func itemSchema(p *jsonschema.Schema, i int) *jsonschema.Schema {
	if i < len(p.PrefixItems) {
		return p.PrefixItems[i]
	}

	if p.Items2020 != nil {
		return p.Items2020
	}

	switch x := p.Items.(type) {
	case *jsonschema.Schema:
		return x
	case []*jsonschema.Schema:
		if i < len(x) {
			return x[i]
		}
	}

	return nil
}

func holdsJSON(p *jsonschema.Schema) bool {
	return p.ContentMediaType != nil && p.ContentMediaType.Name == jsonContent && p.ContentEncoding == nil
}

// coerceValue converts t to a type that p allows, if no information is lost. Validation
// reports the values that it cannot convert.
func (s *treeSchema) coerceValue(p *jsonschema.Schema, t *tree, path *place) error {
	var want jsonTypes
	if p.Types != nil {
		for _, name := range p.Types.ToStrings() {
			want |= schemaTypes[name]
		}
	}

	if s.options.EmptyAsNull && string(t.raw) == `""` {
		if t.raw = []byte("null"); !want.allows(kindNull) && (p.Default == nil || !s.options.Defaults) {
			return emptyStringError(path.String())
		}
	}

	if t.raw[0] == 'n' && want&kindNull == 0 && p.Default != nil && s.options.Defaults {
		if err := t.setDefault(p, path); err != nil {
			return err
		}
	}

	have := kindOfValue(t.raw)
	switch {
	case want.allows(have):
	case s.options.Coerce && have == kindString:
		if value, ok := coerceString(t.unquoted(), want); ok {
			t.raw = value
		}
	case s.options.Coerce && want&kindString != 0 && have&kindNumber != 0:
		t.raw = append(jsontext.AppendNumber([]byte{'"'}, t.raw), '"')
	case have&kindNumber != 0:
		return wrongTypeError(path.String(), t.raw, want) // 1.0 is an integer to the library
	}

	if holdsJSON(p) && !want.allows(kindOfValue(t.raw)) {
		return wrongTypeError(path.String(), t.raw, want) // the final schema describes the decoded content
	}

	return nil
}

// setDefault sets t to the default of its schema.
func (t *tree) setDefault(p *jsonschema.Schema, path *place) error {
	text, err := json.Marshal(*p.Default)
	if err != nil {
		return jsonfield.Error(path.String(), "has a default that is not valid JSON")
	}

	*t = *first(parseTree(text, 0))
	return nil
}

func first(t *tree, _ int) *tree { return t }
