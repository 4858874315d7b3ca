package envelope

import (
	"bytes"
	"encoding/base64"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// maxPairs is the maximum number of metadata pairs that Unwrap handles.
const maxPairs = 16

type span struct{ from, to int }

func (s span) of(line []byte) []byte { return line[s.from:s.to] }

// LineKind is what Unwrap found out about a line.
type LineKind uint8

const (
	Undecided   LineKind = iota // Add has to decide
	Unwrapped                   // an envelope: its message was added
	NotEnvelope                 // maybe not even JSON
)

// Unwrap is a fast Add for the lines that programs write. It handles envelopes
// whose known keys occur once and without escapes, and that have no arrays of bytes. It also
// recognizes objects with other keys. It allocates nothing, and adds only messages that it could
// unwrap.
func Unwrap(b *message.Batch, line []byte, ordinal, next int64, asJSON bool) LineKind {
	arena := len(b.Arena)
	w := envelopeScanner{line: line, asJSON: asJSON}
	if w.readObject(b) {
		b.Add(arena, len(b.Arena)-arena, ordinal, next)
		w.addMeta(b)
		return Unwrapped
	}

	b.Arena = b.Arena[:arena]
	if w.notEnvelope {
		return NotEnvelope
	}

	return Undecided
}

type envelopeScanner struct {
	line        []byte
	asJSON      bool
	notEnvelope bool // certainly
	isArray     bool // the payload is an array
	offset      int
	id          span
	hasPayload  bool
	hasMetadata bool
	pairs       [maxPairs]struct{ key, value span }
	pairCount   int
}

// readObject reads the envelope and appends its payload to the arena.
func (w *envelopeScanner) readObject(b *message.Batch) bool {
	if !w.takeByte('{') {
		w.notEnvelope = true
		return false
	}

	for {
		key, ok := w.readString()
		if !ok || !w.takeByte(':') {
			return false
		}

		w.offset = jsontext.SkipSpace(w.line, w.offset)
		if w.offset == len(w.line) {
			return false
		}

		switch string(key.of(w.line)) {
		case "message_id":
			if w.id.to > 0 || !w.readID() {
				return false
			}
		case "payload":
			if w.hasPayload || !w.readPayload(b) {
				return false
			}

			w.hasPayload = true
		case "payload_base64":
			if w.hasPayload || !w.readBase64(b) {
				return false
			}

			w.hasPayload = true
		case "metadata":
			if w.hasMetadata || !w.readMetadata() {
				return false
			}

			w.hasMetadata = true
		default:
			w.notEnvelope = true
			return false
		}

		if w.takeByte(',') {
			continue
		}

		if !w.takeByte('}') || !w.hasPayload || w.id.to == 0 || w.isArray && w.isMarked(BytesKey) || w.isMarked(TextKey) {
			return false
		}

		return jsontext.SkipSpace(w.line, w.offset) == len(w.line)
	}
}

// takeByte skips white space and c. It returns false if another byte follows.
func (w *envelopeScanner) takeByte(c byte) bool {
	i := jsontext.SkipSpace(w.line, w.offset)
	if i == len(w.line) || w.line[i] != c {
		return false
	}

	w.offset = i + 1
	return true
}

// readString reads a string and returns its content. ok is false if it has escapes.
func (w *envelopeScanner) readString() (s span, ok bool) {
	if !w.takeByte('"') {
		return s, false
	}

	end, p := jsontext.SkipString(w.line, w.offset-1)
	if p != jsontext.OK {
		return s, false
	}

	s = span{w.offset, end - 1}
	w.offset = end
	return s, bytes.IndexByte(s.of(w.line), '\\') < 0
}

func (w *envelopeScanner) readID() bool {
	if w.line[w.offset] == '"' {
		var ok bool
		w.id, ok = w.readString()
		return ok
	}

	end, p := jsontext.Skip(w.line, w.offset)
	w.id = span{w.offset, end}
	w.offset = end
	return p == jsontext.OK && jsontext.IsNumber(w.id.of(w.line))
}

func (w *envelopeScanner) readPayload(b *message.Batch) bool {
	var p jsontext.Problem
	from := w.offset
	switch c := w.line[from]; {
	case c == '"' && !w.asJSON:
		b.Arena, w.offset, p = jsontext.AppendContent(b.Arena, w.line, from)
		return p == jsontext.OK
	case c == '[' && !w.asJSON:
		return false // may be bytes
	case c == '[':
		w.isArray = true
	}

	w.offset, p = jsontext.Skip(w.line, from)
	if w.asJSON {
		b.Arena = append(b.Arena, w.line[from:w.offset]...)
	} else {
		b.Arena = jsontext.AppendCompact(b.Arena, w.line[from:w.offset])
	}

	return p == jsontext.OK
}

func (w *envelopeScanner) readBase64(b *message.Batch) bool {
	s, ok := w.readString()
	if !ok {
		return false
	}

	var err error
	b.Arena, err = base64.StdEncoding.AppendDecode(b.Arena, s.of(w.line))
	return err == nil
}

func (w *envelopeScanner) readMetadata() bool {
	if !w.takeByte('{') {
		return false
	}

	if w.takeByte('}') {
		return true
	}

	for {
		key, ok := w.readString()
		if !ok || w.pairCount == maxPairs || !w.takeByte(':') || !w.takeByte('"') {
			return false
		}

		end, p := jsontext.SkipString(w.line, w.offset-1)
		if p != jsontext.OK {
			return false
		}

		// Keep the pairs sorted and unique, as Add does.
		at := w.pairCount
		for ; at > 0; at-- {
			order := bytes.Compare(w.pairs[at-1].key.of(w.line), key.of(w.line))
			if order == 0 {
				return false
			}

			if order < 0 {
				break
			}

			w.pairs[at] = w.pairs[at-1]
		}

		w.pairs[at].key, w.pairs[at].value = key, span{w.offset, end - 1}
		w.pairCount++
		w.offset = end
		if w.takeByte(',') {
			continue
		}

		return w.takeByte('}')
	}
}

// isMarked reports whether the metadata has a key that changes the meaning of the payload.
func (w *envelopeScanner) isMarked(key string) bool {
	for _, p := range w.pairs[:w.pairCount] {
		if string(p.key.of(w.line)) == key {
			return true
		}
	}

	return false
}

// addMeta adds the metadata to the last message of the batch.
func (w *envelopeScanner) addMeta(b *message.Batch) {
	own := false
	var room [256]byte
	for _, p := range w.pairs[:w.pairCount] {
		key := p.key.of(w.line)
		if bytes.HasPrefix(key, []byte("mqb.src.")) {
			continue // only the source of this hop says where a message came from
		}

		own = own || string(key) == IDKey
		value := p.value.of(w.line)
		if bytes.IndexByte(value, '\\') >= 0 {
			value = jsontext.AppendUnescaped(room[:0], value)
		}

		b.AddMeta(string(key), value)
	}

	if !own {
		b.AddMeta(IDKey, w.id.of(w.line))
	}
}
