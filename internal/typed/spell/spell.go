// Package spell appends typed values as the JSON that package typed describes. Each function appends a
// whole JSON value, with its quotes, and allocates only if dst is too small.
package spell

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Text appends a string. If text is not UTF-8, it returns dst as it was, and false.
func Text(dst, text []byte) (_ []byte, ok bool) {
	out, rest := append(dst, '"'), text
	for len(rest) >= 8 && jsontext.Special(binary.LittleEndian.Uint64(rest)) == 0 {
		rest = rest[8:]
	}

	out = append(out, text[:len(text)-len(rest)]...)

	// Text that holds JSON is full of quotes. A table escapes them without a branch to mispredict.
	room, end, done := out[:cap(out)], len(out), 0
	for ; done < len(rest) && end+2 <= len(room); done++ {
		form := &shortForms[rest[done]]
		if form.length == 0 {
			break
		}

		*(*[2]byte)(room[end : end+2 : end+2]) = form.bytes
		end += int(form.length)
	}

	if out, rest = room[:end], rest[done:]; len(rest) > 0 {
		if !utf8.Valid(rest) {
			return dst, false
		}

		out = jsontext.AppendEscaped(out, rest)
	}

	return append(out, '"'), true
}

type shortForm struct {
	bytes  [2]byte
	length uint16
}

// shortForms has the JSON of printable ASCII.
var shortForms = func() (forms [256]shortForm) {
	for c := byte(' '); c < utf8.RuneSelf; c++ {
		forms[c].length = uint16(copy(forms[c].bytes[:], jsontext.AppendEscaped(nil, []byte{c})))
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
