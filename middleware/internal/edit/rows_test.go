package edit_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func typeOf(c message.Column) string {
	switch {
	case c.Element != nil:
		return "[" + typeOf(*c.Element) + "]"
	case c.Nested == nil:
		return c.Type.String()
	case c.Nested.Element != nil:
		return "[" + typeOf(*c.Nested.Element) + "]"
	}

	return "{" + strings.Join(lists.Map(c.Nested.Fields, func(f message.Column) string { return f.Name + ":" + typeOf(f) }), " ") + "}"
}

// describe returns the columns of a row. * marks the key, < an old value, and = an unchanged one.
func describe(row message.Row) string {
	var all []string
	for i, c := range row.Table.Columns {
		text := c.Name + ":" + typeOf(c)
		if slices.Contains(row.Table.Key, i) {
			text += "*"
		}

		if old, ok := row.Before(i); ok {
			text += "<" + string(old)
		}

		if row.IsUnchanged(i) {
			text += "="
		}

		all = append(all, text)
	}

	if name, ok := row.ComputedWithout(); ok {
		all = append(all, "without "+string(name))
	}

	return strings.Join(all, " ")
}

func TestColumnsFollowTheirFields(t *testing.T) {
	t.Parallel()
	item := message.Column{Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{
		{Name: "n", Type: message.TypeInt}, {Name: "b", Type: message.TypeBytes, Spelling: message.SpellingBase64},
	}}}
	table := &message.Table{System: message.SystemParquet, Columns: []message.Column{
		{Name: "u", Type: message.TypeJSON, Nested: item.Nested},
		{Name: "l", Type: message.TypeJSON, Nested: &message.Nested{Kind: message.NestedList, Element: &item}},
		{Name: "a", Type: message.TypeArray, Element: &message.Column{Type: message.TypeInt}},
	}}

	for steps, want := range map[string]string{
		`drop: [u.n, l.b, a.0]`:                                    "u:{b:bytes} l:[{n:integer}] a:[integer]",
		`keep: l.*.b; rename: {l.b: l.c}; rename: {l: m}`:          "m:[{c:bytes}]",
		`hash: [u.b, l.0.n, a.*, none]`:                            "u:{n:integer b:text} l:json a:[text]",
		`drop: l; rename: {u.b: b, a: u.a}`:                        "u:{n:integer a:[integer]} b:bytes",
		`keep: u.n; set: {u.s: x, c: "${payload:u.n}"}`:            "u:{n:integer s:text} c:integer",
		`keep: a; set: {a: {expression: "1"}, t: true}`:            "t:boolean",
		`keep: a; set: {a: {expression: "1"}}; cast: {a: decimal}`: "a:decimal",
		`drop: u; split: l; split: a`:                              "l:{n:integer b:bytes} a:integer",
		`keep: l; split: {field: l, flatten: true, index: i}`:      "n:integer b:bytes i:integer",
	} {
		b := batchOf(`{"u":{"n":1,"b":"YWJj"},"l":[{"n":2,"b":""}],"a":[3]}`)
		b.DescribeAll(table)
		equal(t, steps, fmt.Sprint(open(t, steps).run(b))+describe(b.Row(0)), "[]"+want)
	}

	check(t, table, []example{
		{`hash: u.b`, `{"u":{"b":"YWJj"}}`, `{"u":{"b":` + hashOfAbc + `}}`},
		{`hash: a.*`, `{"a":"{1,2}"}`, "bad: cast it to json first"},
		{`split: a`, `{"a":"{1,2}"}`, `{"a":1} {"a":2}`},
	})

	took := message.Column{Name: "took", Type: message.TypeInt, Unit: message.Unit{Type: message.TypeInterval, Tick: message.TickMonth}}
	check(t, &message.Table{Columns: []message.Column{took}}, []example{
		{`cast: {took: interval}`, `{"took":14}`, `{"took":"1 year 2 mons"}`},
		{`cast: {plain: interval}`, `{"plain":14}`, "bad: known unit"},
	})

	plain := batchOf(`{"x":1,"n":"1","d":"1.2.2026"}`)
	open(t, `cast: {n: int}; parse_date: {fields: d, format: "%d.%m.%Y"}`).run(plain)
	equal(t, "without a table", describe(plain.Row(0)), "n:integer d:date")
}

func TestOldValuesAndKeysAreEditedWithTheRow(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Key: []int{0}, FullBefore: true, Columns: []message.Column{
		{Name: "id", Type: message.TypeText}, {Name: "j", Type: message.TypeJSON}, {Name: "big", Type: message.TypeText},
	}}
	const sameKey = `key=["abc"] postgres.key=["abc"] postgres.old_key=["42"]`

	for _, c := range []struct{ steps, columns, labels string }{
		{`drop: j.s; rename: {id: k, big: b}`, `k:text*<"42" j:json<{"n":"x"} b:text=`, sameKey},
		{`keep: j.n, id; cast: {j.n: int}`, `id:text*<"42" j:json<{"n":null}`, sameKey},
		{`mask: j; hash: {fields: [id, big], on_missing: fail}`, `id:text*<` + hashOf42 + ` j:text big:text=`,
			`key=[` + hashOfAbc + `] postgres.key=[` + hashOfAbc + `] postgres.old_key=[` + hashOf42 + `] postgres.key_columns=["id"]`},
		{`keep: big`, `big:text=`, ``},
		{`set_key: j.n; mask: id, j`, `id:text j:text big:text=`, `key=1`},
		{`set: {c: "${payload:big}", d: "${payload:id}", e: "${payload:id}!"}; drop: j, big`, `id:text*<"42" c:text= d:text<"42"`, sameKey},
		{`set: {c: "${payload:big}!", big: x}; drop: j`, `id:text*<"42" big:text without big`, sameKey},
	} {
		b := batchOf(`{"id":"abc","j":{"s":"new","n":"1"}}`)
		b.Describe(table, message.OpUpdate)
		b.NoteBefore(0, []byte(`"42"`))
		b.NoteBefore(1, []byte(`{"s":"old","n":"x"}`))
		b.NoteUnchanged(2)
		b.SetKey([]byte(`["abc"]`))
		b.AddText("postgres.key", `["abc"]`)
		b.AddText("postgres.old_key", `["42"]`)

		equal(t, c.steps, fmt.Sprint(open(t, c.steps).run(b))+describe(b.Row(0)), "[]"+c.columns)
		equal(t, c.steps, labels(b, 0), c.labels)
		equal(t, c.steps+": an update of the key", b.Row(0).KeyChanged() && b.Row(0).Op == message.OpUpdate, true)
	}
}

func TestTheOriginalOfADocumentKeepsOnlyUntouchedFields(t *testing.T) {
	t.Parallel()
	extended := message.Column{Name: "_id", Spelling: message.SpellingExtendedJSON}
	b := batchOf(`{"_id":{"$oid":"abc"},"n":1,"pin":2}`)
	b.Describe(&message.Table{System: message.SystemMongoDB, Columns: []message.Column{extended}, Key: []int{0}, Rest: &extended}, message.OpInsert)
	b.NoteOriginal(bsoncore.NewDocumentBuilder().AppendString("_id", "abc").AppendInt64("n", 1).AppendInt64("pin", 2).Build())
	b.AddText("mongodb.document_id", "abc")

	equal(t, "payload", open(t, `hash: _id; rename: {n: m}; drop: pin`).result(b), `{"_id":`+hashOfAbc+`,"m":1}`)
	equal(t, "original", string(b.Row(0).Original()), string(bsoncore.NewDocumentBuilder().AppendInt64("m", 1).Build()))
	equal(t, "metadata", labels(b, 0), "mongodb.document_id="+strings.Trim(hashOfAbc, `"`))
}
