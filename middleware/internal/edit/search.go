package edit

import (
	"bytes"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// searchedNames has the rule of each name that a step looks for at any depth, as in $..password.
type searchedNames map[string]*selection

// searchFields is selectFields for a step that knows $..name. That text also remains the name of a top-level field.
func searchFields(fields []string) *selection {
	root := selectFields(fields)
	for rule, field := range fields {
		if name, ok := fieldpath.Anywhere(field); ok {
			if root.anywhere == nil {
				root.anywhere = searchedNames{}
			}

			root.anywhere[name] = &selection{rule: rule}
		}
	}

	return root
}

// find returns the selection of a member's name, or nil. The name counts as found even if a path takes the value.
func (n searchedNames) find(r *record, name string) *selection {
	found := n[name]
	if found != nil {
		r.found[found.rule] = true
	}

	return found
}

// occursIn reports whether a JSON text has a member with one of the names.
func (n searchedNames) occursIn(text []byte) bool {
	var buffer []byte
	for start := bytes.IndexByte(text, '"'); start >= 0; start = bytes.IndexByte(text, '"') {
		end, problem := jsontext.SkipString(text, start)
		if problem != jsontext.OK {
			return false
		}

		name := text[start+1 : end-1]
		if text = text[jsontext.SkipSpace(text, end):]; len(text) > 0 && text[0] == ':' && n[view(unescape(&buffer, name))] != nil {
			return true
		}
	}

	return false
}

// searcher edits the values that no path leads into. Unlike a walker, it reads each byte once at any depth.
// Its recursion ends at jsontext.MaxDepth, because the payload is valid.
type searcher struct {
	names   searchedNames
	visitor visitor
	record  *record
	text    []byte
	matches int
	buffer  []byte
}

// search appends a member or an element of a container that the walker has reached.
func (w *walker) search(dst []byte, r *record, m match, name string, depth int) (_ []byte, err error) {
	s := &w.searcher
	s.names, s.visitor, s.record, s.text, s.matches = w.root.anywhere, w.visitor, r, m.value, 0
	if dst, _, err = s.appendValue(dst, 0, m.column); err != nil || s.matches == 0 || depth > 0 {
		return dst, err
	}

	return dst, r.noteEditedInside(name)
}

// appendValue appends the value that begins at start, and returns where it ends.
func (s *searcher) appendValue(dst []byte, start int, column *message.Column) (_ []byte, end int, err error) {
	if !isContainer(s.text[start:]) {
		end, _ = jsontext.Skip(s.text, start)
		return append(dst, s.text[start:end]...), end, s.checkQuoted(s.text[start:end], column)
	}

	isObject, isEmpty := s.text[start] == '{', true
	dst, end = append(dst, s.text[start]), start+1

	for err == nil {
		switch start = jsontext.SkipSpace(s.text, end); s.text[start] {
		case '}', ']':
			return append(dst, s.text[end:start+1]...), start + 1, nil
		case ',':
			if isEmpty {
				end = start + 1
			}

			start = jsontext.SkipSpace(s.text, start+1)
		}

		head, result := len(dst), written
		if dst = append(dst, s.text[end:start]...); isObject {
			dst, end, result, err = s.appendMember(dst, start, column)
		} else {
			dst, end, err = s.appendValue(dst, start, innerColumn(column, ""))
		}

		if result == removed {
			dst = dst[:head]
		} else {
			isEmpty = false
		}
	}

	return dst, end, err
}

// appendMember is appendValue for a name with its value.
func (s *searcher) appendMember(dst []byte, start int, parent *message.Column) (_ []byte, end int, result outcome, err error) {
	end, _ = jsontext.SkipString(s.text, start)
	name := view(unescape(&s.buffer, s.text[start+1:end-1]))
	valueStart := jsontext.SkipSpace(s.text, jsontext.SkipSpace(s.text, end)+1)
	dst = append(dst, s.text[start:valueStart]...)

	found, column := s.names.find(s.record, name), innerColumn(parent, name)
	if found == nil && !isTypedValue(name, column) {
		dst, end, err = s.appendValue(dst, valueStart, column)
		return dst, end, written, err
	}

	if end, _ = jsontext.Skip(s.text, valueStart); found == nil {
		return append(dst, s.text[valueStart:end]...), end, written, nil
	}

	s.matches++
	dst, result, err = s.visitor.visit(dst, s.record, match{rule: found.rule, value: s.text[valueStart:end], column: column})

	return dst, end, result, err
}

// isTypedValue reports whether a member spells one value of MongoDB. Its parts, such as options, are not fields.
func isTypedValue(name string, column *message.Column) bool {
	return column != nil && column.Spelling == message.SpellingExtendedJSON && (name == "$binary" || name == "$regularExpression" || name == "$timestamp")
}

// checkQuoted refuses a column of JSON that comes as a string, if a searched name is in it.
func (s *searcher) checkQuoted(value []byte, column *message.Column) error {
	if !isQuotedContainer(value, column) {
		return nil
	}

	content := textOf(&s.buffer, value)
	if column.Type == message.TypeArray { // its elements are in quotes again, as in {"{\"a\": 1}"}
		if column.Element != nil && column.Element.Type != message.TypeJSON {
			return nil
		}

		for name := range s.names {
			if strings.Contains(view(content), `\"`+name+`\"`) {
				return quotedError(column)
			}
		}
	} else if s.names.occursIn(content) {
		return quotedError(column)
	}

	return nil
}

// noteEditedInside notes that a search has changed a top-level field, which its column couldn't foresee.
func (r *record) noteEditedInside(name string) error {
	if at, ok := r.plan.tableIndex[name]; ok && slices.Contains(r.plan.table.Key, at) {
		return jsonfield.Error(name, "is a part of the row's key, and has a field that $.. selects (if the rows may lose their key, also list that field by its path)")
	}

	if r.batch.Row(r.index).Original() != nil {
		if r.editedInside == nil {
			r.editedInside = map[string]bool{}
		}

		r.editedInside[strings.Clone(name)] = true
	}

	return nil
}

// mayLackSearched reports whether an update has left out a column in which $..name may be.
func mayLackSearched(row message.Row, field string) bool {
	if !strings.HasPrefix(field, "$..") {
		return false
	}

	for at := range row.Table.Columns {
		if row.IsUnchanged(at) {
			return true
		}
	}

	return false
}

// inStruct returns the paths through columns that lead to the names, or nil. A column without a schema has
// none, since its description holds for any content.
func (n searchedNames) inStruct(fields []message.Column, keepsTypes bool) *selection {
	paths := newSelection()
	for i := range fields {
		if found := n[fields[i].Name]; found != nil {
			paths.byName[fields[i].Name] = found
		} else if inner := n.inColumn(&fields[i], keepsTypes); inner != nil {
			paths.byName[fields[i].Name] = inner
		}
	}

	if len(paths.byName) == 0 {
		return nil
	}

	return paths
}

func (n searchedNames) inColumn(c *message.Column, keepsTypes bool) *selection {
	element := c.Element
	if c.Nested != nil {
		element = c.Nested.Element
	}

	switch {
	case c.Nested != nil && c.Nested.Kind == message.NestedStruct:
		return n.inStruct(c.Nested.Fields, keepsTypes)
	case element == nil:
		return nil
	case c.Nested != nil && c.Nested.Kind == message.NestedMap && !keepsTypes && element.Type != message.TypeText:
		return &selection{rule: noRule, byName: n} // any of its values may become a text
	}

	if inner := n.inColumn(element, keepsTypes); inner != nil {
		return &selection{rule: noRule, any: inner}
	}

	return nil
}
