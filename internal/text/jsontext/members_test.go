package jsontext

import (
	"bytes"
	"encoding/json"
	"testing"
)

// FuzzMembersAgreeWithEncodingJSON also checks that an invalid text causes no panic.
func FuzzMembersAgreeWithEncodingJSON(f *testing.F) {
	for _, s := range append(samples, ` { "a\"" : [ 1 ] , "" : "}" , "" : { } } `, "[ 1 ,\n\"]\" ]") {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		members, isObject := NewMembers(text)
		isArray := false
		if !isObject {
			members, isArray = NewElements(text)
		}

		if !Valid(text) || !isObject && !isArray {
			for members.Next() {
				members.Span()
			}

			return
		}

		decoder := json.NewDecoder(bytes.NewReader(text))
		_, _ = decoder.Token() // the opening bracket
		for decoder.More() {
			var name json.Token = ""
			if isObject {
				name, _ = decoder.Token()
			}

			var value json.RawMessage
			if err := decoder.Decode(&value); err != nil || !members.Next() {
				t.Fatalf("%q: %s is missing: %v", text, value, err)
			}

			start, end := members.Span()
			if name != string(AppendUnescaped(nil, members.Name)) || !bytes.Equal(members.Value, value) || !bytes.Equal(text[start:end], value) {
				t.Fatalf("%q: got %q: %s, want %q: %s", text, members.Name, members.Value, name, value)
			}
		}

		if members.Next() {
			t.Fatalf("%q: %s is not a member", text, members.Value)
		}
	})
}
