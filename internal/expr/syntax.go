package expr

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// MaxLength bounds the text of an expression, and maxNesting its depth,
// because its parser recurses.
const MaxLength, maxNesting = 16 << 10, 200

// expressionParser parses expressions of mq-bridge into the tree of expr-lang/expr. The
// parser of the library lacks intervals such as (1..10], functions named contains and
// matches, templates in backticks, and strings without escapes.
type expressionParser struct {
	source string
	at     int // where the next token is read
	token  exprToken
	end    int // where the token before that ended
	depth  int
	// base is the offset of source in the whole expression.
	base int
	// mayAssign: assignments may be the result. That is so at the top of a transform.
	mayAssign bool
	// reversesFields puts the fields of {a: 1, b: 2} in the order of mq-bridge: b, a.
	reversesFields bool
}

type exprTokenKind uint8

const (
	endToken exprTokenKind = iota
	numberToken
	textToken
	templateToken
	messageToken // such as ${message:key}
	nameToken
	symbolToken
)

type exprToken struct {
	kind exprTokenKind
	text string // of a text without its quotes
	from int
}

// syntaxError is an error at a place of the expression.
type syntaxError struct {
	at  int // a byte
	msg string
}

func (e *syntaxError) Error() string { return e.msg }

// parseAll reads a whole expression.
func (p *expressionParser) parseAll() (root ast.Node, err error) {
	source := p.source
	if len(source) > MaxLength {
		return nil, fmt.Errorf("expression: longer than %d bytes", MaxLength)
	}

	defer func() {
		switch e := recover().(type) {
		case nil:
		case *syntaxError:
			at := utf8.RuneCountInString(source[:min(e.at, len(source))]) + 1
			root, err = nil, fmt.Errorf("expression: character %d: %s", at, e.msg)
		default:
			panic(e)
		}
	}()

	return p.parseProgram(), nil
}

func (p *expressionParser) fail(at int, format string, args ...any) {
	panic(&syntaxError{p.base + at, fmt.Sprintf(format, args...)})
}

// symbols of more than one character, longest first.
var symbols = []string{"==", "!=", "<=", ">=", "&&", "||", "??", ".."}

// next moves to the next token.
func (p *expressionParser) next() {
	p.end = p.at
	rest := strings.TrimLeftFunc(p.source[p.at:], unicode.IsSpace)
	p.at = len(p.source) - len(rest)
	p.token = exprToken{from: p.at}
	if rest == "" {
		return
	}

	n := 1
	first, size := utf8.DecodeRuneInString(rest)
	switch {
	case first == '"' || first == '\'':
		if n = strings.IndexByte(rest[1:], rest[0]); n < 0 {
			p.fail(p.at, "the text is never closed: add %c at its end", first)
		}

		p.token.kind, p.token.text = textToken, rest[1:n+1]
		p.at += n + 2
		return
	case first == '`':
		if n = strings.IndexByte(rest[1:], '`'); n < 0 {
			p.fail(p.at, "the text is never closed: add ` at its end")
		}

		p.token.kind, p.token.text = templateToken, rest[1:n+1]
		p.at += n + 2
		return
	case strings.HasPrefix(rest, "${"):
		if n = strings.IndexByte(rest, '}') + 1; n == 0 {
			p.fail(p.at, "${ is never closed: add }")
		}

		p.token.kind = messageToken
	case first >= '0' && first <= '9':
		p.token.kind, n = numberToken, numberLength(rest)
	case first == '_' || first == '$' || unicode.IsLetter(first):
		p.token.kind = nameToken
		n = size + len(rest[size:]) - len(strings.TrimLeftFunc(rest[size:], func(r rune) bool {
			return r == '_' || r == '$' || r == '#' || unicode.IsLetter(r) || unicode.IsDigit(r)
		}))
	default:
		p.token.kind, n = symbolToken, size
		for _, s := range symbols {
			if strings.HasPrefix(rest, s) {
				n = len(s)
				break
			}
		}
	}

	p.token.text = rest[:n]
	p.at += n
}

// numberLength is the length of the number at the start of text. The dots of 1..3
// are not part of it.
func numberLength(text string) int {
	digits := func(i int) int {
		for i < len(text) && (text[i] >= '0' && text[i] <= '9' || text[i] == '_') {
			i++
		}

		return i
	}

	n := digits(0)
	switch next := strings.TrimPrefix(text[n:], "."); {
	case len(next) == len(text[n:]):
	case next == "" || strings.IndexByte(" ,;)]}", next[0]) >= 0:
		return n + 1 // 5. is 5
	case next[0] >= '0' && next[0] <= '9', next[0] == 'e':
		n = digits(n + 1)
	}

	if n < len(text) && (text[n] == 'e' || text[n] == 'E') {
		e := n + 1
		if e < len(text) && (text[e] == '-' || text[e] == '+') {
			e++
		}

		if end := digits(e); end > e {
			n = end
		}
	}

	return n
}

func (p *expressionParser) is(text string) bool {
	return (p.token.kind == symbolToken || p.token.kind == nameToken) && p.token.text == text
}

// accept moves on if the token is text.
func (p *expressionParser) accept(text string) bool {
	if !p.is(text) {
		return false
	}

	p.next()
	return true
}

func (p *expressionParser) expect(text string) {
	if !p.accept(text) {
		p.unexpected("write " + text + " here")
	}
}

func (p *expressionParser) unexpected(advice string) {
	switch {
	case p.token.kind == endToken:
		p.fail(p.token.from, "unexpected end of the expression: %s", advice)
	case p.is("="):
		p.fail(p.token.from, "unexpected =: use == to compare")
	}

	p.fail(p.token.from, "unexpected %s: %s", excerpt(p.source, p.token.from, p.at), advice)
}

// withLocation sets the location of a node, which ends at the last token.
func withLocation[N ast.Node](p *expressionParser, node N, from int) ast.Node {
	node.SetLocation(file.Location{From: p.base + from, To: p.base + p.end})
	return node
}

// parseProgram is the expression as a whole.
func (p *expressionParser) parseProgram() ast.Node {
	p.next()
	node := p.parseTernary()
	if p.token.kind != endToken {
		p.unexpected("join two expressions with an operator such as and")
	}

	return node
}

// parseTernary parses a value, a conditional such as a ? b : c, or a variable and its
// use: total = price * 2; total + 1.
func (p *expressionParser) parseTernary() ast.Node {
	defer p.enterLevel()()

	from := p.token.from
	if node := p.parseAssignments(&ast.MapNode{}); node != nil {
		return node
	}

	p.mayAssign = false
	node := p.parseBinary(1)
	if !p.accept("?") {
		return node
	}

	yes := p.parseTernary()
	p.expect(":")
	return withLocation(p, &ast.ConditionalNode{Cond: node, Exp1: yes, Exp2: p.parseTernary()}, from)
}

func (p *expressionParser) enterLevel() (leave func()) {
	if p.depth++; p.depth > maxNesting {
		p.fail(p.token.from, "nested too deeply: at most %d levels are allowed", maxNesting)
	}

	return func() { p.depth-- }
}

// parseAssignments parses a = 1; b.c = 2; and the value after them, or returns nil if no assignment
// follows. Without such a value, the result is the object assigned, with these fields added.
func (p *expressionParser) parseAssignments(assigned ast.Node) ast.Node {
	before, name := *p, p.token
	if name.kind != nameToken {
		return nil
	}

	p.next()
	old := withLocation(p, &ast.IdentifierNode{Value: name.text}, name.from)
	path := ""
	for p.accept(".") && p.token.kind == nameToken {
		path += "." + p.token.text
		p.next()
	}

	if !p.accept("=") || !p.mayAssign && !strings.Contains(p.source[p.end:], ";") {
		*p = before
		return nil
	}

	defer p.enterLevel()()
	mayAssign := p.mayAssign
	p.mayAssign = false // further in, = is a mistake for ==
	value := p.parseTernary()
	p.mayAssign = mayAssign

	// The object is built after the last assignment, so each value needs a name of its own.
	saved := &ast.IdentifierNode{Value: "value at " + strconv.Itoa(p.base+name.from)}
	assigned = newCall("assign", assigned, &ast.StringNode{Value: name.text + path}, saved)
	variable := &ast.VariableDeclaratorNode{Name: name.text, Value: saved, Expr: assigned}
	if path != "" {
		variable.Value = newCall("assign", old, &ast.StringNode{Value: path[1:]}, saved)
	}

	if p.accept(";") && p.token.kind != endToken {
		if variable.Expr = p.parseAssignments(assigned); variable.Expr == nil {
			variable.Expr = p.parseTernary()
		}
	} else if !mayAssign {
		p.fail(name.from, "nothing uses %s after =: use == to compare", name.text)
	}

	if strings.Contains(p.source[name.from:], "$root") { // which includes the assignments before it
		root := newCall("assign", &ast.IdentifierNode{Value: "$env"}, &ast.StringNode{Value: name.text + path}, saved)
		variable.Expr = &ast.VariableDeclaratorNode{Name: "$env", Value: root, Expr: variable.Expr}
	}

	return withLocation(p, &ast.VariableDeclaratorNode{Name: saved.Value, Value: value, Expr: variable}, name.from)
}

// precedence of the operators between two values. Only ^ binds to the right: 2^3^2 is
// 2^9.
var precedence = map[string]int{
	"or": 1, "||": 1, "and": 2, "&&": 2,
	"==": 3, "!=": 3, "<": 3, "<=": 3, ">": 3, ">=": 3, "in": 3, "not": 3,
	"contains": 3, "startsWith": 3, "endsWith": 3, "matches": 3,
	"+": 4, "-": 4, "*": 5, "/": 5, "%": 5, "^": 6, "??": 7,
}

func (p *expressionParser) parseBinary(least int) ast.Node {
	from := p.token.from
	left := p.parseUnary()
	for {
		operator := p.token.text
		level := precedence[operator]
		if p.token.kind != symbolToken && p.token.kind != nameToken || level < least {
			return left
		}

		p.next()
		negated := operator == "not"
		if negated {
			if operator = p.token.text; p.token.kind != nameToken || precedence[operator] != 3 || operator == "not" {
				p.unexpected("write in after not")
			}

			p.next()
		}

		tighter := level + 1
		if level == precedence["^"] {
			tighter = level
		}

		right := p.parseBinary(tighter)
		if not, ok := left.(*ast.UnaryNode); ok && isMisread(not, operator, right) {
			p.fail(from, "not and ! apply only to the value after them: put brackets around the whole of not (… %s …)", operator)
		}

		switch operator {
		case "&&":
			operator = "and"
		case "||":
			operator = "or"
		}

		if precedence[operator] == 3 && unicode.IsLetter(rune(operator[0])) && operator != "in" {
			left = p.checkCall(operator, from, left, right)
		} else {
			left = withLocation(p, &ast.BinaryNode{Operator: operator, Left: left, Right: right}, from)
		}

		if negated {
			left = withLocation(p, &ast.UnaryNode{Operator: "not", Node: left}, from)
		}
	}
}

// isMisread reports whether "not a in b" was probably meant as "not (a in b)". It is
// parsed as "(not a) in b", which is always false.
func isMisread(not *ast.UnaryNode, operator string, right ast.Node) bool {
	if not.Operator != "not" || precedence[operator] < 3 || operator == "??" {
		return false
	}

	switch right.(type) {
	case *ast.ConstantNode, *ast.StringNode:
		return true
	}

	return operator != "==" && operator != "!=" // for booleans, both readings are the same
}

func (p *expressionParser) parseUnary() ast.Node {
	from := p.token.from
	for _, operator := range []string{"not", "!", "-", "+"} {
		if !p.accept(operator) {
			continue
		}

		if p.depth++; p.depth > maxNesting {
			p.fail(from, "nested too deeply: at most %d levels are allowed", maxNesting)
		}

		var node ast.Node
		if operator == "-" || operator == "+" {
			node = p.parseUnary()
		} else {
			operator, node = "not", p.parseBinary(precedence["??"]) // not (a ?? false)
		}

		p.depth--
		return withLocation(p, &ast.UnaryNode{Operator: operator, Node: node}, from)
	}

	isNumber := p.token.kind == numberToken // a bracket after it ends an interval
	node := p.parsePrimary()
	for {
		switch {
		case p.accept("."):
			name := p.token
			if name.kind == numberToken && !isNumber { // in a.0.1, the token is 0.1
				index := name.text[:len(name.text)-len(strings.TrimLeft(name.text, "0123456789"))]
				p.at = name.from + len(index)
				p.next()
				node = withLocation(p, &ast.MemberNode{Node: node, Property: &ast.ConstantNode{Value: json.Number(index)}}, from)

				continue
			}

			if name.kind != nameToken {
				p.unexpected("write the name of a field after the dot, or a[\"name\"]")
			}

			p.next()
			node = withLocation(p, &ast.MemberNode{Node: node, Property: withLocation(p, &ast.StringNode{Value: name.text}, name.from)}, from)
			if p.accept("(") {
				node = p.parseMethod(node.(*ast.MemberNode), from)
			}
		case !isNumber && p.accept("["):
			node = p.parseIndex(node, from)
		default:
			return node
		}
	}
}

// parseMethod is a call such as d(created).format("%Y").
func (p *expressionParser) parseMethod(member *ast.MemberNode, from int) ast.Node {
	name := member.Property.(*ast.StringNode)
	arguments := append([]ast.Node{member.Node, name}, p.parseList(")")...)
	if dateMethods[name.Value] == nil {
		p.fail(name.Location().From-p.base, "there is no method %s", name.Value)
	}

	return withLocation(p, newCall("method", arguments...), from)
}

// parseIndex parses the brackets after a value: an index, a name or a range.
func (p *expressionParser) parseIndex(node ast.Node, from int) ast.Node {
	var first ast.Node = &ast.ConstantNode{Value: json.Number("0")}
	if !p.is(":") {
		first = p.parseTernary()
		if p.accept("]") {
			return withLocation(p, &ast.MemberNode{Node: node, Property: first}, from)
		}
	}

	p.expect(":")
	arguments := []ast.Node{node, first}
	if !p.is("]") {
		arguments = append(arguments, p.parseTernary())
	}

	p.expect("]")
	return withLocation(p, newCall("slice", arguments...), from)
}

// parseList reads values up to a closing bracket.
func (p *expressionParser) parseList(closing string) (nodes []ast.Node) {
	for !p.accept(closing) {
		nodes = append(nodes, p.parseTernary())
		if !p.is(closing) {
			p.expect(",")
		}
	}

	return nodes
}

func (p *expressionParser) parsePrimary() ast.Node {
	token := p.token
	p.next()
	switch token.kind {
	case numberToken:
		return withLocation(p, &ast.ConstantNode{Value: json.Number(strings.TrimSuffix(strings.ReplaceAll(token.text, "_", ""), "."))}, token.from)
	case textToken:
		return withLocation(p, &ast.StringNode{Value: token.text}, token.from)
	case templateToken:
		return p.parseTemplate(token)
	case nameToken:
		return p.parseName(token)
	case messageToken:
		if _, ok := messageField(token.text); !ok {
			p.fail(token.from, "unexpected %s: write %s, %s, the name of a field, or meta.NAME", token.text, KeyToken, TimeToken)
		}

		return withLocation(p, &ast.IdentifierNode{Value: token.text}, token.from)
	}

	switch token.text {
	case "#":
		return withLocation(p, &ast.PointerNode{}, token.from)
	case "{":
		return p.parseObject(token.from)
	case ")", "]":
		if strings.Contains(p.source[token.from:], "..") {
			first := p.parseTernary()
			p.expect("..")
			return p.parseInterval(token, first)
		}
	case "(", "[":
		if token.text == "[" && p.accept("]") {
			return withLocation(p, &ast.ArrayNode{}, token.from)
		}

		first := p.parseTernary()
		if p.accept("..") {
			return p.parseInterval(token, first)
		}

		if token.text == "(" {
			p.expect(")")
			return first
		}

		nodes := []ast.Node{first}
		if !p.accept("]") {
			p.expect(",")
			nodes = append(nodes, p.parseList("]")...)
		}

		return withLocation(p, &ast.ArrayNode{Nodes: nodes}, token.from)
	}

	p.token, p.at = token, max(token.from+len(token.text), token.from)
	p.unexpected("write a value here")
	return nil
}

// parseInterval parses the rest of an interval, after its dots.
func (p *expressionParser) parseInterval(opening exprToken, first ast.Node) ast.Node {
	last := p.parseTernary()
	brackets := opening.text + p.token.text
	if !p.accept("]") && !p.accept("[") && !p.accept("(") {
		p.expect(")")
	}

	return withLocation(p, newCall("interval", &ast.StringNode{Value: brackets}, first, last), opening.from)
}

// parseName is a constant, a call or a field.
func (p *expressionParser) parseName(token exprToken) ast.Node {
	if p.is("(") {
		return p.parseFunction(token)
	}

	if token.text == "$" && (p.is(".") || p.is("[")) {
		token.text = "$root"
	}

	switch token.text {
	case "true", "false":
		return withLocation(p, &ast.BoolNode{Value: token.text == "true"}, token.from)
	case "null", "undefined", "$": // as in mq-bridge; $root is the payload
		return withLocation(p, &ast.NilNode{}, token.from)
	case "$root":
		token.text = "$env"
	case "and", "or", "in", "not":
		p.fail(token.from, "unexpected %s: write a value here", token.text)
	}

	return withLocation(p, &ast.IdentifierNode{Value: token.text}, token.from)
}

func (p *expressionParser) parseFunction(name exprToken) ast.Node {
	if (name.text == "keys" || name.text == "values") && !p.reversesFields {
		p.reversesFields = true
		defer func() { p.reversesFields = false }()
	}

	p.next()
	builtin, ok := predicates[name.text]
	if !ok {
		return p.checkCall(name.text, name.from, p.parseList(")")...)
	}

	list, alias := p.parseTernary(), ""
	if p.accept("as") {
		if p.token.kind != nameToken {
			p.unexpected("write a name for the item here")
		}

		alias = p.token.text
		p.next()
	}

	if !p.accept(",") {
		p.fail(name.from, "%s takes a list and an expression: %[1]s(items, # > 1)", name.text)
	}

	body := p.parseTernary()
	p.expect(")")
	if alias != "" {
		body = withLocation(p, &ast.VariableDeclaratorNode{Name: alias, Value: &ast.PointerNode{}, Expr: body}, name.from)
	}

	arguments := []ast.Node{list, withLocation(p, &ast.PredicateNode{Node: body}, name.from)}
	node := withLocation(p, &ast.BuiltinNode{Name: builtin, Arguments: arguments}, name.from)
	if name.text == "flatMap" {
		node = withLocation(p, newCall("flatten", node), name.from)
	}

	return node
}

func (p *expressionParser) checkCall(name string, from int, arguments ...ast.Node) ast.Node {
	f, known := functions[name]
	switch {
	case !known:
		advice := wording.DidYouMean(name, slices.Sorted(maps.Keys(functions)))
		if advice != "" {
			advice = ": " + advice
		}

		p.fail(from, "there is no function %s%s", name, advice)
	case len(arguments) < f.least || len(arguments) > f.most:
		wanted := wording.Count(f.most, "argument")
		if f.most != f.least {
			wanted = strconv.Itoa(f.least) + " to " + wanted
		}

		p.fail(from, "%s takes %s, not %d", name, wanted, len(arguments))
	}

	if err := checkDigestNames(name, arguments); err != nil {
		p.fail(from, "%s %v", name, err)
	}

	if name == "matches" || name == "extract" {
		if text, ok := arguments[1].(*ast.StringNode); ok {
			if _, err := CompilePattern(text.Value); err != nil {
				p.fail(from, "%v", err)
			}
		}
	}

	return withLocation(p, newCall(name, arguments...), from)
}

func newCall(name string, arguments ...ast.Node) *ast.CallNode {
	return &ast.CallNode{Callee: &ast.IdentifierNode{Value: name + callee}, Arguments: arguments}
}

func (p *expressionParser) parseObject(from int) ast.Node {
	var pairs []ast.Node
	seen := map[string]bool{}
	for !p.accept("}") {
		if len(seen) > 0 || len(pairs) > 0 {
			p.expect(",")
		}

		token, again := p.token, false
		p.next()
		var key ast.Node
		switch {
		case token.kind == symbolToken && token.text == "[":
			key = p.parseTernary()
			p.expect("]")
		case token.kind == nameToken, token.kind == textToken, token.kind == numberToken:
			key = withLocation(p, &ast.StringNode{Value: token.text}, token.from)
			again = seen[token.text]
			seen[token.text] = true
		default:
			p.fail(token.from, "write a name here: {name: value}")
		}

		p.expect(":")
		pair := withLocation(p, &ast.PairNode{Key: key, Value: p.parseTernary()}, token.from)
		if !again { // the first value counts, as in mq-bridge
			pairs = append(pairs, pair)
		}
	}

	if p.reversesFields {
		slices.Reverse(pairs)
	}

	return withLocation(p, &ast.MapNode{Pairs: pairs}, from)
}

// parseTemplate is text with values inside: `order ${id} of ${upper(name)}`.
func (p *expressionParser) parseTemplate(token exprToken) ast.Node {
	var parts []ast.Node
	text, at := token.text, token.from+1
	for text != "" {
		literal, rest, found := strings.Cut(text, "${")
		if literal != "" {
			parts = append(parts, &ast.StringNode{Value: literal})
		}

		if !found {
			break
		}

		inner, length := cutExpression(rest)
		if length < 0 {
			p.fail(at+len(literal), "${ is never closed: add }")
		}

		sub := &expressionParser{source: inner, base: p.base + at + len(literal) + 2, depth: p.depth + 1}
		if _, ok := messageField("${" + inner + "}"); ok {
			sub.source, sub.base = "${"+inner+"}", sub.base-2
		}

		if sub.depth > maxNesting {
			p.fail(at, "nested too deeply: at most %d levels are allowed", maxNesting)
		}

		parts = append(parts, sub.parseProgram())
		at += len(literal) + 2 + length
		text = rest[length:]
	}

	return withLocation(p, newCall("text", parts...), token.from)
}

// cutExpression returns the expression before the next closing brace, and its length
// with the brace. The length is -1 if there is no closing brace.
func cutExpression(text string) (expression string, length int) {
	open := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			i += 1 + strings.IndexByte(text[i+1:], text[i])
		case '{':
			open++
		case '}':
			if open == 0 {
				return text[:i], i + 1
			}

			open--
		}
	}

	return "", -1
}
