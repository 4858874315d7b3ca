package jsontext

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// Scan reports whether the members are indexed, which all methods for them need. It refuses all but valid objects whose
// top-level names have no escapes.
func (o *Object) Scan() bool {
	if o.state == unscanned {
		if o.state = refused; o.scan() {
			o.state = indexed
		}
	}

	return o.state == indexed
}

func (o *Object) scan() bool {
	text := o.buffer[:o.text.end]
	at := SkipSpace(text, int(o.text.start))
	if at == len(text) || text[at] != '{' {
		return false
	}

	o.members, o.isOdd = o.members[:0], false
	for end := at + 1; ; end = int(o.members[len(o.members)-1].end) {
		end = o.scanCompact(end)
		next, body := SkipSpace(text, end), end

		switch {
		case next == len(text):
			return false
		case text[next] == '}':
			o.tail, o.isOdd = span{int32(end), int32(next + 1)}, o.isOdd || next > end && hasLineEnd(text[end:next])
			return SkipSpace(text, next+1) == len(text)
		case len(o.members) == 0:
		case text[next] == ',':
			body = next + 1
		default:
			return false
		}

		o.members = append(o.members, member{})
		m := &o.members[len(o.members)-1]
		if m.start, m.body = int32(end), int32(body); !m.read(text) {
			return false
		}

		o.isOdd = o.isOdd || hasLineEnd(text[m.start:m.end])
	}
}

func hasLineEnd(text []byte) bool { return bytes.IndexByte(text, '\n') >= 0 }

// scanCompact is the short way of scan, for members without spaces whose values are plain strings or numbers.
// It returns where the first other one begins. The padding ends each of its loops.
func (o *Object) scanCompact(start int) int {
	text, members := o.buffer, o.members

	for {
		body := start
		if len(members) > 0 {
			if body++; text[start] != ',' {
				break
			}
		}

		if text[body] != '"' {
			break
		}

		nameEnd := nextSpecial(text, body+1)
		if text[nameEnd] != '"' || text[nameEnd+1] != ':' {
			break
		}

		end := nameEnd + 2
		if text[end] != '"' {
			end = skipSimpleNumber(text, end)
		} else if end = nextSpecial(text, end+1) + 1; text[end-1] != '"' {
			break
		}

		if end < 0 {
			break
		}

		members = append(members, member{})
		m := &members[len(members)-1]
		m.start, m.end, m.body, m.name.start, m.name.end, m.value = int32(start), int32(end), int32(body), int32(body+1), int32(nameEnd), int32(nameEnd+2)
		m.mark, start = Mark(text[body+1:nameEnd]), end
	}

	o.members = members

	return start
}

// nextSpecial needs a padded text.
func nextSpecial(text []byte, at int) int {
	for ; ; at += 8 {
		if found := Special(binary.LittleEndian.Uint64(text[at:])); found != 0 {
			return at + bits.TrailingZeros64(found)>>3
		}
	}
}

// skipSimpleNumber returns the end of a number such as 12 or 0.50 in a padded text, or -1.
func skipSimpleNumber(text []byte, start int) (end int) {
	for end = start; text[end]-'0' <= 9; {
		end++
	}

	if end == start || text[start] == '0' && end > start+1 {
		return -1
	}

	if text[end] == '.' && text[end+1]-'0' <= 9 {
		for end += 2; text[end]-'0' <= 9; {
			end++
		}
	}

	if text[end]|0x20 == 'e' {
		return -1
	}

	return end
}

// Mark hashes a name to one bit. Comparing marks is the cheapest way to see that most members have other names.
func Mark[T string | []byte](name T) uint32 {
	if len(name) == 0 {
		return 1
	}

	return 1 << ((uint(len(name))*11 + uint(name[0])*5 + uint(name[len(name)-1])) % 32)
}

// read finds the name and the value after the comma. It reports whether Scan takes them.
func (m *member) read(text []byte) bool {
	at := SkipSpace(text, int(m.body))
	if at == len(text) || text[at] != '"' {
		return false
	}

	end, problem := SkipString(text, at)
	m.name = span{int32(at + 1), int32(end - 1)}
	if at = SkipSpace(text, end); problem != OK || at == len(text) || text[at] != ':' {
		return false
	}

	name := text[m.name.start:m.name.end]
	if m.mark = Mark(name); bytes.IndexByte(name, '\\') >= 0 {
		return false
	}

	if at = SkipSpace(text, at+1); at < len(text) && text[at] == '"' {
		end, problem = SkipString(text, at)
	} else {
		c := checker{b: text, i: at, around: 1}
		problem = c.checkValue()
		end = c.i
	}

	m.value, m.end = int32(at), int32(end)

	return problem == OK
}
