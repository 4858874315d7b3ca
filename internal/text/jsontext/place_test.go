package jsontext

import "testing"

func TestPlaceNamesOnlyTheFieldWithTheProblem(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":1,"b":NaN}`:       `byte 11, in field "b"`,
		`{"a":[{"b":NaN}]}`:     `byte 11, in field "a"`,
		`{"a":1 "b":2,"c":NaN}`: "byte 7",
		`{"a":1}x`:              "byte 7",
		`{a:1}`:                 "byte 1",
		`[NaN]`:                 "byte 1",
		``:                      "byte 0",
	} {
		at, _ := Check([]byte(text))
		if got := Place([]byte(text), at); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
