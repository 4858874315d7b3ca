package middleware_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestAFieldThatIsOnlyCopiedKeepsItsColumn(t *testing.T) {
	t.Parallel()
	table := &message.Table{Key: []int{0}, Columns: []message.Column{
		{Name: "id", Native: "int"}, {Name: "photo", Native: "bytea"}, {Name: "doc", Native: "jsonb"},
	}}
	for config, want := range map[string]string{
		`{mapping: {n: id, image: photo, d: {path: doc, default: 1}}}`:                         "n:int image:bytea d:jsonb(unchanged)",
		`{mapping: {id: id, photo: "x${payload:photo}"}}`:                                      "id:int",
		`{mapping: {id: id, title: doc.title}}`:                                                "id:int without doc",
		`{mapping: {id: id, all: $}}`:                                                          "id:int without doc",
		`{mapping: {id: id, all: "${message:payload}"}}`:                                       "id:int without doc",
		`{mapping: {id: id, kind: "${metadata:kind}"}}`:                                        "id:int",
		`{expression: "{id: id, all: $root}"}`:                                                 "id:int without doc",
		`{expression: "{id: id, next: $root.id + 1}"}`:                                         "id:int",
		`{expression: "{image: photo, id: id + 1}"}`:                                           "image:bytea",
		`{expression: "{id: id, title: doc.title ?? ''}"}`:                                     "id:int without doc",
		`{expression: "id > 0 ? {id: id, photo: 'x'} : {}"}`:                                   "id:int doc:jsonb(unchanged)",
		`{schema: {properties: {id: {type: string}}}}`:                                         "photo:bytea doc:jsonb(unchanged)",
		`{mapping: {a: id, b: photo}, expression: "{c: b, a: a}", schema: {type: object}}`:     "c:bytea a:int",
		`{mapping: {a: id, b: photo}, schema: {properties: {a: {type: string}}}}`:              "b:bytea",
		`{mapping: {image: photo, x: {path: absent, required: true}}, on_error: pass_through}`: "id:int photo:bytea doc:jsonb(unchanged)",
	} {
		b := batch(`{"id":7,"photo":"3q2+7w=="}`)
		b.Describe(table, message.OpUpdate)
		b.NoteUnchanged(2)
		if bad, said := transformed(t, build(t, "transform: "+config, "stop"), b); bad != nil {
			t.Fatal(said)
		}

		var got []string
		row := b.Row(0)
		for i, column := range row.Table.Columns {
			if got = append(got, column.Name+":"+column.Native); row.IsUnchanged(i) {
				got[i] += "(unchanged)"
			}
		}

		if name, ok := row.ComputedWithout(); ok {
			got = append(got, "without "+string(name))
		}

		if strings.Join(got, " ") != want || row.Op != message.OpUpdate {
			t.Errorf("%s: got %s of %q, want %q", config, row.Op, got, want)
		}
	}
}
