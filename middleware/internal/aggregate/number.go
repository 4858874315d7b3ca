package aggregate

import (
	"cmp"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"
	"github.com/tidwall/gjson"
)

const (
	// exactDigits is how many significant digits sum, min, max and last keep.
	exactDigits = 38
	// floatDigits is how many digits of any number survive in a float64.
	floatDigits = 15
	// decimalPlaces is the most places that amounts usually have. Values with more are mostly printed floats.
	decimalPlaces = 8
	// maxNumberBytes bounds the work for one value. Of a longer one, only the nearest float counts.
	maxNumberBytes = 1000
)

// exactNumber is a decimal number. If digits is "", it is the shortest decimal that gives float. Otherwise digits
// spells it in JSON, and float is the nearest float. So a number that a float can hold is stored and spelled like one.
type exactNumber struct {
	float  float64
	digits string
}

// exactNumberOf returns the number of a value, for which numberOf has returned float.
func exactNumberOf(value gjson.Result, float float64) (n exactNumber, isRounded bool) {
	text := value.Raw
	if value.Type == gjson.String {
		text = strings.TrimSpace(value.Str)
	}

	switch exponent := strings.IndexAny(text, "eE"); {
	case exponent < 0 && len(text) <= floatDigits:
		return exactNumber{float: float}, false
	case float == 0 && exponent >= 0: // the exponent may be huge
		return exactNumber{float: float}, strings.ContainsAny(text[:exponent], "123456789")
	case len(text) > maxNumberBytes:
		return exactNumber{float: float}, true
	}

	d, err := decimal.NewFromString(text)
	if err != nil || d.IsZero() { // a hexadecimal float, or a zero that may have a sign
		return exactNumber{float: float}, false
	}

	return roundExact(d)
}

// roundExact rounds to exactDigits, half to even.
func roundExact(d decimal.Decimal) (n exactNumber, isRounded bool) {
	if extra := len(significand(d)) - exactDigits; extra > 0 {
		rounded := d.RoundBank(-d.Exponent() - int32(extra)) // #nosec G115 -- maxNumberBytes bounds it
		d, isRounded = rounded, !rounded.Equal(d)
	}

	text := spellExact(d)
	n.float, _ = strconv.ParseFloat(text, 64) // the caller refuses an infinity
	if !isFinite(n.float) || !n.decimal().Equal(d) {
		n.digits = text
	}

	return n, isRounded
}

// significand returns the digits of a number, without sign and point.
func significand(d decimal.Decimal) string { return strings.TrimPrefix(d.Coefficient().String(), "-") }

// spellExact uses an exponent only for a very small or very large number.
func spellExact(d decimal.Decimal) string {
	digits := significand(d)
	exponent := int(d.Exponent()) + len(digits) - 1
	if d.IsZero() || -exactDigits <= exponent && exponent < exactDigits {
		return d.String()
	}

	mantissa := d.Shift(int32(-exponent)).String() // #nosec G115 -- maxNumberBytes and the range of floats bound it
	if exponent > 0 {
		return mantissa + "e+" + strconv.Itoa(exponent)
	}

	return mantissa + "e" + strconv.Itoa(exponent)
}

func (n exactNumber) decimal() decimal.Decimal {
	if n.digits != "" {
		if d, err := decimal.NewFromString(n.digits); err == nil {
			return d
		}
	}

	return decimal.RequireFromString(strconv.FormatFloat(n.float, 'e', -1, 64))
}

// plus returns the sum. Its float is infinite if it is too large.
func (n exactNumber) plus(other exactNumber) (sum exactNumber, isRounded bool) {
	// Most sums are of small counts or amounts of money, which need no allocation.
	if n.digits == "" && other.digits == "" {
		for _, scale := range [...]float64{1, 1e2, 1e6} {
			a, b := math.Round(n.float*scale), math.Round(other.float*scale)
			if math.Abs(a)+math.Abs(b) < math.Pow10(floatDigits) && a/scale == n.float && b/scale == other.float {
				return exactNumber{float: (a + b) / scale}, false
			}
		}
	}

	return roundExact(n.decimal().Add(other.decimal()))
}

func (n exactNumber) compare(other exactNumber) int {
	if n.float != other.float || n.digits == other.digits {
		return cmp.Compare(n.float, other.float)
	}

	return n.decimal().Cmp(other.decimal())
}

// hasNoise reports whether a number has more digits than each float keeps, and more places than amounts have.
func (n exactNumber) hasNoise() bool {
	if n.digits == "" && math.Round(n.float*1e6)/1e6 == n.float { // most are small counts or amounts of money
		return false
	}

	d := n.decimal()

	return d.Exponent() < -decimalPlaces && len(significand(d)) > floatDigits
}

// mayBeFloat reports whether a program may have printed a float like this, as %.17g prints 19.99 as 19.989999999999998.
func (n exactNumber) mayBeFloat() bool {
	if n.digits == "" || !isFinite(n.float) {
		return n.digits == ""
	}

	d := n.decimal()

	return d.Equal(decimal.RequireFromString(strconv.FormatFloat(n.float, 'e', len(significand(d))-1, 64)))
}

// result returns the number for encoding/json.
func (n exactNumber) result() any {
	if n.digits == "" {
		return n.float
	}

	return json.Number(n.digits)
}
