package expr

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/expr-lang/expr/ast"

	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// GuardsOf returns the tests for equality and null that a message passes if it matches a filter, and if it doesn't.
func GuardsOf(f *Filter) (match, miss deleteguard.Guard) { return f.guards() }

// compileGuards parses a valid filter again, because the compiler rewrites trees.
func compileGuards(filter string) (match, miss deleteguard.Guard) {
	root, _ := (&expressionParser{source: filter}).parseAll()

	// A message also misses if a part of the expression fails, and the other parts may then have any result.
	if n, ok := root.(*ast.BinaryNode); readsRow(root) && (!ok || n.Operator == "and" || n.Operator == "or") {
		return guardOf(root, true), deleteguard.Guard{IsLoose: true}
	}

	return guardOf(root, true), guardOf(root, false)
}

func readsRow(n ast.Node) bool {
	reads := originOf(n)
	return reads.Fields != nil || reads.ReadsAll || reads.Varies
}

func guardOf(node ast.Node, result bool) deleteguard.Guard {
	if !readsRow(node) {
		return deleteguard.Guard{}
	}

	switch n := node.(type) {
	case *ast.UnaryNode:
		if n.Operator == "not" {
			return guardOf(n.Node, !result)
		}
	case *ast.BinaryNode:
		return guardOfBinary(n, result)
	}

	return guardOfValues(node, false, &ast.BoolNode{Value: result})
}

func guardOfBinary(n *ast.BinaryNode, result bool) deleteguard.Guard {
	switch n.Operator {
	case "and", "or":
		left, right := guardOf(n.Left, result), guardOf(n.Right, result)
		if result == (n.Operator == "and") {
			return left.And(right)
		}

		return left.Or(right)
	case "==", "!=":
		field, value := n.Left, n.Right
		if !isField(field) {
			field, value = value, field
		}

		return guardOfValues(field, result == (n.Operator == "!="), value)
	case "in":
		if list, ok := n.Right.(*ast.ArrayNode); ok {
			return guardOfValues(n.Left, !result, list.Nodes...)
		}
	}

	return deleteguard.Guard{IsLoose: true}
}

func guardOfValues(n ast.Node, isNegated bool, values ...ast.Node) deleteguard.Guard {
	field, ok := fieldOf(n)
	if !ok || len(field.path) != 1 || len(values) == 0 || len(values) > deleteguard.MaxValues {
		return deleteguard.Guard{IsLoose: true}
	}

	test := deleteguard.Test{Field: field.path[0].name, IsNegated: isNegated}
	for _, value := range values {
		if _, isNull := value.(*ast.NilNode); isNull {
			test.HasNull = true
		} else if text := exactLiteral(value); text != "" {
			test.Values = append(test.Values, text)
		} else {
			return deleteguard.Guard{IsLoose: true}
		}
	}

	return deleteguard.Guard{Tests: []deleteguard.Test{test}}
}

// exactLiteral returns a string, an integer or a boolean as JSON, and "" for other nodes.
func exactLiteral(n ast.Node) string {
	switch literal := literalOf(n).(type) {
	case string:
		return string(jsontext.AppendString(nil, []byte(literal)))
	case bool:
		return strconv.FormatBool(literal)
	case json.Number:
		if number, err := literal.Int64(); err == nil {
			return strconv.FormatInt(number, 10)
		}
	}

	return ""
}

// FieldAfter implements deleteguard.FieldKeeper. It knows {…}, and merge([$root, {…}]).
func (x *Expression) FieldAfter(name string) (after string, ok bool) {
	root, _ := (&expressionParser{source: x.source, mayAssign: true}).parseAll()
	call, isCall := root.(*ast.CallNode)
	if !isCall {
		return x.lineage.FieldAfter(name)
	}

	objects, _ := mergedObjects(call)
	if len(objects) == 0 {
		return "", false
	}

	first, isName := objects[0].(*ast.IdentifierNode)
	maySet := func(n ast.Node) bool {
		return lineageOf(n).IsOpen || slices.ContainsFunc(n.(*ast.MapNode).Pairs, func(pair ast.Node) bool {
			return foldName(pair.(*ast.PairNode).Key.(*ast.StringNode).Value) == foldName(name)
		})
	}

	return name, isName && first.Value == "$env" && !slices.ContainsFunc(objects[1:], maySet)
}

// FieldAfter implements deleteguard.FieldKeeper. Of several copies, it prefers the one with the same name.
func (l Lineage) FieldAfter(name string) (after string, ok bool) {
	for _, field := range l.Copies {
		if field.From == name && after != name {
			after, ok = field.Name, true
		}
	}

	return after, ok
}
