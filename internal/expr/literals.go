package expr

import (
	"encoding/json"
	"iter"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// Comparisons yields the operator and the literal of each comparison of a top-level field, as if the field were on the
// left. A literal is a bool, a string or a json.Number. The items of a list come with ==, and the ends of an interval
// with < and >.
func (f *Filter) Comparisons(field string) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for _, compared := range f.literals[field] {
			if !yield(compared.operator, compared.literal) {
				return
			}
		}
	}
}

type comparedLiteral struct {
	operator string
	literal  any
}

// comparedLiterals has the comparisons of each field.
type comparedLiterals map[string][]comparedLiteral

var mirrorOperator = strings.NewReplacer("<", ">", ">", "<")

// Visit implements ast.Visitor.
func (c comparedLiterals) Visit(node *ast.Node) {
	switch n, ok := (*node).(*ast.BinaryNode); {
	case ok && isComparison(n.Operator):
		c.add(n.Left, n.Operator, n.Right)
		c.add(n.Right, mirrorOperator.Replace(n.Operator), n.Left)
	case ok && n.Operator == "in":
		c.addItems(n.Left, n.Right)
	}
}

func (c comparedLiterals) addItems(field, items ast.Node) {
	switch n := items.(type) {
	case *ast.ArrayNode:
		for _, item := range n.Nodes {
			c.add(field, "==", item)
		}
	case *ast.CallNode:
		if calleeName(n) == "interval" {
			c.add(field, ">", n.Arguments[1])
			c.add(field, "<", n.Arguments[2])
		}
	}
}

func (c comparedLiterals) add(field ast.Node, operator string, other ast.Node) {
	if choice, ok := field.(*ast.BinaryNode); ok && choice.Operator == "??" {
		c.add(choice.Left, operator, other)
		c.add(choice.Right, operator, other)
	}

	names, _ := memberNames(field)
	if literal := literalOf(other); literal != nil && len(names) == 1 {
		c[names[0]] = append(c[names[0]], comparedLiteral{operator, literal})
	}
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
