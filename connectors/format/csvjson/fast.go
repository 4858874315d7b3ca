package csvjson

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

const (
	ones = 0x0101010101010101
	tops = 0x8080808080808080
	lows = tops - ones // all bits but the top ones
	word = 8
	// quoteToBackslash turns a quote into a backslash by XOR.
	quoteToBackslash = '"' ^ '\\'
	// shortKey is the least capacity of a key. Copying a constant size needs no call.
	shortKey = 32
)

// convertFast converts a well-formed line to out[o:], eight bytes at a time. It returns the ends of
// the record and of its object. For anything unusual, and near the end of either buffer, it returns
// 0, and Convert starts again.
func (s *Scanner) convertFast(out []byte, o int, src []byte) (recordEnd, objectEnd int) {
	i, separators := 0, ones*uint64(s.sep)
	for column, key := range s.keys {
		if column > 0 {
			if src[i] != s.sep {
				return 0, 0
			}

			i++
		}

		if o+cap(key) > len(out) || i == len(src) {
			return 0, 0
		}

		short := [shortKey]byte(key[:shortKey])
		if *(*[shortKey]byte)(out[o:]) = short; len(key) > shortKey {
			copy(out[o:], key)
		}

		o += len(key)
		if src[i] == s.quote {
			if i, o = s.copyQuoted(out, o, src, i); i == len(src) {
				return 0, 0
			}

			continue
		}

		for {
			if i+word > len(src) || o+2*word > len(out) {
				return 0, 0
			}

			w := binary.LittleEndian.Uint64(src[i : i+word])
			binary.LittleEndian.PutUint64(out[o:o+word], w)
			x := w ^ separators
			marks := jsontext.Special(w) | (x-ones)&^x&tops
			if marks == 0 {
				i, o = i+word, o+word
				continue
			}

			plain := bits.TrailingZeros64(marks) >> 3
			i, o = i+plain, o+plain
			if c := src[i]; c == s.sep || c == '\n' || c == '\r' {
				break
			}

			i, o = copySpecial(out, o, src, i)
		}
	}

	if src[i] == '\r' {
		i++
	}

	if i == len(src) || src[i] != '\n' {
		return 0, 0
	}

	out[o], out[o+1], out[o+2] = '"', '}', '\n'
	return i + 1, o + 3
}

// copyQuoted copies the field whose opening quote is src[i]. It returns the positions after it. To
// give up, it returns the end of src.
func (s *Scanner) copyQuoted(out []byte, o int, src []byte, i int) (int, int) {
	if src[i] != '"' {
		return len(src), o
	}

	for i++; i+word <= len(src) && o+2*word <= len(out); {
		w := binary.LittleEndian.Uint64(src[i : i+word])
		x, y := w^ones*'"', w^ones*'\\'
		quotes := ^((x&lows + lows) | x | lows) // exact: a hit never marks the lane above it
		others := ((w-ones*0x20)&^w | (y-ones)&^y | w) & tops

		// A doubled quote becomes an escaped one of the same length, so it is patched in place.
		for quotes != 0 {
			first := bits.TrailingZeros64(quotes) & 56
			if quotes>>first&0x8000 == 0 {
				break
			}

			w ^= quoteToBackslash << first
			quotes &^= 0x8080 << first
		}

		binary.LittleEndian.PutUint64(out[o:o+word], w)
		if quotes|others == 0 {
			i, o = i+word, o+word
			continue
		}

		plain := bits.TrailingZeros64(quotes|others) >> 3
		switch i, o = i+plain, o+plain; src[i] {
		case '"':
			if plain < word-1 { // a quote in the last lane may be the first of two
				return i + 1, o
			}
		case '\\':
			i, o = s.copyBackslash(out, o, src, i)
		default:
			i, o = copySpecial(out, o, src, i)
		}
	}

	return len(src), o
}

// copySpecial copies one character that needs an escape or has several bytes. If it isn't UTF-8,
// copySpecial returns the end of src.
func copySpecial(out []byte, o int, src []byte, i int) (int, int) {
	if src[i] < utf8.RuneSelf {
		escape, size := jsontext.Escape(src[i])
		binary.LittleEndian.PutUint64(out[o:], escape)
		return i + 1, o + size
	}

	_, size := utf8.DecodeRune(src[i:])
	if size == 1 {
		return len(src), o
	}

	return i + size, o + copy(out[o:], src[i:i+size])
}
