package edit_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/message"
)

func TestFlatten(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("n", 1<<20)

	check(t, nil, []example{
		{`flatten`, `{"id":1, "u":{"n":1.50,"a":{"c":"x"}},"z":null}`, `{"id":1,"u_n":1.50,"u_a_c":"x","z":null}`},
		{`flatten: "."`, `{"a\"":{"\u0062":1}}`, `{"a\".b":1}`},
		{`flatten`, `{"l":[{"a":{"b":1}}],"e":{},"at":{"$date":"2026"}}`, `{"l":[{"a":{"b":1}}],"e":{},"at":{"$date":"2026"}}`},
		{`flatten`, `{}`, `{}`},
		{`flatten`, `{"a_b":"s3cret","a":{"\u0062":2}}`, "bad: a_b would occur twice"},
		{`flatten`, `[{"a":{"b":1}}]`, "bad: object"},
		{`flatten`, strings.Repeat(`{"a":`, 100) + "1" + strings.Repeat("}", 100), "bad: more than 64"},
		{`flatten`, `{"` + long + `":{` + strings.Repeat(`"a":1,`, 200) + `"b":1}}`, "bad: more than 128 MiB"},
	})

	_, err := decode(`flatten: {separator: ""}`)
	equal(t, fmt.Sprint(err), strings.Contains(fmt.Sprint(err), "separator"), true)
}

func TestFlattenKeepsTheTypesOfStructs(t *testing.T) {
	t.Parallel()
	inner := &message.Nested{Fields: []message.Column{{Name: "b", Type: message.TypeBytes}}}
	table := &message.Table{System: message.SystemAvro, Columns: []message.Column{
		{Name: "u", Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{{Name: "n", Type: message.TypeInt}, {Name: "i", Type: message.TypeJSON, Nested: inner}}}},
		{Name: "m", Type: message.TypeJSON, Nested: &message.Nested{Kind: message.NestedMap, Element: &message.Column{Type: message.TypeInt}}},
	}}

	for in, want := range map[string]string{
		`{"u":{"n":1,"i":{"b":"x"}},"m":{"k":1}}`: `{"u_n":1,"u_i_b":"x","m":{"k":1}}`,
		`{"u":null,"m":null}`:                     `{"u_n":null,"u_i_b":null,"m":null}`,
	} {
		b := batchOf(in)
		b.DescribeAll(table)
		equal(t, in, open(t, `flatten`).result(b), want)
		equal(t, "columns", describe(b.Row(0)), "u_n:integer u_i_b:bytes m:[integer]")
	}
}

func TestFlattenOfChanges(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemMySQL, Key: []int{0}, FullBefore: true, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt}, {Name: "j", Type: message.TypeJSON, Spelling: message.SpellingQuoted}, {Name: "note", Type: message.TypeText},
	}}
	update := func(payload string) *message.Batch {
		b := batchOf(payload)
		b.Describe(table, message.OpUpdate)
		b.NoteBefore(0, []byte("1"))

		return b
	}

	b := update(`{"id":2,"j":"{\"a\":{\"b\":1}}","note":"{\"a\":1}"}`)
	equal(t, "only a JSON column is opened", open(t, `flatten`).result(b), `{"id":2,"j_a_b":1,"note":"{\"a\":1}"}`)
	equal(t, "the old key stays", describe(b.Row(0)), "id:integer*<1 j:json note:text")

	// Otherwise an output would take the missing fields of j for nulls.
	b = update(`{"id":2,"note":"x"}`)
	b.NoteUnchanged(1)
	open(t, `flatten`).run(b)
	equal(t, "an update without its JSON", describe(b.Row(0)), "id:integer*<1 j:json= note:text without j")

	b = update(`{"id":2,"j":null}`)
	b.NoteUnchanged(2)
	open(t, `flatten`).run(b)
	equal(t, "an update without its text", describe(b.Row(0)), "id:integer*<1 j:json note:text=")
}

func TestFlattenKeepsTheIDAndTheOtherOriginalsOfADocument(t *testing.T) {
	t.Parallel()
	extended := message.Column{Name: "_id", Spelling: message.SpellingExtendedJSON}
	b := batchOf(`{"_id":{"a":1},"n":1,"o":{"p":2}}`)
	b.Describe(&message.Table{System: message.SystemMongoDB, Columns: []message.Column{extended}, Key: []int{0}, Rest: &extended}, message.OpInsert)
	b.NoteOriginal(bsoncore.NewDocumentBuilder().AppendInt64("n", 1).StartDocument("o").AppendInt64("p", 2).FinishDocument().Build())

	equal(t, "payload", open(t, `flatten`).result(b), `{"_id":{"a":1},"n":1,"o_p":2}`)
	equal(t, "original", string(b.Row(0).Original()), string(bsoncore.NewDocumentBuilder().AppendInt64("n", 1).Build()))
}

func FuzzFlattenKeepsEachValue(f *testing.F) {
	for _, seed := range []string{order, `{"a":{"b":{"c":[1]},"\u0064":{}}, "e":null}`, `{"a_b":1,"a":{"b":2}}`} {
		f.Add(seed)
	}

	c := open(f, `flatten`)
	f.Fuzz(func(t *testing.T, payload string) {
		c.t = t
		b := batchOf(payload)
		nested, isValid := parseJSON(payload)
		// TestFlatten pins the refusals, and that an object such as {"$date":"2026"} stays whole.
		if c.run(b) != nil || !isValid || strings.Contains(payload, "$") || strings.Contains(payload, `\u0024`) {
			return
		}

		result, _ := parseJSON(payloads(b))
		var find func(name string, value any)
		find = func(name string, value any) {
			object, _ := value.(map[string]any)
			for field, inner := range object {
				find(name+"_"+field, inner)
			}

			if got, ok := result.(map[string]any)[name]; len(object) == 0 && (!ok || !reflect.DeepEqual(got, value)) {
				t.Errorf("%s of %s: got %v, want %v", name, payload, got, value)
			}
		}

		for name, value := range nested.(map[string]any) {
			find(name, value)
		}
	})
}
