package redisstreams

import (
	"encoding/base64"
	"slices"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Fields of an entry that are not metadata.
const (
	payloadField = "payload"
	idField      = "mqb_message_id"
)

// decoder turns entries into messages.
type decoder struct {
	stream     string
	isFaithful bool

	message delivery.Message[string]
	object  objectEncoder
	layout  []byte // scratch
}

// decode returns a message that is valid until the next call. If an entry repeats the payload or the id,
// the last one counts.
func (d *decoder) decode(entry rueidis.XRangeSlice) (_ *delivery.Message[string], hasPayload bool) {
	fields, payloadAt, idAt := entry.FieldValues, -1, -1
	for k := range fields {
		switch fields[k].Field {
		case payloadField:
			payloadAt = k
		case idField:
			idAt = k
		}
	}

	d.message = delivery.Message[string]{Tag: entry.ID, Time: timeOf(entry.ID), Metadata: d.message.Metadata[:0], Source: d.message.Source[:0]}
	for k, field := range fields {
		if k != payloadAt && k != idAt && (!d.isFaithful || !isOwnField(field.Field)) {
			d.message.Metadata = append(d.message.Metadata, delivery.Pair{Name: field.Field, Value: field.Value})
		}
	}

	if payloadAt >= 0 {
		d.message.Payload = bytesOf(fields[payloadAt].Value)
	} else {
		d.message.Payload = d.object.encode(fields)
	}

	if idAt >= 0 && fields[idAt].Value != "" {
		d.message.ID = fields[idAt].Value
	} else {
		d.message.ID = d.stream + "/" + entry.ID
	}

	if d.isFaithful {
		d.addProperties(entry, payloadAt, idAt)
	}

	return &d.message, payloadAt >= 0
}

func isOwnField(name string) bool { return name == payloadField || name == idField }

// bytesOf returns the bytes of a text. Nobody may change them.
func bytesOf(text string) []byte { return unsafe.Slice(unsafe.StringData(text), len(text)) }

// textOf returns a text that is valid until the bytes change.
func textOf(bytes []byte) string { return unsafe.String(unsafe.SliceData(bytes), len(bytes)) }

// objectEncoder writes the fields of an entry as a JSON object. A repeated name has a list of its values.
// JSON has no bytes, so a value that isn't UTF-8 becomes {"base64":"…"}, and such a name "base64:…".
type objectEncoder struct {
	text []byte
	// byName has the indexes of the fields, sorted by name. groups divides it by name.
	byName []int
	groups [][]int
}

// encode returns bytes that are valid until the next call.
func (e *objectEncoder) encode(fields []rueidis.XRangeFieldValue) []byte {
	e.groupByName(fields)

	text := append(e.text[:0], '{')
	for k, group := range e.groups {
		if k > 0 {
			text = append(text, ',')
		}

		text = append(appendName(text, fields[group[0]].Field), ':')
		if len(group) == 1 {
			text = appendValue(text, fields[group[0]].Value)
			continue
		}

		text = append(text, '[')
		for _, field := range group {
			text = append(appendValue(text, fields[field].Value), ',')
		}

		text[len(text)-1] = ']'
	}

	e.text = append(text, '}')

	return e.text
}

// groupByName fills groups, in the order in which the names first appear.
func (e *objectEncoder) groupByName(fields []rueidis.XRangeFieldValue) {
	e.byName, e.groups = e.byName[:0], e.groups[:0]
	for k := range fields {
		e.byName = append(e.byName, k)
	}

	slices.SortStableFunc(e.byName, func(a, b int) int { return strings.Compare(fields[a].Field, fields[b].Field) })

	start := 0
	for end := 1; end <= len(fields); end++ {
		if end == len(fields) || fields[e.byName[end]].Field != fields[e.byName[start]].Field {
			e.groups, start = append(e.groups, e.byName[start:end]), end
		}
	}

	slices.SortFunc(e.groups, func(a, b []int) int { return a[0] - b[0] })
}

func appendName(text []byte, name string) []byte {
	if utf8.ValidString(name) {
		return jsontext.AppendString(text, bytesOf(name))
	}

	return append(base64.StdEncoding.AppendEncode(append(text, `"base64:`...), bytesOf(name)), '"')
}

func appendValue(text []byte, value string) []byte {
	if utf8.ValidString(value) {
		return jsontext.AppendString(text, bytesOf(value))
	}

	return append(base64.StdEncoding.AppendEncode(append(text, `{"base64":"`...), bytesOf(value)), `"}`...)
}
