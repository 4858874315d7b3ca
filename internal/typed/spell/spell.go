// Package spell appends typed values as the JSON that package typed describes. Each function appends a
// whole JSON value, with its quotes, and allocates only if dst is too small.
package spell

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/jsontext"
)

// Text appends a string. If text is not UTF-8, it returns dst as it was, and false.
func Text(dst, text []byte) (_ []byte, ok bool) {
	const wordSize = 8

	out := append(dst, '"')

	// Whole words are copied, and then cut at the first byte that needs a closer look.
	for len(text) >= wordSize {
		word := binary.LittleEndian.Uint64(text)
		out = binary.LittleEndian.AppendUint64(out, word)

		special := jsontext.Special(word)
		if special == 0 {
			text = text[wordSize:]
			continue
		}

		plain := bits.TrailingZeros64(special) / 8
		out, text = out[:len(out)-wordSize+plain], text[plain:]
		if text[0] != '"' {
			break
		}

		out, text = append(out, '\\', '"'), text[1:]
	}

	for i, c := range text {
		switch {
		case c == '"':
			out = append(out, '\\', '"')
		case c >= ' ' && c < utf8.RuneSelf && c != '\\':
			out = append(out, c)
		case utf8.Valid(text[i:]):
			return append(jsontext.AppendEscaped(out, text[i:]), '"'), true
		default:
			return dst, false
		}
	}

	return append(out, '"'), true
}

// Base64 appends bytes in message.SpellingBase64.
func Base64(dst, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"')
}

// UUID appends a UUID in lower case, with hyphens.
func UUID(dst []byte, id [16]byte) []byte {
	dst = hex.AppendEncode(append(dst, '"'), id[:4])
	dst = hex.AppendEncode(append(dst, '-'), id[4:6])
	dst = hex.AppendEncode(append(dst, '-'), id[6:8])
	dst = hex.AppendEncode(append(dst, '-'), id[8:10])
	dst = hex.AppendEncode(append(dst, '-'), id[10:])

	return append(dst, '"')
}
