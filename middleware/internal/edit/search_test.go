package edit_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestANameIsFoundAtAnyDepth(t *testing.T) {
	t.Parallel()
	opening, closing := strings.Repeat(`{"a":[`, jsontext.MaxDepth/2-1), strings.Repeat(`]}`, jsontext.MaxDepth/2-1)

	check(t, nil, []example{
		{`drop: $..p`, `{"p":1,"u":{"l":[{"p":2,"n":1.50},[{"\u0070":3,"p":4}]],"s":"\"p\":5"}}`, `{"u":{"l":[{"n":1.50},[{}]],"s":"\"p\":5"}}`},
		{`drop: $..p`, `[{"u":{ "p" : 1 , "a" : 2 , "p" : 3 }}]`, `[{"u":{ "a" : 2 }}]`},
		{`drop: $..p`, `{"$..p":1,"u":{"$..p":2,"P":3}}`, `{"u":{"$..p":2,"P":3}}`},
		{`drop: $..p`, opening + `{"p":1}` + closing, opening + `{}` + closing},
		{`drop: ['$..["a.b"]']`, `{"u":{"a.b":1,"a":{"b":2}}}`, `{"u":{"a":{"b":2}}}`},
		{`drop: $..a.b`, `{"u":{"a":{"b":1}},"$..a.b":2}`, `{"u":{"a":{"b":1}}}`},
		{`keep: $..p`, `{"p":1,"$..p":2}`, `{"$..p":2}`},
		{`mask: $..p`, `{"u":[{"p":{"p":1}},{"p":null}]}`, `{"u":[{"p":"****"},{"p":null}]}`},
		{`hash: {fields: [u.p, $..p], on_missing: fail}`, `{"u":{"p":"abc"}}`, `{"u":{"p":` + hashOfAbc + `}}`},
		{`hash: [u.n, $..p]`, `{"u":{"n":42,"v":{"p":"abc"}}}`, `{"u":{"n":` + hashOf42 + `,"v":{"p":` + hashOfAbc + `}}}`},
		{`replace: {fields: $..p, pattern: b}`, `{"u":{"p":"abc"}}`, `{"u":{"p":"ac"}}`},
		{`replace: {fields: $..p, pattern: b}`, `{"u":{"p":["s3cret"]}}`, "bad: is not text"},
		{`drop: {fields: $..p, on_missing: fail}`, `{"u":["p"]}`, "bad: is missing"},
	})
}

// editTree does to a decoded value what $..p does to its text.
func editTree(value any, edit func(object map[string]any)) {
	eachObject(value, func(object map[string]any) {
		if _, ok := object["p"]; ok {
			edit(object)
		}

		for _, inner := range object {
			editTree(inner, edit)
		}
	})
}

func FuzzASearchAgreesWithADecodedTree(f *testing.F) {
	for _, seed := range []string{`{"a":[{"p":"x","b":{"p":"y"}},[{"\u0070":"z", "c":{"p":null} ,"p":"w"}]],"p":"v","c":{ "p":"" ,"p":"q", "d":[ ]}}`, `[[{"p":"1"}],2]`} {
		f.Add(seed)
	}

	drop, mask := open(f, `drop: [$..p, a.b]`), open(f, `mask: $..p`)
	f.Fuzz(func(t *testing.T, payload string) {
		if _, isValid := parseJSON(payload); !isValid || !strings.ContainsAny(payload[:1], "{[") {
			return
		}

		compare := func(c *chain, atTop, atName func(object map[string]any)) {
			c.t = t
			text := c.result(batchOf(payload))
			want, _ := parseJSON(payload)
			eachObject(want, atTop)
			editTree(want, atName)

			// TestPathsSelectEachSpellingOfAField and TestWhatTheFuzzTargetsLeaveOut pin these refusals.
			isTooDeep := strings.Contains(text, "bad: ") && (strings.Count(payload, "[") >= 60 && c != mask || !jsontext.Valid([]byte(payload)))
			if got, isValid := parseJSON(text); !isTooDeep && (!isValid || !reflect.DeepEqual(got, want)) {
				t.Errorf("%s: got %s, want %v", payload, text, want)
			}
		}

		compare(drop, func(object map[string]any) {
			delete(object, "$..p")
			delete(object, "a.b")
			eachObject(object["a"], func(inner map[string]any) { delete(inner, "b") })
		}, func(object map[string]any) { delete(object, "p") })

		hide := func(name string) func(map[string]any) {
			return func(object map[string]any) {
				if object[name] != nil {
					object[name] = "****"
				}
			}
		}
		compare(mask, hide("$..p"), hide("p"))
	})
}

func TestColumnsFollowASearch(t *testing.T) {
	t.Parallel()
	number, text := message.Column{Name: "p", Type: message.TypeInt}, message.Column{Type: message.TypeText}
	item := message.Column{Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{number, {Name: "b", Type: message.TypeBytes, Spelling: message.SpellingBase64}}}}
	container := func(name string, kind message.NestedKind, element message.Column) message.Column {
		return message.Column{Name: name, Type: message.TypeJSON, Nested: &message.Nested{Kind: kind, Element: &element}}
	}
	table := &message.Table{System: message.SystemParquet, Key: []int{0}, Columns: []message.Column{
		{Name: "id"}, number, container("l", message.NestedList, item),
		container("m", message.NestedMap, item), container("n", message.NestedMap, number), container("t", message.NestedMap, text),
	}}

	for steps, want := range map[string]string{
		`drop: $..p`:  "id:unknown* l:[{b:bytes}] m:[{b:bytes}] n:[integer] t:[text]",
		`mask: $..p`:  "id:unknown* p:text l:[{p:text b:bytes}] m:json n:json t:[text]",
		`drop: $..id`: "p:integer l:[{p:integer b:bytes}] m:[{p:integer b:bytes}] n:[integer] t:[text]",
	} {
		b := batchOf(`{"id":1,"p":2,"l":[{"p":3,"b":""}],"m":{},"n":{"p":4},"t":{}}`)
		b.DescribeAll(table)
		equal(t, steps, fmt.Sprint(open(t, steps).run(b))+describe(b.Row(0)), "[]"+want)
	}

	check(t, table, []example{{`hash: $..b`, `{"l":[{"b":"YWJj"}]}`, `{"l":[{"b":` + hashOfAbc + `}]}`}})

	plain := batchOf(`{"p":1}`, `{"u":{"p":1}}`)
	open(t, `hash: $..p`).run(plain)
	equal(t, "at the top", describe(plain.Row(0)), "p:text")
	equal(t, "only deeper", plain.Row(1).Table == nil || len(plain.Row(1).Table.Columns) == 0, true)
}

func TestASearchRefusesWhatItCannotEdit(t *testing.T) {
	t.Parallel()
	quoted := message.Column{Name: "j", Type: message.TypeJSON, Spelling: message.SpellingQuoted}
	table := &message.Table{Key: []int{0}, Columns: []message.Column{
		{Name: "id"}, quoted, {Name: "a", Type: message.TypeArray, Element: &message.Column{Type: message.TypeJSON}},
		{Name: "u", Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{quoted}}},
	}}

	check(t, table, []example{
		{`drop: $..p`, `{"j":"{\"a\": \"p\"}","a":"{1}"}`, `{"j":"{\"a\": \"p\"}","a":"{1}"}`},
		{`drop: $..p`, `{"j":"[{\"\\u0070\" : \"s3cret\"}]"}`, "bad: cast it to json first"},
		{`drop: $..p`, `{"u":{"j":"{\"p\":1}"}}`, "bad: cast it to json first"},
		{`drop: $..p`, `{"a":"{\"{\\\"p\\\": 1}\"}"}`, "bad: cast it to json first"},
		{`cast: {j: json}; drop: $..p`, `{"j":"{\"p\":1}"}`, `{"j":{}}`},
		{`drop: $..p`, `{"id":{"p":"s3cret"}}`, "bad: a part of the row's key"},
		{`drop: [$..p, id.p]`, `{"id":{"p":1}}`, `{"id":{}}`},
	})
}

func TestASearchEditsOldValuesAndKeys(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Key: []int{0}, FullBefore: true, Columns: []message.Column{
		{Name: "id", Type: message.TypeText}, {Name: "j", Type: message.TypeJSON}, {Name: "big", Type: message.TypeJSON},
	}}

	b := batchOf(`{"id":"abc","j":[{"s":"new","n":1}]}`)
	b.Describe(table, message.OpUpdate)
	b.NoteBefore(0, []byte(`"42"`))
	b.NoteBefore(1, []byte(`[{"s":"old","n":2}]`))
	b.NoteUnchanged(2)
	b.SetKey([]byte(`["abc"]`))
	b.AddText("postgres.key", `["abc"]`)

	equal(t, "payload", open(t, `drop: {fields: [$..s, $..inBig], on_missing: fail}; hash: $..id`).result(b), `{"id":`+hashOfAbc+`,"j":[{"n":1}]}`)
	equal(t, "columns", describe(b.Row(0)), `id:text*<`+hashOf42+` j:json<[{"n":2}] big:json=`)
	equal(t, "labels", labels(b, 0), `key=[`+hashOfAbc+`] postgres.key=[`+hashOfAbc+`] postgres.old_key=[`+hashOf42+`] postgres.key_columns=["id"]`)
}

func TestASearchKeepsTheKeyAndTheOtherBSONOfADocument(t *testing.T) {
	t.Parallel()
	const typed = `"r":{"$regularExpression":{"pattern":"a","options":"i"}}`
	extended := message.Column{Name: "_id", Spelling: message.SpellingExtendedJSON}
	inner := func(name string) []byte { return bsoncore.NewDocumentBuilder().AppendInt64(name, 1).Build() }

	b := batchOf(`{"_id":1,"u":{"options":1},"v":{"n":1},`+typed+`}`, `{"_id":2,"u":{"n":1}}`)
	b.DescribeAll(&message.Table{System: message.SystemMongoDB, Columns: []message.Column{extended}, Key: []int{0}, Rest: &extended})

	for i, document := range [][]byte{
		bsoncore.NewDocumentBuilder().AppendDocument("u", inner("options")).AppendDocument("v", inner("n")).Build(),
		bsoncore.NewDocumentBuilder().AppendDocument("u", inner("n")).Build(),
	} {
		noted := batchOf("{}")
		noted.Describe(b.Row(i).Table, message.OpInsert)
		noted.NoteOriginal(document)
		b.SetRow(i, noted.Row(0))
	}

	equal(t, "payloads", open(t, `drop: $..options`).result(b), `{"_id":1,"u":{},"v":{"n":1},`+typed+`} {"_id":2,"u":{"n":1}}`)
	equal(t, "columns", describe(b.Row(0)), "_id:unknown*")
	for i, name := range []string{"v", "u"} {
		equal(t, "original", string(b.Row(i).Original()), string(bsoncore.NewDocumentBuilder().AppendDocument(name, inner("n")).Build()))
	}
}

func TestARouteKnowsWhatASearchNeedsAndKeeps(t *testing.T) {
	t.Parallel()
	for _, steps := range []string{`drop: $..p`, `hash: $..p`, `mask: $..p`, `replace: {fields: $..p, pattern: a}`} {
		spec, err := decode(steps)
		must(t, err)

		config := spec.Input.Middlewares[0].Config
		for name, want := range map[string]bool{"p": false, "$..p": false, "id": true} {
			_, isKept := config.(deleteguard.FieldKeeper).FieldAfter(name)
			equal(t, steps+" keeps "+name, isKept, want)
		}

		for payload, want := range map[string]bool{`{"a":[{"\u0070" :1}]}`: true, `{"$..p":1}`: true, `{"a":["p"]}`: false, `{"p`: false} {
			equal(t, steps+" finds it in "+payload, config.(route.FieldNeeder).NeededFields()[0].IsIn(batchOf(payload), 0), want)
		}
	}
}

func TestATextThatLooksLikeAPatternGetsAWarning(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		`drop: $..p`: "", `hash: $..p`: "", `mask: $..p`: "", `replace: {fields: $..p, pattern: a}`: "",
		`drop: pass*`: "write $..name", `mask: $..a.b`: "write $..name",
		`keep: $..p`: "only drop", `cast: {$..p: int}`: "only drop", `rename: {$..p: q}`: "only drop", `set: {$..p: x}`: "only drop",
		`parse_date: {fields: $..p, format: iso}`: "only drop",
	} {
		file, err := route.Decode("r.yaml", []byte("input:\n  static: x\n  steps:\n    - "+steps), registry, route.Options{})
		must(t, err)

		got := fmt.Sprint(file.Warnings)
		equal(t, steps+": "+got, strings.Contains(got, "as a pattern") && strings.Contains(got, want), want != "")
	}
}

func BenchmarkSearchByDepth(b *testing.B) {
	for _, depth := range []int{9, 90, 900} {
		b.Run(fmt.Sprint(depth), func(b *testing.B) {
			c, payload := open(b, `drop: $..p`), strings.Repeat(`{"p":1,"n":2,"a":`, depth)+"1"+strings.Repeat("}", depth)
			batch, text := message.NewBatch(), []byte(payload)
			b.SetBytes(int64(len(payload)))

			for b.Loop() {
				batch.Clear()
				batch.Append(text, 0, 1)
				c.run(batch)
			}
		})
	}
}
