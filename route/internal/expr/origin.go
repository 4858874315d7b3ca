package expr

import (
	"slices"

	"github.com/expr-lang/expr/ast"
)

// Origin says what a value of an expression is made of.
type Origin struct {
	// Fields are top-level fields of the payload. With ReadsAll, it may read any other too.
	Fields   []string
	ReadsAll bool
	// Metadata are metadata keys. "" stands for all of them.
	Metadata []string
	// Varies means that the value may depend on chance or the clock.
	Varies bool
}

// origins has the origin of an expression's result, and those of its top-level fields if they are known.
type origins struct {
	whole  Origin
	fields map[string]Origin
}

// Origin returns what a top-level field of the result is made of. "" is the whole result.
func (x *Expression) Origin(field string) Origin {
	if origin, ok := x.origins.fields[field]; ok && field != "" {
		return origin
	}

	return x.origins.whole
}

func originsOf(root ast.Node) origins {
	all := origins{whole: originOf(root)}
	object, ok := root.(*ast.MapNode)
	if !ok {
		all.whole.ReadsAll = true
		return all
	}

	fields := map[string]Origin{}
	for _, node := range object.Pairs {
		pair := node.(*ast.PairNode)
		name, ok := pair.Key.(*ast.StringNode)
		if !ok {
			return all
		}

		if _, isRepeated := fields[name.Value]; isRepeated {
			return all
		}

		fields[name.Value] = originOf(pair.Value)
	}

	all.fields = fields
	return all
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
		}
	}

	return origin
}
