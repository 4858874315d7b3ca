package avro

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// compiler turns the JSON of schemas into nodes. Like Java's reader of files, it checks neither names nor defaults.
type compiler struct {
	// named also has the types that are used but not yet defined. Their definitions fill in the nodes.
	named                    map[string]*node
	contents                 map[string]any // of the defined types
	unions, records, numbers []*node
	defaults                 defaultEncoder
}

func newCompiler() *compiler {
	return &compiler{named: map[string]*node{}, contents: map[string]any{}, defaults: defaultEncoder{pending: map[*field]any{}}}
}

// contentKeys has the attribute that each complex type needs.
var contentKeys = map[string]string{"record": "fields", "error": "fields", "enum": "symbols", "fixed": "size", "array": "items", "map": "values"}

func textOf(value any) string {
	text, _ := value.(string)
	return text
}

// textsOf returns false unless the value is a list of strings.
func textsOf(value any) (texts []string, ok bool) {
	items, ok := value.([]any)
	for _, item := range items {
		text, isText := item.(string)
		texts, ok = append(texts, text), ok && isText
	}

	return texts, ok
}

// integerOf also reads a number in quotes.
func integerOf(value any) (int, bool) {
	number, err := strconv.ParseInt(fmt.Sprint(value), 10, 32)
	return int(number), err == nil
}

func (c *compiler) compileType(definition any, namespace string) (n *node, err error) {
	if branches, isUnion := definition.([]any); isUnion {
		return c.compileUnion(branches, namespace)
	}

	source, isObject := definition.(object)
	if isObject {
		definition = source["type"]
	}

	typeName, ok := definition.(string)
	if !ok {
		return nil, errors.New(`a type must be a name, a list, or an object with a name in "type"`)
	}

	key, isComplex := contentKeys[typeName]
	if isComplex && source[key] == nil || !isComplex && !slices.Contains(baseNames[:kindFixed], typeName) {
		return c.lookUp(typeName, namespace), nil // a named type may be called "record" or "map"
	}

	base := kind(slices.Index(baseNames, strings.Replace(typeName, "error", "record", 1)))
	n = &node{kind: base, base: base, column: baseColumns[base], connect: connectTypeOf(base, source)}
	n.column.Native = baseNames[base]

	switch {
	case n.isNamed():
		n, err = c.compileNamed(n, source, source[key], namespace)
	case isComplex:
		n.element, err = c.compileType(source[key], namespace)
	case base == kindInt || base == kindLong:
		c.numbers = append(c.numbers, n)
	default:
		n.isEmpty = base == kindNull
	}

	if err != nil {
		return nil, err
	}

	return n, n.applyLogicalType(source)
}

func (c *compiler) lookUp(name, namespace string) *node {
	full := fullName(name, namespace)
	if _, isDefined := c.contents[name]; isDefined && c.contents[full] == nil {
		full = name
	}

	if c.named[full] == nil {
		c.named[full] = &node{}
	}

	return c.named[full]
}

func (c *compiler) compileNamed(n *node, source object, content any, namespace string) (*node, error) {
	name, ok := source["name"].(string)
	if !ok {
		return nil, fmt.Errorf(`a type %s needs a "name"`, n.column.Native)
	}

	if own, ok := source["namespace"].(string); ok {
		namespace = own
	}

	n.name, n.indexes = fullName(name, namespace), map[string]int{}
	n.aliases, _ = textsOf(source["aliases"])
	n.column.Native = strings.TrimSpace(n.column.Native + " " + n.name)

	if earlier := c.contents[n.name]; earlier == nil {
		shared := cmp.Or(c.named[n.name], n)
		*shared = *n
		n, c.named[shared.name], c.contents[shared.name] = shared, shared, content
	} else if !reflect.DeepEqual(earlier, content) {
		return nil, fmt.Errorf("the type %q has two different definitions", n.name)
	}

	switch n.base {
	case kindRecord:
		return n, c.compileFields(n, content)
	case kindEnum:
		n.column.Labels, ok = textsOf(content)
		for i, symbol := range n.column.Labels {
			n.symbols, n.indexes[symbol] = append(n.symbols, quote(symbol)), i
		}

		if symbol, ok := source["default"].(string); ok {
			n.defaultSymbol = &symbol
		}

		if !ok || len(n.indexes) < len(n.symbols) {
			return nil, fmt.Errorf("the symbols of %s must be a list of different strings", n.column.Native)
		}
	default:
		if n.size, ok = integerOf(content); !ok || n.size < 0 {
			return nil, fmt.Errorf("the size of %s is not a number of bytes", n.column.Native)
		}

		n.isEmpty, n.column.Size = n.size == 0, n.size
	}

	return n, nil
}

func (c *compiler) compileFields(record *node, content any) error {
	members, ok := content.([]any)
	if !ok {
		return fmt.Errorf("the fields of %s must be a list", record.column.Native)
	}

	record.fields, c.records = make([]field, 0, len(members)), append(c.records, record)
	namespace, _ := splitName(record.name)

	for i, member := range members {
		source, _ := member.(object)
		name, hasName := source["name"].(string)
		if !hasName || source["type"] == nil {
			return fmt.Errorf(`field %d of %s needs a "name" and a "type"`, i+1, record.column.Native)
		}

		if at, isTaken := record.indexes[name]; isTaken && record.fields[at].avroName == name {
			return fmt.Errorf("%s has two fields with the name %q", record.column.Native, name)
		}

		compiled, err := c.compileType(typeOfField(source), namespace)
		if err != nil {
			return fields.InField(name, err)
		}

		record.addField(name, source, compiled)
		if value, ok := source["default"]; ok {
			if text, isText := value.(string); isText && compiled.column.Type == message.TypeFloat {
				value = json.Number(text)
			}

			c.defaults.add(&record.fields[i], value)
		}
	}

	return nil
}

func (n *node) addField(avroName string, source object, compiled *node) {
	name, at := avroName, len(n.fields)
	if original, ok := source[originalName].(string); ok && !isValidName(original) {
		if _, isTaken := n.indexes[original]; !isTaken {
			name = original
		}
	}

	aliases, _ := textsOf(source["aliases"])
	for _, alias := range aliases {
		if _, isTaken := n.indexes[alias]; !isTaken {
			n.indexes[alias] = at
		}
	}

	prefix := quote(name) + ":"
	if at > 0 {
		prefix = "," + prefix
	}

	n.indexes[name], n.indexes[avroName] = at, at
	n.fields = append(n.fields, field{name: name, avroName: avroName, aliases: aliases, node: compiled, prefix: prefix})
}

// typeOfField forgives a common mistake: attributes of the type, such as items or logicalType, are on the field.
func typeOfField(source object) any {
	if key, isComplex := contentKeys[textOf(source["type"])]; isComplex && source[key] != nil {
		flat := maps.Clone(source)
		delete(flat, "default")
		delete(flat, "aliases")

		return flat
	}

	if textOf(source["logicalType"]) == "" {
		return source["type"]
	}

	annotate := func(definition any) object {
		annotated := object{"type": definition, "logicalType": source["logicalType"], "precision": source["precision"], "scale": source["scale"]}
		own, _ := definition.(object)
		maps.Copy(annotated, own)

		return annotated
	}

	branches, isUnion := source["type"].([]any)
	if !isUnion {
		return annotate(source["type"])
	}

	for i, branch := range branches {
		if annotated := annotate(branch); textOf(annotated["type"]) != "null" {
			return slices.Concat(branches[:i], []any{annotated}, branches[i+1:])
		}
	}

	return branches
}

func (c *compiler) compileUnion(branches []any, namespace string) (*node, error) {
	union := &node{kind: kindUnion, base: kindUnion, nullBranch: -1, connect: connectTypeOf(kindUnion, nil)}
	c.unions = append(c.unions, union)

	for _, definition := range branches {
		branch, err := c.compileType(definition, namespace)
		if err != nil {
			return nil, err
		}

		union.branches = append(union.branches, branch)
	}

	return union, nil
}

// finish does what must wait until all types are defined.
func (c *compiler) finish() error {
	for _, name := range slices.Sorted(maps.Keys(c.named)) {
		switch _, short := splitName(name); {
		case c.contents[name] != nil:
		case contentKeys[short] != "":
			return fmt.Errorf("a type %s needs %q", short, contentKeys[short])
		default:
			return fmt.Errorf("unknown type %.200q", name)
		}
	}

	for _, union := range c.unions {
		if err := union.orderBranches(); err != nil {
			return err
		}
	}

	isVisited := map[*node]bool{}
	for _, record := range c.records {
		record.findEmpty(isVisited)
		record.shape = shapeOf(record)
	}

	for _, union := range c.unions {
		union.findAlikeBranches()
	}

	return c.defaults.encodeAll()
}

// findEmpty sets and returns isEmpty. A record that contains itself isn't empty.
func (n *node) findEmpty(isVisited map[*node]bool) bool {
	if n.base == kindRecord && !isVisited[n] {
		isVisited[n] = true
		n.isEmpty = !slices.ContainsFunc(n.fields, func(f field) bool { return !f.node.findEmpty(isVisited) })
	}

	return n.isEmpty
}

func (n *node) orderBranches() error {
	var names []string
	isTaken := map[annotation]bool{}

	for i, branch := range n.branches {
		key := annotation{branch.name, branch.base}
		if branch.base == kindUnion || isTaken[key] {
			return fmt.Errorf("a union can't contain another %s", branch.branchName())
		}

		if names, isTaken[key] = append(names, branch.column.Native), true; branch.kind == kindNull {
			n.nullBranch = i
		} else {
			n.candidates = append(n.candidates, i)
		}
	}

	n.column.Native = "[" + strings.Join(names, ", ") + "]"
	slices.SortStableFunc(n.candidates, func(a, b int) int { return branchRank(n.branches[a]) - branchRank(n.branches[b]) })

	return nil
}
