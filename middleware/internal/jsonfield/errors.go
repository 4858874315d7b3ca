// Package jsonfield finds the fields of a JSON payload, and says what is wrong with one. Errors
// show no value, except a date that can't be read. It also puts a result into a payload, and has the
// few operations on batches that several steps share.
package jsonfield

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

// fieldError describes an invalid field of a record. It has a value only if
// that has passed Show (invariant 11).
type fieldError struct {
	field, msg string
}

func (e *fieldError) Error() string {
	if e.field == "" {
		return "the payload " + e.msg
	}

	return "field " + e.field + " " + e.msg
}

// BadField names the field in the cause of a stopped route.
func (e *fieldError) BadField() string { return e.field }

// Error reports a problem such as "is missing". The field "" is the whole payload.
func Error(field, problem string) error { return &fieldError{field, problem} }

// NotJSON reports a payload that is not valid JSON.
func NotJSON(p jsontext.Problem) error {
	return &fieldError{msg: "is not JSON: " + p.String()}
}

// NotAnObject reports a payload that is not an object.
func NotAnObject(src []byte) error {
	if _, p := jsontext.Check(src); p != jsontext.OK {
		return jsontext.HintAtParse(NotJSON(p), src)
	}

	return jsontext.HintAtParse(&fieldError{msg: "is " + Describe(src[jsontext.SkipSpace(src, 0):]) + ", not an object"}, src)
}

// Show returns the beginning of a JSON string or number, and describes other values. It masks the secrets
// of the route first, since a part of one wouldn't be recognized later.
func Show(value []byte, spec *route.Spec) string {
	isString := len(value) > 0 && value[0] == '"'
	switch {
	case isString:
		value = jsontext.AppendUnescaped(nil, value[1:len(value)-1])
	case !jsontext.IsNumber(value):
		return Describe(value)
	}

	text := spec.MaskText(string(value))
	shown, more := fmt.Sprintf("%.40s", text), ""
	if len(shown) < len(text) {
		more = "…"
	}

	if isString {
		shown = strconv.Quote(shown)
	}

	return shown + more
}

// Describe describes a JSON value without showing it.
func Describe(value []byte) string {
	if len(value) == 0 {
		return "nothing"
	}

	switch value[0] {
	case '"':
		n := utf8.RuneCount(jsontext.AppendUnescaped(nil, value[1:len(value)-1]))
		switch n {
		case 0:
			return "an empty string"
		case 1:
			return "a string of 1 character"
		}

		return "a string of " + strconv.Itoa(n) + " characters"
	case '{':
		return "an object"
	case '[':
		return "a list"
	case 't', 'f':
		return "true or false"
	case 'n':
		return "null"
	}

	switch {
	case jsontext.IsWhole(value):
		return "an integer"
	case bytes.ContainsAny(value, ".eE"):
		return "a number with a fraction or an exponent"
	}

	return "an integer of more than 64 bits"
}

// ExplainMissing completes the error of a template that lacks a value.
func ExplainMissing(err error, template *route.Template, payload []byte) error {
	if !slices.ContainsFunc(template.Tokens(), func(token route.Token) bool { return token.Namespace == "payload" }) {
		return err
	}

	return jsontext.HintAtParse(err, payload)
}
