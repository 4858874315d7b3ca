package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// maxShownBytes is how much of a payload a page shows.
	maxShownBytes = 16 << 10
	maxDumpBytes  = 512
)

// payloadView shows a payload as the fields of a JSON object, as text, or as a dump of its bytes.
type payloadView struct {
	Encoding string
	Size     int64
	Fields   []payloadField
	Text     string
	IsCut    bool
}

type payloadField struct {
	Name string
	// Value is JSON, as it is spelled in the payload.
	Value string
	// Change is added, changed, removed or "".
	Change string
}

// viewPayload guesses the encoding. start may be only the first bytes of a payload of that size.
func viewPayload(start []byte, size int) payloadView {
	view := payloadView{Size: int64(size)}
	if !isText(start) {
		shown := start[:min(len(start), maxDumpBytes)]
		view.Encoding, view.Text, view.IsCut = "bytes", hex.Dump(shown), len(shown) < size
		return view
	}

	shown := start[:min(len(start), maxShownBytes)]
	view.Encoding, view.Text, view.IsCut = "text", strings.ToValidUTF8(string(shown), ""), len(shown) < size
	if !view.IsCut && json.Valid(shown) {
		view.Encoding, view.Fields = "JSON", objectFields(shown)
	}

	return view
}

func isText(payload []byte) bool {
	return utf8.Valid(payload) && !bytes.ContainsFunc(payload, func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r", r) })
}

// objectFields returns the fields of valid JSON in their order, or nil if it is not an object.
func objectFields(payload []byte) (fields []payloadField) {
	decoder := json.NewDecoder(bytes.NewReader(payload))
	if first, _ := decoder.Token(); first != json.Delim('{') {
		return nil
	}

	for decoder.More() {
		var value json.RawMessage
		token, _ := decoder.Token()
		name, isName := token.(string)
		if !isName || decoder.Decode(&value) != nil {
			return nil
		}

		fields = append(fields, payloadField{Name: name, Value: string(value)})
	}

	return fields
}

// markChanges compares the fields with those of an earlier payload, and adds the removed ones.
func (p *payloadView) markChanges(before payloadView) {
	if p.Fields == nil || before.Fields == nil {
		return
	}

	old := map[string]string{}
	for _, field := range before.Fields {
		old[field.Name] = field.Value
	}

	for i, field := range p.Fields {
		if value, existed := old[field.Name]; !existed {
			p.Fields[i].Change = "added"
		} else if value != field.Value {
			p.Fields[i].Change = "changed"
		}
	}

	for _, field := range before.Fields {
		if !slices.ContainsFunc(p.Fields, func(kept payloadField) bool { return kept.Name == field.Name }) {
			p.Fields = append(p.Fields, payloadField{field.Name, field.Value, "removed"})
		}
	}
}
