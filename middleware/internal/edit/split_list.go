package edit

import (
	"bytes"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// listCutter takes the list out of a payload, and puts single elements in. As an operation, it gives
// what all records of a list have in common.
type listCutter struct {
	walker
	field, index target
	flattens     bool

	elements []byte // a list or null; nil if the field is missing
	rest     []byte // the payload without the list
	hole     int    // where rest has null in its place
	names    [][]byte

	containers scalar.Converter
	nameBytes  []byte
}

func newListCutter(c *splitConfig) *listCutter {
	l := &listCutter{field: newTarget(c.Field), index: newTarget(c.Index), flattens: c.Flatten}
	l.walker = walker{root: selectFields([]string{c.Field}), visitor: l}

	return l
}

func (l *listCutter) cut(r *record) (err error) {
	if l.field.text == "" {
		l.elements, l.rest = r.payload, null
	} else if l.rest, err = l.apply(l.rest[:0], r); err != nil {
		return err
	}

	switch {
	case l.elements != nil && l.elements[0] != '[' && !isNull(l.elements):
		return jsonfield.Error(l.field.text, "is "+jsonfield.Describe(l.elements)+", not a list")
	case l.flattens && l.rest[0] != '{':
		return jsonfield.NotAnObject(l.rest)
	case l.flattens:
		l.sortNames()
	}

	return nil
}

func (l *listCutter) apply(dst []byte, r *record) ([]byte, error) {
	l.elements = nil
	return l.walker.apply(dst, r)
}

func (l *listCutter) visit(dst []byte, _ *record, m match) ([]byte, outcome, error) {
	if l.elements != nil {
		return dst, written, jsonfield.Error(l.field.text, "occurs more than once (if it is inside a list, split that first)")
	}

	if l.elements, l.hole = l.containers.Container(m.value, m.column), len(dst); isEmptyCell(m.value, m.column) {
		l.elements = null
	}

	if l.flattens {
		return dst, removed, nil
	}

	return append(dst, null...), written, nil
}

// sortNames collects the top-level names of rest.
func (l *listCutter) sortNames() {
	l.names, l.nameBytes = l.names[:0], l.nameBytes[:0]
	for members, _ := jsontext.NewMembers(l.rest); members.Next(); {
		start := len(l.nameBytes)
		l.nameBytes = jsontext.AppendUnescaped(l.nameBytes, members.Name)
		l.names = append(l.names, l.nameBytes[start:])
	}

	slices.SortFunc(l.names, bytes.Compare)
}

// appendWith appends the payload for one element.
func (l *listCutter) appendWith(dst, element []byte) ([]byte, error) {
	switch {
	case isNull(element):
		return append(dst, l.rest...), nil
	case !l.flattens:
		return append(append(append(dst, l.rest[:l.hole]...), element...), l.rest[l.hole+len(null):]...), nil
	case element[0] != '{':
		return dst, errors.New("flatten needs an object, not " + jsonfield.Describe(element))
	}

	dst = append(dst, l.rest[:len(l.rest)-1]...)
	for members, _ := jsontext.NewMembers(element); members.Next(); {
		if _, isTaken := slices.BinarySearchFunc(l.names, unescape(&l.name, members.Name), bytes.Compare); isTaken {
			return dst, jsonfield.Error(string(members.Name), errExists.Error())
		}

		dst = append(append(append(append(appendComma(dst), '"'), members.Name...), `":`...), members.Value...)
	}

	return append(dst, '}'), nil
}

func (l *listCutter) describe(to *layout) {
	var flattened []message.Column
	visit := func(c *column, _ int) outcome {
		element, name := innerColumn(&c.Column, ""), c.Name
		if l.flattens && element != nil && element.Nested != nil {
			flattened = element.Nested.Fields
		}

		switch {
		case l.flattens:
			return removed
		case element == nil:
			element = &message.Column{Type: message.TypeJSON}
		}

		*c = *newColumn(*element)
		c.Name = name

		return written
	}

	to.columns, to.repeatsKey = columnWalker{visit: visit}.walk(to.columns, l.root), true
	for _, field := range flattened {
		if to.index(field.Name) < 0 {
			to.columns = append(to.columns, *newColumn(field))
		}
	}

	if l.index.text != "" && to.source != noTable {
		to.put(&l.index, newColumn(castTypes["int"]))
	}
}

func (l *listCutter) nameAfter(name string) (string, bool) { return name, !l.root.touches(name) }
