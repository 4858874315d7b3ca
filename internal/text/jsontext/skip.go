package jsontext

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"
)

// Skip checks the JSON value that begins at b[i] and skips it. Leading white space is
// allowed. If the value is invalid, end is the position of the problem.
func Skip(b []byte, i int) (end int, p Problem) {
	c := checker{b: b, i: i}
	p = c.checkValue()
	return c.i, p
}

// SkipString is Skip for a string whose opening quote is b[i].
func SkipString(b []byte, i int) (end int, p Problem) {
	i++
	for {
		for i+8 <= len(b) {
			m := Special(binary.LittleEndian.Uint64(b[i:]))
			if m != 0 {
				i += bits.TrailingZeros64(m) >> 3
				break
			}

			i += 8
		}

		if i >= len(b) {
			return len(b), UnexpectedEnd
		}

		switch x := b[i]; {
		case x == '"':
			return i + 1, OK
		case x == '\\':
			if i+1 < len(b) && b[i+1] == '"' {
				i += 2
				continue
			}

			n := escapeLen(b[i:])
			if n == 0 {
				return i, BadEscape
			}

			i += n
		case x < 0x20:
			return i, ControlInString
		case x >= utf8.RuneSelf:
			r, n := utf8.DecodeRune(b[i:])
			if r == utf8.RuneError && n == 1 {
				return i, NotUTF8
			}

			i += n
		default:
			i++
		}
	}
}

// SkipSpace returns the position of the first byte at or after i that is not white
// space.
func SkipSpace(b []byte, i int) int {
	for i < len(b) && IsSpace(b[i]) {
		i++
	}

	return i
}

// IsNumber reports whether b is exactly one JSON number.
func IsNumber(b []byte) bool {
	if len(b) == 0 || b[0] != '-' && b[0]-'0' > 9 {
		return false
	}

	c := checker{b: b}
	return c.checkNumber() == OK && c.i == len(b)
}

// AppendUnescaped appends the content of a valid string, given without its quotes. Half
// of a surrogate pair becomes Replacement, as in encoding/json.
func AppendUnescaped(dst, s []byte) []byte {
	start := 0
	for i := 0; i < len(s); {
		if i+8 <= len(s) {
			// Non-ASCII bytes are flagged too, and copied one by one.
			m := Special(binary.LittleEndian.Uint64(s[i:]))
			if m == 0 {
				i += 8
				continue
			}

			i += bits.TrailingZeros64(m) >> 3
		}

		if s[i] != '\\' {
			i++
			continue
		}

		var n int
		dst = append(dst, s[start:i]...)
		dst, n = appendEscaped(dst, s[i:])
		i += n
		start = i
	}

	return append(dst, s[start:]...)
}

// AppendContent checks the string whose opening quote is b[i] and appends its content,
// in one pass. If p is not OK, ignore the appended bytes.
func AppendContent(dst, b []byte, i int) (out []byte, end int, p Problem) {
	for i++; ; {
		// Copy whole words, and take back what follows a special byte.
		for i+8 <= len(b) {
			w := binary.LittleEndian.Uint64(b[i : i+8])
			plain := bits.TrailingZeros64(Special(w)) >> 3
			if dst = binary.LittleEndian.AppendUint64(dst, w); plain < 8 {
				dst, i = dst[:len(dst)-8+plain], i+plain
				break
			}

			i += 8
		}

		if i >= len(b) {
			return dst, len(b), UnexpectedEnd
		}

		switch x := b[i]; {
		case x == '"':
			return dst, i + 1, OK
		case x == '\\' && i+1 < len(b) && b[i+1] == '"':
			dst, i = append(dst, '"'), i+2
		case x == '\\':
			if escapeLen(b[i:]) == 0 {
				return dst, i, BadEscape
			}

			var n int
			dst, n = appendEscaped(dst, b[i:])
			i += n
		case x < 0x20:
			return dst, i, ControlInString
		default:
			r, n := utf8.DecodeRune(b[i:])
			if r == utf8.RuneError && n == 1 {
				return dst, i, NotUTF8
			}

			dst, i = append(dst, b[i:i+n]...), i+n
		}
	}
}

// appendEscaped appends the character of the valid escape at the beginning of s. n is
// the length of the escape, or of both escapes of a surrogate pair.
func appendEscaped(dst, s []byte) (out []byte, n int) {
	x := s[1]
	switch x {
	case 'b':
		x = '\b'
	case 'f':
		x = '\f'
	case 'n':
		x = '\n'
	case 'r':
		x = '\r'
	case 't':
		x = '\t'
	case 'u':
		r, n := parseHex4(s[2:]), 6
		if utf16.IsSurrogate(r) {
			low := rune(-1)
			if len(s) >= 12 && s[6] == '\\' && s[7] == 'u' && escapeLen(s[6:]) == 6 {
				low = parseHex4(s[8:])
			}

			if r = utf16.DecodeRune(r, low); r != utf8.RuneError {
				n = 12
			}
		}

		return utf8.AppendRune(dst, r), n
	}

	return append(dst, x), 2
}

// parseHex4 reads four hexadecimal digits.
func parseHex4(s []byte) (r rune) {
	for _, x := range s[:4] {
		switch {
		case x <= '9':
			x -= '0'
		case x <= 'F':
			x -= 'A' - 10
		default:
			x -= 'a' - 10
		}

		r = r<<4 | rune(x)
	}

	return r
}

// IsBlankLine reports whether a line has only spaces, tabs and carriage returns.
func IsBlankLine(line []byte) bool {
	for _, c := range line {
		if c != ' ' && c != '\t' && c != '\r' {
			return false
		}
	}

	return true
}
