package edit

import (
	"slices"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// change is what a step does to the values of a column.
type change uint8

const (
	intact    change = iota
	converted        // different values stay different, so a key stays a key
	altered
)

// column describes a top-level field of the results.
type column struct {
	message.Column
	from   int // the index in the source table, or -1
	change change
	// needsField is the field of the step without which the column doesn't exist, or noRule.
	needsField int
	// isIn is set if only a payload tells whether it has the column, since a path has two readings.
	isIn func(payload []byte) bool
	// isUntraced means that the value before an update can't be told.
	isUntraced bool
}

// layout describes the results for one table while an operation works on it.
type layout struct {
	source  *message.Table
	columns []column
	reads   []int // the source's columns from which other fields are computed
	// repeatsKey means that several results have the same key.
	repeatsKey bool
}

func newLayout(source *message.Table) *layout {
	l := &layout{source: source}
	for i := range source.Columns {
		l.columns = append(l.columns, column{Column: source.Columns[i], from: i, needsField: noRule})
	}

	return l
}

func newColumn(described message.Column) *column {
	described.Nullable = true
	return &column{Column: described, from: -1, change: altered, needsField: noRule, isUntraced: true}
}

func (l *layout) index(name string) int {
	return slices.IndexFunc(l.columns, func(c column) bool { return c.Name == name })
}

// noteRead notes that a field is computed from a top-level field. "" stands for all.
func (l *layout) noteRead(name string) {
	for i := range l.source.Columns {
		if name == "" || l.source.Columns[i].Name == name {
			l.reads = append(l.reads, i)
		}
	}
}

// sourceColumn returns the source's column at a path through structs, or nil.
func (l *layout) sourceColumn(at path) *column {
	from := l.source.Index(at[0].name)
	if from < 0 {
		return nil
	}

	found := &l.source.Columns[from]
	for _, next := range at[1:] {
		if found = innerColumn(found, next.name); found == nil {
			return nil
		}
	}

	c := &column{Column: *found, from: from, needsField: noRule}
	if len(at) > 1 {
		c.Nullable, c.change = true, altered
	}

	return c
}

// pathOf is target.pathIn for a table.
func (l *layout) pathOf(t *target) path {
	if l.index(t.text) >= 0 {
		return t.flat
	}

	return t.nested
}

// put follows a putter. value is nil if its type is unknown.
func (l *layout) put(t *target, value *column) {
	to := l.pathOf(t)
	at := l.index(to[0].name)
	if value != nil {
		value.Name = to.last().name
	}

	switch {
	case to[0].isAny:
		l.noteRead("")
		l.columns = nil
	case len(to) > 1:
		if value != nil && value.from >= 0 {
			l.reads = append(l.reads, value.from)
		}

		if at >= 0 {
			l.noteRead(to[0].name)
			l.columns[at].Column, l.columns[at].change = withField(l.columns[at].Column, to[1:], value), altered
		}
	case at >= 0 && value == nil:
		l.columns = slices.Delete(l.columns, at, at+1)
	case at >= 0:
		l.columns[at] = *value
	case value != nil:
		l.columns = append(l.columns, *value)
	}
}

// withField returns a nested column in which a path leads to value.
func withField(parent message.Column, to path, value *column) message.Column {
	switch {
	case len(to) == 0 && value == nil:
		return message.Column{Name: parent.Name, Nullable: true}
	case len(to) == 0:
		return value.Column
	case parent.Nested == nil:
		return withoutInside(parent)
	}

	nested := *parent.Nested
	switch {
	case nested.Kind == message.NestedList && to[0].index < 0:
		if to[0].isAny {
			to = to[1:]
		}

		nested.Element = new(withField(*nested.Element, to, value))
	case nested.Kind == message.NestedStruct && !to[0].isAny:
		nested.Fields = slices.Clone(nested.Fields)
		if innerColumn(&parent, to[0].name) == nil {
			nested.Fields = append(nested.Fields, message.Column{Name: to[0].name, Type: message.TypeJSON, Nullable: true})
		}

		field := innerColumn(&message.Column{Nested: &nested}, to[0].name)
		*field = withField(*field, to[1:], value)
	default:
		return withoutInside(parent)
	}

	parent.Nested, parent.Native = &nested, ""

	return parent
}

// withoutInside describes a container whose content no longer has one schema.
func withoutInside(c message.Column) message.Column {
	if c.Nested == nil && c.Element == nil {
		return c
	}

	return message.Column{Name: c.Name, Type: message.TypeJSON, Nullable: c.Nullable}
}

// innerColumn returns the column of a member or an element, or nil. parent may be nil.
func innerColumn(parent *message.Column, name string) *message.Column {
	switch {
	case parent == nil, parent.Spelling == message.SpellingExtendedJSON:
		return parent
	case parent.Nested == nil:
		return parent.Element
	}

	for i := range parent.Nested.Fields {
		if field := &parent.Nested.Fields[i]; field.Name == name {
			return field
		}
	}

	return parent.Nested.Element
}

// columnWalker does to columns what a walker does to values.
type columnWalker struct {
	visit         func(c *column, rule int) outcome
	removesOthers bool
	keepsTypes    bool // it only removes or renames
}

func (w columnWalker) walk(columns []column, parents ...*selection) (left []column) {
	for _, parent := range parents {
		if parent.anywhere != nil {
			described := lists.Map(columns, func(c column) message.Column { return c.Column })
			parents = appendPresent(slices.Clip(parents), parent.anywhere.inStruct(described, w.keepsTypes))
		}

		for _, other := range parent.fallbacks {
			if !slices.ContainsFunc(columns, func(c column) bool { return other.unless.touches(c.Name) }) {
				parents = append(slices.Clip(parents), other.then)
			}
		}
	}

	for _, c := range columns {
		if w.edit(&c, appendMember(nil, parents, c.Name)) {
			left = append(left, c)
		}
	}

	return left
}

// edit reports whether the column stays.
func (w columnWalker) edit(c *column, selections []*selection) bool {
	if rule := ruleOf(selections); rule != noRule {
		if result := w.visit(c, rule); result != skipped {
			return result == written
		}
	}

	continues := slices.ContainsFunc(selections, func(s *selection) bool { return len(s.byName) > 0 || s.any != nil })
	if !continues || c.Type != message.TypeJSON && c.Type != message.TypeArray && c.Type != message.TypeUnknown {
		return !w.removesOthers
	}

	c.Column, c.change = w.editInside(c.Column, selections), altered

	return true
}

func (w columnWalker) editInside(c message.Column, selections []*selection) message.Column {
	if c.Nested != nil && c.Nested.Kind == message.NestedStruct {
		fields := w.walk(newLayout(&message.Table{Columns: c.Nested.Fields}).columns, selections...)
		if len(fields) == 0 {
			return withoutInside(c)
		}

		c.Native, c.Nested = "", &message.Nested{Fields: lists.Map(fields, func(field column) message.Column { return field.Column })}

		return c
	}

	if c.Nested == nil && c.Element == nil {
		return c
	}

	element, isMap := column{Column: *innerColumn(&c, "")}, c.Nested != nil && c.Nested.Kind == message.NestedMap
	if w.keepsTypes && element.Nested == nil {
		return c
	}

	picksSome := slices.ContainsFunc(selections, func(s *selection) bool { return len(s.byIndex) > 0 || isMap && len(s.byName) > 0 })
	if picksSome || !w.edit(&element, appendElement(nil, selections, -1)) {
		return withoutInside(c)
	}

	if c.Native = ""; c.Nested == nil {
		c.Element = &element.Column
	} else {
		c.Nested = &message.Nested{Kind: c.Nested.Kind, Key: c.Nested.Key, Element: &element.Column}
	}

	return c
}
