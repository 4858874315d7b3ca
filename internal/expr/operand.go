package expr

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

type operandKind uint8

const (
	isNull operandKind = iota
	isBool
	isNumber
	isText
	isOther // objects and lists
)

func (k operandKind) String() string {
	return [...]string{"null", "true or false", "a number", "a text", "a list or an object"}[k]
}

// operand is a value within an expression.
type operand struct {
	kind  operandKind
	truth bool
	// exact is true if whole contains the number.
	exact  bool
	whole  int64
	number float64
	// text is the content of a string, the JSON of an object or a list, or the original
	// text of a number.
	text string
}

// numberOf parses a decimal number. It returns null for other texts, and checks them
// before strconv, because its errors allocate.
func numberOf(text string) operand {
	if n, ok := scanSmall(text); ok && (n.digits != 0 || text[0] != '-') { // a float keeps the sign of -0.0
		return operand{kind: isNumber, exact: n.places == 0, whole: n.digits, number: n.float(), text: text}
	}

	return anyNumberOf(text)
}

// anyNumberOf is numberOf for all spellings and sizes.
func anyNumberOf(text string) operand {
	text = strings.TrimSpace(text)
	whole := len(text) > 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c >= '0' && c <= '9', i == 0 && len(text) > 1 && (c == '-' || c == '+'):
		case c == '.', c == 'e', c == 'E', (c == '-' || c == '+') && i > 0 && text[i-1]|0x20 == 'e':
			whole = false
		case c == '_' && i > 0: // 1_000
			return numberOf(strings.ReplaceAll(text, "_", ""))
		default:
			return operand{}
		}
	}

	if whole && (len(text) < 20 || len(text) == 20 && text[0] == '-') {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return operand{kind: isNumber, exact: true, whole: n, number: float64(n), text: text}
		}
	}

	if f, err := strconv.ParseFloat(text, 64); err == nil && !math.IsInf(f, 0) {
		return operand{kind: isNumber, number: f, text: text}
	}

	return operand{}
}

// toNumber converts strings and booleans to numbers, and everything else to null.
func (v operand) toNumber() operand {
	switch v.kind {
	case isNumber:
		return v
	case isText:
		return numberOf(v.text)
	case isBool:
		if v.truth {
			return numberOf("1")
		}

		return numberOf("0")
	}

	return operand{}
}

// asNumber converts strings that contain a number, and returns other values unchanged.
func (v operand) asNumber() operand {
	if v.kind == isText {
		if n := numberOf(v.text); n.kind == isNumber {
			return n
		}
	}

	return v
}

// compare orders two numbers.
func (v operand) compare(w operand) int {
	if v.exact && w.exact {
		return cmp.Compare(v.whole, w.whole)
	}

	// Rounding can make two numbers equal, but it never swaps them.
	if order := cmp.Compare(v.number, w.number); order != 0 {
		return order
	}

	var bv, bw [20]byte
	return compareDecimals(v.decimal(bv[:0]), w.decimal(bw[:0]))
}

// equal compares two values. Lists and objects are never equal.
func (v operand) equal(w operand) bool {
	if v.kind != w.kind {
		return false
	}

	switch v.kind {
	case isNull:
		return true
	case isBool:
		return v.truth == w.truth
	case isText:
		return v.text == w.text
	case isNumber:
		return v.compare(w) == 0
	}

	return false
}

// operandOf converts a JSON value. Numbers that are too large become null.
func operandOf(r gjson.Result) operand {
	switch r.Type {
	case gjson.True, gjson.False:
		return operand{kind: isBool, truth: r.Type == gjson.True}
	case gjson.String:
		return operand{kind: isText, text: r.Str}
	case gjson.JSON:
		return operand{kind: isOther, text: r.Raw}
	case gjson.Number:
		return numberOf(r.Raw)
	}

	return operand{}
}

// operandOfValue converts the result of a program.
func operandOfValue(v any) operand {
	switch v := v.(type) {
	case nil:
		return operand{}
	case bool:
		return operand{kind: isBool, truth: v}
	case string:
		return operand{kind: isText, text: v}
	case json.Number, decimal.Decimal, int:
		return numberOf(string(appendValue(nil, v)))
	}

	return operand{kind: isOther, text: string(appendValue(nil, v))}
}

// appendJSON appends the operand as JSON.
func (v operand) appendJSON(dst []byte) []byte {
	switch v.kind {
	case isBool:
		return strconv.AppendBool(dst, v.truth)
	case isText:
		return append(appendEscaped(append(dst, '"'), v.text), '"')
	case isOther:
		return append(dst, v.text...)
	case isNumber:
		if jsontext.IsNumber(bytesOf(v.text)) {
			return append(dst, v.text...)
		}

		if v.exact {
			return strconv.AppendInt(dst, v.whole, 10)
		}

		return appendFloat(dst, v.number)
	}

	return append(dst, "null"...)
}

// decimal returns the digits of a number, or nil for calculated numbers. It may use the
// memory of buf.
func (v operand) decimal(buf []byte) []byte {
	switch {
	case v.exact:
		return strconv.AppendInt(buf, v.whole, 10)
	case v.text == "":
		return nil
	}

	return bytesOf(v.text)
}

// compareDecimals compares two decimal numbers exactly. Without digits, they count as
// equal.
func compareDecimals(a, b []byte) int {
	if a == nil || b == nil {
		return 0
	}

	v, w := splitDecimal(a), splitDecimal(b)
	if v.sign != w.sign {
		return cmp.Compare(v.sign, w.sign)
	}

	if order := cmp.Compare(v.exponent, w.exponent); order != 0 {
		return order * v.sign
	}

	for i := 0; i < v.len() || i < w.len(); i++ {
		if order := cmp.Compare(v.digit(i), w.digit(i)); order != 0 {
			return order * v.sign
		}
	}

	return 0
}

// splitNumber is sign * 0.digits * 10^exponent; the first digit is not 0. sign is 0 for 0.
type splitNumber struct {
	sign            int
	whole, fraction []byte // the digits, in two pieces
	exponent        int64
}

func splitDecimal(text []byte) (d splitNumber) {
	const most = 1 << 40 // beyond what a record can hold
	d.sign = 1
	if text[0] == '-' {
		d.sign = -1
	}

	text = bytes.TrimLeft(text, "+-")
	if i := bytes.IndexAny(text, "eE"); i >= 0 {
		e, _ := strconv.ParseInt(stringView(text[i+1:]), 10, 64) // clamped if it is out of range
		d.exponent, text = max(min(e, most), -most), text[:i]
	}

	d.whole = text
	if i := bytes.IndexByte(text, '.'); i >= 0 {
		d.whole, d.fraction = text[:i], text[i+1:]
	}

	if d.whole = bytes.TrimLeft(d.whole, "0"); len(d.whole) == 0 {
		n := len(d.fraction)
		d.fraction = bytes.TrimLeft(d.fraction, "0")
		d.exponent -= int64(n - len(d.fraction))
	}

	d.exponent += int64(len(d.whole))
	if d.len() == 0 {
		return splitNumber{}
	}

	return d
}

func (d splitNumber) len() int { return len(d.whole) + len(d.fraction) }

func (d splitNumber) digit(i int) byte {
	switch {
	case i < len(d.whole):
		return d.whole[i]
	case i < d.len():
		return d.fraction[i-len(d.whole)]
	}

	return '0'
}
