package debezium

import (
	"bytes"
	"math/bits"
	"slices"
	"strconv"
)

// The limits of PostgreSQL's numeric. Conversions take quadratic time, so longer numbers are refused.
const (
	maxScale        = 16383
	maxDigits       = 131072 + maxScale
	maxDecimalBytes = maxDigits/2 + 1
)

func isScale(scale int64) bool { return -maxScale <= scale && scale <= maxScale }

// decimals converts between the text of a decimal and its digits as big-endian bytes in two's complement.
// It doesn't use math/big, which allocates for each text.
type decimals struct {
	words  []uint64 // of the magnitude, the lowest first
	digits []byte
}

// A word holds 19 digits.
const wordDigits, wordBase = 19, 1e19

// appendText appends the number whose digits are in unscaled. It changes unscaled.
func (d *decimals) appendText(dst, unscaled []byte, scale int) (_ []byte, ok bool) {
	if len(unscaled) == 0 || len(unscaled) > maxDecimalBytes {
		return dst, false
	}

	if unscaled[0] >= 0x80 {
		negate(unscaled)
		dst = append(dst, '-')
	}

	digits := d.reversedDigits(unscaled)
	isZero := len(digits) == 0
	for len(digits) <= max(scale, 0) {
		digits = append(digits, '0')
	}

	for i, digit := range slices.Backward(digits) {
		if dst = append(dst, digit); i == scale && i > 0 {
			dst = append(dst, '.')
		}
	}

	for ; scale < 0 && !isZero; scale++ {
		dst = append(dst, '0')
	}

	d.digits = digits
	return dst, true
}

// reversedDigits returns the digits of a big-endian number, the lowest first. Zero has none.
func (d *decimals) reversedDigits(magnitude []byte) []byte {
	d.words = zeroed(d.words, (len(magnitude)+7)/8)
	for i := range magnitude {
		d.words[i/8] |= uint64(magnitude[len(magnitude)-1-i]) << (i % 8 * 8)
	}

	digits := d.digits[:0]
	for words := d.words; len(words) > 0; {
		var rest uint64
		for i := len(words) - 1; i >= 0; i-- {
			words[i], rest = bits.Div64(rest, words[i], wordBase)
		}

		for len(words) > 0 && words[len(words)-1] == 0 {
			words = words[:len(words)-1]
		}

		for n := 0; n < wordDigits && (rest > 0 || len(words) > 0); n++ {
			digits, rest = append(digits, '0'+byte(rest%10)), rest/10
		}
	}

	return digits
}

// decimal is digits × 10^-scale.
type decimal struct {
	isNegative bool
	digits     []byte
	scale      int
}

// parse reads a number such as -1.50 or 1e3. The result is valid until the next call.
func (d *decimals) parse(text []byte) (number decimal, ok bool) {
	text, number.isNegative = bytes.CutPrefix(text, []byte("-"))
	if at := bytes.IndexAny(text, "eE"); at >= 0 {
		exponent, err := strconv.ParseInt(view(text[at+1:]), 10, 16)
		if err != nil {
			return number, false
		}

		text, number.scale = text[:at], -int(exponent)
	}

	whole, fraction, _ := bytes.Cut(text, []byte("."))
	d.digits = append(append(d.digits[:0], whole...), fraction...)
	number.digits, number.scale = d.digits, number.scale+len(fraction)
	return number, isDigits(d.digits) && len(d.digits) <= maxDigits && isScale(int64(number.scale))
}

func isDigits(text []byte) bool {
	return len(text) > 0 && !slices.ContainsFunc(text, func(digit byte) bool { return digit-'0' > 9 })
}

// rescale returns the same number with another scale. It returns false if that would drop digits.
func (d *decimals) rescale(number decimal, scale int) (_ decimal, ok bool) {
	for ; number.scale < scale; number.scale++ {
		d.digits = append(number.digits, '0')
		number.digits = d.digits
	}

	kept := max(0, len(number.digits)-(number.scale-scale))
	ok = len(bytes.TrimLeft(number.digits[kept:], "0")) == 0
	number.digits, number.scale = number.digits[:kept], scale
	return number, ok
}

// appendUnscaled appends the digits of a number in as few bytes as possible, as Java's BigInteger does.
func (d *decimals) appendUnscaled(dst []byte, number decimal) []byte {
	d.words = d.words[:0]
	for chunk := range slices.Chunk(number.digits, wordDigits) {
		carry, factor := uint64(0), uint64(1)
		for _, digit := range chunk {
			carry, factor = carry*10+uint64(digit-'0'), factor*10
		}

		for i, word := range d.words {
			high, low := bits.Mul64(word, factor)
			d.words[i], carry = bits.Add64(low, carry, 0)
			carry += high
		}

		d.words = append(d.words, carry)
	}

	start := len(dst)
	dst = append(dst, 0) // for the sign
	for i := len(d.words)*8 - 1; i >= 0; i-- {
		dst = append(dst, byte(d.words[i/8]>>(i%8*8)))
	}

	unscaled := dst[start:]
	if number.isNegative {
		negate(unscaled)
	}

	for len(unscaled) > 1 && unscaled[0] == byte(int8(unscaled[1])>>7) {
		unscaled = unscaled[1:]
	}

	return append(dst[:start], unscaled...)
}

// negate changes the sign of a big-endian number in two's complement.
func negate(number []byte) {
	carries := true
	for i := len(number) - 1; i >= 0; i-- {
		if number[i] = ^number[i]; carries {
			number[i]++
			carries = number[i] == 0
		}
	}
}
