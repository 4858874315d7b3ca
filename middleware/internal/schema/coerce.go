package schema

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// jsonTypes is a set of JSON types.
type jsonTypes uint8

const (
	kindNull jsonTypes = 1 << iota
	kindBoolean
	kindInteger
	kindNumber
	kindString
	kindObject
	kindArray
)

// schemaTypes are the names of JSON schema; a number may be an integer.
var schemaTypes = map[string]jsonTypes{
	"null": kindNull, "boolean": kindBoolean, "integer": kindInteger, "number": kindNumber | kindInteger,
	"string": kindString, "object": kindObject, "array": kindArray,
}

// anyKind: the schema says nothing about the type.
const anyKind = jsonTypes(0)

func (k jsonTypes) allows(x jsonTypes) bool { return k == anyKind || k&x != 0 }

// String names the set for an error.
func (k jsonTypes) String() string {
	var out []byte
	for _, x := range []struct {
		jsonTypes
		name string
	}{
		{kindInteger, "an integer"}, {kindNumber, "a number"}, {kindBoolean, "true or false"}, {kindString, "a string"},
		{kindObject, "an object"}, {kindArray, "a list"}, {kindNull, "null"},
	} {
		if k&x.jsonTypes == 0 || x.jsonTypes == kindInteger && k&kindNumber != 0 {
			continue
		}

		if out != nil {
			out = append(out, " or "...)
		}

		out = append(out, x.name...)
	}

	return string(out)
}

// wrongTypeError reports a value that cannot be converted to a wanted type without
// losing information.
func wrongTypeError(field string, value []byte, want jsonTypes) error {
	return jsonfield.Error(field, fmt.Sprintf("is %s, not %s", jsonfield.Describe(value), want))
}

// emptyStringError reports an empty string that counts as null, if null is not allowed.
func emptyStringError(field string) error {
	return jsonfield.Error(field, "is an empty string, which coerce_empty_as_null makes null: allow null in the schema, or give it a default")
}

// coerceString converts the content of a string to a number or a boolean. It ignores
// white space around the content.
func coerceString(content []byte, want jsonTypes) (value []byte, ok bool) {
	if want&kindInteger != 0 && isPlainInteger(content) {
		return content, true
	}

	content = bytes.TrimSpace(content)
	if want&(kindInteger|kindNumber) != 0 {
		number := content
		if !jsontext.IsNumber(number) {
			number = plainNumber(number)
		}

		if number != nil && (want&kindNumber != 0 || jsontext.IsWhole(number) && bytes.IndexByte(content, '.') < 0) {
			if longer := number[len(number)-1] == '0' && bytes.IndexByte(number, '.') >= 0; longer || slices.Contains(number, 'e') || slices.Contains(number, 'E') {
				number = jsontext.AppendNumber(nil, number) // 2.50 is 2.5
			}

			return number, true
		}
	}

	if want&kindBoolean != 0 {
		switch string(content) {
		case "true", "1":
			return []byte("true"), true
		case "false", "0":
			return []byte("false"), true
		}
	}

	return nil, false
}

// isPlainInteger recognizes the common case quickly: up to 18 digits without a leading zero.
func isPlainInteger(text []byte) bool {
	for _, c := range text {
		if c < '0' || c > '9' {
			return false
		}
	}

	return len(text) > 0 && len(text) <= 18 && text[0] != '0'
}

// plainNumber converts numbers such as +5, 007, .5 and 5. to JSON. It returns nil for
// anything else.
func plainNumber(text []byte) []byte {
	sign := []byte(nil)
	if len(text) > 0 && (text[0] == '+' || text[0] == '-') {
		if text[0] == '-' {
			sign = []byte("-")
		}

		text = text[1:]
	}

	end := len(text)
	if i := bytes.IndexAny(text, "eE"); i >= 0 {
		end = i
	}

	whole, fraction, _ := bytes.Cut(text[:end], []byte("."))
	if len(whole)+len(fraction) == 0 {
		return nil
	}

	number := append(sign, cmp.Or(string(bytes.TrimLeft(whole, "0")), "0")...)
	if len(fraction) > 0 {
		number = append(append(number, '.'), fraction...)
	}

	if number = append(number, text[end:]...); !jsontext.IsNumber(number) {
		return nil
	}

	return number
}

// kindOfValue returns the type of a JSON value. Integers are also numbers.
func kindOfValue(value []byte) jsonTypes {
	switch value[0] {
	case '"':
		return kindString
	case '{':
		return kindObject
	case '[':
		return kindArray
	case 't', 'f':
		return kindBoolean
	case 'n':
		return kindNull
	}

	if jsontext.IsWhole(value) {
		return kindInteger | kindNumber
	}

	return kindNumber
}

func badContentError(field string) error {
	return jsonfield.Error(field, "does not contain JSON")
}
