package encode

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// fieldFinder finds fields of JSON objects. It remembers the order of the last
// object's fields, so that most are found at once.
type fieldFinder struct {
	names []string
	index map[string]int
	// raw[i] is the JSON text of field i in the last object, nil if it is missing. If a name
	// is repeated, the last one counts.
	raw [][]byte

	// layout has the members of the last object that findFields has read, and quoted their names.
	layout []layoutMember
	quoted []byte

	scratch []byte // a name with escapes
}

type layoutMember struct {
	end   int // of its name in quoted
	field int // -1 if nobody asks for it
}

func newFieldFinder(names []string) *fieldFinder {
	f := &fieldFinder{names: names, index: make(map[string]int, len(names)), raw: make([][]byte, len(names))}
	for i, n := range names {
		f.index[n] = i
	}

	return f
}

// readObject checks a payload and finds its fields.
func (f *fieldFinder) readObject(payload []byte) error {
	if f.findUsualFields(payload) {
		return nil
	}

	if err := checkJSON(payload); err != nil {
		return err
	}

	if !f.findFields(payload) {
		return jsontext.HintAtParse(errNoObject, payload)
	}

	return nil
}

// checkMember checks the member of an object that follows p[i], which is the opening brace if i is 0, or else
// a comma. It returns false unless the member is valid JSON and has this quoted name.
func checkMember(p []byte, i int, quoted string) (value valueRange, ok bool) {
	if i == len(p) || i == 0 && p[i] != '{' || i > 0 && p[i] != ',' {
		return value, false
	}

	if i = skipSpace(p, i+1); !hasPrefix(p[i:], quoted) {
		return value, false
	}

	if i += len(quoted); i == len(p) || p[i] != ':' {
		return value, false
	}

	var problem jsontext.Problem
	if value.from = skipSpace(p, i+1); value.from < len(p) && p[value.from] == '"' {
		value.to, problem = jsontext.SkipString(p, value.from)
	} else {
		value.to, problem = jsontext.Skip(p, value.from)
	}

	return value, problem == jsontext.OK
}

func endsObject(p []byte, i int) bool { return i == len(p)-1 && p[i] == '}' }

// findUsualFields checks an object and finds its fields in one pass, if they are those of the previous
// object, in the same order. For all other payloads it returns false.
func (f *fieldFinder) findUsualFields(p []byte) bool {
	clear(f.raw)
	i, start := 0, 0
	for _, member := range f.layout {
		value, ok := checkMember(p, i, ViewString(f.quoted[start:member.end]))
		if !ok {
			return false
		}

		if member.field >= 0 {
			f.raw[member.field] = p[value.from:value.to]
		}

		if i, start = value.to, member.end; endsObject(p, i) {
			return true
		}
	}

	return false
}

// findFields reads an object. p must be valid JSON. It returns false for other JSON values.
func (f *fieldFinder) findFields(p []byte) bool {
	clear(f.raw)
	f.layout, f.quoted = f.layout[:0], f.quoted[:0]
	i := skipSpace(p, 0)
	if p[i] != '{' {
		return false
	}

	i = skipSpace(p, i+1)
	next := 0
	for p[i] != '}' {
		if p[i] == ',' {
			i = skipSpace(p, i+1)
		}

		end := stringEnd(p, i)
		name := p[i+1 : end-1]
		f.quoted = append(f.quoted, p[i:end]...)
		if bytes.IndexByte(name, '\\') >= 0 {
			f.scratch = appendUnescaped(f.scratch[:0], name)
			name = f.scratch
		}

		i = skipSpace(p, end) // the colon
		i = skipSpace(p, i+1) // the value
		end = valueEnd(p, i)
		at := -1
		if next < len(f.names) && f.names[next] == string(name) {
			at = next
		} else if n, ok := f.index[string(name)]; ok {
			at = n
		}

		f.layout = append(f.layout, layoutMember{end: len(f.quoted), field: at})
		if at >= 0 {
			f.raw[at] = p[i:end]
			next = at + 1
		}

		i = skipSpace(p, end)
	}

	return true
}

func skipSpace(p []byte, i int) int { return jsontext.SkipSpace(p, i) }

// stringEnd returns the index after the string that begins at p[i].
func stringEnd(p []byte, i int) int {
	from := i + 1
	i = from + bytes.IndexByte(p[from:], '"')
	if p[i-1] != '\\' || i == from {
		return i + 1
	}

	// Escapes rarely come alone, so continue byte by byte.
	if j := bytes.IndexByte(p[from:i], '\\'); j >= 0 {
		i = from + j
	}

	for {
		switch p[i] {
		case '"':
			return i + 1
		case '\\':
			i++
		}

		i++
	}
}

// valueEnd returns the index after the value that begins at p[i].
func valueEnd(p []byte, i int) int {
	switch p[i] {
	case '"':
		return stringEnd(p, i)
	case '{', '[':
		for depth := 0; ; {
			switch p[i] {
			case '"':
				i = stringEnd(p, i)
				continue
			case '{', '[':
				depth++
			case '}', ']':
				if depth--; depth == 0 {
					return i + 1
				}
			}

			i++
		}
	}

	for i < len(p) && p[i] != ',' && p[i] != '}' && p[i] != ']' && p[i] > ' ' {
		i++
	}

	return i
}

// appendUnescaped appends the content of a valid JSON string.
func appendUnescaped(dst, s []byte) []byte { return jsontext.AppendUnescaped(dst, s) }

var (
	errNotUTF8 = errors.New("is not valid UTF-8")
	errNUL     = errors.New("contains a NUL character, which PostgreSQL can't store as text: remove it, or make the column bytea")
)

// checkText returns an error if a text column can't hold s.
func checkText(s []byte) error {
	if !utf8.Valid(s) {
		return errNotUTF8
	}

	if bytes.IndexByte(s, 0) >= 0 {
		return errNUL
	}

	return nil
}
