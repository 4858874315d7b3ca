package expr

import (
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"
)

type evalFunc func(evalInput) (operand, error)

// expressionCompiler compiles a tree to functions. err is the first error.
type expressionCompiler struct {
	source  string
	numeric numericFields
	fields  []programField
	warning *mixWarning
	err     error
}

func (c *expressionCompiler) usesPayload() bool {
	return slices.ContainsFunc(c.fields, func(f programField) bool { return !f.meta })
}

func (c *expressionCompiler) sourceText(n ast.Node) string {
	return excerpt(c.source, n.Location().From, n.Location().To)
}

// wrongKinds returns the errors for values of the wrong type. They are created at
// compile time, because many records may lack a field.
func (c *expressionCompiler) wrongKinds(n ast.Node, wanted string) (errs [isOther + 1]error) {
	for kind := range errs {
		advice := ""
		if operandKind(kind) == isText && wanted == "a number" {
			advice = ": convert it with number()"
		}

		errs[kind] = fmt.Errorf("%s: needs %s, not %s%s", c.sourceText(n), wanted, operandKind(kind), advice)
	}

	return errs
}

// compileValue compiles a node.
func (c *expressionCompiler) compileValue(n ast.Node) evalFunc {
	if eval := c.compileNative(n); eval != nil {
		return eval
	}

	short, p := c.compileShort(n), c.compileProgram(n)
	return func(in evalInput) (operand, error) {
		if v, ok := short.operand(in); ok {
			return v, nil
		}

		v, err := p.run(in)
		if err != nil {
			return operand{}, err
		}

		return operandOfValue(v), nil
	}
}

// emitCalculation compiles a node that may need a program.
func (c *expressionCompiler) emitCalculation(n ast.Node) emitFunc {
	short, p := c.compileShort(n), c.compileProgram(n)
	return func(dst []byte, in evalInput) ([]byte, error) {
		if out, ok := short.appendJSON(dst, in); ok {
			return out, nil
		}

		v, err := p.run(in)
		if err != nil {
			return dst, err
		}

		return appendValue(dst, v), nil
	}
}

func (c *expressionCompiler) compileProgram(n ast.Node) *program {
	p, err := compileProgram(c.source, n, c.numeric, c.warning)
	if err != nil {
		if c.err == nil {
			c.err = err
		}

		return nil
	}

	c.fields = append(c.fields, p.fields...)
	return p
}

// compileCondition compiles a node whose value must be true or false.
func (c *expressionCompiler) compileCondition(n ast.Node) evalFunc {
	eval, errs := c.compileValue(n), c.wrongKinds(n, "true or false")
	return func(in evalInput) (operand, error) {
		v, err := eval(in)
		if err == nil && v.kind != isBool {
			err = errs[v.kind]
		}

		return v, err
	}
}

// compileNative returns nil if the node may need a program.
func (c *expressionCompiler) compileNative(n ast.Node) evalFunc {
	switch n := n.(type) {
	case *ast.UnaryNode:
		if n.Operator != "not" {
			break
		}

		inner := c.compileCondition(n.Node)
		return func(in evalInput) (operand, error) {
			v, err := inner(in)
			v.truth = !v.truth
			return v, err
		}
	case *ast.BinaryNode:
		if eval := c.compileBinary(n); eval != nil {
			return eval
		}
	case *ast.ConditionalNode:
		condition, yes, no := c.compileCondition(n.Cond), c.compileValue(n.Exp1), c.compileValue(n.Exp2)
		return func(in evalInput) (operand, error) {
			v, err := condition(in)
			switch {
			case err != nil:
				return v, err
			case v.truth:
				return yes(in)
			}

			return no(in)
		}
	}

	return c.compileLeaf(n)
}

func (c *expressionCompiler) compileBinary(n *ast.BinaryNode) evalFunc {
	switch n.Operator {
	case "and", "or":
		left, right, decided := c.compileCondition(n.Left), c.compileValue(n.Right), n.Operator == "or"
		return func(in evalInput) (operand, error) {
			v, err := left(in)
			if err != nil || v.truth == decided {
				return v, err
			}

			return right(in)
		}
	case "??":
		left, right := c.compileValue(n.Left), c.compileValue(n.Right)
		return func(in evalInput) (operand, error) {
			if v, err := left(in); err != nil || v.kind != isNull {
				return v, err
			}

			return right(in)
		}
	case "in":
		return c.compileIn(n)
	}

	if !isComparison(n.Operator) {
		return nil
	}

	if hasOperand[*ast.StringNode](n) { // compares text, even with a numeric field
		defer func(numeric numericFields) { c.numeric = numeric }(c.numeric)
		c.numeric = nil
	}

	left := c.compileLeaf(n.Left)
	if left == nil {
		return nil
	}

	right := c.compileLeaf(n.Right)
	if right == nil {
		return nil
	}

	return c.compileComparison(n, left, right)
}

// compileLeaf compiles a constant, a field, or number(field). It returns nil for other
// nodes.
func (c *expressionCompiler) compileLeaf(n ast.Node) evalFunc {
	switch n := n.(type) {
	case *ast.NilNode:
		return constantFunc(operand{})
	case *ast.BoolNode:
		return constantFunc(operand{kind: isBool, truth: n.Value})
	case *ast.ConstantNode:
		return constantFunc(numberOf(fmt.Sprint(n.Value)))
	case *ast.StringNode:
		return constantFunc(operand{kind: isText, text: n.Value})
	case *ast.UnaryNode:
		if number, ok := n.Node.(*ast.ConstantNode); ok && n.Operator == "-" {
			return constantFunc(numberOf("-" + fmt.Sprint(number.Value)))
		}
	case *ast.IdentifierNode, *ast.MemberNode:
		return c.compileField(n)
	case *ast.CallNode:
		if n.Callee.(*ast.IdentifierNode).Value != "number"+callee {
			return nil
		}

		argument := c.compileLeaf(n.Arguments[0])
		if argument == nil {
			return nil
		}

		errs := c.wrongKinds(n, "a number, or a text that is one")
		return func(in evalInput) (operand, error) {
			v, err := argument(in)
			number := v.toNumber()
			if err == nil && number.kind != isNumber {
				err = errs[v.kind]
			}

			return number, err
		}
	}

	return nil
}

func constantFunc(v operand) evalFunc {
	return func(evalInput) (operand, error) { return v, nil }
}

// memberNames splits a.b["c.d"] and $root["a.b"] into names. names is nil for other
// nodes.
func memberNames(n ast.Node) (names []string, root string) {
	for {
		switch m := n.(type) {
		case *ast.IdentifierNode:
			if root = m.Value; names != nil && strings.HasPrefix(root, "${") {
				return nil, "" // a key or a time has no members
			}

			if root != "$env" {
				names = append(names, root)
			} else if names == nil {
				return nil, ""
			}

			slices.Reverse(names)
			return names, root
		case *ast.MemberNode:
			name, ok := m.Property.(*ast.StringNode)
			if !ok || name.Value == "" {
				return nil, ""
			}

			names = append(names, name.Value)
			n = m.Node
		default:
			return nil, ""
		}
	}
}

// fieldOf returns the field that a node refers to. ok is false for other nodes.
func fieldOf(n ast.Node) (f programField, ok bool) {
	names, root := memberNames(n)
	if f, ok := messageField(root); ok {
		return f, true
	}

	if root == "meta" {
		// The names of metadata may hold dots: kafka.key is one name.
		return programField{meta: true, key: strings.Join(names[1:], ".")}, true
	}

	for _, name := range names {
		f.path = append(f.path, memberStep(name))
	}

	return f, names != nil
}

func (c *expressionCompiler) compileField(n ast.Node) evalFunc {
	f, ok := fieldOf(n)
	if !ok || f.meta && f.key == "" {
		return nil
	}

	convert := func(v operand) operand { return v }
	if c.numeric[f.identity()] {
		convert = operand.asNumber
	}

	c.fields = append(c.fields, f)
	if f.meta {
		return func(in evalInput) (operand, error) { return convert(f.metaValue(in)), nil }
	}

	unreadable := fmt.Errorf("%s: contains a number that is too large to compare: the limit is about 1.8e308", c.sourceText(n))
	return func(in evalInput) (operand, error) {
		r := in.find(f.path)
		v := operandOf(r)
		if r.Type == gjson.Number && v.kind == isNull {
			return v, unreadable
		}

		return convert(v), nil
	}
}

func isComparison(operator string) bool {
	switch operator {
	case "==", "!=", "<", "<=", ">", ">=":
		return true
	}

	return false
}

// hasOperand reports whether either side of n is a node of type N.
func hasOperand[N ast.Node](n *ast.BinaryNode) bool {
	_, left := n.Left.(N)
	_, right := n.Right.(N)
	return left || right
}

func isField(n ast.Node) bool {
	names, _ := memberNames(n)
	return names != nil
}

func (c *expressionCompiler) compileComparison(n *ast.BinaryNode, left, right evalFunc) evalFunc {
	operator, errs, source := n.Operator, c.wrongKinds(n, "a number"), c.sourceText(n)
	return func(in evalInput) (operand, error) {
		v, err := left(in)
		if err != nil {
			return v, err
		}

		w, err := right(in)
		if err != nil {
			return w, err
		}

		var truth bool
		switch {
		case operator == "==", operator == "!=":
			if truth = v.equal(w) == (operator == "=="); v.kind != w.kind {
				c.warning.checkOperands(source, v, w)
			}
		case v.kind == isText && w.kind == isText:
			order, ok := orderOfTexts(v.text, w.text)
			if !ok {
				return operand{}, errs[isText]
			}

			truth = orderHolds(operator, order)
		default:
			v, w = v.asNumber(), w.asNumber()
			if v.kind != isNumber {
				return operand{}, errs[v.kind]
			}

			if w.kind != isNumber {
				return operand{}, errs[w.kind]
			}

			truth = orderHolds(operator, v.compare(w))
		}

		return operand{kind: isBool, truth: truth}, nil
	}
}

// orderHolds reports whether a comparison is true if its values have this order.
func orderHolds(operator string, order int) bool {
	switch operator {
	case "==":
		return order == 0
	case "!=":
		return order != 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	}

	return order >= 0
}

// compileIn compiles "field in [constants]". It returns nil for other nodes.
func (c *expressionCompiler) compileIn(n *ast.BinaryNode) evalFunc {
	list, ok := n.Right.(*ast.ArrayNode)
	if !ok {
		return nil
	}

	var items []operand
	var hasNumbers, hasNumericTexts bool
	for _, item := range list.Nodes {
		eval := c.compileLeaf(item)
		if eval == nil || isField(item) {
			return nil
		}

		if _, isCall := item.(*ast.CallNode); isCall {
			return nil
		}

		v, _ := eval(evalInput{})
		items = append(items, v)
		hasNumbers, hasNumericTexts = hasNumbers || v.kind == isNumber, hasNumericTexts || v.kind != v.asNumber().kind
	}

	left := c.compileLeaf(n.Left)
	if left == nil {
		return nil
	}

	errs, source := c.wrongKinds(n, "a single value before in"), c.sourceText(n)
	return func(in evalInput) (operand, error) {
		v, err := left(in)
		if v.kind == isOther {
			err = errs[isOther]
		}

		isFound := slices.ContainsFunc(items, v.equal)
		if !isFound && (v.kind == isText && hasNumbers || v.kind == isNumber && hasNumericTexts) {
			c.warning.checkOperands(source, v, items...)
		}

		return operand{kind: isBool, truth: isFound}, err
	}
}
