// Package envelope is the JSON form of a message with its metadata, which mq-bridge also reads and
// writes.
package envelope

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// envelope is a message with its metadata as one JSON object per line, in the formats normal and
// json. In normal, a string payload is text, an array of bytes is those bytes, and any other value
// is compact JSON. In json, the payload is a JSON value, unless the metadata marks it as bytes. Both
// formats also read bytes from PayloadBase64.
type envelope struct {
	MessageID     json.RawMessage // a string, or a number of 128 bits
	Payload       json.RawMessage
	PayloadBase64 *string
	Metadata      map[string]string
}

// IDKey is the metadata key of a message's business id.
const IDKey = "mqb.id"

// Add appends the message in line. A line that is not an envelope becomes a payload without
// changes. So does a line that is not UTF-8, because decoding would lose bytes.
func Add(b *message.Batch, line []byte, ordinal, next int64, asJSON bool) {
	var e envelope
	if e.decodeFields(line) {
		payload, ok := []byte(nil), false
		switch {
		case e.Payload != nil && e.PayloadBase64 == nil:
			payload, ok = e.decodePayload(asJSON)
		case e.Payload == nil && e.PayloadBase64 != nil:
			var err error
			payload, err = base64.StdEncoding.DecodeString(*e.PayloadBase64)
			ok = err == nil
		}

		if id, known := e.decodeID(); ok && known {
			b.Append(payload, ordinal, next)
			// Sort the keys, so that reading the line again gives the same message.
			for _, k := range slices.Sorted(maps.Keys(e.Metadata)) {
				// Only the source of this hop says where a message came from.
				if !strings.HasPrefix(k, "mqb.src.") {
					b.AddMeta(k, []byte(e.Metadata[k]))
				}
			}

			if _, set := e.Metadata[IDKey]; !set {
				b.AddMeta(IDKey, id)
			}

			return
		}
	}

	b.Append(line, ordinal, next)
}

// decodeFields reports whether line is an object with only the fields of an envelope. Unwrapping
// one with other fields would lose them.
func (e *envelope) decodeFields(line []byte) bool {
	var fields map[string]json.RawMessage // a struct would also match other capitals
	if !utf8.Valid(line) || json.Unmarshal(line, &fields) != nil {
		return false
	}

	targets := map[string]any{"message_id": &e.MessageID, "payload": &e.Payload, "payload_base64": &e.PayloadBase64, "metadata": &e.Metadata}
	for name, value := range fields {
		if name == "metadata" && value[0] != '{' {
			return false // as in mq-bridge, also for null
		}

		if targets[name] == nil || json.Unmarshal(value, targets[name]) != nil {
			return false
		}
	}

	return true
}

// decodeID returns the id of the message. Without one, ok is false, and the line is not an
// envelope.
func (e *envelope) decodeID() (id []byte, ok bool) {
	if len(e.MessageID) == 0 || e.MessageID[0] != '"' {
		return e.MessageID, jsontext.IsNumber(e.MessageID)
	}

	var text string
	err := json.Unmarshal(e.MessageID, &text)
	return []byte(text), err == nil
}

// BytesKey marks a payload that is an array of bytes.
const BytesKey = "mq_bridge.payload_bytes"

// TextKey marks a string that stands for its text, also in format json.
const TextKey = "mqb.payload_text"

func (e *envelope) decodePayload(asJSON bool) ([]byte, bool) {
	p := []byte(e.Payload)
	if p[0] == '"' && e.Metadata[TextKey] == "1" {
		asJSON = false
		delete(e.Metadata, TextKey)
	}

	if !asJSON && p[0] != '"' {
		p = jsontext.AppendCompact(nil, p)
	}

	switch {
	case p[0] == '"' && !asJSON:
		var text string
		err := json.Unmarshal(p, &text)
		return []byte(text), err == nil
	case p[0] != '[':
		return p, true
	}

	marked := e.Metadata[BytesKey] == "1"
	if marked {
		delete(e.Metadata, BytesKey)
	} else if asJSON {
		return p, true
	}

	var numbers []uint16
	if err := json.Unmarshal(p, &numbers); err != nil {
		return p, true
	}

	out := make([]byte, len(numbers))
	for i, n := range numbers {
		if n > 0xff {
			return p, true
		}

		out[i] = byte(n)
	}

	return out, true
}

const messageIDKey, partKey = "mq_bridge.message_id", "mqb.src.part" // see package route

// partID returns the 16 bytes that identify a packed or unpacked message, or nil for other messages.
func partID(b *message.Batch, i int) []byte {
	id, _ := b.Meta(i, messageIDKey)
	if _, isPart := b.Meta(i, partKey); !isPart || len(id) != 16 {
		return nil
	}

	return id
}

// AppendUUID appends an id of 16 bytes in the form of a UUID.
func AppendUUID(dst, id []byte) []byte {
	for _, size := range [...]int{4, 2, 2, 2} {
		dst, id = append(hex.AppendEncode(dst, id[:size]), '-'), id[size:]
	}

	return hex.AppendEncode(dst, id)
}

// Append writes message i of b as an envelope. A message without its own id gets id. With
// asJSON, a JSON payload is written as that value, and any other payload as an array of bytes.
// Without asJSON, the payload is written as text if possible, and otherwise as base64.
// With keepsID, the business id is in the metadata too.
func Append(dst []byte, b *message.Batch, i int, id []byte, asJSON, keepsID bool) []byte {
	dst = append(dst, `{"message_id":`...)
	if own, ok := b.Meta(i, IDKey); ok {
		dst = jsontext.AppendString(dst, own)
	} else if part := partID(b, i); part != nil {
		dst = append(AppendUUID(append(dst, '"'), part), '"')
	} else {
		dst = jsontext.AppendString(dst, id)
	}

	first := true
	switch p := b.Payload(i); {
	case asJSON && jsontext.Valid(p):
		dst = appendOneLine(append(dst, `,"payload":`...), p)
	case asJSON:
		dst = appendByteArray(append(dst, `,"payload":`...), p)
		dst, first = append(dst, `,"metadata":{"`+BytesKey+`":"1"`...), false
	case utf8.Valid(p):
		dst = jsontext.AppendString(append(dst, `,"payload":`...), p)
	default:
		dst = append(base64.StdEncoding.AppendEncode(append(dst, `,"payload_base64":"`...), p), '"')
	}

	for j := range b.MetaLen(i) {
		k, v := b.MetaAt(i, j)
		if string(k) == IDKey && !keepsID || string(k) == BytesKey || string(k) == TextKey || bytes.HasPrefix(k, []byte("mqb.src.")) {
			continue
		}

		if string(k) == messageIDKey && partID(b, i) != nil {
			continue // these bytes aren't text
		}

		if first {
			dst = append(dst, `,"metadata":{`...)
		} else {
			dst = append(dst, ',')
		}

		first = false
		dst = jsontext.AppendString(dst, k)
		dst = append(dst, ':')
		dst = jsontext.AppendString(dst, v)
	}

	if !first {
		dst = append(dst, '}')
	}

	return append(dst, '}')
}

// AppendText is Append for format json and a payload that is text, but not JSON. It writes a marked
// string, which people can read, instead of an array of bytes.
func AppendText(dst []byte, b *message.Batch, i int, id []byte, keepsID bool) []byte {
	const mark = `"` + TextKey + `":"1"}}`

	dst = Append(dst, b, i, id, false, keepsID)
	if open, hasMetadata := bytes.CutSuffix(dst, []byte("}}")); hasMetadata {
		return append(open, `,`+mark...)
	}

	return append(dst[:len(dst)-1], `,"metadata":{`+mark...)
}

func appendByteArray(dst, p []byte) []byte {
	dst = append(dst, '[')
	for i, c := range p {
		if i > 0 {
			dst = append(dst, ',')
		}

		dst = strconv.AppendUint(dst, uint64(c), 10)
	}

	return append(dst, ']')
}

// appendOneLine appends a valid JSON value without control characters, because one of them may be
// the delimiter. In valid JSON they are only white space between tokens.
func appendOneLine(dst, p []byte) []byte {
	at := len(dst)
	dst = append(dst, p...)
	for k := at; k < len(dst); k++ {
		if dst[k] < ' ' {
			dst[k] = ' '
		}
	}

	return dst
}
