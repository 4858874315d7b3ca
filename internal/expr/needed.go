package expr

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/message"
)

// NeededField is a field or a metadata key without which a step doesn't do its job.
type NeededField struct {
	// Name is shown to everybody, so it must not be a secret.
	Name string
	// IfOptional completes "If the field is optional, …". It is "" if the step has no way to say so.
	IfOptional string
	// IsIn reports whether message i has the field, even as null. It is safe for concurrent use.
	IsIn func(b *message.Batch, i int) bool
}

// NeededMetadata returns nothing for a name with a dot. Connectors and steps set those, and often only
// on some messages, such as mqb.request.error.
func NeededMetadata(key string) []NeededField {
	if key == "" || strings.Contains(key, ".") {
		return nil
	}

	return []NeededField{{Name: "meta." + key, IsIn: func(b *message.Batch, i int) bool {
		_, ok := b.Meta(i, key)
		return ok
	}}}
}

func (f programField) needed() []NeededField {
	if f.token != nil {
		return nil
	}

	if len(f.path) == 0 {
		return NeededMetadata(f.key)
	}

	return neededPaths(f.path.String(), f.path)
}

func neededPaths(name string, paths ...fieldPath) []NeededField {
	return []NeededField{{Name: name, IsIn: func(b *message.Batch, i int) bool {
		payload := stringView(b.Payload(i))
		return slices.ContainsFunc(paths, func(path fieldPath) bool { return path.mayBeIn(payload) && path.find(payload).Exists() })
	}}}
}

// NeededFields returns what the tokens read. t may be nil.
func (t *Template) NeededFields() (fields []NeededField) {
	if t == nil {
		return nil
	}

	for _, token := range t.Tokens() {
		if token.Namespace == "metadata" {
			fields = append(fields, NeededMetadata(token.Selector)...)
		} else if len(token.readings.path) > 0 {
			fields = append(fields, neededPaths(token.readings.path.String(), token.readings.allPaths()...)...)
		}
	}

	return fields
}

// NeededByExpression returns what an expression reads, except for fields beside ?? or compared with null.
func NeededByExpression(text string) (fields []NeededField) {
	root, err := (&expressionParser{source: text, mayAssign: true}).parseAll()
	if err != nil {
		return nil
	}

	finder := fieldFinder{isPart: map[ast.Node]bool{}}
	ast.Walk(&root, &finder)

	for _, node := range finder.reads {
		if finder.isPart[node] || finder.isExempt(node) {
			continue
		}

		field, _ := fieldOf(node)
		for _, needed := range field.needed() {
			needed.IfOptional = "give it a default with `??`"
			fields = append(fields, needed)
		}
	}

	return fields
}

// fieldFinder collects the names in a tree.
type fieldFinder struct {
	reads []ast.Node
	// isPart has the names of functions, and the beginnings of paths: a and a.b in a.b.c.
	isPart map[ast.Node]bool
	// exempt has the paths of variables and optional fields.
	exempt [][]string
}

// Visit implements ast.Visitor.
func (f *fieldFinder) Visit(node *ast.Node) {
	names, _ := memberNames(*node)
	if names != nil {
		f.reads = append(f.reads, *node)
	}

	switch n := (*node).(type) {
	case *ast.MemberNode:
		f.isPart[n.Node] = names != nil
	case *ast.CallNode:
		f.isPart[n.Callee] = true
	case *ast.VariableDeclaratorNode:
		f.exempt = append(f.exempt, []string{n.Name})
	case *ast.BinaryNode:
		if n.Operator == "??" || hasOperand[*ast.NilNode](n) {
			f.noteOptional(n.Left)
			f.noteOptional(n.Right)
		}
	}
}

func (f *fieldFinder) noteOptional(node ast.Node) {
	if names, _ := memberNames(node); names != nil {
		f.exempt = append(f.exempt, names)
	} else if item, ok := node.(*ast.MemberNode); ok {
		f.noteOptional(item.Node)
	}
}

func (f *fieldFinder) isExempt(node ast.Node) bool {
	names, _ := memberNames(node)
	return slices.ContainsFunc(f.exempt, func(path []string) bool { return slices.Equal(path, names[:min(len(path), len(names))]) })
}
