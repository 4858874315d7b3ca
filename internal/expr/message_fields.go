package expr

import (
	"errors"
	"strings"
)

// errBinaryKey refuses to put a key into JSON, which would replace some of its bytes.
var errBinaryKey = errors.New("the key is not UTF-8 text (write ${message:key | base64})")

// messageField returns the field for ${message:key}, ${message:time} or a row of a change. No name of a payload's field has this form.
func messageField(text string) (f programField, ok bool) {
	inner, isToken := strings.CutPrefix(text, "${")
	token, err := ParseToken(strings.TrimSuffix(inner, "}"))
	hasType := token.isTime() || token.IsRow() && token.compileRowField() == nil
	if !isToken || err != nil || token.Raw || !token.isKey() && (!hasType || token.Base64) {
		return f, false
	}

	return programField{meta: true, key: token.String(), token: &token}, true
}

func (f programField) isPlainKey() bool { return f.token != nil && f.token.isKey() && !f.token.Base64 }

// metaValue returns a metadata value, the key, the time or a row. It is null if the message has none.
func (f programField) metaValue(in evalInput) operand {
	var text []byte
	var ok bool

	switch {
	case f.token == nil:
		text, ok = in.b.Meta(in.i, f.key)
	case f.token.isTime():
		if millis, ok := in.b.Time(in.i); ok {
			return operand{kind: isNumber, exact: true, whole: millis, number: float64(millis)}
		}
	case f.token.IsRow():
		return operandOf(f.token.rowValue(in.b, in.i))
	case f.token.Base64:
		text, ok = f.token.appendText(nil, in.b, in.i, RenderOptions{})
	default:
		text = in.b.Key(in.i)
		ok = text != nil
	}

	if !ok {
		return operand{}
	}

	return operand{kind: isText, text: stringView(text)}
}
