package expr

import (
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// evalInput is the message for which an expression is evaluated.
type evalInput struct {
	b       *message.Batch
	i       int
	payload string
	// object replaces payload unless it is nil. It is indexed.
	object *jsontext.Object
}

// find returns the value at a path of the payload. The field Num of the result may be unset.
func (in evalInput) find(path fieldPath) gjson.Result {
	switch {
	case in.object == nil:
		return path.find(in.payload)
	case len(path) == 0:
		return path.find(stringView(in.object.Text()))
	}

	at := in.object.Before(in.object.Len(), path[0].name)
	if at < 0 {
		return gjson.Result{}
	}

	switch value := stringView(in.object.Value(at)); {
	case len(path) > 1:
		return path[1:].find(value)
	case value[0] == '"' && strings.IndexByte(value, '\\') < 0:
		return gjson.Result{Type: gjson.String, Raw: value, Str: value[1 : len(value)-1]}
	case value[0] == '-' || value[0] >= '0' && value[0] <= '9':
		return gjson.Result{Type: gjson.Number, Raw: value}
	default:
		return gjson.Parse(value)
	}
}

// Message is a message of a batch, whose payload may have been edited outside of the batch.
type Message struct {
	Batch *message.Batch
	Index int
	// Edited replaces the payload unless it is nil. It can't be given to what NeedsBatch reports.
	Edited *jsontext.Object
}

// NeedsBatch reports whether a filter, an expression or a template reads a whole payload or row from its batch.
// Each may be nil.
func NeedsBatch(f *Filter, x *Expression, t *Template) bool {
	return f != nil && slices.ContainsFunc(f.fields, programField.isRow) || x != nil && x.readsRow ||
		t != nil && slices.ContainsFunc(t.tokens, func(token Token) bool {
			return token.IsRow() || token.Namespace == "message" && token.Selector == "payload" || token.Namespace == "payload" && len(token.readings.path) == 0
		})
}

func (f programField) isRow() bool { return f.token != nil && f.token.IsRow() }

// input returns the payload too, unless the input has an index of it.
func (m Message) input(usesPayload bool) (in evalInput, payload []byte) {
	switch in.b, in.i = m.Batch, m.Index; {
	case !usesPayload:
	case m.Edited == nil:
		payload = m.Batch.Payload(m.Index)
	case m.Edited.Scan():
		in.object = m.Edited
	default:
		payload = m.Edited.Text()
	}

	return in, payload
}

// Match is Filter.Match.
func (m Message) Match(f *Filter) (bool, error) { return f.match(m.input(f.payload)) }

// AppendResult is Expression.Append.
func (m Message) AppendResult(dst []byte, x *Expression) ([]byte, error) {
	in, payload := m.input(x.payload)
	return x.appendResult(dst, in, payload)
}

// Value is Template.Value for a template that is Single.
func (m Message) Value(t *Template, identity message.Identity) gjson.Result {
	if token := &t.tokens[0]; m.Edited != nil && token.Namespace == "payload" {
		return m.findEdited(&token.readings)
	}

	value, _ := t.Value(m.Batch, m.Index, identity)

	return value
}

// AppendText is Template.Append.
func (m Message) AppendText(dst []byte, t *Template, o RenderOptions) (out []byte, ok bool) {
	if m.Edited == nil {
		return t.Append(dst, m.Batch, m.Index, o)
	}

	ok = true
	for _, p := range t.parts {
		found := true
		if p.token < 0 {
			dst = append(dst, p.text...)
		} else if token := &t.tokens[p.token]; token.Namespace == "payload" {
			dst, found = token.appendField(dst, m.findEdited(&token.readings), o)
		} else {
			dst, found = token.appendText(dst, m.Batch, m.Index, o)
		}

		ok = ok && found
	}

	return dst, ok
}

func (m Message) findEdited(r *readings) gjson.Result {
	in, payload := m.input(true)
	if in.object == nil {
		return r.find(stringView(payload))
	}

	value := in.find(r.path)
	for i := 0; i < len(r.otherPaths) && !value.Exists(); i++ {
		value = in.find(r.otherPaths[i])
	}

	return value
}
