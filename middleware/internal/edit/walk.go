package edit

import (
	"bytes"
	"fmt"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// match is a value that a rule has selected.
type match struct {
	rule   int
	value  []byte
	column *message.Column // nil if the value has none
	// parent identifies the object or list around the value, among all that the walker has seen.
	parent   int64
	isInList bool // at any level
	// head is where the text before the value begins in the result. It has the comma and the name.
	head int
	// record has the value. Only a conversion gets it.
	record *record
}

// outcome is what a visitor has done with a value.
type outcome uint8

const (
	written outcome = iota // it has appended the new value
	removed
	skipped // the walker continues as if no rule ended here
)

// visitor edits the selected values.
type visitor interface {
	visit(dst []byte, r *record, m match) ([]byte, outcome, error)
}

// walker copies a payload, and lets a visitor edit the selected values. It compares names without their
// escapes and visits each repeat of a name, so no spelling gets a value past a step.
type walker struct {
	root          *selection
	visitor       visitor
	removesOthers bool

	stack      []*selection // of the containers around the present value
	name       []byte
	containers int64
	searcher   searcher
	lookup     memberLookup
}

// level is a container of the payload.
type level struct {
	text       []byte
	selections []*selection
	column     *message.Column
	depth      int
	isInList   bool
}

// maxDepth bounds the levels that a path passes. Each of them reads its content again.
const maxDepth = 64

var errTooDeep = fmt.Errorf("a path passes more than %d nested lists and objects", maxDepth)

// apply appends the edited payload, which must be a valid object or list.
func (w *walker) apply(dst []byte, r *record) ([]byte, error) {
	w.stack = w.root.appendRoots(w.stack[:0], r.payload)
	return w.walk(dst, r, level{text: r.payload, selections: w.stack})
}

func (w *walker) walk(dst []byte, r *record, at level) (_ []byte, err error) {
	if at.depth == maxDepth {
		return dst, errTooDeep
	}

	w.containers++
	members, isObject := membersOf(at.text)
	parent, base, isEmpty := w.containers, len(w.stack), true
	copied, previousEnd := 0, 1 // a run of untouched members is copied at once
	searches := w.root.anywhere != nil

	for index := 0; members.Next(); index++ {
		var name string
		if isObject {
			name = view(unescape(&w.name, members.Name))
			w.stack = appendMember(w.stack[:base], at.selections, name)
			if searches {
				w.stack = appendPresent(w.stack, w.root.anywhere.find(r, name))
			}
		} else {
			w.stack = appendElement(w.stack[:base], at.selections, index)
		}

		start, end := members.Span()
		headStart := previousEnd
		if previousEnd = end; isEmpty && index > 0 {
			headStart += bytes.IndexByte(at.text[headStart:], ',') + 1
			copied = headStart
		}

		if len(w.stack) == base && !w.removesOthers && !searches {
			isEmpty = false
			continue
		}

		if dst, copied = append(dst, at.text[copied:headStart]...), end; len(w.stack) == base && !searches {
			continue
		}

		m := match{value: members.Value, column: r.columnIn(at, name), parent: parent, isInList: at.isInList || !isObject, head: len(dst)}

		result := written
		if dst = append(dst, at.text[headStart:start]...); len(w.stack) == base {
			dst, err = w.search(dst, r, m, name, at.depth)
		} else {
			dst, result, err = w.edit(dst, r, m, w.stack[base:], at.depth)
		}

		if err != nil {
			return dst, err
		}

		if result == removed {
			dst = dst[:m.head]
		} else {
			isEmpty = false
		}
	}

	return append(dst, at.text[copied:]...), nil
}

// edit appends a value in which a path ends or continues.
func (w *walker) edit(dst []byte, r *record, m match, selections []*selection, depth int) (_ []byte, result outcome, err error) {
	if m.rule = ruleOf(selections); m.rule != noRule {
		if dst, result, err = w.visitor.visit(dst, r, m); err != nil || result != skipped {
			return dst, result, err
		}
	}

	switch {
	case isContainer(m.value):
		dst, err = w.walk(dst, r, level{text: m.value, selections: selections, column: m.column, depth: depth + 1, isInList: m.isInList})
		return dst, written, err
	case m.rule == noRule && isQuotedContainer(m.value, m.column):
		return dst, written, quotedError(m.column)
	case w.removesOthers && !isNull(m.value):
		return dst, removed, nil
	}

	return append(dst, m.value...), written, nil
}

func membersOf(container []byte) (members jsontext.Members, isObject bool) {
	if members, isObject = jsontext.NewMembers(container); !isObject {
		members, _ = jsontext.NewElements(container)
	}

	return members, isObject
}

// unescape returns the content of a string without its quotes. It may be in buffer.
func unescape(buffer *[]byte, escaped []byte) []byte {
	if bytes.IndexByte(escaped, '\\') < 0 {
		return escaped
	}

	*buffer = jsontext.AppendUnescaped((*buffer)[:0], escaped)

	return *buffer
}

// textOf returns the content of a string, or the JSON of another value. It may be in buffer.
func textOf(buffer *[]byte, value []byte) []byte {
	if value[0] == '"' {
		return unescape(buffer, value[1:len(value)-1])
	}

	*buffer = jsontext.AppendCompact((*buffer)[:0], value)

	return *buffer
}

// memberOf returns the value of a top-level field, or nil.
func memberOf(object []byte, name string) []byte {
	if start, end := jsontext.FindMember(object, name); end > 0 {
		return object[start:end]
	}

	return nil
}

var null = []byte("null")

func isNull(value []byte) bool      { return value[0] == 'n' }
func isContainer(value []byte) bool { return value[0] == '{' || value[0] == '[' }

func isQuotedContainer(value []byte, column *message.Column) bool {
	return column != nil && value[0] == '"' &&
		(column.Type == message.TypeArray || column.Type == message.TypeJSON && column.Spelling == message.SpellingQuoted)
}

func quotedError(column *message.Column) error {
	return jsonfield.Error(column.Name, "has its content in a string, where paths don't reach (cast it to json first)")
}

func isEmptyCell(value []byte, column *message.Column) bool {
	return column != nil && column.Spelling == message.SpellingCell && string(value) == `""`
}
