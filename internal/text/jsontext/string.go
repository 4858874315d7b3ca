// Package jsontext processes JSON as bytes, for code that runs once per record and must
// not allocate. It writes strings, checks values and walks objects. Fuzz tests compare
// it with encoding/json.
package jsontext

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// These constants serve to check eight bytes at once. The result has the top bit set in
// each byte that matches. Borrows can set bits above a true match but never below it,
// so only the lowest bit counts.
const (
	lowBits  = 0x0101010101010101
	highBits = 0x8080808080808080
	// Replacement is U+FFFD in UTF-8. Like encoding/json, we use it for invalid bytes.
	Replacement = "\xef\xbf\xbd"
)

// The loops over words are repeated in each function on purpose. Moving them to a
// shared function makes SkipString and AppendContent 5 to 25 % slower, even if it is
// inlined (BenchmarkSkipStrings).

// Special finds bytes that cannot be copied into a JSON string unchanged: control
// characters, quotes, backslashes and non-ASCII bytes. The lowest set bit of the result
// is in the first such byte.
func Special(w uint64) uint64 {
	// Flipping bit 1 makes the quote 0x20, next to the control characters. A non-ASCII byte keeps its high
	// bit in at least one of the differences.
	controlOrQuote := (w ^ lowBits*0x02) - lowBits*0x21
	backslash := (w ^ lowBits*'\\') - lowBits
	return (controlOrQuote | backslash) & highBits
}

// AppendString appends s to dst as a quoted JSON string. Invalid UTF-8 bytes become
// U+FFFD, as in encoding/json. Unlike there, <, > and & stay readable.
func AppendString(dst, s []byte) []byte {
	dst = append(dst, '"')
	dst = AppendEscaped(dst, s)
	return append(dst, '"')
}

// AppendEscaped is AppendString without the quotes.
func AppendEscaped(dst, s []byte) []byte {
	start := 0
	for i := 0; i < len(s); {
		if i+8 <= len(s) {
			m := Special(binary.LittleEndian.Uint64(s[i:]))
			if m == 0 {
				i += 8
				continue
			}

			i += bits.TrailingZeros64(m) >> 3
		}

		c := s[i]
		switch {
		case c >= utf8.RuneSelf:
			r, n := utf8.DecodeRune(s[i:])
			if r == utf8.RuneError && n == 1 {
				dst = append(dst, s[start:i]...)
				dst = append(dst, Replacement...)
				start = i + 1
			}

			i += n
		case c < 0x20 || c == '"' || c == '\\':
			dst = append(dst, s[start:i]...)
			dst = AppendEscape(dst, c)
			i++
			start = i
		default:
			i++
		}
	}

	return append(dst, s[start:]...)
}

// AppendEscape appends the escape sequence of a byte that needs one.
func AppendEscape(dst []byte, c byte) []byte {
	e := &escapes[c]
	return append(dst, e.text[:e.n]...)
}

// Escape returns the escape sequence of a byte below 0x20, a quote or a backslash. It
// is padded to a word, so that it can be stored at once.
func Escape(c byte) (word uint64, n int) {
	e := &escapes[c]
	return binary.LittleEndian.Uint64(e.text[:]), e.n
}

type escape struct {
	text [8]byte
	n    int
}

var escapes = func() (t [256]escape) {
	const hex = "0123456789abcdef"
	set := func(c byte, s string) { t[c].n = copy(t[c].text[:], s) }
	for c := range byte(0x20) {
		set(c, `\u00`+string([]byte{hex[c>>4], hex[c&15]}))
	}

	set('\b', `\b`)
	set('\f', `\f`)
	set('\n', `\n`)
	set('\r', `\r`)
	set('\t', `\t`)
	set('"', `\"`)
	set('\\', `\\`)
	return t
}()

// AppendCompact appends a JSON value without white space and without escapes that it
// doesn't need. Numbers keep their text. Text that is not JSON stays as it is. The result is
// never longer, so value may be the bytes after dst: AppendCompact(b[:n], b[n:]).
func AppendCompact(dst, value []byte) []byte {
	if len(value) > 0 && value[0] != '{' && value[0] != '[' && !IsSpace(value[0]) && bytes.IndexByte(value, '\\') < 0 {
		return append(dst, value...)
	}

	start := 0
	for i := 0; i < len(value); {
		switch {
		case IsSpace(value[i]):
			dst = append(dst, value[start:i]...)
			i = SkipSpace(value, i)
			start = i
		case value[i] == '"':
			end, p := SkipString(value, i)
			if p != OK {
				return append(dst, value[start:]...)
			}

			if bytes.IndexByte(value[i:end], '\\') >= 0 {
				dst = appendShortEscapes(append(dst, value[start:i]...), value[i:end])
				start = end
			}

			i = end
		default:
			i++
		}
	}

	return append(dst, value[start:]...)
}

// appendShortEscapes appends a valid string, and replaces escapes by their characters if
// JSON allows it. Half of a surrogate pair has no character, so it stays an escape.
func appendShortEscapes(dst, s []byte) []byte {
	start := 0
	for i := 0; i < len(s); {
		if s[i] != '\\' {
			i++
			continue
		}

		var room [utf8.UTFMax]byte
		text, n := appendEscaped(room[:0], s[i:])
		if string(text) != Replacement {
			dst = AppendEscaped(append(dst, s[start:i]...), text)
			start = i + n
		}

		i += n
	}

	return append(dst, s[start:]...)
}

// CloseObject makes an object of the fields that were appended since start.
func CloseObject(dst []byte, start int) []byte {
	if len(dst) == start {
		return append(dst, "{}"...)
	}

	dst[start] = '{'
	return append(dst, '}')
}

// InvalidUTF8 returns the position of the first byte of text that is not UTF-8, or -1.
func InvalidUTF8(text []byte) int {
	if utf8.Valid(text) {
		return -1
	}

	for at := 0; ; {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return at
		}

		at += size
	}
}
