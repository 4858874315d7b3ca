package parquetread

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// maxDepth limits the levels of a schema and of a variant. In a schema, a list or a map takes two.
const maxDepth = 256

// node is a JSON value in a record. Unlike the elements, nodes have one form for all ways to store a list.
type node struct {
	kind       nodeKind
	isOptional bool
	definition int32     // below this level, the value is null
	padding    int32     // if not 0, the least repetition of the entries that skipPadding skips
	entries    levels    // of a list or map: below the definition it is empty, and the repetition continues it
	label      []byte    // of a field: ,"name":
	children   []*node   // the fields, the element, or key and value
	columns    []*column // all below it
	variant    *variantParts

	// The table gets copies. A pointer to this would keep all pages alive after Close.
	description message.Column
}

type nodeKind uint8

const (
	nodeScalar nodeKind = iota
	nodeStruct
	nodeList
	nodeMap
	nodeVariant
	nodeDocument // a scalar field of the record with the type JSON
)

type schemaBuilder struct {
	memory    *budget
	unlinked  []*element
	columns   []*column
	createdBy string
}

// buildSchema returns the node of whole records.
func buildSchema(f *footer, memory *budget) *node {
	b := schemaBuilder{
		memory: memory, unlinked: f.elements[1:], columns: make([]*column, 0, len(f.elements)),
		createdBy: f.createdBy,
	}

	root := f.elements[0]
	if b.link(root, 1); len(b.unlinked) > 0 {
		failDamaged("its schema has fields without a parent")
	}

	f.applyMetadata(memory)

	record := b.buildStruct(root)
	record.columns = b.columns
	for _, field := range record.children {
		if field.kind == nodeScalar && field.description.Type == message.TypeJSON {
			field.kind = nodeDocument
		}
	}

	return record
}

// link makes a tree of the elements, which the file lists depth first.
func (b *schemaBuilder) link(parent *element, depth int) {
	for range parent.childCount {
		if depth > maxDepth {
			fail(fmt.Errorf("the Parquet file is nested too deeply: the limit is %d levels (write it with a flatter schema)", maxDepth))
		}

		if len(b.unlinked) == 0 {
			failDamaged("its schema ends too early")
		}

		e := b.unlinked[0]
		b.unlinked, parent.children = b.unlinked[1:], append(parent.children, e)

		// This covers the path and the label, in which a byte may take six.
		b.memory.reserve(int64(len(parent.path))+8*int64(len(e.name)), "a name")
		if e.path, e.levels = e.name, parent.levels; depth > 1 {
			e.path = parent.path + "." + e.name
		}

		switch e.repetition {
		case format.Required:
		case format.Optional:
			e.levels.definition++
		case format.Repeated:
			e.levels.definition++
			e.levels.repetition++
		default:
			failField(e, "is neither required, optional nor repeated")
		}

		if e.isGroup() && e.childCount == 0 {
			failField(e, "has neither a type nor fields")
		}

		b.link(e, depth+1)
	}
}

func failField(e *element, problem string) {
	fail(fmt.Errorf("the field %.200q of the Parquet file %s (change it in the program that writes the file)", e.path, problem))
}

// buildField returns the node of an element. A repeated one is a list that is never null.
func (b *schemaBuilder) buildField(e *element) *node {
	n := b.buildValue(e)
	if e.isRepeated() {
		return listOf(e, n)
	}

	n.isOptional = e.repetition == format.Optional
	n.description.Nullable = n.isOptional

	return n
}

// buildValue returns the node of one occurrence of an element.
func (b *schemaBuilder) buildValue(e *element) (n *node) {
	first := len(b.columns)

	switch {
	case !e.isGroup():
		description, spell := scalarType(e, b.createdBy)
		b.columns = append(b.columns, &column{path: e.path, physical: e.physical, width: widthOf(e), highest: e.levels, spell: spell})
		n = &node{kind: nodeScalar, description: description}
	case e.logical.kind == logicalList:
		n = b.buildList(e)
	case e.logical.kind == logicalMap && (!e.isRepeated() || len(e.children) == 1):
		n = b.buildMap(e)
	case e.logical.kind == logicalVariant:
		n = b.buildStruct(e)
		if !makeVariant(n) || n.variant.metadata == nil {
			failField(e, "is not a valid VARIANT")
		}
	default:
		n = b.buildStruct(e)
	}

	n.definition, n.columns = e.levels.definition, b.columns[first:]
	if strings.HasPrefix(b.createdBy, "DuckDB") {
		n.padding = e.levels.repetition + 1
	}

	return n
}

func (b *schemaBuilder) buildStruct(e *element) *node {
	nested := &message.Nested{Kind: message.NestedStruct, Fields: make([]message.Column, len(e.children))}
	n := &node{kind: nodeStruct, description: message.Column{Type: message.TypeJSON, Nested: nested}}
	seen := make(map[string]bool, len(e.children))

	for i, child := range e.children {
		if !utf8.ValidString(child.name) {
			failField(child, "has a name that is not UTF-8")
		}

		if seen[child.name] {
			failField(child, "occurs twice, but a record needs distinct names")
		}

		seen[child.name] = true
		field := b.buildField(child)
		field.label = append(jsontext.AppendString([]byte{','}, []byte(child.name)), ':')
		field.description.Name = child.name
		n.children, nested.Fields[i] = append(n.children, field), field.description
	}

	return n
}

// hasTwoLevels reports whether the only child of a list is its element. It follows the backward-compatibility
// rules of the format's LogicalTypes.md.
func hasTwoLevels(list *element) bool {
	entry := list.children[0]
	return len(entry.children) != 1 || entry.children[0].isRepeated() || entry.name == "array" || entry.name == list.name+"_tuple"
}

func (b *schemaBuilder) buildList(e *element) *node {
	entry := repeatedChild(e)
	if hasTwoLevels(e) {
		return listOf(entry, b.buildValue(entry))
	}

	return listOf(entry, b.buildField(entry.children[0]))
}

func (b *schemaBuilder) buildMap(e *element) *node {
	entry := repeatedChild(e)
	if len(entry.children) == 0 || len(entry.children) > 2 {
		failField(e, "is a MAP whose entries are not a key and a value")
	}

	key := b.buildField(entry.children[0])
	if len(entry.children) == 1 {
		return listOf(entry, key) // a set
	}

	value := b.buildField(entry.children[1])
	key.description.Nullable = false
	nested := &message.Nested{Kind: message.NestedMap, Key: new(key.description), Element: new(value.description)}

	return &node{kind: nodeMap, entries: entry.levels, children: []*node{key, value}, description: message.Column{Type: message.TypeJSON, Nested: nested}}
}

func repeatedChild(e *element) *element {
	if len(e.children) != 1 || !e.children[0].isRepeated() {
		failField(e, "is a "+e.logical.String()+" that doesn't consist of one repeated field")
	}

	return e.children[0]
}

func listOf(entry *element, item *node) *node {
	description := message.Column{Type: message.TypeArray, Element: new(item.description)}
	if item.kind != nodeScalar || item.description.Type == message.TypeJSON {
		description = message.Column{Type: message.TypeJSON, Nested: &message.Nested{Kind: message.NestedList, Element: new(item.description)}}
	}

	return &node{kind: nodeList, entries: entry.levels, children: []*node{item}, columns: item.columns, description: description}
}
