package middleware

import "github.com/mqbridge/mqb/internal/jsontext"

// memberNames finds the names of object members in a table. Records of a source are
// usually similar, so it first compares each name with the name at the same place in
// the previous record. That is much faster than a lookup. Not safe for concurrent use.
type memberNames struct {
	byName  map[string]int
	last    []lastName
	scratch []byte
}

// lastName is a name as written, with its quotes and the colon.
type lastName struct {
	text []byte
	at   int // -1: not in the table
}

// maxNames and maxName bound the names that are remembered.
const maxNames, maxName = 256, 256

// readName reads the name at src[i], which is member n of its object, and the colon. at
// is -1 if the table lacks the name.
func (s *memberNames) readName(src []byte, i, n int) (at, behind int, p jsontext.Problem) {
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

// nameAt returns the name at src[i]. readName has checked it.
func (*memberNames) nameAt(src []byte, i int) string {
	end, _ := jsontext.SkipString(src, i)
	return string(jsontext.AppendUnescaped(nil, src[i+1:end-1]))
}

// skipValue is jsontext.Skip with a fast path for strings.
func skipValue(src []byte, i int) (end int, p jsontext.Problem) {
	if i < len(src) && src[i] == '"' {
		return jsontext.SkipString(src, i)
	}

	return jsontext.Skip(src, i)
}

// byteRange is a part of a text. end is 0 if there is none.
type byteRange struct{ start, end int }

// findMembers checks that src is one object. It sets found to the values of the members
// in the table. If a member appears twice, the last one counts.
func (s *memberNames) findMembers(src []byte, found []byteRange) error {
	clear(found)
	i := jsontext.SkipSpace(src, 0)
	if i == len(src) || src[i] != '{' {
		return notAnObject(src)
	}

	i = jsontext.SkipSpace(src, i+1)
	if i < len(src) && src[i] == '}' {
		i++
	} else {
		for n := 0; ; n++ {
			at, value, p := s.readName(src, i, n)
			if p != jsontext.OK {
				return notJSONError(p)
			}

			value = jsontext.SkipSpace(src, value)
			if i, p = skipValue(src, value); p != jsontext.OK {
				return notJSONError(p)
			}

			if at >= 0 {
				found[at] = byteRange{value, i}
			}

			if i = jsontext.SkipSpace(src, i); i == len(src) {
				return notJSONError(jsontext.UnexpectedEnd)
			}

			if src[i] == '}' {
				i++
				break
			}

			if src[i] != ',' {
				return notJSONError(jsontext.UnexpectedByte)
			}

			i = jsontext.SkipSpace(src, i+1)
		}
	}

	if jsontext.SkipSpace(src, i) != len(src) {
		return notJSONError(jsontext.TrailingBytes)
	}

	return nil
}

// notAnObject reports a payload that is not an object.
func notAnObject(src []byte) error {
	if _, p := jsontext.Check(src); p != jsontext.OK {
		return notJSONError(p)
	}

	return &fieldError{msg: "is " + describeValue(src[jsontext.SkipSpace(src, 0):]) + ", not an object"}
}
