package jsonschema

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/message"
)

func mustCompile(t testing.TB, text string, validates bool) *Schema {
	t.Helper()
	schema, err := Compile(text, nil, validates)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}

	return schema
}

func checkVerdicts(t *testing.T, text, good, bad string) {
	t.Helper()
	schema := mustCompile(t, text, true)
	if _, err := schema.Decode(nil, []byte(good)); err != nil {
		t.Errorf("%s refuses %s: %v", text, good, err)
	}

	if _, err := schema.Decode(nil, []byte(bad)); !strings.Contains(fmt.Sprint(err), "validate_json: false") {
		t.Errorf("%s with %s: %v", text, bad, err)
	}

	if out, err := mustCompile(t, text, false).Decode(nil, []byte(bad)); string(out) != bad {
		t.Errorf("%s without validation: %s, %v", text, out, err)
	}
}

func TestPatternsMatchAsInJava(t *testing.T) {
	for _, test := range [][3]string{
		{`^(?!old_)\w+$`, "new_1", "old_1"},
		{`(?<=#)\d`, "#1", "#٣"},
		{`^(?<c>.)\k<c>\1$`, "aaa", "aab"},
		{`^a*+(?>b)\Z`, "aab", "aa"},
		{`^.{2,5000}$`, "ab", "a"},
		{`^\p{Alpha}[\p{XDigit}_]\P{Lower}$`, "z_A", "é_A"},
		{`^\p{Punct}\p{Digit}$`, "!1", "a1"},
		{`^\p{IsLatin}\p{IsAlphabetic}$`, "éж", "жé"},
		{`^[a-z&&[^aeiou]]+$`, "xyz", "xa"},
		{`^[a-z&&[d-f]]$`, "e", "a"},
		{`^\Q[\h\E\h&&[ab]$`, "[\\h &&a", "[\\hh&&a"},
	} {
		checkVerdicts(t, fmt.Sprintf(`{"pattern":%q}`, test[0]), fmt.Sprintf("%q", test[1]), fmt.Sprintf("%q", test[2]))
	}
}

func TestACostlyMatchRefusesItsRecord(t *testing.T) {
	schema := mustCompile(t, `{"not":{"pattern":"^(?!b)(a|aa)+$"}}`, true)
	pattern := schema.compiled.Not.Pattern.(backtracker)
	pattern.MatchTimeout /= 100

	if _, err := schema.Decode(nil, []byte(`"`+strings.Repeat("a", 80)+`!"`)); !strings.Contains(fmt.Sprint(err), "too much time") {
		t.Error(err)
	}
}

func TestFlawsThatJavaAcceptsKeepTheOtherRules(t *testing.T) {
	for _, flaw := range []string{
		`"$schema":"urn:test:draft"`,
		`"$schema":"http://json-schema.org/draft-03/schema#"`,
		`"$schema":"http://json-schema.org/draft-04/schema#","required":[]`,
		`"required":["examples","examples"],"examples":{}`,
		`"definitions":{"a":{"$id":"#id1","enum":[1,1]},"b":{"$id":"#id1","type":"string","required":true}}`,
		`"oneOf":[{"type":"object","connect.index":0},{"type":"object","connect.index":1}]`,
	} {
		checkVerdicts(t, `{`+flaw+`,"properties":{"examples":{"type":"integer"}}}`, `{"examples":1}`, `{"examples":"x"}`)
	}
}

func TestUnusableSchemasNameTheWayOut(t *testing.T) {
	for _, text := range []string{`{"pattern":"\\R"}`, `{"pattern":"("}`, `{"type":"text"}`, `{"$ref":"urn:test:other"}`} {
		if _, err := Compile(text, nil, true); !strings.Contains(fmt.Sprint(err), "validate_json: false") {
			t.Errorf("%s: %v", text, err)
		}

		if _, err := mustCompile(t, text, false).Decode(nil, []byte("{")); err == nil {
			t.Error("a payload passed that isn't JSON")
		}
	}
}

const (
	connectPrice = `{"type":"number","title":"org.apache.kafka.connect.data.Decimal","connect.type":"bytes","connect.parameters":{"scale":"2","connect.decimal.precision":"9"}}`
	connectRow   = `{"type":"object","properties":{"price":{"oneOf":[{"type":"null"},` + connectPrice + `]},
		"took":{"type":"integer","title":"io.debezium.time.MicroDuration"},"raw":{"type":"string","connect.type":"bytes"},
		"byShop":{"type":"object","additionalProperties":{"type":"array","items":` + connectPrice + `}}}}`
)

func TestConnectTypesKeepTheirMeaning(t *testing.T) {
	for _, validates := range []bool{true, false} {
		schema := mustCompile(t, connectRow, validates)
		columns := schema.Table().Columns
		if got := codectest.Describe(columns); got != "price float(64,0)?, took integer(64,0)?, raw text?, byShop json?" || columns[1].Unit.Tick != time.Microsecond {
			t.Errorf("got %s, %v", got, columns[1].Unit)
		}

		if got, err := new(colconv.Converter).Convert([]byte(`"BNI="`), &columns[2], &message.Column{Type: message.TypeBytes}); string(got.Text) != "\x04\xd2" {
			t.Errorf("a binary column gets %q, %v", got.Text, err)
		}

		for payload, want := range map[string]string{
			`{"price": "BNI=", "raw":"BNI=", "took":90}`:                `{"price":12.34,"raw":"BNI=","took":90}`,
			`{"price":null,"byShop":{"a":["\/w==", 1.50 ], "b":[ ] } }`: `{"price":null,"byShop":{"a":[-0.01,1.50],"b":[]}}`,
			`{"price":"1.5"}`: "",
		} {
			if out, err := schema.Decode(nil, []byte(payload)); string(out) != want {
				t.Errorf("%s gives %s, %v", payload, out, err)
			}
		}

		if out, err := schema.Encode(nil, []byte(`{"price":"1234"}`), message.Row{}); string(out) != `{"price":1234}` {
			t.Errorf("got %s, %v", out, err)
		}
	}
}

func TestAnotherSchemaChangesNoScaleOrUnit(t *testing.T) {
	writer := mustCompile(t, connectRow, true)
	reader, mismatch := mustCompile(t, strings.ReplaceAll(connectRow, `"2"`, `"3"`), true).Reading(writer)
	if out, err := reader.Decode(nil, []byte(`{"price":"BNI="}`)); mismatch != nil || string(out) != `{"price":12.34}` {
		t.Errorf("got %s, %v", out, cmp.Or(mismatch, err))
	}

	nanos := mustCompile(t, strings.ReplaceAll(connectRow, "Micro", "Nano"), true)
	_, mismatch = nanos.Reading(writer)
	if _, err := nanos.Encode(nil, []byte(`{"took":1}`), message.Row{Table: writer.Table()}); mismatch == nil || !strings.Contains(fmt.Sprint(err), "counts microseconds") {
		t.Errorf("got %v and %v", mismatch, err)
	}
}

func FuzzPatternsAndDecimals(f *testing.F) {
	schema := mustCompile(f, connectRow, false)
	f.Add(`{"price":"1234","byShop":{"a":["AA==",{}]}}`)
	f.Add(`(?!a)[\p{Alpha}&&[^b]]\p{IsL}\Q]`)

	f.Fuzz(func(t *testing.T, text string) {
		_, _ = compileJavaPattern(text)
		for _, decodes := range []bool{true, false} {
			if out, err := schema.convert(nil, []byte(text), decodes); err == nil && !jsontext.Valid(out) {
				t.Errorf("not JSON: %s", out)
			}
		}
	})
}
