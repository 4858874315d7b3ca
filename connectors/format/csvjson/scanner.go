// Package csvjson converts CSV records to JSON objects in one pass over the input. Values stay
// strings. The names of the columns are escaped once per file. Nothing is allocated per record.
//
// Records follow RFC 4180. A field that begins with a quote may contain separators, line ends and
// doubled quotes, each of which is one quote. The quoted part ends at the next single quote. As in
// most other programs, a quote elsewhere is a character like any other (5" pipe), and text after a
// closing quote belongs to the field. Unlike encoding/csv, this package keeps a CRLF inside quotes,
// and requires UTF-8.
package csvjson

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Status is the result of reading a record.
type Status uint8

const (
	// Record: a whole record was read, and its object was appended.
	Record Status = iota
	// Blank: an empty line was skipped. Nothing was appended.
	Blank
	// Incomplete: the input ends inside the record. Nothing was appended.
	Incomplete
	// WrongFieldCount: a whole record was read, but it has more or fewer fields than there are
	// columns. The object was appended anyway: missing values are empty strings, and extra
	// fields are dropped.
	WrongFieldCount
	// NotUTF8: a whole record was read, but its byte at Result.At is not UTF-8. Nothing
	// was appended.
	NotUTF8
	// OpenQuote: the input ended inside a quoted field that began at Result.N
	// (only with final).
	OpenQuote
	// EmptyRow: a row of nothing but spaces and separators was skipped. Nothing was appended. It
	// needs Options.SkipEmptyRows.
	EmptyRow
	// EscapedQuote: a whole record was read, but it is malformed after a backslash and a quote. Nothing was
	// appended. It needs BackslashUnknown.
	EscapedQuote
)

// Options are the ways in which a file may differ from RFC 4180.
type Options struct {
	// CarriageReturns: each CR or LF outside quotes ends a record, whatever the delimiter is.
	CarriageReturns bool
	// EmptyAsNull: an empty field without quotes is null. A row of such fields is a record, and so is
	// a blank line if there is only one column.
	EmptyAsNull bool
	// SkipEmptyRows: see EmptyRow.
	SkipEmptyRows bool
	// TrimSpaces: spaces outside quotes at both ends of a field are not data.
	TrimSpaces bool
	// Optional is the number of columns at the end that are left out of an object if they are empty.
	Optional int
	// Backslashes says whether they escape quotes.
	Backslashes Backslashes
}

// Result describes one step of Next.
type Result struct {
	Status Status
	// N is the number of bytes in the record, with its line end. For errors it is the offset of
	// the bad byte.
	N int
	// Fields is the number of fields in the record.
	Fields int
	// At is where the text stops being UTF-8. With WrongFieldCount, it is where the extra
	// fields begin.
	At int
}

// Scanner converts the records of one file. Once it has its columns, Next may be
// called by several goroutines at a time.
type Scanner struct {
	sep, quote byte
	delimiter  []byte   // ends a record
	inLines    bool     // delimiter is a line feed, which may follow a carriage return
	keys       [][]byte // `{"id":"`, `","name":"`, …
	options    Options
	isPlain    bool // convertFast knows the delimiter and the options
	// startsFast marks the first bytes of the records that go straight to convertFast.
	startsFast [256]bool
	sawEscape  atomic.Bool
}

// NoQuote is the quote of files without one. UTF-8 never contains this byte.
const NoQuote byte = 0xff

// New returns a scanner for a separator and a quote. They must be two different ASCII bytes, and
// neither may be a line end. The quote may be NoQuote.
func New(sep, quote byte) (*Scanner, error) {
	for _, c := range []byte{sep, quote} {
		if c == '\n' || c == '\r' || c >= utf8.RuneSelf && (c != NoQuote || c == sep) || c == 0 {
			return nil, fmt.Errorf("csv: %q cannot be a separator or a quote", c)
		}
	}

	if sep == quote {
		return nil, fmt.Errorf("csv: separator and quote are both %q", sep)
	}

	s := &Scanner{sep: sep, quote: quote}
	s.SetDelimiter([]byte("\n"))
	return s, nil
}

// SetDelimiter sets the bytes that end a record. They must not contain the separator or the quote.
func (s *Scanner) SetDelimiter(delimiter []byte) {
	s.delimiter, s.inLines = delimiter, string(delimiter) == "\n"
	s.SetOptions(s.options)
}

// SetOptions replaces the options.
func (s *Scanner) SetOptions(options Options) {
	s.options = options
	s.isPlain = s.inLines && options == Options{SkipEmptyRows: options.SkipEmptyRows, Backslashes: options.Backslashes}
	for c := range s.startsFast {
		s.startsFast[c] = s.isPlain && c > ' ' && byte(c) != s.sep
	}
}

// SetColumns sets the names of the columns. A repeated name gets the suffix _2, then _3.
func (s *Scanner) SetColumns(names []string) {
	s.keys = make([][]byte, len(names))
	// seen is false for a name in names, and true once a column has it.
	seen := make(map[string]bool, len(names))
	for _, n := range names {
		seen[n] = false
	}

	suffixes := map[string]int{} // how many were tried for a name
	for i, n := range names {
		name := n
		for listed := seen[n]; listed; {
			suffixes[n]++
			name = n + "_" + strconv.Itoa(1+suffixes[n])
			_, listed = seen[name]
		}

		seen[name] = true
		key := []byte(`","`)
		if i == 0 {
			key = []byte(`{"`)
		}

		key = jsontext.AppendEscaped(key, []byte(name))
		s.keys[i] = slices.Grow(append(key, `":"`...), shortKey)
	}
}

// Separator is the byte between fields.
func (s *Scanner) Separator() byte { return s.sep }

// Columns is the number of columns.
func (s *Scanner) Columns() int { return len(s.keys) }

// Empty reports whether all fields in text, the end of a record, are empty.
func (s *Scanner) Empty(text []byte) bool {
	for _, c := range bytes.TrimSuffix(text, s.delimiter) {
		if c != s.sep && c != '\r' && c != '\n' {
			return false
		}
	}

	return true
}

// HasCarriageReturn reports whether a whole record has a CR outside quotes, with text after it.
func (s *Scanner) HasCarriageReturn(record []byte) bool {
	for record = bytes.TrimRight(record, "\r\n"); len(record) > 0; {
		field, status := s.readField(record, true)
		if status != Record || bytes.IndexByte(field.plain, '\r') >= 0 {
			return status == Record
		}

		record = record[field.size:]
	}

	return false
}

// Next reads the record at the beginning of src, which must not be empty. It appends the record's
// object and a '\n' to dst. final means that nothing follows src, so its end also ends a record. If
// nothing is appended, dst keeps its content but may have grown.
//
// It is one long function because calls for each field made it slower.
func (s *Scanner) Next(dst, src []byte, final bool) ([]byte, Result) {
	if s.startsFast[src[0]] {
		if n, end := s.convertFast(dst[:cap(dst)], len(dst), src); n > 0 {
			return dst[:end], Result{N: n, Fields: len(s.keys)}
		}

		return s.Convert(dst, src, final)
	}

	return s.convertUnusual(dst, src, final)
}

// convertUnusual is Next for a row that may be empty, and for files with options.
func (s *Scanner) convertUnusual(dst, src []byte, final bool) ([]byte, Result) {
	switch size, fields := s.emptyRow(src, final); {
	case size == 0:
	case s.options.EmptyAsNull && fields == len(s.keys) && !s.options.CarriageReturns:
	case s.delimiterSize(src, final) > 0:
		return dst, Result{Status: Blank, N: size}
	case s.options.SkipEmptyRows && (!s.options.EmptyAsNull || fields != len(s.keys)):
		return dst, Result{Status: EmptyRow, N: size, Fields: fields}
	}

	if s.isPlain {
		if n, end := s.convertFast(dst[:cap(dst)], len(dst), src); n > 0 {
			return dst[:end], Result{N: n, Fields: len(s.keys)}
		}
	}

	return s.Convert(dst, src, final)
}

// emptyRow returns the size of the row at the beginning of src, if it is whole and has nothing but
// spaces and separators. Otherwise it returns 0.
func (s *Scanner) emptyRow(src []byte, final bool) (size, fields int) {
	fields = 1
	for i, c := range src {
		if c == s.sep {
			fields++
		} else if n := s.delimiterSize(src[i:], final); n > 0 {
			return i + n, fields
		} else if !s.isSpace(c) {
			return 0, 0
		}
	}

	if !final {
		return 0, 0
	}

	return len(src), fields
}

// Convert is like Next, but it treats an empty row as a record, and is slower.
func (s *Scanner) Convert(dst, src []byte, final bool) ([]byte, Result) {
	out, res := dst, Result{}
	for more := true; more; res.Fields++ {
		field, status := s.readField(src[res.N:], final)
		switch {
		case status == Incomplete:
			return out[:len(dst)], Result{Status: status}
		case status == OpenQuote:
			return out[:len(dst)], Result{Status: status, N: res.N}
		case res.Fields < len(s.keys):
			out = s.appendMember(out, res.Fields, field)
		case res.Fields == len(s.keys):
			res.At = res.N
		}

		res.N, more = res.N+field.size, !field.isLast
	}

	if at := jsontext.InvalidUTF8(bytes.TrimSuffix(src[:res.N], s.delimiter)); at >= 0 {
		res.Status, res.At = NotUTF8, at
		return out[:len(dst)], res
	}

	if s.options.Backslashes == BackslashUnknown && bytes.IndexByte(src[:res.N], '\\') >= 0 && s.hasEscapedQuote(src[:res.N], res.Fields == len(s.keys)) {
		res.Status = EscapedQuote
		return out[:len(dst)], res
	}

	if res.Fields != len(s.keys) {
		res.Status = WrongFieldCount
	}

	for column := res.Fields; column < len(s.keys); column++ {
		out = s.appendMember(out, column, rawField{})
	}

	return append(out, "}\n"...), res
}

// appendMember appends the name and the value of a field, after a brace or a comma.
func (s *Scanner) appendMember(dst []byte, column int, field rawField) []byte {
	key := s.keys[column]
	if column > 0 {
		key = key[1:] // the quote that convertFast leaves open
	}

	switch {
	case column >= len(s.keys)-s.options.Optional && len(field.quoted)+len(field.plain) == 0:
		return dst
	case s.options.EmptyAsNull && field.isBare():
		return append(append(dst, key[:len(key)-1]...), "null"...)
	}

	return append(s.appendContent(append(dst, key...), field, jsontext.AppendEscaped), '"')
}

// Fields returns the fields of the record at the beginning of src, for the header.
func (s *Scanner) Fields(src []byte, final bool) (names []string, res Result) {
	for more := true; more; res.Fields++ {
		field, status := s.readField(src[res.N:], final)
		if status != Record {
			return nil, Result{Status: status, N: res.N}
		}

		name := s.appendContent(nil, field, func(dst, text []byte) []byte { return append(dst, text...) })
		names = append(names, string(bytes.Runes(name)))
		res.N, more = res.N+field.size, !field.isLast
	}

	return names, res
}

// rawField is a field as it is written.
type rawField struct {
	quoted []byte // the text between the quotes, if the field begins with one
	plain  []byte // the text after that
	size   int    // with the separator or the delimiter
	isLast bool
}

// isBare reports whether the field has no text and no quotes.
func (f rawField) isBare() bool { return f.quoted == nil && len(f.plain) == 0 }

// readField reads the field at the beginning of src. The status is Record, Incomplete or OpenQuote.
func (s *Scanner) readField(src []byte, final bool) (rawField, Status) {
	if !s.options.TrimSpaces {
		return s.readUntrimmed(src, final)
	}

	start := 0
	for start < len(src) && s.isSpace(src[start]) {
		start++
	}

	field, status := s.readUntrimmed(src[start:], final)
	field.plain, field.size = bytes.TrimRight(field.plain, " \t"), field.size+start
	return field, status
}

// isSpace reports whether c is a space or a tab that neither separates fields nor ends records.
func (s *Scanner) isSpace(c byte) bool {
	return (c == ' ' || c == '\t') && c != s.sep && c != s.delimiter[0]
}

func (s *Scanner) readUntrimmed(src []byte, final bool) (field rawField, _ Status) {
	start := 0
	for start < len(src) && src[start] == s.quote && s.quote != NoQuote { // a doubled one closes and opens
		length := bytes.IndexByte(src[start+1:], s.quote)
		if s.options.Backslashes == BackslashEscapes {
			length = s.indexUnescapedQuote(src[start+1:])
		}

		switch {
		case length < 0 && final:
			return field, OpenQuote
		case length < 0:
			return field, Incomplete
		}

		start += length + 2
		field.quoted = src[1 : start-1]
	}

	for i := start; i < len(src); i++ {
		switch src[i] {
		case s.sep:
			return rawField{field.quoted, src[start:i], i + 1, false}, Record
		case '\r', '\n', s.delimiter[0]:
			if n := s.delimiterSize(src[i:], final); n > 0 {
				return rawField{field.quoted, src[start:i], i + n, true}, Record
			}
		}
	}

	if !final {
		return field, Incomplete
	}

	return rawField{field.quoted, src[start:], len(src), true}, Record
}

// delimiterSize returns the size of the end of a record at the beginning of src, or 0.
func (s *Scanner) delimiterSize(src []byte, final bool) int {
	switch {
	case s.options.CarriageReturns && (src[0] == '\r' || src[0] == '\n'):
		return 1
	case bytes.HasPrefix(src, s.delimiter):
		return len(s.delimiter)
	case s.inLines && bytes.HasPrefix(src, []byte("\r\n")):
		return 2
	case s.inLines && final && string(src) == "\r":
		return 1
	}

	return 0
}

// appendContent appends a field with one quote for each doubled one.
func (s *Scanner) appendContent(dst []byte, field rawField, appendText func(dst, text []byte) []byte) []byte {
	if s.options.Backslashes == BackslashEscapes {
		return appendText(s.appendUnescaped(dst, field.quoted, appendText), field.plain)
	}

	text := field.quoted
	for at := bytes.IndexByte(text, s.quote); at >= 0; at = bytes.IndexByte(text, s.quote) {
		dst, text = appendText(dst, text[:at+1]), text[at+2:]
	}

	return appendText(appendText(dst, text), field.plain)
}
