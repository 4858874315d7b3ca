package expr

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/removal"
	"github.com/mqbridge/mqb/message"
)

// Filter is a compiled yes-or-no expression over one message:
//
//	country == "DE" && amount > 100 and meta.kind not in ["test", "probe"]
//
// Names are fields of the JSON payload. meta.x is metadata, which is always a string.
// ${message:key} is a string too, and ${message:time} a number.
// If a field is compared with a number literal, strings such as "150" count as numbers.
// If the expression fails, the message does not match if one of its fields is missing,
// null, a list or an object. Otherwise Match returns the error. The result must be true or
// false, so a field alone (ok) needs a value in each message.
//
// Simple comparisons and arithmetic run as Go functions, which allocate nothing. All
// other expressions are programs. Immutable and safe for concurrent use.
type Filter struct {
	eval    evalFunc
	payload bool
	varies  bool
	fields  []programField
	warning *mixWarning

	reads    Origin
	literals comparedLiterals
	outcomes func() outcomesFunc
	guards   func() (match, miss removal.Guard)
}

// CompileFilter compiles an expression.
func CompileFilter(expression string) (*Filter, error) {
	root, err := (&expressionParser{source: expression}).parseAll()
	if err != nil {
		return nil, err
	}

	switch root.(type) {
	case *ast.ConstantNode, *ast.StringNode, *ast.ArrayNode, *ast.MapNode:
		return nil, errors.New("expression: is not true or false: add a comparison such as amount > 100")
	}

	c := expressionCompiler{source: expression, numeric: numericFields{}, warning: new(mixWarning)}
	ast.Walk(&root, c.numeric)

	// The compiler rewrites the tree, so these come first.
	reads, literals := originOf(root), comparedLiterals{}
	ast.Walk(&root, literals)

	eval := c.compileValue(root)
	if c.err != nil {
		return nil, fmt.Errorf("expression: %w", c.err)
	}

	return &Filter{
		eval: eval, payload: c.usesPayload(), varies: varies(root), fields: c.fields, warning: c.warning,
		reads: reads, literals: literals, outcomes: sync.OnceValue(func() outcomesFunc { return compileOutcomes(expression, c.numeric) }),
		guards: sync.OnceValues(func() (_, _ removal.Guard) { return compileGuards(expression) }),
	}, nil
}

// numericFields are the fields that a filter compares with a number literal. Their strings count as
// numbers in the whole filter, so "price > 0 and price * 2 < 10" works for csv.
type numericFields map[string]bool

// Visit implements ast.Visitor.
func (fields numericFields) Visit(node *ast.Node) {
	n, ok := (*node).(*ast.BinaryNode)
	if !ok || !isComparison(n.Operator) || !hasOperand[*ast.ConstantNode](n) {
		return
	}

	for _, side := range []ast.Node{n.Left, n.Right} {
		if f, ok := fieldOf(side); ok {
			fields[f.identity()] = true
		}
	}
}

func (f programField) identity() string { return strconv.Quote(f.key) + f.path.String() }

// UsesPayload reports whether the expression reads fields of the payload.
func (f *Filter) UsesPayload() bool { return f.payload }

// Paths returns the names in each path that the expression reads. It has none for metadata, or for the whole payload.
func (f *Filter) Paths() [][]string {
	return lists.Map(f.fields, func(field programField) []string {
		return lists.Map(field.path, func(step pathStep) string { return step.name })
	})
}

// Varies reports whether the result may differ for the same message, because it depends on chance or the clock.
func (f *Filter) Varies() bool { return f.varies }

var errNotObject = errors.New("the payload is not a JSON object")

// Match evaluates the expression for message i of b.
func (f *Filter) Match(b *message.Batch, i int) (bool, error) {
	in := evalInput{b: b, i: i}
	if f.payload {
		in.payload = strings.TrimSpace(stringView(b.Payload(i)))
		if !strings.HasPrefix(in.payload, "{") || !jsontext.Valid(bytesOf(in.payload)) {
			return false, jsontext.HintAtParse(errNotObject, b.Payload(i))
		}
	}

	v, err := f.eval(in)
	switch {
	case err == nil && v.kind == isBool:
		return v.truth, nil
	case err == nil:
		return false, fmt.Errorf("the expression is %s, not true or false: compare it, as in ok == true", v.kind)
	case errors.Is(err, errInvalidDate): // a missing field is never its cause
	case slices.ContainsFunc(f.fields, func(field programField) bool { return field.isUnusable(in) }):
		return false, nil
	}

	return false, err
}

// isUnusable reports whether the field is missing, null, a list or an object.
func (f programField) isUnusable(in evalInput) bool {
	if f.meta {
		return f.key != "" && f.metaValue(in).kind == isNull
	}

	r := f.path.find(in.payload)
	return f.path != nil && (r.Type == gjson.Null || r.Type == gjson.JSON)
}

type evalInput struct {
	b       *message.Batch
	i       int
	payload string
}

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

	p := c.compileProgram(n)
	return func(in evalInput) (operand, error) {
		v, err := p.run(in)
		if err != nil {
			return operand{}, err
		}

		return operandOfValue(v), nil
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

// compileNative returns nil if the node needs a program.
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

	if eval := c.compileLeaf(n); eval != nil {
		return eval
	}

	if call, ok := n.(*ast.CallNode); ok {
		return c.compileTextFunction(call)
	}

	return c.compileArithmetic(n)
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
		r := f.path.find(in.payload)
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
