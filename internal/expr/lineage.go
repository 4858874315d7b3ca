package expr

import (
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// Lineage says where the top-level fields of a new payload come from.
type Lineage struct {
	// Copies are the fields that get the value of a top-level field of the old payload.
	Copies []FieldCopy
	// Reads are the top-level fields of the old payload from which other values are computed.
	Reads []string
	// ReadsAll means that a value is computed from the whole old payload.
	ReadsAll bool
	// IsOpen means that only the result shows which fields it has. Copies is then empty.
	IsOpen bool
}

// FieldCopy is a field Name with the value of the field From.
type FieldCopy struct{ Name, From string }

// Lineage returns where the fields of the result come from.
func (x *Expression) Lineage() Lineage { return x.lineage }

// FirstMember returns the top-level field of the payload in which the token's value is, or "". Of several
// Members, it is the likeliest.
func (t *Token) FirstMember() string {
	if len(t.readings.likeliest) == 0 {
		return ""
	}

	return t.readings.likeliest[0].name
}

// IsTopLevel reports whether the token copies FirstMember unchanged, as ${payload:id} and ${payload:$.id} do.
func (t *Token) IsTopLevel() bool {
	return len(t.readings.likeliest) == 1 && !t.readings.likeliest[0].isIndex && !t.Base64
}

// Members returns the top-level field of each reading of the token's path. For a.b, these are a and a.b.
func (t *Token) Members() []string {
	return lists.Map(t.readings.allPaths(), func(path fieldPath) string { return path[0].name })
}

// ColumnIn returns the index of the column that the token copies unchanged, or -1.
func (t *Token) ColumnIn(table *message.Table) int {
	for _, path := range t.readings.allPaths() {
		if at := table.Index(path[0].name); at >= 0 && len(path) == 1 && !t.Base64 {
			return at
		} else if at >= 0 {
			break
		}
	}

	return -1
}

func lineageOf(root ast.Node) Lineage {
	object, ok := root.(*ast.MapNode)
	if !ok {
		return Lineage{Reads: fieldsIn(root), IsOpen: true}
	}

	var lineage Lineage
	for _, node := range object.Pairs {
		pair := node.(*ast.PairNode)
		name, ok := pair.Key.(*ast.StringNode)
		if !ok {
			return Lineage{Reads: fieldsIn(root), IsOpen: true}
		}

		if field, ok := fieldOf(pair.Value); ok && len(field.path) == 1 {
			lineage.Copies = append(lineage.Copies, FieldCopy{Name: name.Value, From: field.path[0].name})
		} else {
			lineage.Reads = append(lineage.Reads, fieldsIn(pair.Value)...)
			lineage.ReadsAll = lineage.ReadsAll || readsRoot(pair.Value)
		}
	}

	return lineage
}

// fieldsIn returns the top-level fields that a tree may read.
func fieldsIn(root ast.Node) (names []string) {
	ast.Find(root, func(node ast.Node) bool {
		if field, ok := fieldOf(node); ok && len(field.path) > 0 && !strings.HasSuffix(field.path[0].name, callee) {
			names = append(names, field.path[0].name)
		}

		return false
	})

	return names
}

// readsRoot reports whether a tree uses $root other than to select a field by its name.
func readsRoot(root ast.Node) bool {
	isRoot := func(node ast.Node) bool {
		name, ok := node.(*ast.IdentifierNode)
		return ok && name.Value == "$env"
	}

	uses := 0
	ast.Find(root, func(node ast.Node) bool {
		if member, ok := node.(*ast.MemberNode); ok && isRoot(member.Node) {
			if _, isField := fieldOf(member); isField {
				uses--
			}
		} else if isRoot(node) {
			uses++
		}

		return false
	})

	return uses > 0
}
