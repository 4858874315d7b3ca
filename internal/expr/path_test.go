package expr

import (
	"encoding/json"
	"testing"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

func FuzzPathsFindWhatEncodingJSONFinds(f *testing.F) {
	for _, payload := range []string{`{"a":1,"a":2}`, `{"a":1,"b":{"a":3}}`, ` {"a" : [ {} ] , "\u0061" : { "x":[] } } `, `{"a":1,"a"`, `{"a":"a","b":"a"}`} {
		f.Add(payload)
	}

	f.Fuzz(func(t *testing.T, payload string) {
		got := fieldPath{memberStep("a")}.find(payload).Raw
		var want map[string]json.RawMessage
		// TestAPathFindsAValueInADamagedPayload pins invalid JSON.
		if !jsontext.Valid([]byte(payload)) || json.Unmarshal([]byte(payload), &want) != nil {
			return
		}

		if got != string(want["a"]) {
			t.Errorf("got %s, want %s", got, want["a"])
		}

		if value, end := decodeValue([]byte(payload), 0); end != len(payload) || !json.Valid(appendValue(nil, value)) {
			t.Errorf("decoded %d bytes as %s", end, appendValue(nil, value))
		}
	})
}

func FuzzDateTexts(f *testing.F) {
	f.Add("2025-03-30 02:30", "1d 2.5h", "%-d %.3f %_%%")
	f.Fuzz(func(_ *testing.T, date, duration, format string) {
		start, _ := newMoment([]any{date, "Europe/Paris"})
		moved, _ := moveDate(1)(start.(moment), []any{duration})
		_, _ = formatMoment(moved.(moment), []any{format})
	})
}

func TestAPathFindsAValueInADamagedPayload(t *testing.T) {
	t.Parallel()
	for payload, want := range map[string]string{`{"a":1,"b"`: "1", `{"a":1}x`: "1", `{"b":tru,"a":1}`: "1", `{"b":"x,"a":1}`: ""} {
		if got := (fieldPath{memberStep("a")}).find(payload).Raw; got != want {
			t.Errorf("%s: got %q, want %q", payload, got, want)
		}
	}
}
