package jsontext

import (
	"bytes"
	"slices"
)

// Object is a payload with an index of its top-level members. Steps read and replace members through the index,
// and the text is built when somebody needs it. That text is what cutting and pasting would have made of the payload,
// with all its spaces and repeated names.
//
// All bytes are in one buffer that only grows, so results of its methods stay valid until the next Load.
// The zero value is ready for Load.
type Object struct {
	buffer []byte
	text   span
	state  scanState

	members []member
	tail    span // the closing brace, with the space before it
	changes []change
	// isOdd means that the text has a line end, or may have something that Scan refuses.
	isOdd, becomesOdd bool
	isStale           bool // the members have changed since text
}

type scanState uint8

const (
	unscanned scanState = iota
	indexed
	refused
)

type span struct{ start, end int32 }

// member is the text from the end of the previous value to the end of its own.
type member struct {
	span
	// body is where the text continues after the comma. The first member is written from there.
	body  int32
	name  span // without quotes
	value int32
}

// change replaces members[at]. An empty member removes it, and one beyond the last is added.
type change struct {
	at int
	member
}

// Load copies a payload, which may be anything of less than 1 GiB.
func (o *Object) Load(payload []byte) {
	o.buffer, o.changes = append(o.buffer[:0], payload...), o.changes[:0]
	o.text, o.state, o.isStale, o.becomesOdd = span{0, int32(len(payload))}, unscanned, false, false
}

// Buffer returns the buffer, to which a caller appends a new text for SetText. It must not call Text in between.
func (o *Object) Buffer() []byte { return o.buffer }

// SetText replaces the whole text by buffer[start:].
func (o *Object) SetText(buffer []byte, start int) {
	o.buffer, o.text, o.isStale = buffer, span{int32(start), int32(len(buffer))}, false
	if o.state == indexed { // a text that was refused would most likely be refused again
		o.state = unscanned
	}
}

// Text returns the present text.
func (o *Object) Text() []byte {
	if o.isStale {
		start := len(o.buffer)
		o.buffer = o.AppendText(o.buffer)
		o.text, o.isStale = span{int32(start), int32(len(o.buffer))}, false
	}

	return o.bytesIn(o.text)
}

// AppendText appends the present text.
func (o *Object) AppendText(dst []byte) []byte {
	if !o.isStale {
		return append(dst, o.bytesIn(o.text)...)
	}

	dst = append(dst, '{')
	if len(o.members) == 0 {
		return append(dst, o.bytesIn(o.tail)...)
	}

	run := span{o.members[0].body, o.members[0].end} // neighbors in the buffer are copied at once
	for i := 1; i < len(o.members); i++ {
		next := &o.members[i]
		if next.start != run.end {
			dst, run.start = append(dst, o.bytesIn(run)...), next.start
		}

		run.end = next.end
	}

	return append(append(dst, o.bytesIn(run)...), o.bytesIn(o.tail)...)
}

func (o *Object) bytesIn(s span) []byte { return o.buffer[s.start:s.end:s.end] }

// Scan reports whether the members are indexed, which the methods below need. It refuses all but valid objects whose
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

	o.members = o.members[:0]
	hasEscapes := bytes.IndexByte(text[at:], '\\') >= 0
	end := at + 1

	for next := SkipSpace(text, end); next < len(text); next = SkipSpace(text, end) {
		body := end
		switch {
		case text[next] == '}':
			o.tail, o.isOdd = span{int32(end), int32(next + 1)}, bytes.IndexByte(text[at:next], '\n') >= 0
			return SkipSpace(text, next+1) == len(text)
		case len(o.members) == 0:
		case text[next] == ',':
			body = next + 1
		default:
			return false
		}

		o.members = append(o.members, member{})
		m := &o.members[len(o.members)-1]
		if m.start, m.body = int32(end), int32(body); !m.read(text) || hasEscapes && o.hasEscapedName(m) {
			return false
		}

		end = int(m.end)
	}

	return false
}

// read finds the name and the value after the comma. It reports whether they are valid.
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

func (o *Object) hasEscapedName(m *member) bool { return bytes.IndexByte(o.bytesIn(m.name), '\\') >= 0 }

// Len returns the number of members.
func (o *Object) Len() int { return len(o.members) }

// Name returns the name of member k.
func (o *Object) Name(k int) []byte { return o.bytesIn(o.members[k].name) }

// Value returns the JSON of member k.
func (o *Object) Value(k int) []byte { return o.bytesIn(span{o.members[k].value, o.members[k].end}) }

// Before returns the last member with a name among the first n, or -1.
func (o *Object) Before(n int, name string) int {
	for k := n - 1; k >= 0; k-- {
		if at := o.members[k].name; int(at.end-at.start) == len(name) && string(o.bytesIn(at)) == name {
			return k
		}
	}

	return -1
}

// Draft returns the buffer with a copy of what precedes the value of member k, which begins at head. The caller
// appends a value, and passes the result to Replace. It may also change the name.
func (o *Object) Draft(k int) (buffer []byte, head int) {
	m := &o.members[k]
	return append(o.buffer, o.bytesIn(span{m.start, m.value})...), len(o.buffer)
}

// Replace plans to replace member k by what was appended to the buffer. Planned changes take effect with Commit.
func (o *Object) Replace(k int, buffer []byte) {
	m := member{span: span{start: int32(len(o.buffer))}}
	if m.body = m.start; k < len(o.members) {
		m.body += o.members[k].body - o.members[k].start
	} else {
		m.body++
	}

	o.buffer = buffer
	if !m.read(buffer) || int(m.end) != len(buffer) || o.hasEscapedName(&m) || bytes.IndexByte(buffer[m.value:], '\n') >= 0 {
		m.end, o.becomesOdd = int32(len(buffer)), true
	}

	o.changes = append(o.changes, change{k, m})
}

// Add plans to add a last member. name has its quotes.
func (o *Object) Add(name string, value []byte) {
	o.Replace(len(o.members), append(append(append(append(o.buffer, ','), name...), ':'), value...))
}

// Remove plans to remove member k.
func (o *Object) Remove(k int) { o.changes = append(o.changes, change{at: k}) }

// Commit applies the planned changes, of which each member may have one. The text loses the space around it.
// If isPlain is false, it has a line end or may be invalid, and the caller must pass it to SetText.
func (o *Object) Commit() (isPlain bool) {
	count, hasGaps := len(o.members), false
	for i := range o.changes {
		if c := &o.changes[i]; c.at < count {
			o.members[c.at], hasGaps = c.member, hasGaps || c.end == 0
		} else {
			o.members, o.tail.start = append(o.members, c.member), o.tail.end-1
		}
	}

	// A first member never becomes a later one, so it needs no comma.
	if hasGaps {
		o.members = slices.DeleteFunc(o.members, func(m member) bool { return m.end == 0 })
	}

	isPlain = !o.isOdd && !o.becomesOdd
	o.changes, o.isStale, o.becomesOdd = o.changes[:0], true, false

	return isPlain
}
