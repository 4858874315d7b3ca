package schema

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"pgregory.net/rapid"
)

func decodeSchema(t testing.TB, text string) any {
	t.Helper()
	doc, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}

	return doc
}

// both compiles a schema in both forms.
func both(t testing.TB, text string, o Options) (*flatState, *treeSchema) {
	t.Helper()
	doc := decodeSchema(t, text)
	tree, err := compileTree(doc, o)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}

	flat, ok := compileFlat(doc, o)
	if !ok {
		t.Fatalf("%s is not of the simple kind", text)
	}

	return newFlatState(flat), tree
}

// agree applies both forms to a record and fails unless the results are equal.
func agree(t interface{ Fatalf(string, ...any) }, schema string, flat *flatState, tree *treeSchema, record []byte) (out []byte, err error) {
	// Earlier bytes in the arena, and neighbours, must not matter.
	got, err := flat.apply([]byte("#"), record)
	want, wantErr := tree.apply([]byte("#"), record)
	if (err == nil) != (wantErr == nil) {
		t.Fatalf("schema %s\nrecord %q\none pass: %v\nin memory: %v", schema, record, err, wantErr)
	}

	if err != nil {
		return nil, err
	}

	var compact bytes.Buffer
	if err := json.Compact(&compact, got[1:]); err != nil {
		t.Fatalf("schema %s\nrecord %q\nmade %q: %v", schema, record, got, err)
	}

	// Names and escapes may be written in two ways; the tree writes names anew.
	if canonical(t, compact.Bytes()) != canonical(t, want[1:]) {
		t.Fatalf("schema %s\nrecord %q\none pass  %s\nin memory %s", schema, record, got[1:], want[1:])
	}

	return got[1:], nil
}

// canonical writes decoded JSON with the text of its numbers.
func canonical(t interface{ Fatalf(string, ...any) }, text []byte) string {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var out strings.Builder
	for {
		token, err := d.Token()
		if err != nil {
			return out.String()
		}

		fmt.Fprintf(&out, "%T %v|", token, token)
	}
}

var typeNames = []string{"null", "boolean", "integer", "number", "string", "object", "array"}

func drawSchema(t *rapid.T) (text string, names []string) {
	properties := map[string]any{}
	for _, name := range []string{"a", "b", "id", "é", `q"`} {
		if !rapid.Bool().Draw(t, "has "+name) {
			continue
		}

		p := map[string]any{}
		switch n := rapid.IntRange(0, 3).Draw(t, "types of "+name); n {
		case 0:
		case 1:
			p["type"] = rapid.SampledFrom(typeNames).Draw(t, "type")
		default:
			p["type"] = rapid.SliceOfNDistinct(rapid.SampledFrom(typeNames), n, n, rapid.ID).Draw(t, "types")
		}

		if rapid.IntRange(0, 3).Draw(t, "content") == 0 {
			p["contentMediaType"] = "application/json"
		}

		if rapid.IntRange(0, 3).Draw(t, "default") == 0 {
			p["default"] = rapid.SampledFrom([]any{nil, true, 5, 1.5, "", "x", "7", map[string]any{}, []any{1}}).Draw(t, "value")
		}

		properties[name] = p
	}

	schema := map[string]any{"type": "object", "properties": properties}
	if r := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "id", "z"}), 0, 2, rapid.ID).Draw(t, "required"); len(r) > 0 {
		schema["required"] = r
	}

	if rapid.Bool().Draw(t, "says more") {
		schema["additionalProperties"] = rapid.Bool().Draw(t, "open")
	}

	b, _ := json.Marshal(schema)
	return string(b), []string{"a", "b", "id", "é", `q"`, "z", "more"}
}

var scalars = []string{
	`null`, `true`, `false`, `0`, `-0`, `1`, `-17`, `1.0`, `1.50`, `1e2`, `15e-1`, `20e-1`, `1E400`, `12345678901234567890`, `0.1000000000000000055511151231257827`,
	`""`, `"x"`, `"1"`, `"-0"`, `"1.0"`, `"1.5"`, `"1e400"`, `"01"`, `"+1"`, `" 1"`, `"1 "`, `"true"`, `"false"`, `"True"`, `"null"`, `"{}"`, `"[]"`, `" [1] "`, `"{\"k\":[1.50,\"é\"]}"`, `"{"`, `"\u0031"`, `"\u005b\u005d"`, `"\ud800"`, `"a\nb"`,
	`{}`, `[]`, `{"k":"v"}`, `[1,"2",null]`, `{"a":{"b":[{}]}}`,
}

func drawRecord(t *rapid.T, names []string) []byte {
	space := rapid.SampledFrom([]string{"", "", "", " ", "\n\t"})
	var out strings.Builder
	out.WriteString(space.Draw(t, "space") + "{" + space.Draw(t, "space"))
	for i, n := range rapid.SliceOfN(rapid.SampledFrom(names), 0, 6).Draw(t, "fields") {
		if i > 0 {
			out.WriteString("," + space.Draw(t, "space"))
		}

		key, _ := json.Marshal(n)
		if rapid.IntRange(0, 9).Draw(t, "escaped") == 0 && n == "a" {
			key = []byte(`"\u0061"`)
		}

		out.Write(key)
		out.WriteString(space.Draw(t, "space") + ":" + space.Draw(t, "space") + rapid.SampledFrom(scalars).Draw(t, "value") + space.Draw(t, "space"))
	}

	out.WriteString("}" + space.Draw(t, "space"))
	b := []byte(out.String())
	if rapid.IntRange(0, 9).Draw(t, "broken") == 0 {
		i := rapid.IntRange(0, len(b)-1).Draw(t, "at")
		b[i] = rapid.SampledFrom([]byte(`{}[]",:\x1 `)).Draw(t, "byte")
	}

	return b
}

// The single-pass and tree implementations agree for any flat schema and any record.
func TestOnePassAgreesWithTheRecordInMemory(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		schema, names := drawSchema(t)
		o := Options{Coerce: rapid.Bool().Draw(t, "coerce"), Defaults: rapid.Bool().Draw(t, "defaults"), EmptyAsNull: rapid.Bool().Draw(t, "empty as null")}
		doc, err := jsonschema.UnmarshalJSON(strings.NewReader(schema))
		if err != nil {
			t.Fatal(err)
		}

		tree, err := compileTree(doc, o)
		if err != nil {
			t.Fatal(schema, err)
		}

		flat, ok := compileFlat(doc, o)
		if !ok {
			return
		}

		state := newFlatState(flat)
		for range 5 { // the names of one record are guessed from the last
			agree(t, schema, state, tree, drawRecord(t, names))
		}
	})
}

// The coercions of text against strconv, which reads numbers as mq-bridge does.
func TestCoercionsAgreeWithStrconv(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.SampledFrom([]string{"boolean", "integer", "number"}).Draw(t, "type")
		flat, _ := compileFlat(map[string]any{"type": "object", "properties": map[string]any{"a": map[string]any{"type": kind}}}, Options{Coerce: true})
		text := rapid.StringMatching(` ?[-+]?[0-9]{0,20}(\.[0-9]{0,2})?(e-?[0-9]{1,2})? ?|true|false|True`).Draw(t, "text")

		trimmed := strings.TrimSpace(text)
		var want any
		f, err := strconv.ParseFloat(trimmed, 64)
		switch kind {
		case "boolean":
			want, err = trimmed == "true" || trimmed == "1", nil
			if want == false && trimmed != "false" && trimmed != "0" {
				err = strconv.ErrSyntax
			}
		case "integer":
			want = f
			if _, err = strconv.ParseInt(trimmed, 10, 64); err != nil {
				_, err = strconv.ParseUint(strings.TrimPrefix(trimmed, "+"), 10, 64)
			}
		default:
			want = f
		}

		record, _ := json.Marshal(map[string]any{"a": text})
		got, gotErr := newFlatState(flat).apply(nil, record)
		if (err == nil) != (gotErr == nil) {
			t.Fatalf("%q as %s: got %s, %v, want %v, %v", text, kind, got, gotErr, want, err)
		}

		var made map[string]any
		if err == nil && (json.Unmarshal(got, &made) != nil || made["a"] != want) {
			t.Fatalf("%q as %s: got %s, want %v", text, kind, got, want)
		}
	})
}

func FuzzFlatSchema(f *testing.F) {
	const schema = `{"type":"object","properties":{"id":{"type":"integer"},"n":{"type":["number","null"]},"b":{"type":"boolean","default":false},"s":{"type":"string"},"o":{"type":["object","array"]},"j":{"type":"string","contentMediaType":"application/json"}},"required":["id"]}`
	rng := rand.New(rand.NewPCG(1, 1))
	for range 40 {
		text := `{"id":"1"`
		for _, n := range []string{"n", "b", "s", "o", "j", "x"} {
			text += fmt.Sprintf(`,%q:%s`, n, scalars[rng.IntN(len(scalars))])
		}

		f.Add([]byte(text+"}"), uint8(rng.IntN(4)))
	}

	type forms struct {
		flat *flatState
		tree *treeSchema
	}
	var compiled [4]forms
	for i := range compiled {
		compiled[i].flat, compiled[i].tree = both(f, schema, Options{Coerce: i&1 == 0, Defaults: true, EmptyAsNull: i&2 != 0})
	}

	f.Fuzz(func(t *testing.T, record []byte, options uint8) {
		// The names of the record before it are those of any other record.
		flat, tree := compiled[options%4].flat, compiled[options%4].tree
		// TestBothFormsWithAHugeExponent pins these.
		if bytes.ContainsAny(record, "eE") && regexp.MustCompile(`[eE][+-]?[0-9]{4}`).Match(record) {
			t.Skip("beyond what is compared")
		}

		first, err := agree(t, schema, flat, tree, record)
		again, err2 := agree(t, schema, flat, tree, record)
		if !bytes.Equal(first, again) || (err == nil) != (err2 == nil) {
			t.Fatalf("%q: first %q, then %q", record, first, again)
		}
	})
}

func TestBothFormsWithAHugeExponent(t *testing.T) {
	t.Parallel()
	flat, tree := both(t, `{"type":"object","properties":{"id":{"type":"integer"},"n":{"type":"number"}}}`, Options{Coerce: true})
	for record, want := range map[string][2]bool{ // whether the one pass and the tree accept it
		`{"n":1e9999}`:     {true, true},
		`{"id":1e9999}`:    {false, false},
		`{"id":1e-9999}`:   {false, false},
		`{"n":1e2000000}`:  {true, false},
		`{"id":1e2000000}`: {false, false},
	} {
		_, flatErr := flat.apply(nil, []byte(record))
		_, treeErr := tree.apply(nil, []byte(record))
		if want != [2]bool{flatErr == nil, treeErr == nil} {
			t.Errorf("%s: in one pass %v, in memory %v", record, flatErr, treeErr)
		}
	}
}
