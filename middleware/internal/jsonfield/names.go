package jsonfield

import "github.com/mqbridge/mqb/internal/text/jsontext"

// Names finds the names of object members in a table. Records of a source are
// usually similar, so it first compares each name with the name at the same place in
// the previous record. That is much faster than a lookup. Not safe for concurrent use.
type Names struct {
	byName  map[string]int
	last    []lastName
	scratch []byte
}

// NewNames returns Names for a table, which it doesn't change.
func NewNames(byName map[string]int) Names { return Names{byName: byName} }

// lastName is a name as written, with its quotes and the colon.
type lastName struct {
	text []byte
	at   int // -1: not in the table
}

// maxNames and maxName bound the names that are remembered.
const maxNames, maxName = 256, 256

// Read reads the name at src[i], which is member n of its object, and the colon. at
// is -1 if the table lacks the name.
func (s *Names) Read(src []byte, i, n int) (at, behind int, p jsontext.Problem) {
	if n < len(s.last) {
		if l := &s.last[n]; len(src)-i > len(l.text) && string(src[i:i+len(l.text)]) == string(l.text) {
			return l.at, i + len(l.text), jsontext.OK
		}
	}

	if i == len(src) {
		return 0, i, jsontext.UnexpectedEnd
	}

	if src[i] != '"' {
		return 0, i, jsontext.UnexpectedByte
	}

	end, p := jsontext.SkipString(src, i)
	if p != jsontext.OK {
		return 0, end, p
	}

	if behind = jsontext.SkipSpace(src, end); behind == len(src) {
		return 0, behind, jsontext.UnexpectedEnd
	} else if src[behind] != ':' {
		return 0, behind, jsontext.UnexpectedByte
	}

	behind++
	s.scratch = jsontext.AppendUnescaped(s.scratch[:0], src[i+1:end-1])
	at, ok := s.byName[string(s.scratch)]
	if !ok {
		at = -1
	}

	if n == len(s.last) && n < maxNames {
		s.last = append(s.last, lastName{})
	}

	if n < len(s.last) && behind-i <= maxName {
		s.last[n].text, s.last[n].at = append(s.last[n].text[:0], src[i:behind]...), at
	}

	return at, behind, jsontext.OK
}

// NameAt returns the name at src[i]. Read has checked it.
func (*Names) NameAt(src []byte, i int) string {
	end, _ := jsontext.SkipString(src, i)
	return string(jsontext.AppendUnescaped(nil, src[i+1:end-1]))
}

// SkipValue is jsontext.Skip with a fast path for strings.
func SkipValue(src []byte, i int) (end int, p jsontext.Problem) {
	if i < len(src) && src[i] == '"' {
		return jsontext.SkipString(src, i)
	}

	return jsontext.Skip(src, i)
}

// Range is a part of a text. End is 0 if there is none.
type Range struct{ Start, End int }

// Find checks that src is one object. It sets found to the values of the members
// in the table. If a member appears twice, the last one counts.
func (s *Names) Find(src []byte, found []Range) error {
	clear(found)
	i := jsontext.SkipSpace(src, 0)
	if i == len(src) || src[i] != '{' {
		return NotAnObject(src)
	}

	i = jsontext.SkipSpace(src, i+1)
	if i < len(src) && src[i] == '}' {
		i++
	} else {
		for n := 0; ; n++ {
			at, value, p := s.Read(src, i, n)
			if p != jsontext.OK {
				return NotJSON(p)
			}

			value = jsontext.SkipSpace(src, value)
			if i, p = SkipValue(src, value); p != jsontext.OK {
				return NotJSON(p)
			}

			if at >= 0 {
				found[at] = Range{value, i}
			}

			if i = jsontext.SkipSpace(src, i); i == len(src) {
				return NotJSON(jsontext.UnexpectedEnd)
			}

			if src[i] == '}' {
				i++
				break
			}

			if src[i] != ',' {
				return NotJSON(jsontext.UnexpectedByte)
			}

			i = jsontext.SkipSpace(src, i+1)
		}
	}

	if jsontext.SkipSpace(src, i) != len(src) {
		return NotJSON(jsontext.TrailingBytes)
	}

	return nil
}
