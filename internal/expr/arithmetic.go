package expr

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"
)

// smallNumber is digits / 10^places, with at most 15 digits and 15 places. Different
// small numbers are also different as float64. Calculating with them allocates nothing
// and is ten times faster than a program.
type smallNumber struct {
	digits int64
	places int
}

const maxSmall, maxSmallPlaces = 1e15, 15

// smallFunc calculates a small number. If ok is false, only a program can give the
// result or the error.
type smallFunc func(in evalInput) (n smallNumber, ok bool)

// compileArithmetic compiles + - * / % and comparisons of their results. It returns nil if
// n contains anything else.
func (c *expressionCompiler) compileArithmetic(n ast.Node) evalFunc {
	var quick func(in evalInput) (operand, bool)
	if b, ok := n.(*ast.BinaryNode); ok && isComparison(b.Operator) {
		left, right := compileOperands(b)
		if left == nil || right == nil {
			return nil
		}

		quick = func(in evalInput) (operand, bool) {
			v, ok := left(in)
			if !ok {
				return operand{}, false
			}

			w, ok := right(in)
			return operand{kind: isBool, truth: orderHolds(b.Operator, cmp.Compare(v.float(), w.float()))}, ok
		}
	} else {
		number := compileSmall(n)
		if number == nil {
			return nil
		}

		quick = func(in evalInput) (operand, bool) {
			v, ok := number(in)
			return operand{kind: isNumber, exact: v.places == 0, whole: v.digits, number: v.float()}, ok
		}
	}

	return c.quickOrProgram(n, quick)
}

// compileTextFunction compiles functions from text to text, such as upper.
func (c *expressionCompiler) compileTextFunction(n *ast.CallNode) evalFunc {
	convert := textFunctions[strings.TrimSuffix(n.Callee.(*ast.IdentifierNode).Value, callee)]
	if convert == nil {
		return nil
	}

	argument := c.compileLeaf(n.Arguments[0])
	if argument == nil {
		return nil
	}

	return c.quickOrProgram(n, func(in evalInput) (operand, bool) {
		v, err := argument(in)
		return operand{kind: isText, text: convert(v.text)}, err == nil && v.kind == isText
	})
}

// quickOrProgram tries quick first, and runs the program of n if quick has no result.
func (c *expressionCompiler) quickOrProgram(n ast.Node, quick func(in evalInput) (operand, bool)) evalFunc {
	p := c.compileProgram(n)
	return func(in evalInput) (operand, error) {
		if v, ok := quick(in); ok {
			return v, nil
		}

		v, err := p.run(in)
		return operandOfValue(v), err
	}
}

// compileSmall returns nil if n is not made of numbers, fields and arithmetic.
func compileSmall(n ast.Node) smallFunc {
	switch n := n.(type) {
	case *ast.ConstantNode:
		v, ok := parseSmall(fmt.Sprint(n.Value))
		return func(evalInput) (smallNumber, bool) { return v, ok }
	case *ast.IdentifierNode, *ast.MemberNode:
		return smallField(n, gjson.Number)
	case *ast.CallNode:
		if n.Callee.(*ast.IdentifierNode).Value == "number"+callee {
			return smallField(n.Arguments[0], gjson.String)
		}
	case *ast.UnaryNode:
		inner := compileNumeric(n.Node)
		if inner == nil || n.Operator != "-" {
			return nil
		}

		return func(in evalInput) (smallNumber, bool) {
			v, ok := inner(in)
			v.digits = -v.digits
			return v, ok
		}
	case *ast.BinaryNode:
		calculate := smallOperators[n.Operator]
		left, right := compileOperands(n)
		if calculate == nil || left == nil || right == nil {
			return nil
		}

		return func(in evalInput) (smallNumber, bool) {
			v, ok := left(in)
			if !ok {
				return v, false
			}

			w, ok := right(in)
			if !ok {
				return w, false
			}

			return calculate(v, w)
		}
	}

	return nil
}

// compileOperands compiles both sides of an operator. Texts count as numbers, except where they
// have a meaning of their own: in == and !=, and if two fields are added or compared.
func compileOperands(n *ast.BinaryNode) (left, right smallFunc) {
	takesTexts := n.Operator == "+" || isComparison(n.Operator)
	if n.Operator == "==" || n.Operator == "!=" || takesTexts && isField(n.Left) && isField(n.Right) {
		return compileSmall(n.Left), compileSmall(n.Right)
	}

	return compileNumeric(n.Left), compileNumeric(n.Right)
}

// compileNumeric is compileSmall for a place where a text counts as its number.
func compileNumeric(n ast.Node) smallFunc {
	if isField(n) {
		return smallField(n, gjson.String)
	}

	return compileSmall(n)
}

// smallField reads a field that contains a number, or a text if other is gjson.String.
func smallField(n ast.Node, other gjson.Type) smallFunc {
	f, ok := fieldOf(n)
	if !ok || f.meta {
		return nil
	}

	return func(in evalInput) (smallNumber, bool) {
		r := in.find(f.path)
		switch {
		case r.Type == gjson.Number:
			return parseSmall(r.Raw)
		case r.Type == other:
			return parseSmall(r.Str)
		}

		return smallNumber{}, false
	}
}

// parseSmall reads digits with an optional sign and point.
func parseSmall(text string) (n smallNumber, ok bool) {
	digits := strings.TrimPrefix(text, "-")
	if len(digits) == 0 || len(digits) > maxSmallPlaces+1 {
		return n, false
	}

	point := -1
	for i := range len(digits) {
		switch c := digits[i]; {
		case c >= '0' && c <= '9':
			n.digits = n.digits*10 + int64(c-'0')
		case c == '.' && point < 0 && i > 0 && i+1 < len(digits):
			point = i
		default:
			return n, false
		}
	}

	if point >= 0 {
		n.places = len(digits) - point - 1
	}

	if len(digits) < len(text) {
		n.digits = -n.digits
	}

	return n.normalize()
}

// normalize removes zeros from the end of the fraction. ok is false if the number is
// not small.
func (n smallNumber) normalize() (_ smallNumber, ok bool) {
	for n.places > 0 && n.digits%10 == 0 {
		n.digits /= 10
		n.places--
	}

	return n, n.digits > -maxSmall && n.digits < maxSmall && n.places <= maxSmallPlaces
}

func (n smallNumber) float() float64 {
	if n.places == 0 {
		return float64(n.digits)
	}

	return float64(n.digits) / math.Pow10(n.places)
}

// smallOperators calculate. ok is false if the result is not small.
var smallOperators = map[string]func(v, w smallNumber) (n smallNumber, ok bool){
	"+": func(v, w smallNumber) (smallNumber, bool) {
		v, w, ok := alignPlaces(v, w)
		if !ok {
			return v, false
		}

		return smallNumber{v.digits + w.digits, v.places}.normalize()
	},
	"-": func(v, w smallNumber) (smallNumber, bool) {
		v, w, ok := alignPlaces(v, w)
		if !ok {
			return v, false
		}

		return smallNumber{v.digits - w.digits, v.places}.normalize()
	},
	"*": func(v, w smallNumber) (smallNumber, bool) {
		if math.Abs(float64(v.digits)*float64(w.digits)) > math.MaxInt64/2 {
			return v, false
		}

		return smallNumber{v.digits * w.digits, v.places + w.places}.normalize()
	},
	"/": func(v, w smallNumber) (smallNumber, bool) {
		v, w, ok := alignPlaces(v, w)
		if !ok || w.digits == 0 {
			return v, false
		}

		// The loop ends without a result for 1/3.
		n := smallNumber{digits: v.digits}
		for n.digits%w.digits != 0 {
			if n.digits *= 10; n.digits <= -maxSmall || n.digits >= maxSmall {
				return n, false
			}

			n.places++
		}

		return smallNumber{n.digits / w.digits, n.places}.normalize()
	},
	"%": func(v, w smallNumber) (smallNumber, bool) {
		v, w, ok := alignPlaces(v, w)
		if !ok || w.digits == 0 {
			return v, false
		}

		return smallNumber{v.digits % w.digits, v.places}.normalize()
	},
}

// alignPlaces gives two numbers the same number of places.
func alignPlaces(v, w smallNumber) (_, _ smallNumber, ok bool) {
	places := max(v.places, w.places)
	for _, n := range []*smallNumber{&v, &w} {
		for ; n.places < places; n.places++ {
			if n.digits *= 10; n.digits <= -maxSmall || n.digits >= maxSmall {
				return v, w, false
			}
		}
	}

	return v, w, true
}
