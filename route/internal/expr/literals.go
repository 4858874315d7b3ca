package expr

import (
	"encoding/json"
	"slices"

	"github.com/expr-lang/expr/ast"
)

// ComparedWith returns the literals with which the filter compares a top-level field, also in lists and intervals.
// Each is a bool, a string or a json.Number.
func (f *Filter) ComparedWith(field string) []any { return slices.Clone(f.literals[field]) }

// comparedLiterals has the results of ComparedWith.
type comparedLiterals map[string][]any

// Visit implements ast.Visitor.
func (c comparedLiterals) Visit(node *ast.Node) {
	switch n, ok := (*node).(*ast.BinaryNode); {
	case !ok:
	case isComparison(n.Operator):
		c.add(n.Left, n.Right)
		c.add(n.Right, n.Left)
	case n.Operator == "in":
		for _, item := range itemsOf(n.Right) {
			c.add(n.Left, item)
		}
	}
}

func (c comparedLiterals) add(field, other ast.Node) {
	if choice, ok := field.(*ast.BinaryNode); ok && choice.Operator == "??" {
		c.add(choice.Left, other)
		c.add(choice.Right, other)
	}

	names, _ := memberNames(field)
	if literal := literalOf(other); literal != nil && len(names) == 1 {
		c[names[0]] = append(c[names[0]], literal)
	}
}

// itemsOf returns the items of a list, or the ends of an interval.
func itemsOf(node ast.Node) []ast.Node {
	switch n := node.(type) {
	case *ast.ArrayNode:
		return n.Nodes
	case *ast.CallNode:
		if calleeName(n) == "interval" {
			return n.Arguments[1:]
		}
	}

	return nil
}

// literalOf returns nil for null, and for a value that is computed.
func literalOf(node ast.Node) any {
	switch n := node.(type) {
	case *ast.BoolNode:
		return n.Value
	case *ast.StringNode:
		return n.Value
	case *ast.ConstantNode:
		return n.Value
	case *ast.CallNode:
		if calleeName(n) == "text" && len(n.Arguments) == 1 { // in backticks
			if text, ok := n.Arguments[0].(*ast.StringNode); ok {
				return text.Value
			}
		}
	case *ast.UnaryNode:
		if number, ok := n.Node.(*ast.ConstantNode); ok && n.Operator == "-" {
			return "-" + number.Value.(json.Number)
		}
	}

	return nil
}
