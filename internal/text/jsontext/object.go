package jsontext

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
	mark  uint32 // see Mark
}

// change replaces members[at]. An empty member removes it, and one beyond the last is added.
type change struct {
	member
	at int32
}

// padding follows a text in the buffer, so that Scan can read whole words.
const padding = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// Load copies a payload, which may be anything of less than 1 GiB.
func (o *Object) Load(payload []byte) {
	o.buffer, o.changes = append(append(o.buffer[:0], payload...), padding...), o.changes[:0]
	o.text, o.state, o.isStale, o.becomesOdd = span{0, int32(len(payload))}, unscanned, false, false
}

// Buffer returns the buffer, to which a caller appends a new text for SetText. It must not call Text in between.
func (o *Object) Buffer() []byte { return o.buffer }

// SetText replaces the whole text by buffer[start:].
func (o *Object) SetText(buffer []byte, start int) {
	o.buffer, o.text, o.isStale = append(buffer, padding...), span{int32(start), int32(len(buffer))}, false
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

// Len returns the number of members.
func (o *Object) Len() int { return len(o.members) }

// Name returns the name of member k.
func (o *Object) Name(k int) []byte { return o.bytesIn(o.members[k].name) }

// Value returns the JSON of member k.
func (o *Object) Value(k int) []byte { return o.bytesIn(span{o.members[k].value, o.members[k].end}) }

// Before returns the last member with a name among the first n, or -1.
func (o *Object) Before(n int, name string) int {
	members, mark := o.members[:n], Mark(name)
	for k := len(members) - 1; k >= 0; k-- {
		if members[k].mark == mark && string(o.Name(k)) == name {
			return k
		}
	}

	return -1
}

// NextMarked returns the first member from k on whose Mark is among marks, or Len.
func (o *Object) NextMarked(k int, marks uint32) int {
	members := o.members
	for k < len(members) && members[k].mark&marks == 0 {
		k++
	}

	return k
}

// Draft returns the buffer with a copy of what precedes the value of member k, which begins at head. The caller
// appends a value, and passes the result to Replace. It may also change the name.
func (o *Object) Draft(k int) (buffer []byte, head int) {
	m := &o.members[k]
	return append(o.buffer, o.bytesIn(span{m.start, m.value})...), len(o.buffer)
}

// Replace plans to replace member k by what was appended to the buffer. Planned changes take effect with Commit.
// Of the value, it checks only objects and lists, whose depth counts from the top of the payload.
func (o *Object) Replace(k int, buffer []byte) {
	old, m := &o.members[k], o.plan(k)
	shift := int32(len(o.buffer)) - old.start
	m.start, m.end, m.body, m.value = old.start+shift, int32(len(buffer)), old.body+shift, old.value+shift
	m.name.start, m.name.end, m.mark = old.name.start+shift, old.name.end+shift, old.mark

	o.buffer = buffer
	if m.value >= m.end || !isScalarStart(buffer[m.value]) || string(buffer[m.start:m.value]) != string(buffer[old.start:old.value]) {
		o.check(m)
	}
}

// Add plans to add a last member. name has its quotes.
func (o *Object) Add(name string, value []byte) {
	m, start := o.plan(len(o.members)), int32(len(o.buffer))
	o.buffer = append(append(append(append(o.buffer, ','), name...), ':'), value...)
	m.start, m.end, m.body = start, int32(len(o.buffer)), start+1
	o.check(m)
}

func isScalarStart(c byte) bool { return c > ' ' && c|0x20 != '{' }

func (o *Object) plan(at int) *member {
	o.changes = append(o.changes, change{})
	planned := &o.changes[len(o.changes)-1]
	planned.at = int32(at)

	return &planned.member
}

// check reads the member at the end of the buffer.
func (o *Object) check(m *member) {
	if !m.read(o.buffer) || int(m.end) != len(o.buffer) || hasLineEnd(o.buffer[m.value:]) {
		m.end, o.becomesOdd = int32(len(o.buffer)), true
	}
}

// Remove plans to remove member k.
func (o *Object) Remove(k int) { o.plan(k) }

// Commit applies the planned changes, of which each member may have one. The text loses the space around it.
// If isPlain is false, it has a line end or may be invalid, and the caller must pass it to SetText.
func (o *Object) Commit() (isPlain bool) {
	count := int32(len(o.members))
	firstGap := count
	for i := range o.changes {
		if c := &o.changes[i]; c.at == count {
			o.members, o.tail.start = append(o.members, c.member), o.tail.end-1
		} else if o.members[c.at] = c.member; c.end == 0 {
			firstGap = min(firstGap, c.at)
		}
	}

	// A first member never becomes a later one, so it needs no comma.
	if firstGap < count {
		members, kept := o.members, firstGap
		for k := int(firstGap) + 1; k < len(members); k++ {
			if members[k].end != 0 {
				members[kept] = members[k]
				kept++
			}
		}

		o.members = members[:kept]
	}

	isPlain = !o.isOdd && !o.becomesOdd
	o.changes, o.isStale, o.becomesOdd = o.changes[:0], true, false

	return isPlain
}
