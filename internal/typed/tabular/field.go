package tabular

import (
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// The limits of a schema. docs/reference/formats.md states them.
const (
	maxFields = 4096 // on all levels together
	maxDepth  = 32
	// maxInferredMembers is where the keys of a nested object count as data.
	maxInferredMembers = 256
)

// field is a node of a schema. The root is a struct. A schema that is in use never changes: widening
// works on a clone.
type field struct {
	name  string
	shape shape
	// column is the type. It follows from the shape, unless the settings have given it.
	column  message.Column
	isGiven bool
	// isPinned means that an existing file has given the type, and not the settings.
	isPinned bool
	// isReplaced means that the setting compatibility has chosen the type.
	isReplaced bool
	// children are the members of a struct, the element of a list, or the key and the value of a map.
	children []*field
	indexes  map[string]int // of the members
	// hadValues means that earlier records have settled its kind.
	hadValues bool
}

func newField(name string, initial shape) *field {
	created := &field{name: name}
	created.setShape(initial)

	return created
}

// nesting returns kindStruct, kindList, kindMap, or 0 for any other field.
func (f *field) nesting() traits { return f.shape.traits & nestedKinds }

// isOpen reports whether the field's own type depends on its values.
func (f *field) isOpen() bool { return !f.isGiven && !f.shape.has(kindJSON) }

func (f *field) setShape(next shape) {
	column, isMixed := next.column()
	switch {
	case next.has(kindJSON) || isMixed && next.has(nestedKinds):
		next, f.children, f.indexes = shape{traits: kindJSON}, nil, nil
	case isMixed:
		next.traits |= kindText
	case next.has(kindList) && f.children == nil:
		f.children = []*field{newField("element", shape{})}
	case next.has(kindMap) && f.children == nil:
		f.children = []*field{newField("key", shape{}), newField("value", shape{})}
	}

	column.Native = typeName(&column)
	f.shape, f.column = next, column
}

func (f *field) hasDataAsKeys() bool {
	return f.isOpen() && len(f.children) > maxInferredMembers && !f.shape.has(fromTable)
}

func (f *field) becomeJSON() { f.setShape(shape{traits: kindJSON}) }

func (f *field) addMember(member *field) {
	if f.indexes == nil {
		f.indexes = map[string]int{}
	}

	f.indexes[member.name] = len(f.children)
	f.children = append(f.children, member)
}

func (f *field) clone() *field {
	copied := *f
	copied.children, copied.indexes, copied.hadValues = nil, nil, f.shape.kinds() != 0
	for _, child := range f.children {
		copied.addMember(child.clone())
	}

	return &copied
}

// count returns the number of fields, with f itself.
func (f *field) count() int {
	count := 1
	for _, child := range f.children {
		count += child.count()
	}

	return count
}

// hasSameType reports whether both fields look the same in a file.
func (f *field) hasSameType(other *field) bool {
	return f.name == other.name && f.column.Native == other.column.Native &&
		slices.EqualFunc(f.children, other.children, (*field).hasSameType)
}

// changesValuesOf reports whether a field that had values in an earlier schema now has another type.
func (f *field) changesValuesOf(earlier *field) bool {
	if earlier.shape.kinds() != 0 && (f.column.Native != earlier.column.Native || f.nesting() != earlier.nesting()) {
		return true
	}

	for i, child := range earlier.children {
		if f.children[i].changesValuesOf(child) {
			return true
		}
	}

	return false
}

// describe returns the column for a backend. Formats have no struct without members, so that is JSON.
func (f *field) describe() message.Column {
	column := f.column
	column.Name, column.Nullable = f.name, true
	if len(f.children) == 0 {
		return column
	}

	children := make([]message.Column, len(f.children))
	for i, child := range f.children {
		children[i] = child.describe()
	}

	switch f.nesting() {
	case kindList:
		column.Nested = &message.Nested{Kind: message.NestedList, Element: &children[0]}
	case kindMap:
		children[0].Nullable = false
		column.Nested = &message.Nested{Kind: message.NestedMap, Key: &children[0], Element: &children[1]}
	default:
		column.Nested = &message.Nested{Kind: message.NestedStruct, Fields: children}
	}

	column.Native = typeName(&column)

	return column
}

// inherit adds what an earlier schema knows about the fields that the settings don't name.
func (f *field) inherit(earlier *field) {
	if f.nesting() != earlier.nesting() {
		return
	}

	for _, child := range earlier.children {
		if at, ok := f.indexes[child.name]; ok {
			f.children[at].inherit(child)
		} else {
			f.addMember(child)
		}
	}
}

// source describes the children of a nested value, as far as the input knows them.
type source struct {
	columns []message.Column
	rest    *message.Column
}

func tableSource(table *message.Table) source {
	if table == nil {
		return source{}
	}

	return source{columns: table.Columns, rest: table.Rest}
}

// memberSource describes the members of an object.
func memberSource(from *message.Column) source {
	if isDeclared(from) && kindOf(from) == kindStruct {
		return source{columns: from.Nested.Fields}
	}

	return source{rest: elementSource(from)}
}

// elementSource returns the column of the elements of a list or of the values of a map, or nil.
func elementSource(from *message.Column) *message.Column {
	switch {
	case from == nil || isExtended(from):
		return from
	case from.Nested != nil:
		return from.Nested.Element
	}

	return from.Element
}

// keySource returns the column of the keys of a map, or nil.
func keySource(from *message.Column) *message.Column {
	switch {
	case from == nil || kindOf(from) != kindMap:
		return nil
	case !isDeclared(from.Nested.Key) || kindOf(from.Nested.Key)&(nestedKinds|kindJSON) != 0:
		return &message.Column{Type: message.TypeText}
	}

	return from.Nested.Key
}

// binding connects a field with its column in one table.
type binding struct {
	*field
	from  *message.Column
	parts []binding // for the children
	// prefix is "name": as most payloads spell it.
	prefix string
	// size is the number of fields, with this one.
	size int
	// takesStrings means that each string is stored as its content, and tells nothing new.
	takesStrings bool
	// takesCommonCells allows parseCommonCell.
	takesCommonCells bool
	// roundedName is the path under which rounded values count. It is "" for the keys of maps, which stay exact.
	roundedName string
}

// nameParts sets roundedName below a binding.
func (b *binding) nameParts() {
	for i := range b.parts {
		part := &b.parts[i]
		switch {
		case b.nesting() == kindMap && i == 0:
		case b.nesting() != kindStruct:
			part.roundedName = b.roundedName
		case b.roundedName == "":
			part.roundedName = part.name
		default:
			part.roundedName = b.roundedName + "." + part.name
		}

		part.nameParts()
	}
}

// bind returns false if the column declares something that the field lacks.
func bind(target *field, from *message.Column, members source) (bound binding, isCovered bool) {
	from = target.sourceColumn(from)
	bound = binding{field: target, from: from, size: 1, prefix: string(jsontext.AppendString(nil, []byte(target.name))) + ":"}
	bound.takesStrings = target.column.Type == message.TypeText && (!isDeclared(from) || from.Type == message.TypeText)
	bound.takesCommonCells = isCell(from) && !isDeclared(from) && from.Notation == nil && target.shape.has(fromCell)
	isCovered = !target.isOpen() || !isDeclared(from) || target.shape.covers(declaredShape(from))

	var columns []*message.Column
	switch target.nesting() {
	case kindList:
		columns = append(columns, elementSource(from))
	case kindMap:
		columns = append(columns, keySource(from), elementSource(from))
	case kindStruct:
		columns = slices.Repeat([]*message.Column{members.rest}, len(target.children))
		for i := range members.columns {
			if at, ok := target.indexes[memberName(&members.columns[i])]; ok {
				columns[at] = &members.columns[i]
			} else {
				isCovered = false
			}
		}
	}

	for i, column := range columns {
		part, ok := bind(target.children[i], column, memberSource(column))
		bound.parts, bound.size = append(bound.parts, part), bound.size+part.size
		isCovered = isCovered && ok
	}

	return bound, isCovered
}

// memberName returns the name that a column has in a payload, where it must be UTF-8.
func memberName(column *message.Column) string { return string([]rune(column.Name)) }
