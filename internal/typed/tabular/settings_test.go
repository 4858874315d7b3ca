package tabular

import (
	"bytes"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

func TestBadSettingsSayWhatToDo(t *testing.T) {
	t.Parallel()
	given := func(value any) Settings { return Settings{Schema: route.Ordered{{Key: "a", Value: value}}} }
	for want, settings := range map[string]Settings{
		`schema.a: "integr" is not a type: use boolean`: given("integr"),
		"put quotes around":                             given("decimal(12"),
		"1 to 38 digits":                                given("decimal(39,2)"),
		"ms, us or ns":                                  given("timestamp(s)"),
		"key of a map":                                  given("map<list<int8>, int8>"),
		"occurs twice":                                  given("struct<b: int8, b: int8>"),
		`unexpected ">"`:                                given("list<int8>>"),
		"more than 32 levels":                           given(strings.Repeat("list<", 1e5)),
		"schema.a.b: expected a type":                   given(route.Ordered{{Key: "b"}}),
		"bytes: no field":                               {Bytes: "hex"},
		"on_inexact: only":                              {OnInexact: "round"},
	} {
		if err := settings.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzTypesReadTheirOwnNames(f *testing.F) {
	f.Add("MAP<text, array< struct<a b: decimal(12, 2), c: timestamptz(3), d: uint8> >>")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := parseType(text, 1)
		if err != nil {
			return
		}

		name := parsed.describe().Native
		if again, err := parseType(name, 1); err != nil || !again.hasSameType(parsed) {
			t.Fatalf("%q is named %q: %v", text, name, err)
		}
	})
}

func FuzzStateIsReadWholeOrRefused(f *testing.F) {
	empty, _ := Settings{}.givenSchema()
	root, _ := new(widener).widen(empty, []byte(`{"a":[{"b":1.5}],"c":null}`), nil)
	f.Add(marshalState(root))
	f.Fuzz(func(t *testing.T, state []byte) {
		encoder, err := NewEncoder(nil, Settings{}, state)
		if err != nil {
			return
		}

		state = encoder.State()
		if again, err := NewEncoder(nil, Settings{}, state); err != nil || !bytes.Equal(again.State(), state) {
			t.Fatalf("the state has changed: %v", err)
		}

		for _, damaged := range [][]byte{state[:len(state)-1], append([]byte{stateVersion + 1}, state[1:]...)} {
			if _, err := NewEncoder(nil, Settings{}, damaged); err == nil {
				t.Fatalf("accepted %q", damaged)
			}
		}
	})
}
