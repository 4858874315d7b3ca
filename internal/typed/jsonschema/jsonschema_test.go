package jsonschema

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func orderSchema(t testing.TB) *Schema {
	schema, err := Compile(`{"$id":"urn:test:order","type":"object","required":["id","note"],"properties":{
		"id":{"type":"integer"},"note":{"oneOf":[{"type":"null"},{"type":"string"}]},"at":{"type":"string","format":"date-time"},
		"prices":{"type":"array","items":{"type":"number","minimum":0}},"places":{"type":"array","items":{"$ref":"urn:test:place"}},
		"open":{"type":"object","properties":{"a":{"type":"string"}}},"either":{"type":["string","integer"]}}}`,
		map[string]string{"urn:test:place": `{"type":"object","additionalProperties":false,"properties":{"zip":{"type":"integer"},"near":{"$ref":"#"}}}`}, true)
	if err != nil {
		t.Fatal(err)
	}

	return schema
}

func describe(column message.Column) string {
	text := column.Name + map[bool]string{true: "?", false: ":"}[column.Nullable]
	switch {
	case column.Element != nil:
		return text + "[" + describe(*column.Element) + "]"
	case column.Nested == nil:
		return text + column.Type.String()
	case column.Nested.Element != nil:
		return text + "list" + describe(*column.Nested.Element)
	}

	return text + fmt.Sprint(lists.Map(column.Nested.Fields, describe))
}

func TestPropertiesBecomeColumnsInTheirOrder(t *testing.T) {
	const want = "[id:integer note?text at?timestamp with time zone prices?[:float] places?list:[zip?integer near?json] open?json either?json]"
	if got := fmt.Sprint(lists.Map(orderSchema(t).Table().Columns, describe)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestPayloadsAreCheckedAndKeepTheirValues(t *testing.T) {
	schema := orderSchema(t)
	for payload, want := range map[string]string{
		" {\"id\": 9007199254740993,\n \"note\": \"a b\"}\n": `>{"id":9007199254740993,"note":"a b"} <nil>`,
		`{"id":1}`: `> field "note" is missing`,
		`{"id":1,"note":null,"places":[{"zip":"secret"}]}`: `> field "places.0.zip" is of type string, not integer`,
		`{"id":1,"note":null,"at":"secret"}`:               `> field "at" does not meet the schema's format`,
		`{"id":1,"note":null,"prices":[1.5e999999999]}`:    `> the payload has a number that has an exponent too large`,
		``: `> the payload is not JSON`,
	} {
		out, err := schema.Decode([]byte(">"), []byte(payload))
		if got := fmt.Sprintf("%s %v", out, err); !strings.HasPrefix(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s gives %s", payload, got)
		}
	}
}

func TestReferencesAreNeverFetched(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the server was asked") }))
	defer server.Close()

	file := filepath.Join(t.TempDir(), "other.json")
	if err := os.WriteFile(file, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, url := range []string{server.URL + "/other.json", "file://" + file} {
		for _, keyword := range []string{"$ref", "$schema"} {
			if _, err := Compile(fmt.Sprintf("{%q:%q}", keyword, url), nil, true); strings.Contains(fmt.Sprint(err), "not among the references") != (keyword == "$ref") {
				t.Errorf("%s %s: %v", keyword, url, err)
			}
		}
	}
}
