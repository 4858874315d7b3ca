package expr

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/builtin"
	"github.com/expr-lang/expr/checker"
	"github.com/expr-lang/expr/compiler"
	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/vm"
	"github.com/shopspring/decimal"
	"github.com/tidwall/gjson"
)

// program is an expression that runs on the virtual machine of expr-lang/expr, which
// provides loops, conditions and variables. The operators are our own functions,
// because those of the library lack decimal numbers and panic on null.
type program struct {
	source string
	code   *vm.Program
	fields []programField
	// dateSource is the text of the program if it makes dates, and otherwise empty.
	dateSource string
	// machines are reused: a new one costs more than most programs.
	machines sync.Pool
}

type programMachine struct {
	vm.VM
	fields map[string]any
}

// programField is a field that a program reads. Other fields are not decoded.
type programField struct {
	name string // in the program
	path fieldPath
	meta bool
	key  string // of metadata; "" for all of it
	// token is set for the key and the time of the message. They count as metadata.
	token *Token
	// numeric means that a string with a number counts as that number.
	numeric bool
}

// programCompiler rewrites a tree for the machine.
type programCompiler struct {
	source  string
	numeric numericFields
	fields  []programField
	// variables has the names in the machine of the variables in scope.
	variables  map[string]string
	makesDates bool
	err        error
}

func compileProgram(source string, root ast.Node, numeric numericFields, warning *mixWarning) (*program, error) {
	text := cmp.Or(excerpt(source, root.Location().From, root.Location().To), HideKeys(source))
	c := &programCompiler{source: source, numeric: numeric, variables: map[string]string{}}
	tree := &parser.Tree{Node: c.rewrite(root), Source: file.NewSource(source)}
	if c.err != nil {
		return nil, c.err
	}

	config := conf.New(map[string]any{})
	config.Builtins, config.Strict = conf.FunctionsTable{}, false
	for name, f := range functions {
		config.Functions[name+callee] = &builtin.Function{Name: name + callee, Func: warning.watch(text, name, variadic(name, f))}
	}

	for name, f := range operators {
		config.Functions[name+callee] = &builtin.Function{Name: name + callee, Func: warning.watch(text, name, variadic(name, f))}
	}

	if _, err := checker.Check(tree, config); err != nil {
		return nil, describeError(source, err)
	}

	code, err := compiler.Compile(tree, config)
	if err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n")
		return nil, errors.New(first)
	}

	p := &program{source: source, code: code, fields: c.fields}
	if c.makesDates {
		p.dateSource = text
	}

	return p, nil
}

func variadic(name string, f function) func(...any) (any, error) {
	depth := usedDepth(name)
	return func(a ...any) (any, error) {
		if hasInvalidDate(a, depth) {
			return nil, errInvalidDate
		}

		return f.call(a)
	}
}

// callee is the suffix of function names in the tree. It allows fields and variables
// with the same names.
const callee = "()"

func callNode(name string, at ast.Node, arguments ...ast.Node) ast.Node {
	n := newCall(name, arguments...)
	n.SetLocation(at.Location())
	return n
}

// rewrite replaces fields and operators by our own functions.
func (c *programCompiler) rewrite(n ast.Node) ast.Node {
	switch n := n.(type) {
	case *ast.ConstantNode:
		d, _, err := toDecimal(n.Value)
		if text, ok := n.Value.(interface{ String() string }); ok && err == nil {
			d, err = parseDecimal(text.String()) // 2.50 keeps its places
		}

		if err != nil && c.err == nil {
			c.err = err
		}

		return &ast.ConstantNode{Value: d}
	case *ast.IdentifierNode:
		if name := c.variables[n.Value]; name != "" {
			return &ast.IdentifierNode{Value: name}
		}

		return c.addField(n)
	case *ast.MemberNode:
		if names, root := memberNames(n); names != nil && (root == "$env" || c.variables[root] == "") {
			return c.addField(n)
		}

		return callNode("get", n, c.rewrite(n.Node), c.rewrite(n.Property))
	case *ast.UnaryNode:
		return callNode("unary "+n.Operator, n, c.rewrite(n.Node))
	case *ast.BinaryNode:
		left, right := c.rewrite(n.Left), c.rewrite(n.Right)
		switch n.Operator {
		case "and", "or":
			return &ast.BinaryNode{Operator: n.Operator, Left: callNode("truth", n.Left, left), Right: callNode("value", n.Right, right)}
		case "??":
			if c.makesDates {
				left = callNode("optional", n.Left, left)
			}

			return &ast.BinaryNode{Operator: n.Operator, Left: left, Right: right}
		}

		return callNode(n.Operator, n, left, right)
	case *ast.ConditionalNode:
		return &ast.ConditionalNode{Cond: callNode("truth", n.Cond, c.rewrite(n.Cond)), Exp1: c.rewrite(n.Exp1), Exp2: c.rewrite(n.Exp2)}
	case *ast.CallNode:
		c.makesDates = c.makesDates || calleeName(n) == "d"
		return callNode(calleeName(n), n, c.rewriteAll(n.Arguments)...)
	case *ast.BuiltinNode:
		predicate := n.Arguments[1].(*ast.PredicateNode).Node
		body := c.rewrite(predicate)
		if n.Name != "map" {
			body = callNode("truth", predicate, body)
		}

		return &ast.BuiltinNode{Name: n.Name, Arguments: []ast.Node{
			callNode("items", n.Arguments[0], c.rewrite(n.Arguments[0])), &ast.PredicateNode{Node: body},
		}}
	case *ast.ArrayNode:
		return &ast.ArrayNode{Nodes: c.rewriteAll(n.Nodes)}
	case *ast.MapNode:
		var members []ast.Node
		for _, pair := range n.Pairs {
			members = append(members, pair.(*ast.PairNode).Key, pair.(*ast.PairNode).Value)
		}

		return callNode("object", n, c.rewriteAll(members)...)
	case *ast.VariableDeclaratorNode:
		// The machine refuses a variable that hides another one, so each gets its own name.
		value, hidden := c.rewrite(n.Value), c.variables[n.Name]
		name := hidden + " " + n.Name
		c.variables[n.Name] = name
		defer func() { c.variables[n.Name] = hidden }()

		return &ast.VariableDeclaratorNode{Name: name, Value: value, Expr: c.rewrite(n.Expr)}
	}

	return n
}

func (c *programCompiler) rewriteAll(nodes []ast.Node) []ast.Node {
	out := make([]ast.Node, len(nodes))
	for i, n := range nodes {
		out[i] = c.rewrite(n)
	}

	return out
}

// addField adds a field to the environment of the program.
func (c *programCompiler) addField(n ast.Node) ast.Node {
	f, _ := fieldOf(n)
	f.numeric = c.numeric[f.identity()]
	f.name = "." + c.source[n.Location().From:n.Location().To]
	c.fields = append(c.fields, f)
	node := &ast.IdentifierNode{Value: f.name}
	node.SetLocation(n.Location())
	return node
}

// run evaluates the program for a message.
func (p *program) run(in evalInput) (any, error) {
	machine, ok := p.machines.Get().(*programMachine)
	if !ok {
		machine = &programMachine{fields: make(map[string]any, len(p.fields))}
	}

	defer p.machines.Put(machine)
	for _, f := range p.fields {
		v, err := f.value(in)
		if text, ok := v.(string); ok && f.numeric && numberOf(text).kind == isNumber {
			v, err = toNumber([]any{v})
		}

		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.name[1:], err)
		}

		machine.fields[f.name] = v
	}

	v, err := machine.Run(p.code, machine.fields)
	if err != nil {
		return nil, describeError(p.source, err)
	}

	if p.dateSource != "" && isInvalidDate(v, math.MaxInt) {
		return nil, fmt.Errorf("%s: %w", p.dateSource, errInvalidDate)
	}

	return v, nil
}

// describeError adds the part of the expression that failed.
func describeError(source string, err error) error {
	var at *file.Error
	if !errors.As(err, &at) {
		return err
	}

	cause := errors.New(at.Message)
	if errors.Is(err, errInvalidDate) {
		cause = errInvalidDate
	}

	if from, to := at.From, at.To; from < to && to <= len(source) {
		return fmt.Errorf("%s: %w", excerpt(source, from, to), cause)
	}

	return cause
}

func (f programField) value(in evalInput) (any, error) {
	if !f.meta {
		r := in.find(f.path)
		if r.Type == gjson.String {
			return r.Str, nil
		}

		if !r.Exists() {
			return nil, nil
		}

		return parseJSON([]any{r.Raw})
	}

	if f.token != nil && f.token.IsRow() {
		return parseJSON([]any{cmp.Or(f.token.rowValue(in.b, in.i).Raw, "null")})
	}

	if f.key != "" {
		switch v := f.metaValue(in); v.kind {
		case isText:
			return strings.Clone(v.text), nil
		case isNumber:
			return decimal.NewFromInt(v.whole), nil
		}

		return nil, nil
	}

	all := newObject()
	for i := range in.b.MetaLen(in.i) {
		key, value := in.b.MetaAt(in.i, i)
		all.setField(string(key), string(value))
	}

	return all, nil
}

// operators are called by programs, in addition to functions.
var operators = map[string]function{
	"unary -":   {1, 1, func(a []any) (any, error) { d, err := numericArgument(a[0]); return d.Neg(), err }},
	"unary +":   {1, 1, func(a []any) (any, error) { return a[0], nil }},
	"unary not": {1, 1, func(a []any) (any, error) { v, err := requireBool(a); return v != true, err }},
	"+":         {2, 2, addValues},
	"-":         numberOperator(func(v, w decimal.Decimal) (any, error) { return addNumbers(v, w.Neg()) }),
	"*":         numberOperator(multiplyNumbers),
	"/":         numberOperator(divideNumbers),
	"%":         numberOperator(remainderOf),
	"^":         numberOperator(powerOf),
	"==":        {2, 2, func(a []any) (any, error) { return equalValues(a[0], a[1]), nil }},
	"!=":        {2, 2, func(a []any) (any, error) { return !equalValues(a[0], a[1]), nil }},
	"<":         orderOperator(func(order int) bool { return order < 0 }),
	"<=":        orderOperator(func(order int) bool { return order <= 0 }),
	">":         orderOperator(func(order int) bool { return order > 0 }),
	">=":        orderOperator(func(order int) bool { return order >= 0 }),
	"in":        {2, 2, containsValue},
	"interval":  {3, 3, newInterval},
	"assign":    {3, 3, func(a []any) (any, error) { return withField(a[0], a[1].(string), a[2]), nil }},
	"get":       {2, 2, memberOf},
	"slice":     {2, 3, sliceOf},
	"text":      {0, 0, concatTexts},
	"optional":  {1, 1, func(a []any) (any, error) { return absentAsNull(a[0]), nil }},
	"method":    {0, 0, callMethod},
	"truth":     {1, 1, requireBool},
	"value":     {1, 1, func(a []any) (any, error) { return a[0], nil }},
	"items":     {1, 1, listItems},
	"object":    {0, 0, buildObject},
}

func requireBool(a []any) (any, error) {
	if _, ok := a[0].(bool); !ok {
		return nil, wrongArgument("true or false", a[0])
	}

	return a[0], nil
}

func listItems(a []any) (any, error) {
	if i, ok := a[0].(interval); ok && !i.ofDates {
		return i.items()
	}

	return listArgument(a[0])
}

// withField returns a copy of an object with a value at a path such as a.b.
func withField(object any, path string, value any) *objectValue {
	changed := copyObject(object)
	name, rest, isNested := strings.Cut(path, ".")
	if isNested {
		value = withField(changed.values[name], rest, value)
	}

	changed.setField(name, value)
	return changed
}

func newInterval(a []any) (any, error) {
	_, ofDates := a[1].(moment)
	first, err := orderKey(a[1], ofDates)
	if err != nil {
		return nil, err
	}

	last, err := orderKey(a[2], ofDates)
	return interval{first, last, a[0].(string), ofDates}, err
}

// orderKey returns the number by which a number or a date is compared.
func orderKey(v any, wantDate bool) (decimal.Decimal, error) {
	if !wantDate {
		return numberArgument(v)
	}

	m, ok := v.(moment)
	if !ok {
		return decimal.Zero, wrongArgument("a date", v)
	}

	return decimal.NewFromInt(m.UnixMicro()), nil
}

func addValues(a []any) (any, error) {
	s, left := textArgument(a[0])
	t, right := textArgument(a[1])
	if left && right {
		return s + t, nil
	}

	for _, summand := range a {
		if _, isNumber, _ := toDecimal(summand); !isNumber && !isNumericText(summand) {
			return nil, fmt.Errorf("needs two numbers or two texts, not %s and %s: convert one with number() or string()", valueKind(a[0]), valueKind(a[1]))
		}
	}

	v, err := numericArgument(a[0])
	w, otherErr := numericArgument(a[1])
	if err = errors.Join(err, otherErr); err != nil {
		return nil, err
	}

	return addNumbers(v, w)
}

// addNumbers ignores the places of a zero, as mq-bridge does: string(0.00 + 1) is 1.
func addNumbers(v, w decimal.Decimal) (any, error) {
	switch {
	case v.IsZero():
		return w, nil
	case w.IsZero():
		return v, nil
	}

	return boundDecimal(v.Add(w))
}

func multiplyNumbers(v, w decimal.Decimal) (any, error) {
	if v.IsZero() || w.IsZero() {
		return 0, nil
	}

	return boundDecimal(v.Mul(w))
}

func numberOperator(f func(v, w decimal.Decimal) (any, error)) function {
	return function{2, 2, func(a []any) (any, error) {
		v, err := numericArgument(a[0])
		if err != nil {
			return nil, err
		}

		w, err := numericArgument(a[1])
		if err != nil {
			return nil, err
		}

		return f(v, w)
	}}
}

// divideNumbers returns up to 28 digits, and null for a division by 0. Like mq-bridge,
// it returns two decimal places instead of one: string(5 / 2) is 2.50.
func divideNumbers(v, w decimal.Decimal) (any, error) {
	if w.IsZero() {
		return nil, nil
	}

	q, err := boundDecimal(v.DivRound(w, maxPlaces))
	if err != nil {
		return nil, err
	}

	q = withoutZeros(q)
	if least := max(0, w.Exponent()-v.Exponent()); -q.Exponent() == least+1 {
		q = q.Add(decimal.New(0, q.Exponent()-1))
	} else if -q.Exponent() < least {
		q = q.Add(decimal.New(0, -least))
	}

	return q, nil
}

func remainderOf(v, w decimal.Decimal) (any, error) {
	if w.IsZero() {
		return nil, nil
	}

	return boundDecimal(v.Mod(w))
}

func orderOperator(holds func(order int) bool) function {
	return function{2, 2, func(a []any) (any, error) {
		if order, ok := orderOfDates(a[0], a[1]); ok {
			return holds(order), nil
		}

		if slices.ContainsFunc(a, isMoment) {
			return nil, errNoDate
		}

		s, isText := a[0].(string)
		if t, alsoText := a[1].(string); isText && alsoText {
			order, ok := orderOfTexts(s, t)
			if !ok {
				return nil, wrongArgument("a number", s)
			}

			return holds(order), nil
		}

		v, err := numericArgument(a[0])
		if err != nil {
			return nil, err
		}

		w, err := numericArgument(a[1])
		return holds(v.Cmp(w)), err
	}}
}

// orderOfTexts compares two texts, such as names or ISO dates, by their bytes. ok is false if one
// of them holds a number, since "10" is below "9" as a text.
func orderOfTexts(s, t string) (order int, ok bool) {
	return strings.Compare(s, t), numberOf(s).kind != isNumber && numberOf(t).kind != isNumber
}

// containsValue is a in b.
func containsValue(a []any) (any, error) {
	switch a[0].(type) {
	case []any, *objectValue:
		return nil, wrongArgument("a single value before in", a[0])
	}

	switch v := a[1].(type) {
	case []any:
		return contains([]any{v, a[0]})
	case interval:
		_, isDate := a[0].(moment)
		d, err := orderKey(a[0], isDate)
		return isDate == v.ofDates && v.contains(d), err
	case *objectValue:
		if name, ok := a[0].(string); ok {
			_, found := v.values[name]
			return found, nil
		}

		return nil, wrongArgument("a text before in", a[0])
	}

	return nil, wrongArgument("a list, an interval or an object after in", a[1])
}

// memberOf is a[b]. It returns null if there is no such member.
func memberOf(a []any) (any, error) {
	switch v := a[0].(type) {
	case *objectValue:
		if name, ok := a[1].(string); ok {
			return v.values[name], nil
		}
	case []any:
		i, ok, err := indexOf(a[1])
		if ok && i < len(v) {
			return v[i], err
		}

		return nil, err
	case string:
		i, ok, err := indexOf(a[1])
		if ok && i < len(v) && v[i] < utf8.RuneSelf { // a byte, as in sliceOf
			return v[i : i+1], err
		}

		return nil, err
	}

	return nil, nil
}

func indexOf(v any) (i int, ok bool, err error) {
	d, ok, err := toDecimal(v)
	if ok && d.Sign() < 0 {
		return 0, false, errors.New("needs an index that is not negative")
	}

	return int(decimal.Min(d, decimal.NewFromInt(math.MaxInt32)).IntPart()), ok, err
}

// sliceOf is a[first:last], including last. As in mq-bridge, the places in a text are those of
// its bytes.
func sliceOf(a []any) (any, error) {
	list, isList := a[0].([]any)
	text, isText := textArgument(a[0])
	if !isList && !isText {
		return nil, wrongArgument("a list or a text", a[0])
	}

	length := len(list) + len(text)
	if length == 0 {
		return nil, errors.New("is empty, so it has no parts")
	}

	first, last := 0, length-1
	for i, to := range []*int{&first, &last}[:len(a)-1] {
		at, ok, err := indexOf(a[i+1])
		if err != nil || !ok || at+i > length {
			return nil, errors.Join(err, fmt.Errorf("needs an index below %d", length))
		}

		*to = at
	}

	if last++; last < first {
		return nil, errors.New("the part ends before it begins")
	}

	if isText {
		for _, at := range []int{first, last} {
			if at < length && !utf8.RuneStart(text[at]) {
				return nil, errors.New("cuts through a character: letters such as é have several bytes")
			}
		}

		return text[first:last], nil
	}

	return list[first:last], nil
}

// powerOf multiplies for integer exponents and uses logarithms for others.
func powerOf(v, w decimal.Decimal) (any, error) {
	if digits := float64(v.NumDigits()+int(v.Exponent())-1) * w.Abs().InexactFloat64(); digits > maxWholeDigits {
		return nil, errNumberRange
	}

	if !w.IsInteger() || w.Abs().Cmp(decimal.NewFromInt(1000)) > 0 {
		power, err := v.PowWithPrecision(w, maxPlaces)
		if err != nil {
			return nil, errNumberRange
		}

		return boundDecimal(power)
	}

	result, err := decimal.NewFromInt(1), error(nil)
	for range w.Abs().IntPart() {
		if result, err = boundDecimal(result.Mul(v)); err != nil {
			return nil, err
		}
	}

	if w.Sign() < 0 {
		return divideNumbers(decimal.NewFromInt(1), result)
	}

	return result, nil
}
