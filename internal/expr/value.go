package expr

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/shopspring/decimal"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// The values of programs are nil, bool, string, []any, *objectValue, interval and moment. A number is
// a json.Number from the payload, a decimal.Decimal from a calculation, or an int from counting.

// interval is a range such as [1..10] or (1..10]. A round bracket excludes the end. Reversed
// brackets select the outside: ]1..10[ is up to 1, and from 10.
type interval struct {
	first, last decimal.Decimal
	brackets    string
	ofDates     bool // the ends are those of orderKey
}

func (i interval) String() string {
	return i.brackets[:1] + i.first.String() + ".." + i.last.String() + i.brackets[1:]
}

// bracketOperators say how a value in an interval compares with the end at each bracket.
var bracketOperators = map[byte]string{'[': ">=", '(': ">", ']': "<=", ')': "<"}

func (i interval) contains(d decimal.Decimal) bool {
	fitsFirst, fitsLast := orderHolds(bracketOperators[i.brackets[0]], d.Cmp(i.first)), orderHolds(bracketOperators[i.brackets[1]], d.Cmp(i.last))
	if i.brackets[0] == ']' || i.brackets[0] == ')' {
		return fitsFirst || fitsLast
	}

	return fitsFirst && fitsLast
}

// maxItems bounds the list that an interval becomes.
const maxItems = 100_000

func (i interval) items() ([]any, error) {
	if n := i.last.Sub(i.first); n.Cmp(decimal.NewFromInt(maxItems)) > 0 {
		return nil, fmt.Errorf("the interval has more than %d numbers", maxItems)
	}

	i.first, i.last = i.first.Truncate(0), i.last.Truncate(0)
	list := []any{}
	for d := i.first; d.Cmp(i.last) <= 0; d = d.Add(decimal.NewFromInt(1)) {
		if i.contains(d) {
			list = append(list, d)
		}
	}

	return list, nil
}

// valueKind returns the type of a value for errors.
func valueKind(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "true or false"
	case string:
		return "a text"
	case json.Number, decimal.Decimal, int:
		return "a number"
	case []any:
		return "a list"
	case interval:
		return "an interval"
	case moment:
		return "a date"
	}

	return "an object"
}

// Like mq-bridge, calculated numbers have at most 28 decimal places and 29 digits
// before the point.
const maxPlaces, maxWholeDigits = 28, 29

var errNumberRange = fmt.Errorf("the number is too large to calculate with: the limit is %d digits before the point, and %d characters", maxWholeDigits, maxNumberBytes)

// boundDecimal rounds a calculated number to the supported range.
func boundDecimal(d decimal.Decimal) (decimal.Decimal, error) {
	size := d.NumDigits() + int(d.Exponent())
	switch {
	case d.IsZero() && d.Exponent() > 0, size < -maxPlaces:
		return decimal.Zero, nil
	case size > maxWholeDigits:
		return d, errNumberRange
	case d.Exponent() < -maxPlaces:
		d = d.RoundBank(maxPlaces)
	}

	// Drop decimal places until the digits fit into 96 bits.
	for d.Exponent() < 0 && d.Coefficient().BitLen() > 96 {
		d = d.RoundBank(-d.Exponent() - 1)
	}

	if d.Exponent() == 0 && d.Coefficient().BitLen() > 96 {
		return d, errNumberRange
	}

	return d, nil
}

// toDecimal converts a number. ok is false for other values.
func toDecimal(v any) (d decimal.Decimal, ok bool, err error) {
	switch v := v.(type) {
	case decimal.Decimal:
		return v, true, nil
	case int:
		return decimal.NewFromInt(int64(v)), true, nil
	case json.Number:
		if d, err = parseDecimal(string(v)); err == nil && d.Exponent() < 0 {
			d = withoutZeros(d) // 1.50 in a payload is 1.5
		}

		return d, true, err
	}

	return d, false, nil
}

// maxNumberBytes bounds the time for parsing a number, which is quadratic in its length.
const maxNumberBytes = 4096

// parseDecimal reads a number that may be as long as a record.
func parseDecimal(text string) (decimal.Decimal, error) {
	if len(text) > maxNumberBytes {
		return decimal.Zero, errNumberRange
	}

	d, err := decimal.NewFromString(text)
	if err != nil {
		return d, errNumberRange
	}

	return boundDecimal(d)
}

func withoutZeros(d decimal.Decimal) decimal.Decimal {
	d, _ = decimal.NewFromString(d.String())
	return d
}

func decimalText(d decimal.Decimal) string { return d.StringFixed(max(0, -d.Exponent())) }

// textOf converts a value for string() and for templates in backticks.
func textOf(v any) (string, error) {
	switch v := v.(type) {
	case nil:
		return "null", nil
	case bool:
		return strconv.FormatBool(v), nil
	case string:
		return v, nil
	case moment:
		if !v.valid {
			return "", errNoDate
		}

		return v.String(), nil
	}

	d, ok, err := toDecimal(v)
	if err == nil && !ok {
		err = fmt.Errorf("%s cannot become a text: take one of its fields", valueKind(v))
	}

	return decimalText(d), err
}

// equalValues compares two values. Lists and objects are never equal.
func equalValues(a, b any) bool {
	if order, ok := orderOfDates(a, b); ok {
		return order == 0
	}

	switch a.(type) {
	case nil, bool, string:
		switch b.(type) {
		case nil, bool, string:
			return a == b
		}

		return false
	}

	x, isNumber, err := toDecimal(a)
	y, alsoNumber, otherErr := toDecimal(b)
	return isNumber && alsoNumber && err == nil && otherErr == nil && x.Equal(y)
}

// appendValue appends a value as JSON. Numbers of the payload keep their text.
func appendValue(dst []byte, v any) []byte {
	switch v := absentAsNull(v).(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int:
		return strconv.AppendInt(dst, int64(v), 10)
	case json.Number:
		return append(dst, v...)
	case decimal.Decimal:
		return appendDecimal(dst, v)
	case string:
		return jsontext.AppendString(dst, bytesOf(v))
	case []any:
		dst = append(dst, '[')
		for i, item := range v {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = appendValue(dst, item)
		}

		return append(dst, ']')
	case *objectValue:
		dst = append(dst, '{')
		for i, name := range v.names {
			if i > 0 {
				dst = append(dst, ',')
			}

			dst = append(jsontext.AppendString(dst, bytesOf(name)), ':')
			dst = appendValue(dst, v.values[name])
		}

		return append(dst, '}')
	}

	return jsontext.AppendString(dst, []byte(fmt.Sprint(v)))
}

// appendDecimal appends a calculated number. Like mq-bridge, it converts the first 19
// digits of a fraction to floating point: 1/3 is 0.33333333333333337 in both programs.
func appendDecimal(dst []byte, d decimal.Decimal) []byte {
	if d.IsInteger() {
		return append(dst, d.StringFixed(0)...)
	}

	text := d.Abs().String()
	digits, places, fraction := uint64(0), 0, false
	for i := range len(text) {
		if text[i] == '.' {
			fraction = true
			continue
		}

		digit := uint64(text[i] - '0')
		if digits > (math.MaxUint64-digit)/10 {
			if !fraction {
				return append(dst, d.String()...) // too large for this conversion
			}

			break
		}

		digits = digits*10 + digit
		if fraction {
			places++
		}
	}

	f := float64(digits) / math.Pow10(places)
	if d.Sign() < 0 {
		f = -f
	}

	return appendFloat(dst, f)
}

func appendFloat(dst []byte, f float64) []byte {
	if a := math.Abs(f); a < 1e-6 {
		return strconv.AppendFloat(dst, f, 'e', -1, 64)
	}

	return strconv.AppendFloat(dst, f, 'f', -1, 64)
}
