package jsontext

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
)

// IsWhole reports whether a JSON number is a 64-bit integer without a fraction or an
// exponent. As in mq-bridge, 1.0 is not an integer.
func IsWhole(number []byte) bool {
	for _, c := range number {
		if c == '.' || c|0x20 == 'e' {
			return false
		}
	}

	if len(number) < 19 {
		return true
	}

	_, err := strconv.ParseInt(string(number), 10, 64)
	if err != nil {
		_, err = strconv.ParseUint(string(number), 10, 64)
	}

	return err == nil
}

// maxFloatDigits bounds the numbers that AppendNumber rewrites. Longer ones could
// lose digits, and so could one of this length without a sign or a zero at its ends.
const maxFloatDigits = 17

// AppendNumber appends a JSON number as mq-bridge writes it into a string:
// 1.50 is 1.5, and 1e2 is 100.0.
func AppendNumber(dst, number []byte) []byte {
	if len(number) > maxFloatDigits || IsWhole(number) || len(bytes.Trim(number, "-0")) == maxFloatDigits {
		return append(dst, number...)
	}

	f, err := strconv.ParseFloat(string(number), 64)
	tooSmall := math.Abs(f) < 1e-307 && bytes.ContainsAny(number, "eE")
	if err != nil || tooSmall {
		return append(dst, number...)
	}

	return AppendFloat(dst, f)
}

// AppendFloat appends a finite number, always with a fraction or an exponent.
func AppendFloat(dst []byte, f float64) []byte {
	if a := math.Abs(f); a != 0 && (a < 1e-5 || a >= 1e16) {
		text := strconv.FormatFloat(f, 'e', -1, 64)
		return append(dst, strings.Replace(text, "e-0", "e-", 1)...)
	}

	mark := len(dst)
	dst = strconv.AppendFloat(dst, f, 'f', -1, 64)
	if bytes.IndexByte(dst[mark:], '.') < 0 {
		dst = append(dst, ".0"...)
	}

	return dst
}

// RespellNumbers rewrites the valid JSON in text[from:] without white space, and its numbers with
// appendNumber.
func RespellNumbers(text []byte, from int, appendNumber func(dst, number []byte) []byte) []byte {
	out := text
	for i := SkipSpace(text, from); i < len(text); {
		end := i + 1
		switch c := text[i]; {
		case c == '"':
			end, _ = SkipString(text, i)
			out = append(out, text[i:end]...)
		case c == '-' || c >= '0' && c <= '9':
			end, _ = Skip(text, i)
			out = appendNumber(out, text[i:end])
		default:
			out = append(out, c)
		}

		i = SkipSpace(text, max(end, i+1))
	}

	return slices.Delete(out, from, len(text))
}
