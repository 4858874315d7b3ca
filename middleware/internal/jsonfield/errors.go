// Package jsonfield finds the fields of a JSON payload, and says what is wrong with one without
// showing its value.
package jsonfield

import (
	"bytes"
	"strconv"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/jsontext"
)

// fieldError describes an invalid field of a record. It shows the type of the value,
// never the value (invariant 11).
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
