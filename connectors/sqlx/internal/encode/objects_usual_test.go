package encode

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
)

// FuzzUsualFields checks that the single pass accepts only valid JSON, and finds what the two passes find.
func FuzzUsualFields(f *testing.F) {
	for _, payload := range []string{
		`{"a":1,"b":"x"}`, `{"a": [1,{"b":2}], "b": null}`, `{"a":1}`, `{"a":1,"b":2,"c":3}`, `{"a":1,"b":2}}`, `{"a":1,}`, `{"a":1"b":2}`,
		`{"a":01,"b":2}`, `{"a":1,"b":"\x"}`, "{\"a\":\"\xff\"}", `{"a":`, `{"a"1}`, `["a":1}`, `{`, ``,
	} {
		f.Add([]byte(payload))
	}

	types := typed(pgtype.TextOID, pgtype.TextOID)
	target, err := NewTarget(&tableinfo.Table{Name: "t", Columns: []tableinfo.Column{{Name: "a", Type: types[0]}, {Name: "b", Type: types[1]}}}, &config.Endpoint{})
	if err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, payload []byte) {
		encoder, usual := newObjectEncoder(target, uncounted), []byte(`{"a":1,"b":2}`)
		if !encoder.findFields(usual) || !encoder.findUsualFields(usual) {
			t.Fatal("the second of two equal objects needs two passes")
		}

		finder := newFieldFinder([]string{"b"})
		finder.findFields(usual)
		isUsual := encoder.findUsualFields(payload)
		if finder.findUsualFields(payload) != isUsual {
			t.Fatalf("%q is usual only for a table or only for a statement", payload)
		}

		if !isUsual {
			return
		}

		if b := encoder.found[1]; string(finder.raw[0]) != string(payload[b.from:b.to]) {
			t.Fatalf("%q: a statement gets %q", payload, finder.raw[0])
		}

		found := slices.Clone(encoder.found)
		if err := checkJSON(payload); err != nil || !encoder.findFields(payload) || !slices.Equal(found, encoder.found) {
			t.Fatalf("%q: found %v, then %v: %v", payload, found, encoder.found, err)
		}
	})
}
