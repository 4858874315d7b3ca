// Package spell appends typed values as the JSON that package typed describes. Each function appends a
// whole JSON value, with its quotes, and allocates only if dst is too small.
package spell

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/jsontext"
)

// Text appends a string. If text is not UTF-8, it returns dst as it was, and false.
func Text(dst, text []byte) (_ []byte, ok bool) {
	out, rest := append(dst, '"'), text
	for len(rest) >= 8 && jsontext.Special(binary.LittleEndian.Uint64(rest)) == 0 {
		rest = rest[8:]
	}

	out = append(out, text[:len(text)-len(rest)]...)

	for len(rest) > 0 {
		part := rest[:min(len(rest), maxPrintable)]
		if out, ok = appendPrintable(out, part); !ok {
			if !utf8.Valid(rest) {
				return dst, false
			}

			return append(jsontext.AppendEscaped(out, rest), '"'), true
		}

		rest = rest[len(part):]
	}

	return append(out, '"'), true
}

const maxPrintable = 63

// appendPrintable escapes a short text, if all of it is printable ASCII. Text that holds JSON is full of
// quotes, so the loop has no branch to mispredict.
func appendPrintable(dst, text []byte) (_ []byte, ok bool) {
	var escaped [2*maxPrintable + 3]byte
	var end uint32

	for _, c := range text {
		form := printableForms[c]
		binary.LittleEndian.PutUint16(escaped[uint(end)%128:], uint16(form))
		end += form >> 16
	}

	if end > 2*maxPrintable {
		return dst, false
	}

	return append(dst, escaped[:end]...), true
}

// printableForms has the JSON of a byte in 16 bits, and its length above them. That of other bytes is too great.
var printableForms = func() (forms [256]uint32) {
	for c := range uint32(len(forms)) {
		switch {
		case c < ' ' || c >= utf8.RuneSelf:
			forms[c] = 0xffff << 16
		case c == '"' || c == '\\':
			forms[c] = 2<<16 | c<<8 | '\\'
		default:
			forms[c] = 1<<16 | c
		}
	}

	return forms
}()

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
