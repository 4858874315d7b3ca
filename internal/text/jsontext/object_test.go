package jsontext

import (
	"bytes"
	"testing"
)

func FuzzObjectAgreesWithMembers(f *testing.F) {
	for _, s := range append(samples, ` { "a" : [ 1 ] , "" : "}" , "a" : { } } `, `{"a\"":1}`, `{"a":"\""}`, `{"a":1,}`, `{,"a":1}`, `{"a":1 "b":2}`, `{"a":}`, `{}x`) {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		var object Object
		object.Load(text)

		var names, values [][]byte
		members, isPlain := NewMembers(text)
		for isPlain = isPlain && Valid(text); isPlain && members.Next(); {
			names, values, isPlain = append(names, members.Name), append(values, members.Value), !bytes.Contains(members.Name, []byte(`\`))
		}

		if object.Scan() != isPlain || isPlain && object.Len() != len(names) {
			t.Fatalf("%q: Scan returns %v with %d members", text, !isPlain, object.Len())
		}

		if !isPlain {
			return
		}

		for k := range names {
			if !bytes.Equal(object.Name(k), names[k]) || !bytes.Equal(object.Value(k), values[k]) {
				t.Fatalf("%q: member %d is %s: %s", text, k, object.Name(k), object.Value(k))
			}
		}

		if object.Commit(); !bytes.Equal(object.Text(), bytes.TrimSpace(text)) {
			t.Fatalf("%q is built as %q", text, object.Text())
		}
	})
}
