package csvjson

import "bytes"

// Backslashes says what a backslash means inside quotes. Outside of them it is always text, as Spark writes it.
type Backslashes uint8

const (
	// BackslashIsText follows RFC 4180.
	BackslashIsText Backslashes = iota
	// BackslashEscapes makes the next quote or backslash text. Before other characters, it is text itself.
	BackslashEscapes
	// BackslashUnknown is BackslashIsText, but reports signs of escapes: see EscapedQuote and MayHaveEscapes.
	BackslashUnknown
)

// MayHaveEscapes reports whether BackslashEscapes would have changed a record so far. It needs BackslashUnknown.
func (s *Scanner) MayHaveEscapes() bool { return s.sawEscape.Load() }

// beginsEscape reports whether text begins with a backslash and a character that it can escape.
func (s *Scanner) beginsEscape(text []byte) bool {
	return len(text) > 1 && text[0] == '\\' && (text[1] == '\\' || text[1] == s.quote)
}

// copyBackslash is copySpecial for a backslash inside quotes.
func (s *Scanner) copyBackslash(out []byte, o int, src []byte, i int) (int, int) {
	switch {
	case !s.beginsEscape(src[i:]):
	case s.options.Backslashes == BackslashEscapes:
		return i + 2, o + copy(out[o:], src[i:i+2]) // JSON has the same escapes
	case s.options.Backslashes == BackslashUnknown && !s.sawEscape.Load():
		s.sawEscape.Store(true)
	}

	out[o], out[o+1] = '\\', '\\'
	return i + 1, o + 2
}

// indexUnescapedQuote returns the index of the first quote that no backslash escapes, or -1.
func (s *Scanner) indexUnescapedQuote(text []byte) int {
	for i := 0; i < len(text); i++ {
		if text[i] == s.quote {
			return i
		}

		if s.beginsEscape(text[i:]) {
			i++
		}
	}

	return -1
}

// appendUnescaped appends the text between two quotes without its escapes.
func (s *Scanner) appendUnescaped(dst, text []byte, appendText func(dst, text []byte) []byte) []byte {
	start := 0
	for i := 0; i < len(text); i++ {
		if text[i] == s.quote || s.beginsEscape(text[i:]) {
			dst = appendText(dst, text[start:i])
			i++
			start = i
		}
	}

	return appendText(dst, text[start:])
}

// hasEscapedQuote reports whether a whole record breaks RFC 4180 after a backslash and a quote. Other records
// don't count, so that the result is the same wherever a run begins.
func (s *Scanner) hasEscapedQuote(record []byte, fitsColumns bool) bool {
	for isSuspect := false; len(record) > 0; {
		field, _ := s.readField(record, true)
		isSuspect = isSuspect || bytes.HasSuffix(field.quoted, []byte(`\`)) || bytes.Contains(field.quoted, []byte{'\\', s.quote})
		if !s.sawEscape.Load() && (isSuspect || bytes.Contains(field.quoted, []byte(`\\`))) {
			s.sawEscape.Store(true)
		}

		hasTextAfterQuote := field.quoted != nil && len(bytes.TrimSpace(field.plain)) > 0
		if isSuspect && (hasTextAfterQuote || !fitsColumns && bytes.IndexByte(field.plain, s.quote) >= 0) {
			return true
		}

		record = record[field.size:]
	}

	return false
}
