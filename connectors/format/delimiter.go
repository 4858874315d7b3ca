package format

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// overlapsDelimiter reports whether text contains the delimiter, or ends with a beginning of it.
func overlapsDelimiter(text, delimiter []byte) bool {
	for n := 1; n < len(delimiter); n++ {
		if bytes.HasSuffix(text, delimiter[:n]) {
			return true
		}
	}

	return bytes.Contains(text, delimiter)
}

var errDelimiterInJSON = errors.New("the JSON of the record contains the delimiter outside of a string (use a control character such as 0x1e)")

// endEnvelope appends the delimiter to the envelope in text[from:]. If the envelope contains the
// delimiter, it would be read as two records. Then its strings get escapes, or it is refused.
func endEnvelope(text []byte, from int, delimiter []byte) ([]byte, error) {
	if delimiter[0] >= ' ' && overlapsDelimiter(text[from:], delimiter) {
		text = slices.Delete(appendWithEscapes(text, text[from:], delimiter), from, len(text))
		if overlapsDelimiter(text[from:], delimiter) {
			return text[:from], errDelimiterInJSON
		}
	}

	return append(text, delimiter...), nil
}

// appendWithEscapes appends valid JSON. In its strings, the characters of delimiter become escapes.
func appendWithEscapes(dst, text, delimiter []byte) []byte {
	for inString := false; len(text) > 0; {
		r, size := utf8.DecodeRune(text)
		switch {
		case r == '"':
			inString = !inString
		case r == '\\' && text[1] == 'u':
			size = len(`\u0000`)
		case r == '\\':
			size = len(`\n`)
		case inString && bytes.ContainsRune(delimiter, r):
			for _, unit := range utf16.AppendRune(make([]uint16, 0, 2), r) {
				dst = hex.AppendEncode(append(dst, `\u`...), []byte{byte(unit >> 8), byte(unit)})
			}

			text = text[size:]
			continue
		}

		dst, text = append(dst, text[:size]...), text[size:]
	}

	return dst
}

// IsBlank reports whether a line has only spaces, tabs and carriage returns.
func IsBlank(line []byte) bool { return jsontext.IsBlankLine(line) }
