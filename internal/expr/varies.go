package expr

import (
	"slices"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"
)

// ExpressionMayVary reports whether an expression may use random numbers or the clock. If in doubt, it returns true.
// For a compiled expression, use its method Varies.
func ExpressionMayVary(text string) bool {
	if strings.TrimSpace(text) == "" {
		return false
	}

	expression, err := CompileExpression(text)
	return err != nil || expression.Varies()
}

// varies reports whether a tree may give another result for the same message.
func varies(root ast.Node) bool {
	saysNow := ast.Find(root, func(n ast.Node) bool {
		text, ok := n.(*ast.StringNode)
		return ok && text.Value == "now"
	}) != nil

	return ast.Find(root, func(n ast.Node) bool {
		call, ok := n.(*ast.CallNode)
		return ok && callVaries(call, saysNow)
	}) != nil
}

func calleeName(call *ast.CallNode) string {
	return strings.TrimSuffix(call.Callee.(*ast.IdentifierNode).Value, callee)
}

// callVaries reports whether the call itself may use random numbers or the clock. saysNow means that the
// expression has the text "now". A field of a message is taken for a fixed date: otherwise each
// year(created) would lower a guarantee.
func callVaries(call *ast.CallNode, saysNow bool) bool {
	name, arguments := calleeName(call), call.Arguments
	switch name {
	case "method":
		return alwaysVaries(arguments[1].(*ast.StringNode).Value)
	case "d":
		return len(arguments) == 0 || len(arguments) == 1 && mayBeText(arguments[0], func(text string) bool {
			return !momentOf(text, time.UTC).valid // the name of a zone means the time there
		})
	}

	return alwaysVaries(name) || takesDate(name) && saysNow && mayBeText(arguments[0], func(text string) bool { return text == "now" })
}

// alwaysVaries reports whether a function or a method uses random numbers or the clock, whatever its arguments.
func alwaysVaries(name string) bool {
	return name == "rand" || name == "isYesterday" || name == "isToday" || name == "isTomorrow"
}

// takesDate reports whether a function reads the text "now" in its first argument as the current time.
func takesDate(name string) bool {
	return name != "duration" && slices.ContainsFunc(secondsDefinitions, func(d definition) bool { return d.name == name })
}

// mayBeText reports whether a node may give a text that matches.
func mayBeText(n ast.Node, matches func(text string) bool) bool {
	switch n := n.(type) {
	case *ast.StringNode:
		return matches(n.Value)
	case *ast.ConstantNode:
		return false
	case *ast.BinaryNode:
		switch n.Operator {
		case "-", "*", "/":
			return false
		case "+": // with a number on either side, the sum is a number
			anyText := func(string) bool { return true }
			return mayBeText(n.Left, anyText) && mayBeText(n.Right, anyText)
		}
	case *ast.CallNode:
		switch calleeName(n) {
		case "d", "date", "duration", "endOf", "number", "startOf":
			return false
		}
	}

	return true
}
