package spell

import (
	"bytes"
	"math"
	"math/bits"
	"slices"
	"strconv"
)

// Float64 appends the shortest number that reads back as f, always with a fraction or an exponent.
// The values that JSON lacks are the strings "NaN", "Infinity" and "-Infinity".
func Float64(dst []byte, f float64) []byte {
	// Prices and measurements have few digits. No two decimals of up to 15 digits have the same float, so
	// one that reads back is the shortest.
	if size := math.Abs(f); size < 1e11 {
		if scaled := int64(size*1e4 + 0.5); float64(scaled)/1e4 == size {
			if math.Signbit(f) {
				dst = append(dst, '-')
			}

			dst = append(strconv.AppendInt(dst, scaled/1e4, 10), '.')
			dst = appendPair(appendPair(dst, scaled%1e4/100), scaled%100)

			return trimZeros(dst)
		}
	}

	return appendFloat(dst, f, 64)
}

// Float32 is Float64 for a number that is read back with 32 bits.
func Float32(dst []byte, f float32) []byte { return appendFloat(dst, float64(f), 32) }

func appendFloat(dst []byte, f float64, bitSize int) []byte {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case size != 0 && (size < 1e-5 || size >= 1e16):
		dst = strconv.AppendFloat(dst, f, 'e', -1, bitSize)
		if last := len(dst) - 1; bytes.HasSuffix(dst[:last], []byte("e-0")) {
			dst = append(dst[:last-1], dst[last])
		}

		return dst
	case f == math.Trunc(f):
		return append(strconv.AppendFloat(dst, f, 'f', -1, bitSize), ".0"...)
	}

	return strconv.AppendFloat(dst, f, 'f', -1, bitSize)
}

// Decimal appends unscaled / 10^scale with all digits of the scale, which must not be negative.
func Decimal(dst []byte, unscaled int64, scale int) []byte {
	dst = append(dst, '"')
	start := len(dst)
	if unscaled < 0 {
		start++
	}

	return endDecimal(strconv.AppendInt(dst, unscaled, 10), start, scale)
}

// DecimalBytes is Decimal for a big-endian two's complement. No bytes are zero. It allocates for more
// than 64 bytes, and its time is quadratic, so callers must limit both length and scale.
func DecimalBytes(dst, unscaled []byte, scale int) []byte {
	var sign byte
	if len(unscaled) > 0 && unscaled[0] >= 0x80 {
		sign = 0xff
	}

	for len(unscaled) > 0 && unscaled[0] == sign {
		unscaled = unscaled[1:]
	}

	// The lowest word comes first. A negative number is inverted, and then grows by one.
	count := len(unscaled)/8 + 1
	words := slices.Grow(make([]uint64, 0, 9), count)[:count]
	for i := range unscaled {
		words[i/8] |= uint64(unscaled[len(unscaled)-1-i]^sign) << (i % 8 * 8)
	}

	dst = append(dst, '"')
	if sign != 0 {
		dst = append(dst, '-')
		for i, carry := 0, uint64(1); carry != 0; i++ {
			words[i], carry = bits.Add64(words[i], 0, carry)
		}
	}

	return endDecimal(appendWords(dst, words), len(dst), scale)
}

// appendWords appends the digits of a number, and destroys it.
func appendWords(dst []byte, words []uint64) []byte {
	for len(words) > 1 && words[len(words)-1] == 0 {
		words = words[:len(words)-1]
	}

	if len(words) == 1 {
		return strconv.AppendUint(dst, words[0], 10)
	}

	var rest uint64
	for i, word := range slices.Backward(words) {
		words[i], rest = bits.Div64(rest, word, 1e19)
	}

	dst = appendWords(dst, words)

	return padDigits(strconv.AppendUint(dst, rest, 10), len(dst), 19)
}

// endDecimal puts the point into the digits dst[start:], and closes the string.
func endDecimal(dst []byte, start, scale int) []byte {
	if scale > 0 {
		dst = append(padDigits(dst, start, scale+1), 0)
		point := len(dst) - 1 - scale
		copy(dst[point+1:], dst[point:])
		dst[point] = '.'
	}

	return append(dst, '"')
}

// padDigits puts zeros before the digits dst[start:], until there are width of them.
func padDigits(dst []byte, start, width int) []byte {
	missing := width - (len(dst) - start)
	if missing <= 0 {
		return dst
	}

	dst = slices.Grow(dst, missing)[:start+width]
	copy(dst[start+missing:], dst[start:])
	for i := range missing {
		dst[start+i] = '0'
	}

	return dst
}

// trimZeros drops the zeros at the end of a fraction, but keeps one digit.
func trimZeros(dst []byte) []byte {
	for dst[len(dst)-1] == '0' && dst[len(dst)-2] != '.' {
		dst = dst[:len(dst)-1]
	}

	return dst
}

const pairs = "00010203040506070809101112131415161718192021222324252627282930313233343536373839404142434445464748" +
	"495051525354555657585960616263646566676869707172737475767778798081828384858687888990919293949596979899"

// appendPair appends the two digits of a number below 100.
func appendPair(dst []byte, number int64) []byte {
	return append(dst, pairs[2*number], pairs[2*number+1])
}
