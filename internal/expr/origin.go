package expr

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// Origin says what a value of an expression is made of.
type Origin struct {
	// Fields are top-level fields of the payload. With ReadsAll, it may read any other too.
	Fields   []string
	ReadsAll bool
	// Metadata are metadata keys. "" stands for all of them. The key and the time are listed as their tokens,
	// such as ${message:key}.
	Metadata []string
	// Varies means that the value may depend on chance or the clock.
	Varies bool
}

// origins has the origins of an expression's result, of the fields that it names, and of any other field.
type origins struct {
	whole, other Origin
	fields       map[string]Origin // by foldName
}

// Origin returns what a top-level field of the result is made of. "" is the whole result.
func (x *Expression) Origin(field string) Origin {
	if field == "" {
		return x.origins.whole
	}

	if origin, ok := x.origins.fields[foldName(field)]; ok {
		return origin
	}

	return x.origins.other
}

// foldName makes the names equal that an output may take for the same column.
func foldName(name string) string { return strings.ToLower(strings.Join(strings.Fields(name), "_")) }

func originsOf(root ast.Node) origins {
	all := origins{whole: originOf(root), other: fieldOrigin(root, ""), fields: map[string]Origin{}}
	all.whole.ReadsAll = all.whole.ReadsAll || all.other.ReadsAll

	var names []string
	ast.Find(root, func(node ast.Node) bool {
		if pair, ok := node.(*ast.PairNode); ok {
			if name, ok := pair.Key.(*ast.StringNode); ok {
				names = append(names, foldName(name.Value))
			}
		}

		return false
	})

	if len(names) > maxTracedFields {
		all.other = all.whole
		return all
	}

	for _, name := range names {
		all.fields[name] = fieldOrigin(root, name)
	}

	return all
}

// maxTracedFields bounds the work, which is quadratic.
const maxTracedFields = 2000

// fieldOrigin returns the origin of one field in the object that a tree gives. It looks into objects,
// conditionals and merge([…]). Anything else counts as a whole.
func fieldOrigin(root ast.Node, field string) (origin Origin) {
	switch node := root.(type) {
	case *ast.MapNode:
		for _, member := range node.Pairs {
			pair := member.(*ast.PairNode)
			if name, ok := pair.Key.(*ast.StringNode); !ok || foldName(name.Value) == field {
				origin.add(originOf(pair.Key), originOf(pair.Value))
			}
		}

		return origin
	case *ast.ConditionalNode:
		origin.add(originOf(node.Cond), fieldOrigin(node.Exp1, field), fieldOrigin(node.Exp2, field))
		return origin
	case *ast.CallNode:
		if objects, ok := mergedObjects(node); ok {
			for _, object := range objects {
				origin.add(fieldOrigin(object, field))
			}

			return origin
		}
	}

	origin = originOf(root)
	origin.ReadsAll = true
	return origin
}

func mergedObjects(call *ast.CallNode) (objects []ast.Node, ok bool) {
	if name := calleeName(call); name != "merge" && name != "mergeDeep" || len(call.Arguments) != 1 {
		return nil, false
	}

	array, ok := call.Arguments[0].(*ast.ArrayNode)
	if !ok {
		return nil, false
	}

	return array.Nodes, true
}

func (o *Origin) add(others ...Origin) {
	for _, other := range others {
		o.Fields, o.Metadata = append(o.Fields, other.Fields...), append(o.Metadata, other.Metadata...)
		o.ReadsAll, o.Varies = o.ReadsAll || other.ReadsAll, o.Varies || other.Varies
	}
}

func originOf(root ast.Node) Origin {
	origin := Origin{Fields: fieldsIn(root), ReadsAll: readsRoot(root), Varies: varies(root)}

	// In meta.a.b, the nodes meta and meta.a are only the beginning of a name.
	var beginnings, reads []ast.Node
	ast.Find(root, func(node ast.Node) bool {
		if field, ok := fieldOf(node); ok && field.meta {
			reads = append(reads, node)
			if member, ok := node.(*ast.MemberNode); ok {
				beginnings = append(beginnings, member.Node)
			}
		}

		return false
	})

	for _, node := range reads {
		if field, _ := fieldOf(node); !slices.Contains(beginnings, node) {
			origin.Metadata = append(origin.Metadata, field.key)
			origin.ReadsAll = origin.ReadsAll || field.key == "${message:after}"
		}
	}

	return origin
}
