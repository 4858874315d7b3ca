package tabular

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// widener makes a schema that also takes one more record. It runs rarely, and allocates freely.
type widener struct {
	classifier
	// added counts new fields, so that a huge record or table is given up early.
	added int
}

var errTooManyFields = fmt.Errorf("the record's new fields would exceed the limit of a schema: %d fields, or %d KiB with their names "+
	"(move fields with changing names into an object, or drop them)", maxFields, maxStateBytes>>10)

// widen returns the schema for a valid JSON object and all records before it.
func (w *widener) widen(root *field, payload []byte, table *message.Table) (*field, error) {
	root = root.clone()
	if table != nil && table.System == "" {
		// Only steps have typed these columns, so their order means nothing.
		for members, _ := jsontext.NewMembers(payload); w.added <= maxFields && members.Next(); {
			w.member(root, string(jsontext.AppendUnescaped(nil, members.Name)))
		}
	}

	if err := w.addMembers(root, payload, tableSource(table), 0); err != nil {
		return nil, err
	}

	for !isWithinLimits(root) {
		largest, _ := largestNested(root)
		if largest == nil {
			return nil, errTooManyFields
		}

		largest.becomeJSON()
	}

	return root, nil
}

func isWithinLimits(root *field) bool {
	return root.count()-1 <= maxFields && len(marshalState(root)) <= maxStateBytes
}

// largestNested returns the field that saves most by becoming JSON, or nil.
func largestNested(parent *field) (largest *field, size int) {
	for _, child := range parent.children {
		candidate, candidateSize := child, 0
		if child.isGiven {
			candidate, candidateSize = largestNested(child)
		} else if len(child.children) > 0 {
			candidateSize = len(appendField(nil, child))
		}

		if candidateSize > size {
			largest, size = candidate, candidateSize
		}
	}

	return largest, size
}

func (w *widener) member(parent *field, name string) *field {
	if _, ok := parent.indexes[name]; !ok {
		parent.addMember(newField(name, shape{}))
		w.added++
	}

	return parent.children[parent.indexes[name]]
}

// isExhausted reports whether a nested field at a depth must be JSON.
func (w *widener) isExhausted(depth int) bool { return depth >= maxDepth || w.added > 4*maxFields }

// declare adds the type of a source's column. A type that contains itself becomes JSON there.
func (w *widener) declare(target *field, from *message.Column, ancestors []*message.Nested) {
	if !isDeclared(from) {
		return
	}

	if target.isOpen() {
		target.setShape(target.shape.join(declaredShape(target.sourceColumn(from))))
		if target.nesting() != 0 && (w.isExhausted(len(ancestors)+1) || from.Nested != nil && slices.Contains(ancestors, from.Nested)) {
			target.becomeJSON()
		}
	}

	ancestors = append(ancestors, from.Nested)
	switch target.nesting() {
	case kindList:
		w.declare(target.children[0], elementSource(from), ancestors)
	case kindMap:
		w.declare(target.children[0], keySource(from), ancestors)
		w.declare(target.children[1], elementSource(from), ancestors)
	case kindStruct:
		w.declareMembers(target, memberSource(from).columns, ancestors)
	}
}

func (w *widener) declareMembers(parent *field, columns []message.Column, ancestors []*message.Nested) {
	for i := range columns {
		w.declare(w.member(parent, memberName(&columns[i])), &columns[i], ancestors)
	}
}

// addMembers keeps the order of the source's columns, and puts other fields where the payload has them.
func (w *widener) addMembers(parent *field, object []byte, from source, depth int) error {
	positions := make(map[string]int, len(from.columns))
	for i := range from.columns {
		positions[memberName(&from.columns[i])] = i
	}

	ancestors, declared := make([]*message.Nested, depth), 0
	if depth > 0 {
		declared = len(from.columns) // together with their parent
	}

	for members, _ := jsontext.NewMembers(object); members.Next(); {
		name, column := string(jsontext.AppendUnescaped(nil, members.Name)), from.rest
		if at, ok := positions[name]; ok {
			next := max(declared, at+1)
			w.declareMembers(parent, from.columns[declared:next], ancestors)
			column, declared = &from.columns[at], next
		} else {
			w.declare(w.member(parent, name), column, ancestors)
		}

		member := w.member(parent, name)
		switch {
		case parent.hasDataAsKeys():
			parent.becomeJSON()
			return nil
		case parent.isGiven && len(parent.children) > maxFields:
			return errTooManyFields
		}

		if err := w.addValue(member, members.Value, column, depth+1); err != nil {
			return inField(name, err)
		}
	}

	w.declareMembers(parent, from.columns[declared:], ancestors)

	return nil
}

func (w *widener) addValue(target *field, raw []byte, from *message.Column, depth int) error {
	if isNull(raw, from) {
		return nil
	}

	if raw[0] == '"' && unpacksStrings(target, from) {
		raw = bytes.Clone(w.scalars.Container(raw, from))
	}

	if target.isOpen() {
		joined := target.shape.join(w.shapeOf(raw, target.sourceColumn(from), target))
		if _, isMixed := joined.column(); isMixed && !joined.has(fromTable|fromCell) && !isCell(from) {
			if target.hadValues {
				return unfit(raw, target)
			}

			joined.traits |= kindJSON // the record disagrees with itself, as in [1, "a"]
		} else if isMixed && isCell(from) {
			joined.traits |= fromCell
		}

		if target.setShape(joined); target.nesting() != 0 && !target.hadValues && w.isExhausted(depth) {
			target.becomeJSON()
		}
	}

	switch target.nesting() {
	case kindStruct:
		return w.addMembers(target, raw, memberSource(from), depth)
	case kindList:
		return w.addElements(target, raw, from, depth)
	case kindMap:
		return w.addEntries(target, raw, from, depth)
	}

	return nil
}

func (w *widener) addElements(list *field, array []byte, from *message.Column, depth int) error {
	for elements, _ := jsontext.NewElements(array); elements.Next(); {
		if err := w.addValue(list.children[0], elements.Value, elementSource(from), depth+1); err != nil {
			return err
		}
	}

	return nil
}

func (w *widener) addEntries(target *field, object []byte, from *message.Column, depth int) error {
	key, value := target.children[0], target.children[1]
	for entries, _ := jsontext.NewMembers(object); entries.Next(); {
		if err := w.addValue(key, fmt.Appendf(nil, `"%s"`, entries.Name), keySource(from), depth+1); err != nil {
			return err
		}

		if err := w.addValue(value, entries.Value, elementSource(from), depth+1); err != nil {
			return inField(string(entries.Name), err)
		}
	}

	return nil
}

// unpacksStrings reports whether a string may contain the nested value of a field.
func unpacksStrings(target *field, from *message.Column) bool {
	return target.nesting() != 0 && (target.isGiven || isDeclared(from))
}
