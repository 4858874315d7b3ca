package jsontext

// Members reads the members of a valid JSON object, or the elements of a valid array.
type Members struct {
	// Name is the name of the present member without its quotes, and still escaped. An element has none.
	Name []byte
	// Value is its JSON text.
	Value []byte

	text     []byte
	at       int
	hasNames bool
}

// NewMembers starts before the first member. For a value that is not an object, it returns false and
// no members.
func NewMembers(object []byte) (members Members, ok bool) { return startAt(object, '{') }

// NewElements is NewMembers for an array.
func NewElements(array []byte) (elements Members, ok bool) { return startAt(array, '[') }

func startAt(text []byte, opener byte) (Members, bool) {
	at := SkipSpace(text, 0)
	if at == len(text) || text[at] != opener {
		return Members{}, false
	}

	return Members{text: text, at: at + 1, hasNames: opener == '{'}, true
}

// Span returns where Value begins and ends in the text.
func (m *Members) Span() (start, end int) { return m.at - len(m.Value), m.at }

// Next moves to the next member. It returns false after the last one.
func (m *Members) Next() bool {
	at := SkipSpace(m.text, m.at)
	if at < len(m.text) && m.text[at] == ',' {
		at = SkipSpace(m.text, at+1)
	}

	if at >= len(m.text) || m.text[at] == '}' || m.text[at] == ']' {
		return false
	}

	if m.hasNames {
		end, problem := SkipString(m.text, at)
		if problem != OK {
			return false
		}

		m.Name = m.text[at+1 : end-1]
		at = SkipSpace(m.text, min(SkipSpace(m.text, end)+1, len(m.text))) // after the colon
	}

	end, problem := Skip(m.text, at)
	if problem != OK {
		return false
	}

	m.Value, m.at = m.text[at:end:end], end
	return true
}
