package avro

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	library "github.com/twmb/avro"

	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// kind says how a value is converted.
type kind uint8

const (
	kindNull kind = iota
	kindBoolean
	kindInt
	kindLong
	kindFloat
	kindDouble
	kindBytes
	kindString
	kindFixed
	kindEnum
	kindArray
	kindMap
	kindRecord
	kindUnion

	// Logical types.
	kindDecimal
	kindBigDecimal
	kindVariableDecimal // Debezium's record of scale and value
	kindUUID
	kindDate
	kindTime
	kindTimestamp
	kindInstant
	kindDuration
	kindJSON

	// These occur only in the results of resolve.
	kindPromoted
	kindResolvedRecord
	kindMismatch
)

var baseNames = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string", "fixed", "enum", "array", "map", "record", "union"}

// node is a compiled type. Recursive types form cycles.
type node struct {
	kind kind
	base kind // without the logical type
	// isEmpty means that values take no bytes.
	isEmpty    bool
	isDebezium bool

	fields   []field
	element  *node // of an array or a map
	branches []*node
	symbols  []string // as JSON; "" if the reader's schema lacks it
	size     int      // of a fixed
	// perSecond is the number of units of a time in a second.
	perSecond int64

	// column describes a scalar. Other types have only Native.
	column  message.Column
	name    string
	aliases []string
	// indexes finds symbols, and fields by name or alias.
	indexes       map[string]int
	defaultSymbol string

	// nullBranch is the index of null in a union, or -1. candidates are the other branches, best first.
	nullBranch int
	candidates []int

	readerFields []readerField // of a kindResolvedRecord
	mismatch     error         // of a kindMismatch

	connect connectType
}

type field struct {
	prefix   string // such as `,"name":`
	node     *node
	name     string // in JSON
	avroName string // differs only if Avro forbids the name
	aliases  []string

	hasDefault     bool
	encodedDefault []byte
}

// withoutNull returns the only other branch of a union with null, or else n.
func (n *node) withoutNull() *node {
	if len(n.candidates) == 1 {
		return n.branches[n.candidates[0]]
	}

	return n
}

func (n *node) isNullable() bool {
	return n.kind == kindNull || n.kind == kindUnion && n.nullBranch >= 0
}

func (n *node) isScalar() bool { return n.kind < kindArray || n.kind > kindUnion }

type compiler struct {
	named    map[string]*node
	defaults defaultEncoder
}

func compile(root *library.SchemaNode) (*node, error) {
	c := compiler{named: map[string]*node{}, defaults: defaultEncoder{pending: map[*field]any{}}}
	compiled, err := c.compileType(root, "")
	if err != nil {
		return nil, err
	}

	return compiled, c.defaults.encodeAll()
}

func (c *compiler) compileType(source *library.SchemaNode, namespace string) (*node, error) {
	base, isDefinition := baseOf(source)
	if !isDefinition {
		return c.lookUp(source.Type, namespace)
	}

	n := &node{kind: base, base: base, size: source.Size, column: baseColumns[base], connect: connectTypeOf(base, source.Props)}
	if base == kindRecord || base == kindEnum || base == kindFixed {
		n.name, n.aliases, n.indexes = fullName(source.Name, source.Namespace), source.Aliases, map[string]int{}
		namespace, _ = splitName(n.name)
		c.named[n.name] = n
	}

	n.column.Native = strings.TrimSpace(baseNames[base] + " " + n.name)

	var err error
	switch base {
	case kindNull:
		n.isEmpty = true
	case kindFixed:
		n.isEmpty, n.column.Size = n.size == 0, n.size
	case kindEnum:
		n.column.Labels = source.Symbols
		n.defaultSymbol, _ = source.Props[hiddenDefault].(string)
		for i, symbol := range source.Symbols {
			n.symbols, n.indexes[symbol] = append(n.symbols, quote(symbol)), i
		}
	case kindArray:
		n.element, err = c.compileType(source.Items, namespace)
	case kindMap:
		n.element, err = c.compileType(source.Values, namespace)
	case kindRecord:
		err = c.compileFields(n, source.Fields, namespace)
	case kindUnion:
		err = c.compileBranches(n, source.Branches, namespace)
	}

	if err != nil {
		return nil, err
	}

	return n, n.applyLogicalType(source)
}

// baseOf returns false for a reference. A named type may be called "record" or "map".
func baseOf(source *library.SchemaNode) (base kind, isDefinition bool) {
	if source.Type == "error" {
		return kindRecord, source.Name != ""
	}

	for base = range kindUnion + 1 {
		if baseNames[base] != source.Type {
			continue
		}

		switch base {
		case kindRecord, kindEnum, kindFixed:
			return base, source.Name != ""
		case kindArray:
			return base, source.Items != nil
		case kindMap:
			return base, source.Values != nil
		}

		return base, base != kindUnion || source.Branches != nil
	}

	return 0, false
}

func (c *compiler) lookUp(name, namespace string) (*node, error) {
	found := cmp.Or(c.named[fullName(name, namespace)], c.named[name])
	if found == nil {
		return nil, fmt.Errorf("the type %q is used before it is defined", name)
	}

	return found, nil
}

func (c *compiler) compileFields(record *node, fields []library.SchemaField, namespace string) error {
	record.fields = make([]field, len(fields))
	separator := ""

	for i := range fields {
		source := &fields[i]
		compiled, err := c.compileType(&source.Type, namespace)
		if err != nil {
			return err
		}

		name := source.Name
		if original, ok := source.Props[originalName].(string); ok && !isValidName(original) {
			if _, isTaken := record.indexes[original]; !isTaken {
				name = original
			}
		}

		record.fields[i] = field{name: name, avroName: source.Name, aliases: source.Aliases, node: compiled, prefix: separator + quote(name) + ":"}
		record.indexes[name], record.indexes[source.Name], separator = i, i, ","
		for _, alias := range source.Aliases {
			if _, isTaken := record.indexes[alias]; !isTaken {
				record.indexes[alias] = i
			}
		}

		if value, ok := source.Props[hiddenDefault]; ok {
			c.defaults.add(&record.fields[i], value)
		}
	}

	record.isEmpty = !slices.ContainsFunc(record.fields, func(f field) bool { return !f.node.isEmpty })

	return nil
}

func (c *compiler) compileBranches(union *node, branches []library.SchemaNode, namespace string) error {
	union.nullBranch = -1
	var names []string

	for i := range branches {
		branch, err := c.compileType(&branches[i], namespace)
		if err != nil {
			return err
		}

		union.branches, names = append(union.branches, branch), append(names, branch.column.Native)
		if branch.kind == kindNull {
			union.nullBranch = i
		} else {
			union.candidates = append(union.candidates, i)
		}
	}

	union.column.Native = "[" + strings.Join(names, ", ") + "]"
	slices.SortStableFunc(union.candidates, func(a, b int) int { return branchRank(union.branches[a]) - branchRank(union.branches[b]) })

	return nil
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}

	return namespace + "." + name
}

func splitName(full string) (namespace, name string) {
	dot := strings.LastIndexByte(full, '.')
	return full[:max(dot, 0)], full[dot+1:]
}

func quote(text string) string { return string(jsontext.AppendString(nil, []byte(text))) }
