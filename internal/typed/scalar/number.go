package scalar

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"

	"github.com/mqbridge/mqb/message"
)

// MaxIntDigits is the greatest precision of a decimal that fits an int64.
const MaxIntDigits = 18

var powersOfTen = [MaxIntDigits + 1]int64{
	1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18,
}

// parseShort reads a number such as -12.50 that is too short to overflow.
func parseShort(text []byte) (unscaled int64, scale int, ok bool) {
	sign := int64(1)
	if len(text) > 0 && text[0] == '-' {
		sign, text = -1, text[1:]
	}

	if len(text) == 0 || len(text) > MaxIntDigits {
		return 0, 0, false
	}

	for i, letter := range text {
		switch {
		case letter-'0' <= 9:
			unscaled = unscaled*10 + int64(letter-'0')
		case letter == '.' && scale == 0 && i < len(text)-1:
			scale = len(text) - 1 - i
		default:
			return 0, 0, false
		}
	}

	return sign * unscaled, scale, true
}

func shortInt(text []byte, to *message.Column) (int64, bool) {
	number, scale, ok := parseShort(text)
	switch {
	case !ok || scale > 0 || to.Size <= 0:
		return 0, false
	case to.Unsigned:
		return number, number>>to.Size == 0
	}

	return number, number>>(to.Size-1) == number>>63
}

func shortDecimal(text []byte, to *message.Column) (int64, bool) {
	number, scale, ok := parseShort(text)
	zeros := to.Scale - scale
	if !ok || zeros < 0 || zeros >= to.Size || to.Size > MaxIntDigits || to.Unsigned {
		return 0, false
	}

	return number * powersOfTen[zeros], max(number, -number) < powersOfTen[to.Size-zeros]
}

// shortFloat divides two floats that are exact, which gives the nearest float.
func shortFloat(text []byte, to *message.Column) (float64, bool) {
	number, scale, ok := parseShort(text)
	if !ok || to.Size == 32 || to.Unsigned || max(number, -number) >= 1e15 || number == 0 && text[0] == '-' {
		return 0, false
	}

	return float64(number) / float64(powersOfTen[scale]), true
}

// printedFloat reads a float that a program has printed in its shortest form.
func (c *Converter) printedFloat(text []byte, to *message.Column) (float64, bool) {
	if to.Size != 32 && to.Size != 64 || to.Unsigned || bytes.IndexByte(text, '.') < 0 {
		return 0, false
	}

	number, err := strconv.ParseFloat(string(text), to.Size)
	c.buffer = strconv.AppendFloat(c.buffer[:0], number, 'f', -1, to.Size)

	return number, err == nil && bytes.Equal(c.buffer, text)
}

func parseInt(text []byte, isUnsigned bool) (int64, bool) {
	if isUnsigned {
		number, err := strconv.ParseUint(string(text), 10, 64)
		return int64(number), err == nil
	}

	number, err := strconv.ParseInt(string(text), 10, 64)

	return number, err == nil
}

// DecimalSize returns the bytes that a decimal with a precision needs.
func DecimalSize(precision int) int { return int(float64(precision)*(math.Ln10/math.Ln2)+1)/8 + 1 }

// unscale converts a number without an exponent that is known to fit its column.
func (c *Converter) unscale(text []byte, to *message.Column) Value {
	text, isNegative := bytes.CutPrefix(text, []byte("-"))
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	c.buffer = append(c.buffer[:0], make([]byte, max(8, DecimalSize(to.Size)))...)

	const step = 16 // so many digits times a byte fit an int64
	for _, digits := range [...][]byte{whole, fraction} {
		for len(digits) > 0 {
			count := min(len(digits), step)
			number, _, _ := parseShort(digits[:count])
			multiplyAdd(c.buffer, powersOfTen[count], number)
			digits = digits[count:]
		}
	}

	for zeros := to.Scale - len(fraction); zeros > 0; zeros -= step {
		multiplyAdd(c.buffer, powersOfTen[min(zeros, step)], 0)
	}

	if isNegative {
		multiplyAdd(c.buffer, -1, 0)
	}

	if to.Size <= MaxIntDigits {
		return Value{Int: int64(binary.BigEndian.Uint64(c.buffer))}
	}

	return Value{Bytes: c.buffer}
}

// multiplyAdd sets a big-endian number to number*factor + carry.
func multiplyAdd(number []byte, factor, carry int64) {
	for i := len(number) - 1; i >= 0; i-- {
		carry += int64(number[i]) * factor
		number[i] = byte(carry)
		carry >>= 8
	}
}

// AppendDecimal appends a converted decimal in big-endian two's complement, in as few bytes as it needs
// but at least in size.
func AppendDecimal(dst []byte, value Value, size int) []byte {
	var short [8]byte
	number := value.Bytes
	if len(number) == 0 {
		number = binary.BigEndian.AppendUint64(short[:0], uint64(value.Int))
	}

	sign := byte(int8(number[0]) >> 7)
	for len(number) > 1 && number[0] == sign && (number[1]^sign)&0x80 == 0 {
		number = number[1:]
	}

	for range size - len(number) {
		dst = append(dst, sign)
	}

	return append(dst, number...)
}

// BitsAsNumber returns the integer type for a BIT of MySQL, or nil for a string of bits. As text, its
// hexadecimal 10 would return as ten.
func BitsAsNumber(bits *message.Column) *message.Column {
	if bits.Spelling == message.SpellingPlain || bits.Spelling == message.SpellingQuoted || bits.Size <= 0 || bits.Size > 64 {
		return nil
	}

	return &message.Column{Type: message.TypeInt, Size: bits.Size, Unsigned: true}
}
