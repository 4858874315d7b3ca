package expr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// shortWay calculates with small numbers and texts, and allocates nothing. It gives exactly the result of
// the program of the same node, or it declines. It never fails or warns: it leaves that to the program.
type shortWay struct {
	eval      shortFunc // nil if the node always needs a program
	makesText bool
}

// shortFunc returns false to decline. texts is nil unless the expression makes texts.
type shortFunc func(in evalInput, texts *textScratch) (v shortValue, ok bool)

// shortValue is null, a boolean, a small number, a text, or a list for len and contains. It is small enough for registers.
type shortValue struct {
	// text is the content of a string, or the JSON of a list. For a number, it is the text in the payload, if the number comes from there.
	text   string
	digits int64 // 1 for true
	places uint8
	kind   operandKind
}

func shortText(text string) shortValue { return shortValue{kind: isText, text: text} }

func shortNumber(n smallNumber, ok bool) (shortValue, bool) {
	return shortValue{kind: isNumber, digits: n.digits, places: uint8(n.places)}, ok
}

func shortBool(truth bool) shortValue {
	if truth {
		return shortValue{kind: isBool, digits: 1}
	}

	return shortValue{kind: isBool}
}

// number returns a number, or the number in a text.
func (v shortValue) number() (_ smallNumber, ok bool) {
	if v.kind == isText {
		return parseSmall(v.text)
	}

	return smallNumber{v.digits, int(v.places)}, v.kind == isNumber
}

func (w shortWay) operand(in evalInput) (_ operand, ok bool) {
	if w.eval == nil {
		return operand{}, false
	}

	texts := borrowScratch(w.makesText)
	defer texts.release()

	v, ok := w.eval(in, texts)
	switch {
	case !ok, v.kind == isOther:
		return operand{}, false
	case v.kind == isNumber:
		n, _ := v.number()
		return operand{kind: isNumber, exact: n.places == 0, whole: n.digits, number: n.float(), text: v.text}, true
	case v.kind == isText && w.makesText:
		v.text = strings.Clone(v.text)
	}

	return operand{kind: v.kind, truth: v.digits != 0, text: v.text}, true
}

func (w shortWay) appendJSON(dst []byte, in evalInput) (_ []byte, ok bool) {
	if w.eval == nil {
		return dst, false
	}

	texts := borrowScratch(w.makesText)
	defer texts.release()

	switch v, ok := w.eval(in, texts); {
	case !ok, v.kind == isOther:
		return dst, false
	case v.kind == isNull:
		return append(dst, "null"...), true
	case v.kind == isBool:
		return strconv.AppendBool(dst, v.digits != 0), true
	case v.kind == isText:
		return jsontext.AppendString(dst, bytesOf(v.text)), true
	case v.text != "":
		return append(dst, v.text...), true
	default:
		return smallNumber{v.digits, int(v.places)}.appendJSON(dst), true
	}
}

// shortCompiler compiles a node for a shortWay. Its methods return nil if the node needs a program.
//
// The functions evaluate all operands, even those of and, or, ?? and ?: that don't count. A program reads all
// its fields first, and any of them can make it fail.
type shortCompiler struct {
	numeric   numericFields
	makesText bool
}

func (c *expressionCompiler) compileShort(n ast.Node) shortWay {
	compiler := shortCompiler{numeric: c.numeric}
	eval := compiler.compile(n)

	return shortWay{eval: eval, makesText: compiler.makesText}
}

func (c *shortCompiler) compile(n ast.Node) shortFunc {
	switch n := n.(type) {
	case *ast.NilNode:
		return shortConstant(shortValue{}, true)
	case *ast.BoolNode:
		return shortConstant(shortBool(n.Value), true)
	case *ast.StringNode:
		return shortConstant(shortText(n.Value), true)
	case *ast.ConstantNode:
		return shortConstant(shortNumber(parseSmall(fmt.Sprint(n.Value))))
	case *ast.IdentifierNode, *ast.MemberNode:
		return c.compileField(n)
	case *ast.UnaryNode:
		return c.apply("unary "+n.Operator, c.compile(n.Node), shortZero)
	case *ast.BinaryNode:
		if list, ok := n.Right.(*ast.ArrayNode); ok && n.Operator == "in" {
			return c.compileIn(n.Left, list.Nodes)
		}

		return c.apply(n.Operator, c.compile(n.Left), c.compile(n.Right))
	case *ast.ConditionalNode:
		return c.compileConditional(n)
	case *ast.CallNode:
		return c.compileCall(calleeName(n), n.Arguments)
	}

	return nil
}

func shortConstant(v shortValue, ok bool) shortFunc {
	if !ok {
		return nil
	}

	return func(evalInput, *textScratch) (shortValue, bool) { return v, true }
}

// shortZero is the second operand of an operation that is called with one.
var shortZero = shortConstant(shortValue{kind: isNumber}, true)

func (c *shortCompiler) compileField(n ast.Node) shortFunc {
	f, ok := fieldOf(n)
	if !ok || f.meta && f.key == "" {
		return nil
	}

	path, isNumeric := f.path, c.numeric[f.identity()]
	if f.meta {
		return func(in evalInput, _ *textScratch) (shortValue, bool) {
			// In a row, a program replaces half of a surrogate pair in another way.
			v := f.metaValue(in)
			return shortText(v.text), v.kind == isText && !isNumeric && !strings.ContainsRune(v.text, utf8.RuneError)
		}
	}

	return func(in evalInput, _ *textScratch) (shortValue, bool) {
		r := in.find(path)
		if r.Type == gjson.String && isNumeric {
			return shortNumber(parseSmall(r.Str))
		}

		return shortJSON(&r)
	}
}

func shortJSON(r *gjson.Result) (v shortValue, ok bool) {
	switch r.Type {
	case gjson.Number:
		v, ok = shortNumber(parseSmall(r.Raw))
		v.text = r.Raw

		return v, ok
	case gjson.String:
		return shortText(r.Str), true
	case gjson.True, gjson.False:
		return shortBool(r.Type == gjson.True), true
	case gjson.JSON:
		return shortValue{kind: isOther, text: r.Raw}, r.Raw[0] == '[' && utf8.ValidString(r.Raw)
	}

	return v, true
}

func (c *shortCompiler) compileCall(name string, arguments []ast.Node) shortFunc {
	switch {
	case name == "text", name == "concat", name == "string":
		joined := shortConstant(shortText(""), true)
		for _, argument := range arguments {
			joined = c.apply("concat", joined, c.compile(argument))
		}

		return joined
	case len(arguments) == 1:
		return c.apply(name, c.compile(arguments[0]), shortZero)
	case len(arguments) != 2:
		return nil
	case name == "round":
		return c.apply(name, c.compileRounded(arguments[0], arguments[1]), c.compile(arguments[1]))
	}

	return c.apply(name, c.compile(arguments[0]), c.compile(arguments[1]))
}

// compileRounded compiles the first argument of round. Of a quotient, one place more than the result has is enough.
func (c *shortCompiler) compileRounded(number, places ast.Node) shortFunc {
	quotient, ok := number.(*ast.BinaryNode)
	count, err := strconv.Atoi(exactLiteral(places))
	if !ok || quotient.Operator != "/" || err != nil || count < 0 || count >= maxQuotientPlaces {
		return c.compile(number)
	}

	divide := onNumbers(func(v, w smallNumber) (smallNumber, bool) { return v.divideAndCut(w, count+1) })

	return combine(divide, c.compile(quotient.Left), c.compile(quotient.Right))
}

func (c *shortCompiler) compileConditional(n *ast.ConditionalNode) shortFunc {
	condition, yes, no := c.compile(n.Cond), c.compile(n.Exp1), c.compile(n.Exp2)
	if condition == nil || yes == nil || no == nil {
		return nil
	}

	return func(in evalInput, texts *textScratch) (shortValue, bool) {
		truth, hasTruth := condition(in, texts)
		v, hasYes := yes(in, texts)
		w, hasNo := no(in, texts)
		if truth.digits == 0 {
			v = w
		}

		return v, hasTruth && hasYes && hasNo && truth.kind == isBool
	}
}

func (c *shortCompiler) compileIn(value ast.Node, list []ast.Node) shortFunc {
	left, items := c.compile(value), lists.Map(list, c.compile)
	if left == nil || slices.ContainsFunc(items, func(item shortFunc) bool { return item == nil }) {
		return nil
	}

	return func(in evalInput, texts *textScratch) (shortValue, bool) {
		v, ok := left(in, texts)
		isFound := false
		for i := 0; ok && i < len(items); i++ {
			item, hasItem := items[i](in, texts)
			isEqual, isClear := v.equal(item)
			isFound, ok = isFound || isEqual, hasItem && isClear
		}

		return shortBool(isFound), ok
	}
}

func (c *shortCompiler) apply(name string, left, right shortFunc) shortFunc {
	operation, makesText := shortTextMakers[name]
	if c.makesText = c.makesText || makesText; !makesText {
		operation = shortOperations[name]
	}

	return combine(operation, left, right)
}

func combine(operation shortOperation, left, right shortFunc) shortFunc {
	if operation == nil || left == nil || right == nil {
		return nil
	}

	return func(in evalInput, texts *textScratch) (shortValue, bool) {
		v, ok := left(in, texts)
		if !ok {
			return v, false
		}

		w, ok := right(in, texts)
		if !ok {
			return w, false
		}

		return operation(v, w, texts)
	}
}
