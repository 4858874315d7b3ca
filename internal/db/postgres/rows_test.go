package postgres

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"
)

func TestRowsBecomeFlatJSON(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		typ        uint32
		text, want string
	}{
		{pgtype.Int8OID, "9007199254740993", `9007199254740993`},
		{pgtype.Float8OID, "1e-07", `1e-07`},
		{pgtype.Float8OID, "-Infinity", `"-Infinity"`},
		{pgtype.Float4OID, "NaN", `"NaN"`},
		{pgtype.NumericOID, "1.10", `"1.10"`},
		{pgtype.BoxArrayOID, "{(1,1),(0,0);(2,2),(1,1)}", `"{(1,1),(0,0);(2,2),(1,1)}"`},
		{pgtype.BoolOID, "t", `true`},
		{pgtype.JSONOID, "{\"a\":\r\n [1]}", `{"a":   [1]}`},
		{pgtype.TextOID, "a \"b\"\n", `"a \"b\"\n"`},
		{pgtype.TimestamptzOID, "2026-10-04 09:15:23.9+00", `"2026-10-04T09:15:23.9Z"`},
		{pgtype.TimestampOID, "2026-10-04 09:15:23", `"2026-10-04T09:15:23"`},
		{pgtype.TimestamptzOID, "infinity", `"infinity"`},
		{pgtype.Int4ArrayOID, "{}", `[]`},
		{pgtype.Int4ArrayOID, "{1,NULL}", `[1,null]`},
		{pgtype.Int4ArrayOID, "[0:1]={1,NULL}", `"[0:1]={1,NULL}"`},
		{pgtype.JSONBArrayOID, `{"null",NULL}`, `"{\"null\",NULL}"`},
		{pgtype.JSONBArrayOID, `{"\"null\"",NULL,[1]}`, `["null",null,[1]]`},
		{pgtype.JSONBArrayOID, `{{1},{2}}`, `"{{1},{2}}"`},
		{pgtype.ByteaOID, `\x`, `""`},
		{pgtype.ByteaOID, `\x` + strings.Repeat("000000", 100) + "ff", `"` + strings.Repeat("AAAA", 100) + `/w=="`},
		{pgtype.Int4ArrayOID, "{{1,2},{3,4}}", `[[1,2],[3,4]]`},
		{pgtype.TextArrayOID, `{a,"b,c","say \"NULL\" \\","NULL",NULL,""}`, `["a","b,c","say \"NULL\" \\","NULL",null,""]`},
		{pgtype.JSONBArrayOID, `{"{\"a\": [1, 2]}"}`, `[{"a": [1, 2]}]`},
		{pgtype.ByteaOID, `\x6869ff`, `"aGn/"`},
		{pgtype.ByteaArrayOID, `{"\\x6869ff"}`, `["aGn/"]`},
		{70000, "an enum", `"an enum"`},
	} {
		got := string(NewRowEncoder([]Column{{Name: `v"`, Type: test.typ}}, RowFormat{RFC3339: true, Base64: true}).AppendRow([]byte("x"), [][]byte{[]byte(test.text)}))
		if want := `x{"v\"":` + test.want + `}`; got != want {
			t.Errorf("%s became %s, want %s", test.text, got, want)
		}

		if !json.Valid([]byte(got[1:])) {
			t.Errorf("%s is not JSON", got)
		}
	}

	if got := string(NewRowEncoder([]Column{{Name: "a"}, {Name: "b"}}, RowFormat{}).AppendRow(nil, [][]byte{nil, {}})); got != `{"a":null,"b":""}` {
		t.Error(got)
	}
}

// Any text must come back from an array, and a damaged value must not crash or hang the reader.
func FuzzValues(f *testing.F) {
	for _, seed := range []string{"", `{"a\"b",NULL}`, `[0:1]={1,2}`, `{"a\`, `{1`, `{""}`, "2026-10-04 09:15:23+00"} {
		f.Add(seed)
	}

	columns := []Column{{Type: pgtype.TextArrayOID}, {Type: pgtype.Int8ArrayOID}, {Type: pgtype.BoolOID}, {Type: pgtype.TimestamptzOID}, {Type: pgtype.ByteaOID}, {Type: pgtype.JSONOID}, {Type: pgtype.JSONArrayOID}}
	encoder := NewRowEncoder(columns, RowFormat{RFC3339: true, Base64: true})
	f.Fuzz(func(t *testing.T, text string) {
		for i := range columns {
			encoder.AppendValue(nil, i, []byte(text))
		}

		text = strings.ToValidUTF8(text, "")
		array, err := pgtype.NewMap().Encode(pgtype.TextArrayOID, pgtype.TextFormatCode, []string{text, text}, nil)
		var got []string
		if err == nil {
			err = json.Unmarshal(encoder.AppendValue(nil, 0, array), &got)
		}

		if err != nil || !slices.Equal(got, []string{text, text}) {
			t.Errorf("%s became %q, %v", array, got, err)
		}
	})
}
