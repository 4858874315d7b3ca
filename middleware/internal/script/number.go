package script

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"
	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

const (
	// maxDigits bounds a number that is calculated with, and its exponent.
	maxDigits = 1000
	maxBits   = maxDigits*3322/1000 + 1
	// quotientDigits is the precision of a quotient that has no end, as in Python's decimal.
	quotientDigits = 28
)

var (
	errNumberRange = fmt.Errorf("the number has more than %d digits (round it, or keep it as a text)", maxDigits)
	errZeroDivisor = errors.New("division by zero")
)

// number is a decimal. One that was read keeps its text, and is parsed when it is first needed. A result
// without places is a starlark.Int instead.
type number struct {
	text     string
	value    decimal.Decimal
	isParsed bool
	isQuoted bool // the payload had it as a string, and gets it back like that
}

func (n *number) Type() string          { return "decimal" }
func (n *number) Freeze()               { _, _ = n.decimal() } // workers may only read it afterwards
func (n *number) Hash() (uint32, error) { return 0, errors.ErrUnsupported }

func (n *number) Truth() starlark.Bool {
	if n.isParsed {
		return n.value.Sign() != 0
	}

	digits, _, _ := strings.Cut(strings.ToLower(n.text), "e")

	return starlark.Bool(strings.ContainsAny(digits, "123456789"))
}

func (n *number) String() string {
	if n.text != "" {
		return n.text
	}

	return n.value.StringFixed(-n.value.Exponent())
}

func (n *number) decimal() (decimal.Decimal, error) {
	if !n.isParsed {
		value, err := parseDecimal(n.text)
		if err != nil {
			return value, err
		}

		n.value, n.isParsed = value, true
	}

	return n.value, nil
}

func parseDecimal(text string) (decimal.Decimal, error) {
	if len(text) > 2*maxDigits {
		return decimal.Zero, errNumberRange
	}

	value, err := decimal.NewFromString(text)
	if err != nil || !isInRange(value) {
		return decimal.Zero, errNumberRange
	}

	return value, nil
}

func isInRange(d decimal.Decimal) bool {
	return d.Exponent() >= -maxDigits && d.NumDigits()+max(0, int(d.Exponent())) <= maxDigits
}

// numberOf returns the value of a JSON number, so that it prints as that text.
func numberOf(text string) starlark.Value {
	if strings.ContainsAny(text, ".eE") || text == "-0" || len(text) > maxDigits {
		return &number{text: text}
	}

	if small, err := strconv.ParseInt(text, 10, 64); err == nil {
		return starlark.MakeInt64(small)
	}

	large, _ := new(big.Int).SetString(text, 10)

	return starlark.MakeBigInt(large)
}

func isNumber(v starlark.Value) bool {
	switch v.(type) {
	case starlark.Int, *number:
		return true
	}

	return false
}

// digitsOf returns about the length of a number's text.
func digitsOf(v starlark.Value) int {
	if n, ok := v.(*number); ok {
		return len(n.String())
	}

	if _, isSmall := v.(starlark.Int).Int64(); isSmall {
		return 0
	}

	return v.(starlark.Int).BigInt().BitLen() / 3
}

func decimalOf(v starlark.Value) (decimal.Decimal, error) {
	switch v := v.(type) {
	case *number:
		return v.decimal()
	case starlark.Int:
		if small, ok := v.Int64(); ok {
			return decimal.NewFromInt(small), nil
		}

		return decimal.NewFromBigInt(v.BigInt(), 0), nil
	}

	return decimal.Zero, wrongType("a number", v)
}

func (m *meter) holdInteger(i starlark.Int) (starlark.Value, error) {
	if _, isSmall := i.Int64(); isSmall {
		return i, nil
	}

	bits := i.BigInt().BitLen()
	if bits > maxBits {
		return nil, errNumberRange
	}

	return i, m.allocate(1, itemBytes+bits/8)
}

// holdDecimal returns a calculated number.
func (m *meter) holdDecimal(d decimal.Decimal) (starlark.Value, error) {
	switch {
	case !isInRange(d):
		return nil, errNumberRange
	case d.Exponent() >= 0:
		return m.holdInteger(starlark.MakeBigInt(d.BigInt()))
	}

	return &number{value: d, isParsed: true}, m.allocate(1, itemBytes+d.NumDigits()/2)
}

// calculate applies an operator to two numbers. // and % round down for all of them, as Starlark does for integers.
func (m *meter) calculate(op syntax.Token, x, y starlark.Value) (starlark.Value, error) {
	_, isInteger := x.(starlark.Int)
	if _, isAlsoInteger := y.(starlark.Int); isInteger && isAlsoInteger && op != syntax.SLASH {
		result, err := starlark.Binary(op, x, y)
		if err != nil {
			return nil, err
		}

		return m.holdInteger(result.(starlark.Int))
	}

	a, b, err := decimalsOf(x, y)
	if err != nil {
		return nil, err
	}

	switch op {
	case syntax.PLUS:
		return m.holdDecimal(a.Add(b))
	case syntax.MINUS:
		return m.holdDecimal(a.Sub(b))
	case syntax.STAR:
		return m.holdDecimal(a.Mul(b))
	case syntax.SLASH, syntax.SLASHSLASH, syntax.PERCENT:
		if b.IsZero() {
			return nil, errZeroDivisor
		}

		return m.holdDecimal(divide(op, a, b))
	}

	return nil, wrongOperands(op, x, y)
}

func decimalsOf(x, y starlark.Value) (a, b decimal.Decimal, err error) {
	if a, err = decimalOf(x); err == nil {
		b, err = decimalOf(y)
	}

	return a, b, err
}

func divide(op syntax.Token, a, b decimal.Decimal) decimal.Decimal {
	if op == syntax.SLASH {
		return quotient(a, b)
	}

	whole, rest := a.QuoRem(b, 0)
	if rest.Sign()*b.Sign() < 0 {
		whole, rest = whole.Sub(decimal.NewFromInt(1)), rest.Add(b)
	}

	if op == syntax.PERCENT {
		return rest
	}

	return whole
}

// quotient is exact if it has an end. It then has the places of a less those of b, and more only if it needs them.
func quotient(a, b decimal.Decimal) decimal.Decimal {
	dividend, divisor := a.Coefficient(), b.Coefficient()
	exponent := a.Exponent() - b.Exponent()

	// The quotient ends if the reduced divisor has only the factors 2 and 5. The more frequent one says where.
	rest := new(big.Int).GCD(nil, nil, dividend, divisor)
	rest.Quo(divisor, rest).Abs(rest)
	twos, fives := rest.TrailingZeroBits(), uint(0)
	rest.Rsh(rest, twos)

	five, next, remainder := big.NewInt(5), new(big.Int), new(big.Int)
	for next.QuoRem(rest, five, remainder); remainder.Sign() == 0; next.QuoRem(rest, five, remainder) {
		rest.Set(next)
		fives++
	}

	if rest.BitLen() == 1 {
		exact, _ := a.QuoRem(b, int32(max(twos, fives))-exponent)
		return exact
	}

	aDigits, bDigits := int32(countDigits(dividend)), int32(countDigits(divisor))
	places := quotientDigits - (aDigits - bDigits) - exponent
	if decimal.NewFromBigInt(dividend, -aDigits).Abs().Cmp(decimal.NewFromBigInt(divisor, -bDigits).Abs()) >= 0 {
		places--
	}

	return a.DivRound(b, places) // no tie is possible
}

// countDigits is exact, unlike Decimal.NumDigits, which takes a logarithm.
func countDigits(i *big.Int) int { return len(strings.TrimPrefix(i.String(), "-")) }
