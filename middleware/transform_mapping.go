package middleware

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

// mapping creates payloads from templates and constants. Immutable; its mappingState is
// not.
type mapping struct {
	root mapNode
	// payload is true if a template reads the payload, which must then be JSON.
	payload bool
	// keyText is true if a template reads the key as text.
	keyText bool
	// varies is true if a template does.
	varies bool
	// fields contains the top-level fields that are copied unchanged, and their index.
	fields map[string]int
	// compact: a path has dots, or a field has a default. As in mq-bridge, all copies then lose
	// their white space. Otherwise they keep their text.
	compact bool
	// additions are set within values that other names copied.
	additions []addition
}

// addition is a value such as customer.tier beside customer: buyer.
type addition struct {
	path  jsonfield.Path
	value mapNode
}

// mappingState applies a mapping for one worker. Not safe for concurrent use.
type mappingState struct {
	// clearsMissing makes a computed top-level field null instead of leaving it out.
	clearsMissing bool
	cleared       []byte // those members, each after a comma

	*mapping
	names   jsonfield.Names
	found   []jsonfield.Range
	scratch []byte // text before it is quoted
	// The value of an addition, and the payload with it.
	added, extended []byte

	log *slog.Logger // may be nil

	// missing is a required field that the current message lacks.
	missing string

	// The current message.
	b   *message.Batch
	i   int
	src []byte
	// hasMembers is false if the payload is not an object, but a list or a single value.
	hasMembers bool
}

func newMappingState(m *mapping) *mappingState {
	return &mappingState{mapping: m, names: jsonfield.NewNames(m.fields), found: make([]jsonfield.Range, len(m.fields))}
}

// mapNode is one value of a mapping. Exactly one of its forms is set.
type mapNode struct {
	constant    []byte // JSON
	template    *route.Template
	bare        bool        // the template is one field of the payload, which keeps its type
	field       int         // if bare: its number if it is a member of the payload itself, else -1
	isCopy      bool        // if bare: the field is a member of the payload itself, in the likeliest reading of its path
	hasReadings bool        // if bare: the path has several
	fallback    []byte      // if bare: the default, JSON
	required    string      // if bare: the path, if the field must be there
	plain       *plainPath  // if bare: nil unless the path looks like a text
	members     []mapMember // an object, if object
	object      bool
	implied     bool      // the object comes from names with dots, and is omitted if empty
	items       []mapNode // a list, if list
	list        bool
}

type mapMember struct {
	name  string
	key   []byte // `"name":`
	value mapNode
}

// compileMapping compiles the configured mapping.
func compileMapping(fields route.Ordered) (*mapping, error) {
	m := &mapping{fields: map[string]int{}}
	isAddition := func(e route.OrderedEntry) bool {
		return slices.ContainsFunc(fields, func(parent route.OrderedEntry) bool {
			object, ok := parent.Value.(route.Ordered)
			return strings.HasPrefix(e.Key, parent.Key+".") && (!ok || isFieldRule(object))
		})
	}

	root, err := m.compileObject(slices.DeleteFunc(slices.Clone(fields), isAddition), "mapping")
	if err != nil {
		return nil, err
	}

	m.root = root
	m.compact = m.compact || slices.ContainsFunc(root.members, func(x mapMember) bool { return x.value.implied || x.value.fallback != nil })
	for _, e := range fields {
		if !isAddition(e) {
			continue
		}

		value, err := m.compileValue(e.Value, "mapping."+e.Key)
		if err != nil {
			return nil, err
		}

		path, err := jsonfield.ParsePath(e.Key)
		if err != nil {
			return nil, &route.ConfigError{Field: "mapping." + e.Key, Msg: err.Error()}
		}

		m.additions = append(m.additions, addition{path, value})
	}

	// A value comes before those within it.
	slices.SortStableFunc(m.additions, func(a, b addition) int { return len(a.path) - len(b.path) })
	return m, nil
}

func (m *mapping) compileValue(v any, path string) (n mapNode, err error) {
	switch v := v.(type) {
	case route.Ordered:
		if isFieldRule(v) {
			return m.compileField(v, path)
		}

		return m.compileObject(v, path)
	case []any:
		n.list = true
		for i, x := range v {
			item, err := m.compileValue(x, fmt.Sprintf("%s.%d", path, i))
			if err != nil {
				return n, err
			}

			n.items = append(n.items, item)
		}

		return n, nil
	case string:
		compile := route.CompilePath
		if strings.Contains(v, "${") {
			compile = route.CompileTemplate
		}

		t, err := compile(v)
		if n.plain = newPlainPath(path, v); err != nil && n.plain != nil {
			return n, &route.ConfigError{Field: path, Msg: err.Error(), Hint: "for a constant, write {default: TEXT}"}
		}

		if err != nil {
			return n, &route.ConfigError{Field: path, Msg: err.Error()}
		}

		m.varies = m.varies || t.Varies()
		for _, token := range t.Tokens() {
			m.payload = m.payload || token.Namespace == "payload"
			m.keyText = m.keyText || token.Namespace == "message" && token.Selector == "key" && !token.Base64
			if token.IsMessageID() {
				return n, &route.ConfigError{Field: path, Msg: "${message:id} is not available in steps", Hint: "use ${metadata:mqb.id} after the step id"}
			}
		}

		if len(t.Tokens()) > 0 {
			namespace, _, single := t.Single()
			n.template, n.bare, n.field = t, single && namespace == "payload", -1
			if name, ok := t.Tokens()[0].Member(); ok && n.bare {
				at, known := m.fields[name]
				if !known {
					at = len(m.fields)
					m.fields[name] = at
				}

				n.field, n.isCopy, n.hasReadings = at, t.Tokens()[0].IsTopLevel(), len(t.Tokens()[0].Members()) > 1
			}

			m.compact = m.compact || n.bare && n.field < 0

			return n, nil
		}

		text, _ := t.Append(nil, nil, 0, route.RenderOptions{})
		n.constant = jsontext.AppendString(nil, text)
		return n, nil
	}

	if n.constant, err = json.Marshal(v); err != nil {
		return n, &route.ConfigError{Field: path, Msg: "cannot be written as JSON"}
	}

	return n, nil
}

func (m *mapping) compileObject(fields route.Ordered, path string) (n mapNode, err error) {
	n.object = true
	for _, e := range fields {
		value, err := m.compileValue(e.Value, path+"."+e.Key)
		if err != nil {
			return n, err
		}

		if problem := n.insertMember(strings.Split(e.Key, "."), value); problem != "" {
			return n, &route.ConfigError{Field: path + "." + e.Key, Msg: problem}
		}
	}

	return n, nil
}

// isFieldRule reports whether an object describes one field, such as {path: $.city,
// default: none}, or a constant, such as {default: none}.
func isFieldRule(v route.Ordered) bool {
	rule := false
	for _, e := range v {
		switch e.Key {
		case "path":
			_, isText := e.Value.(string)
			rule = rule || isText
		case "default":
			rule = true
		case "required":
		default:
			return false
		}
	}

	return rule
}

func (m *mapping) compileField(v route.Ordered, path string) (n mapNode, err error) {
	for _, e := range v {
		if e.Key == "path" {
			if n, err = m.compileValue(e.Value, path+".path"); err != nil {
				return n, err
			}

			n.plain = nil
			if !n.bare {
				return n, &route.ConfigError{Field: path + ".path", Msg: "must be the path of one field", Hint: "$.customer.name"}
			}
		}
	}

	for _, e := range v {
		switch e.Key {
		case "default":
			if n.fallback, err = json.Marshal(plainValue(e.Value)); err != nil {
				return n, &route.ConfigError{Field: path + ".default", Msg: "cannot be written as JSON"}
			}
		case "required":
			required, ok := e.Value.(bool)
			if !ok {
				return n, &route.ConfigError{Field: path + ".required", Msg: "must be true or false"}
			}

			if required && n.bare {
				_, n.required, _ = n.template.Single()
			}
		}
	}

	if !n.bare {
		n.constant = n.fallback
	} else if string(n.fallback) == "null" {
		n.fallback = nil // as in mq-bridge: no default
	}

	return n, nil
}

// plainValue converts a configured value for encoding/json.
func plainValue(v any) any {
	switch v := v.(type) {
	case route.Ordered:
		m := make(map[string]any, len(v))
		for _, e := range v {
			m[e.Key] = plainValue(e.Value)
		}

		return m
	case []any:
		list := make([]any, len(v))
		for i, x := range v {
			list[i] = plainValue(x)
		}

		return list
	}

	return v
}

// insertMember adds a value at a path such as address.city. problem is empty on
// success.
func (n *mapNode) insertMember(names []string, value mapNode) (problem string) {
	if names[0] == "" {
		return "has an empty part in its name"
	}

	at := slices.IndexFunc(n.members, func(x mapMember) bool { return x.name == names[0] })
	if len(names) == 1 {
		if at >= 0 {
			return "appears twice: remove one of them"
		}

		n.members = append(n.members, newMember(names[0], value))
		return ""
	}

	if at < 0 {
		at = len(n.members)
		n.members = append(n.members, newMember(names[0], mapNode{object: true, implied: true}))
	}

	if !n.members[at].value.object {
		return "cannot be a field of " + names[0] + ", which is not an object"
	}

	return n.members[at].value.insertMember(names[1:], value)
}

func newMember(name string, value mapNode) mapMember {
	return mapMember{name, append(jsontext.AppendString(nil, []byte(name)), ':'), value}
}

var errBinaryKey = errors.New("the key is not UTF-8 text (write ${message:key | base64})")

// appendPayload appends the new payload of message i to dst.
func (m *mappingState) appendPayload(dst []byte, b *message.Batch, i int) ([]byte, error) {
	m.b, m.i, m.src = b, i, b.Payload(i)
	if m.keyText && jsontext.InvalidUTF8(b.Key(i)) >= 0 {
		return dst, errBinaryKey
	}

	m.hasMembers = true
	if m.payload {
		if err := m.names.Find(m.src, m.found); err != nil {
			if !isOtherValue(m.src) {
				return dst, err
			}

			m.hasMembers = false
		}
	}

	m.missing, m.cleared = "", m.cleared[:0]
	mark := len(dst)
	dst, _ = m.appendNode(dst, &m.root)
	for k := range m.additions {
		var ok bool
		if m.added, ok = m.appendNode(m.added[:0], &m.additions[k].value); !ok {
			continue
		}

		var err error
		if m.extended, err = m.additions[k].path.Put(m.extended[:0], dst[mark:], m.added); err != nil {
			return dst, err
		}

		dst = append(dst[:mark], m.extended...)
	}

	if m.missing != "" {
		return dst, jsonfield.Error(m.missing, "is missing")
	}

	return dst, nil
}

// isOtherValue reports whether a payload is JSON, but not an object.
func isOtherValue(payload []byte) bool {
	i := jsontext.SkipSpace(payload, 0)
	return i < len(payload) && payload[i] != '{' && jsontext.Valid(payload)
}

// appendNode appends one value. If a field is missing, ok is false and nothing is
// appended, so the new payload lacks the field too. Null stays null.
func (m *mappingState) appendNode(dst []byte, n *mapNode) (_ []byte, ok bool) {
	switch {
	case n.object:
		dst = append(dst, '{')
		first := true
		for at := range n.members {
			x := &n.members[at]
			mark := len(dst)
			if !first {
				dst = append(dst, ',')
			}

			dst = append(dst, x.key...)
			valueAt := len(dst)
			if dst, ok = m.appendNode(dst, &x.value); !ok && m.clearsMissing && n == &m.root && !x.value.isCopy {
				dst = append(dst[:valueAt], "null"...)
				m.cleared = append(append(append(m.cleared, ','), x.key...), "null"...)
			} else if !ok {
				dst = dst[:mark]
				continue
			}

			first = false
		}

		return append(dst, '}'), !first || !n.implied
	case n.list:
		dst = append(dst, '[')
		for at := range n.items {
			if at > 0 {
				dst = append(dst, ',')
			}

			if dst, ok = m.appendNode(dst, &n.items[at]); !ok {
				dst = append(dst, "null"...) // the others keep their places
			}
		}

		return append(dst, ']'), true
	case n.template == nil:
		return append(dst, n.constant...), true
	case n.bare:
		mark := len(dst)
		if n.field >= 0 && m.hasMembers && (!n.hasReadings || m.found[n.field].End > 0) {
			at := m.found[n.field]
			if value := m.src[at.Start:at.End]; m.compact {
				dst = jsontext.AppendCompact(dst, value)
			} else {
				dst = append(dst, value...)
			}
		} else {
			v, _ := n.template.Value(m.b, m.i, "")
			m.scratch = append(m.scratch[:0], v.Raw...)
			dst = jsontext.AppendCompact(dst, m.scratch)
		}

		n.plain.observe(len(dst) > mark, m.log)
		if len(dst) > mark {
			return dst, true
		}

		if n.fallback == nil && n.required != "" && m.missing == "" {
			m.missing = n.required
		}

		return append(dst, n.fallback...), n.fallback != nil
	}

	if n.template.IsRow() {
		value, ok := n.template.Value(m.b, m.i, "")
		return jsontext.AppendCompact(dst, []byte(value.Raw)), ok || value.Exists()
	}

	text, ok := n.template.Append(m.scratch[:0], m.b, m.i, route.RenderOptions{})
	m.scratch = text
	if !ok {
		return dst, false
	}

	if namespace, selector, _ := n.template.Single(); namespace == "message" && selector == "time" {
		return append(dst, text...), true
	}

	return jsontext.AppendString(dst, text), true
}
