// Package backup has the envelopes that files and buckets get in a route with faithful_copy.
//
// They are ordinary envelopes, whose metadata has all pairs of a message in their order. The key and the
// properties are among them under route.SourcePrefix, so readers without faithful_copy ignore them:
//
//	{"message_id":"…","payload":"hi","metadata":{"mqb.src.faithful":"1","mqb.src.copy.key":"k","trace":"7"}}
//
// A JSON object can't hold binary text or a repeated name. Such a pair is "mqb.src.pair.N":"NAME:VALUE", where N
// is its index and both parts are in base64.
//
// Each record of Kafka also has the settings of its topic. To find the values for a new topic, a restore reads the
// first record of each of the topic's parts, and the whole last part of each partition.
package backup

import (
	"bytes"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
	"github.com/mqbridge/mqb/route"
)

const (
	markName = route.SourcePrefix + "faithful"
	// Mark begins the metadata of each envelope.
	Mark = `"` + markName + `":"1"`

	encodedPrefix = route.SourcePrefix + "pair."
	// maxPlainPairs bounds the search for repeated names. Later pairs are encoded.
	maxPlainPairs = 64
)

// ErrNotFaithful describes a line that Add refuses.
var ErrNotFaithful = errors.New("the line is not an envelope that faithful_copy has written (if the file isn't damaged, read it without faithful_copy)")

// isOfRoute reports whether metadata describes the passage through one route, and not the message.
func isOfRoute(name []byte) bool {
	rest, ok := bytes.CutPrefix(name, []byte(route.SourcePrefix))
	switch string(rest) {
	case "part", "inbox_key", "replay", "letter", "file_path", "file_record", "faithful":
		return ok
	}

	return false
}

// Append appends message m as an envelope. With asJSON, its payload is a JSON value if that keeps each byte.
func Append(dst []byte, b *message.Batch, m int, id []byte, asJSON bool) []byte {
	start := len(dst)
	dst = jsontext.AppendString(append(dst, `{"message_id":`...), id)
	dst = append(appendPayload(dst, start, b.Payload(m), asJSON), `,"metadata":{`+Mark...)

	count := b.MetaLen(m)
	if key := b.Key(m); key != nil {
		dst = appendPair(dst, []byte(faithful.Key), key, count, true)
	}

	for pair := range count {
		if name, value := b.MetaAt(m, pair); !isOfRoute(name) {
			dst = appendPair(dst, name, value, pair, hasPlainName(b, m, pair))
		}
	}

	return append(dst, "}}"...)
}

// appendPayload continues the envelope that begins at start.
func appendPayload(dst []byte, start int, payload []byte, asJSON bool) []byte {
	const name = `,"payload":`
	if !asJSON && utf8.Valid(payload) {
		return jsontext.AppendString(append(dst, name...), payload)
	}

	if asJSON && isBareValue(payload) {
		// The envelope adds a level, which may be one too many.
		if whole := append(append(append(dst, name...), payload...), '}'); jsontext.Valid(whole[start:]) {
			return whole[:len(whole)-1]
		}
	}

	return append(base64.StdEncoding.AppendEncode(append(dst, `,"payload_base64":"`...), payload), '"')
}

// isBareValue reports whether a payload is JSON on one line, without space around it, and not a string.
func isBareValue(payload []byte) bool {
	return jsontext.Valid(payload) && payload[0] != '"' && payload[0] != ' ' && payload[len(payload)-1] != ' ' &&
		!slices.ContainsFunc(payload, func(c byte) bool { return c < ' ' })
}

// hasPlainName reports whether the name of a pair can be a name in the JSON object.
func hasPlainName(b *message.Batch, m, pair int) bool {
	name, _ := b.MetaAt(m, pair)
	if pair >= maxPlainPairs || !utf8.Valid(name) || string(name) == envelope.BytesKey || string(name) == envelope.TextKey {
		return false
	}

	for later := pair + 1; later < min(b.MetaLen(m), maxPlainPairs); later++ {
		if other, _ := b.MetaAt(m, later); bytes.Equal(name, other) {
			return false
		}
	}

	return true
}

func appendPair(dst, name, value []byte, index int, isPlainName bool) []byte {
	if isPlainName && utf8.Valid(value) {
		return jsontext.AppendString(append(jsontext.AppendString(append(dst, ','), name), ':'), value)
	}

	dst = append(strconv.AppendInt(append(dst, `,"`+encodedPrefix...), int64(index), 10), `":"`...)
	dst = append(base64.StdEncoding.AppendEncode(dst, name), ':')
	return append(base64.StdEncoding.AppendEncode(dst, value), '"')
}

// Add appends the message in a line that Append has written. For any other line, it adds nothing and returns false.
func Add(b *message.Batch, line []byte, ordinal, next int64) bool {
	if !jsontext.Valid(line) {
		return false
	}

	var payload, metadata []byte
	var isBase64 bool
	for members, _ := jsontext.NewMembers(line); members.Next(); {
		switch string(members.Name) {
		case "payload", "payload_base64":
			payload, isBase64 = members.Value, string(members.Name) != "payload"
		case "metadata":
			metadata = members.Value
		}
	}

	count, arena := b.Len(), len(b.Arena)
	if payload != nil && decodePayload(b, payload, isBase64) {
		if b.Add(arena, len(b.Arena)-arena, ordinal, next); addPairs(b, metadata) {
			if millis, ok := faithful.Number(b, count, faithful.Timestamp); ok {
				b.SetTime(millis)
			}

			return true
		}
	}

	b.Truncate(count)
	b.Arena = b.Arena[:arena]
	return false
}

// decodePayload appends a payload to the arena.
func decodePayload(b *message.Batch, value []byte, isBase64 bool) bool {
	var err error
	switch {
	case value[0] != '"':
		b.Arena = append(b.Arena, value...)
		return !isBase64
	case isBase64:
		b.Arena, err = base64.StdEncoding.AppendDecode(b.Arena, unescape(nil, value[1:len(value)-1]))
	default:
		b.Arena = jsontext.AppendUnescaped(b.Arena, value[1:len(value)-1])
	}

	return err == nil
}

// addPairs gives the last message its key and metadata, and reports whether they are valid and have the mark.
func addPairs(b *message.Batch, metadata []byte) (isMarked bool) {
	var nameRoom, valueRoom [512]byte
	for pairs, _ := jsontext.NewMembers(metadata); pairs.Next(); {
		if pairs.Value[0] != '"' {
			return false
		}

		name, value := unescape(nameRoom[:0], pairs.Name), unescape(valueRoom[:0], pairs.Value[1:len(pairs.Value)-1])
		if bytes.HasPrefix(name, []byte(encodedPrefix)) {
			var ok bool
			if name, value, ok = decodePair(nameRoom[:0], value); !ok {
				return false
			}
		}

		switch {
		case string(name) == markName:
			isMarked = string(value) == "1"
		case string(name) == faithful.Key:
			b.SetKey(value)
		case !isOfRoute(name):
			b.AddMeta(unsafe.String(unsafe.SliceData(name), len(name)), value) //nolint:gosec // AddMeta copies it
		}
	}

	return isMarked
}

func decodePair(room, text []byte) (name, value []byte, ok bool) {
	before, after, ok := bytes.Cut(text, []byte(":"))
	name, nameErr := base64.StdEncoding.AppendDecode(room, before)
	both, valueErr := base64.StdEncoding.AppendDecode(name, after)
	return both[:len(name)], both[len(name):], ok && nameErr == nil && valueErr == nil
}

// unescape returns the content of a JSON string. It uses room only if there are escapes.
func unescape(room, text []byte) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text
	}

	return jsontext.AppendUnescaped(room, text)
}
