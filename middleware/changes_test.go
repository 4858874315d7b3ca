package middleware_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	tableA, tableB, tableByK = "db: {table: a, key: id}", "db: {table: b, key: id}", "db: {table: a, key: k}"
	firstTenant              = "{filter: tenant == 1}"
)

// history makes random changes of one table.
type history struct {
	table  *message.Table
	rows   map[int]modelRow
	random *rand.Rand
}

func (h *history) next() *message.Batch {
	docs := []modelRow{{}, {"city": "Ulm"}, {"city": "Rom"}, {"city": "Ulm", "text": strings.Repeat("x", message.MaxBefore)}}
	id, other, kind := 1+h.random.IntN(6), 1+h.random.IntN(6), h.random.IntN(30)
	before, after := h.rows[id], modelRow{"id": id, "tenant": h.random.IntN(3), "qty": h.random.IntN(3), "doc": docs[h.random.IntN(10)/3]}
	delete(h.rows, id)

	switch {
	case before == nil:
		h.rows[id] = after
		return changeOf(h.table, message.OpInsert, nil, after)
	case kind == 0:
		clear(h.rows)
		return changeOf(h.table, message.OpTruncate, nil, nil)
	case kind < 8:
		return changeOf(h.table, message.OpDelete, before, nil)
	case kind < 20 && h.rows[other] == nil && h.table.Rest == nil:
		id, after["id"] = other, other
	}

	h.rows[id] = after

	return changeOf(h.table, message.OpUpdate, before, after)
}

func TestChangesGiveTheRowsOfAFreshCopy(t *testing.T) {
	t.Parallel()
	// The ways are: only keys, whole old rows, documents, a broker, and steps before and after Debezium's events.
	// TestChangesThatDifferFromAFreshCopy pins the ways that fail for some steps.
	const all, direct = "keys full documents broker written read", "keys full documents read"
	for _, test := range []struct{ steps, output, ways string }{
		{firstTenant, tableA, all},
		{`{filter: 'id > 2 and not (qty == 0 or tenant == 2)'}`, tableA, all},
		{`{filter: 'doc.city == "Ulm"'}`, tableA, all},
		{`{rename: {id: k, tenant: t}}, {filter: t == 1}, {filter: qty > 0}, {drop: t}`, tableByK, all},
		{firstTenant + `, {hash: id}, {mask: qty}`, tableA, all},
		{`{hash: id}, ` + firstTenant, tableA, all},
		{`{filter: qty > 0}, {set: {each: {expression: 6 / qty}}}`, tableA, direct + " broker"},
		{`{set: {odd: {expression: id % 2}}}, {filter: odd == 1}, {filter: odd + qty > 1}`, tableA, direct + " broker"},
		{`{set: {k: "row-${payload:id}"}}, ` + firstTenant, tableByK, direct + " broker"},
		{`{set: {k: "${payload:tenant}-${payload:id}"}}, {filter: qty > 0}`, tableByK, "full"},
		{`{transform: {expression: '{k: id + 10, sum: tenant + qty}'}}, {filter: sum > 1}, {hash: k}`, tableByK, direct + " broker"},
		{firstTenant + `, {transform: {expression: 'merge([$root, {qty: qty * 2}])'}}`, tableA, direct + " broker"},
		{`{transform: {mapping: {id: id, city: doc.city, n: {path: qty, required: true}}}}`, tableA, direct},
		{`{transform: {schema: {type: object, required: [qty], properties: {id: {type: integer}, qty: {type: string}}}}}, {filter: 'qty == "1"'}`, tableA, direct + " broker"},
		{`{transform: {schema: {type: object, properties: {qty: {type: integer, default: 7}}}}}, {filter: qty == 1}`, tableA, direct},
		{`{transform: {mapping: {id: id, qty: {path: qty, default: 7}}}}, {filter: qty == 1}`, tableA, direct + " broker"},
		{`{filter: 'meta.postgres.table == "orders" and tenant == 1'}`, tableA, all + " others"},
		{firstTenant + `, {filter: 'meta.postgres.table == "orders"'}`, tableA, all + " others"},
		{`{set: {from: "${metadata:postgres.table}"}}, {filter: 'from == "orders" and tenant == 1'}, {set_key: tenant}`, tableA, direct + " broker others"},
		{`{rename: {id: n}}, {transform: {expression: '{id: abs(n) * 3, qty: qty}'}}`, tableA, direct + " broker"},
		{"", `switch: {when: [{if: tenant == 1, to: {` + tableA + `}}, {if: qty > 0, to: {` + tableB + `}}]}`, direct + " broker"},
		{`{filter: qty > 0}, {set_metadata: {t: "${payload:tenant}"}}`, `switch: {metadata_key: t, cases: {"1": {` + tableA + `}}, default: {` + tableB + `}}`, direct + " broker"},
		{"", `switch: {when: [{if: tenant == 1, to: {` + tableA + `, steps: [{filter: qty > 0}]}}], default: {` + tableA + `, steps: [{mask: qty}]}}`, direct},
		{firstTenant, `fanout: [{` + tableA + `}, {` + tableB + `, steps: [{filter: qty == 1}]}]`, direct + " broker"},
	} {
		ways, hasOthers := strings.CutSuffix(test.ways, " others")
		for way := range strings.FieldsSeq(ways) {
			t.Run(way+" "+test.steps+test.output, func(t *testing.T) {
				for _, table := range tablesFor(way) {
					compareWithCopies(t, table, hasOthers, routeFor(t, way, test.steps, test.output), routeFor(t, way, test.steps, test.output))
				}
			})
		}
	}
}

func tablesFor(way string) []*message.Table {
	switch way {
	case "keys", "full":
		return []*message.Table{modelTable("orders", way == "full")}
	case "documents":
		return []*message.Table{{System: message.SystemMongoDB, Name: "orders", Key: []int{0}, Columns: []message.Column{{Name: "id"}}, Rest: &message.Column{}}}
	}

	return []*message.Table{modelTable("orders", false), modelTable("orders", true)}
}

func routeFor(t *testing.T, way, steps, output string) (first *modelRoute) {
	const topic = "db: {table: topic}"
	switch way {
	case "broker":
		first = newModelRoute(t, "", topic)
		first.next = newModelRoute(t, steps, strings.ReplaceAll(output, "{table:", "{operation: postgres.operation, table:"))
	case "written":
		first = newModelRoute(t, steps, topic+", steps: [{debezium: {on_filtered: delete}}]")
		first.next = newModelRoute(t, "debezium", output)
	case "read":
		first = newModelRoute(t, "", topic+", steps: [debezium]")
		first.next = newModelRoute(t, "debezium, "+steps, output)
	default:
		first = newModelRoute(t, steps, output)
	}

	return first
}

func compareWithCopies(t *testing.T, table *message.Table, hasOthers bool, follower, copier *modelRoute) {
	random := rand.New(rand.NewPCG(1, 2))
	source, others := history{table, map[int]modelRow{}, random}, history{modelTable("others", table.FullBefore), map[int]modelRow{}, random}
	got, want := cmp.Or(follower.next, follower).tables, cmp.Or(copier.next, copier).tables

	for range 100 {
		change := source.next()
		shown := fmt.Sprintf("%s %.200s", change.Row(0).Op, change.Payload(0))
		err := follower.send(change)
		if hasOthers && err == nil {
			err = follower.send(others.next())
		}

		rows := batch()
		for row := range maps.Values(source.rows) {
			rows.AppendAll(changeOf(table, message.OpRead, nil, row))
		}

		clear(want)
		if err = cmp.Or(err, copier.send(rows)); err != nil || jsonOf(got) != jsonOf(want) {
			t.Fatalf("after %s (full: %t): %v\n got %.300s\nwant %.300s", shown, table.FullBefore, err, jsonOf(got), jsonOf(want))
		}
	}
}

var (
	rowInside  = modelRow{"id": 1, "tenant": 1, "qty": 5, "doc": "a"}
	rowOutside = modelRow{"id": 1, "tenant": 2, "qty": 5, "doc": "b"}
)

// Each history inserts a row, and then changes it.
func TestChangesThatDifferFromAFreshCopy(t *testing.T) {
	t.Parallel()
	const (
		byTenant = `{set: {k: "${payload:tenant}-${payload:id}"}}, {keep: k}`
		byMeta   = `switch: {metadata_key: t, cases: {"1": {` + tableA + `}}, default: {` + tableB + `}}`
	)

	before := modelRow{"id": 1, "tenant": 1, "qty": 5, "doc": modelRow{"city": "Ulm"}}
	for name, test := range map[string]struct {
		ways, steps, output string
		after               modelRow // nil deletes the row
		want                string
	}{
		"the row of an old computed key stays": {"keys documents broker read", byTenant, tableByK, rowOutside,
			`{"a":{"\"1-1\"":{"k":"1-1"},"\"2-1\"":{"k":"2-1"}}}`},
		"a field that a mapping no longer finds stays": {"broker", `{transform: {mapping: {id: id, city: doc.city}}}`, tableA, modelRow{"id": 1, "tenant": 1, "qty": 5, "doc": modelRow{}},
			`{"a":{"1":{"city":"Ulm","id":1}}}`},
		"a filter on a default of a schema drops a delete": {"broker", `{transform: {schema: {type: object, properties: {qty: {type: integer, default: 7}}}}}, {filter: qty == 5}`, tableA, nil,
			`{"a":{"1":{"doc":{"city":"Ulm"},"id":1,"qty":5,"tenant":1}}}`},
		"a row stays in the old case of a switch on metadata": {"written", `{set_metadata: {t: "${payload:tenant}"}}`, byMeta, rowOutside,
			`{"a":{"1":{"doc":{"city":"Ulm"},"id":1,"qty":5,"tenant":1}},"b":{"1":{"doc":"b","id":1,"qty":5,"tenant":2}}}`},
		"an event can't have a computed field": {"written", `{set: {x: {expression: qty + 1}}}`, tableA, rowOutside, "its type is unknown"},
	} {
		for way := range strings.FieldsSeq(test.ways) {
			table, r, op := tablesFor(way)[0], routeFor(t, way, test.steps, test.output), message.OpUpdate
			if test.after == nil {
				op = message.OpDelete
			}

			err := cmp.Or(r.send(changeOf(table, message.OpInsert, nil, before)), r.send(changeOf(table, op, before, test.after)))
			if got := fmt.Sprint(jsonOf(cmp.Or(r.next, r).tables), err); !strings.Contains(got, test.want) {
				t.Errorf("%s, %s: got %s, want %s", name, way, got, test.want)
			}
		}
	}
}

func TestAppendingOutputsAndChosenOperationsGetNoRemovals(t *testing.T) {
	t.Parallel()
	table := modelTable("orders", false)
	for _, test := range []struct {
		steps, output string
		rows, appends int
	}{
		{firstTenant, "db: {table: log}", 0, 1},
		{firstTenant, "db: {table: log}, steps: [debezium]", 0, 1},
		{firstTenant, "fanout: [{db: {table: log}}, {" + tableA + "}]", 0, 1},
		{firstTenant, "switch: {when: [{if: qty == 0, to: {" + tableA + "}}], default: {db: {table: log}}}", 0, 1},
		{`{filter: 'meta.postgres.operation != "update" and tenant == 1'}`, tableA, 1, 0},
		{firstTenant + `, {filter: 'meta.postgres.operation != "delete"'}`, tableA, 1, 0},
		{"", "fanout: [{" + tableA + ", name: x, steps: [{filter: tenant == 2}]}, {" + tableA + ", name: y, steps: [" + firstTenant + "]}]", 1, 0},
	} {
		r := newModelRoute(t, test.steps, test.output)
		err := cmp.Or(r.send(changeOf(table, message.OpInsert, nil, rowInside)), r.send(changeOf(table, message.OpUpdate, rowInside, rowOutside)))
		if err != nil || len(r.tables["a"]) != test.rows || len(r.appends) != test.appends {
			t.Errorf("%s into %s: %v, %v, %v", test.steps, test.output, r.tables, r.appends, err)
		}
	}
}

func TestUpdateOfARefusedRowSparesAnotherWithItsKey(t *testing.T) {
	t.Parallel()
	other := modelRow{"id": 2, "tenant": 2, "qty": 5, "doc": "b"}
	for way, key := range map[string][]int{"other key": {0}, "longer key": {0, 2}, "broker": {0}} {
		table, r := modelTable("orders", false), routeFor(t, way, firstTenant, "db: {table: a, key: qty}")
		table.Key = key

		err := cmp.Or(r.send(changeOf(table, message.OpInsert, nil, rowInside)), r.send(changeOf(table, message.OpUpdate, other, other)))
		if rows := cmp.Or(r.next, r).tables["a"]; err != nil || len(rows) != 1 {
			t.Errorf("%s: %v, %v", way, rows, err)
		}
	}
}

func TestPatchWithoutTheFieldOfAFilterIsNoRemoval(t *testing.T) {
	t.Parallel()
	b := batch(`{"id":1,"qty":2}`)
	b.AddText("op", "update")

	if err := newModelRoute(t, firstTenant, "db: {table: a, key: id, operation: op}").send(b); err != nil || b.Len() > 0 {
		t.Errorf("%s, %v", payloads(b), err)
	}
}

func TestFileWarnsOfFilteredRoutesIntoOneTable(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]bool{tableA: true, tableB: false} {
		const input = "input: {db: {table: in}, steps: [" + firstTenant + "]}"
		file, err := route.Decode("f", fmt.Appendf(nil, "x: {%s, output: {%s}}\nz: {%[1]s, output: {%[3]s}}", input, tableA, output), modelTypes, route.Options{})
		if err != nil || strings.Contains(fmt.Sprint(file.Warnings), "route z writes to the same place") != want {
			t.Errorf("%s: %v, %v", output, file, err)
		}
	}
}

func TestRemovalShowsNoValuesOfARefusedRow(t *testing.T) {
	t.Parallel()
	for isFull, want := range map[bool]string{false: `{"doc":null,"id":1,"qty":null,"tenant":null}`, true: ""} {
		b := changeOf(modelTable("orders", isFull), message.OpUpdate, rowOutside, rowOutside)
		if err := newModelRoute(t, firstTenant, tableA).send(b); err != nil || payloads(b) != want || b.Read != b.Len()+b.Filtered {
			t.Errorf("full %t: %s, %d filtered, %v", isFull, payloads(b), b.Filtered, err)
		}
	}
}

func TestChangeThatLacksValuesIsAnnouncedAndRefused(t *testing.T) {
	t.Parallel()
	withoutDoc := modelRow{"id": 1, "tenant": 1, "qty": 6}
	for _, test := range []struct {
		steps, output    string
		key              []int
		after            modelRow
		warning, refusal string
	}{
		{`{filter: 'doc == "a"'}`, tableA, []int{0}, withoutDoc, "must be whole", "reads a large value"},
		{`{rename: {doc: d}}, {set: {x: "<${payload:d}>"}}`, tableA, []int{0}, withoutDoc, "set computes", "computed from"},
		{`{set: {x: {expression: upper(doc)}}}`, tableA, []int{0}, withoutDoc, "set computes", "REPLICA IDENTITY FULL"},
		{`{set: {x: {expression: qty + 1}}}`, tableA, []int{0}, withoutDoc, "", ""},
		{`{set: {k: {expression: 'id + (tenant ?? 0)'}}}`, tableByK, []int{0}, nil, `"tenant", which deletes lack`, "no value for the key"},
		{firstTenant, tableA, []int{0, 2}, nil, `lacks column "qty"`, `lacks column "qty"`},
	} {
		table, op := modelTable("orders", false), message.OpUpdate
		if table.Key = test.key; test.after == nil {
			op = message.OpDelete
		}

		r := newModelRoute(t, test.steps, test.output)
		if err := r.send(changeOf(table, op, rowInside, test.after)); (err == nil) != (test.refusal == "") || !strings.Contains(fmt.Sprint(err), test.refusal) {
			t.Errorf("%s: %v", test.steps, err)
		}

		warnings := r.spec.PartialTableWarnings(route.PartialTable{
			Columns: slices.Collect(maps.Keys(rowInside)), Key: []string{"id", "qty"}[:len(test.key)], Large: []string{"doc"},
		})
		if (warnings == nil) != (test.warning == "") || !strings.Contains(fmt.Sprint(warnings), test.warning) {
			t.Errorf("%s: %q", test.steps, warnings)
		}
	}
}

func TestStepsRefuseAnUpdateFromABrokerThatLacksTheirValue(t *testing.T) {
	t.Parallel()
	for _, step := range []string{`{filter: 'doc == "a"'}`, `{set: {x: "<${payload:doc}>"}}`, `{transform: {mapping: {id: id, x: doc.x}}}`} {
		b := batch(`{"id":1}`)
		b.AddText("postgres.operation", "update")
		b.AddText("postgres.unchanged", `["doc"]`)

		if err := routeFor(t, "broker", step, tableA).send(b); !strings.Contains(fmt.Sprint(err), "REPLICA IDENTITY FULL") {
			t.Errorf("%s: %v", step, err)
		}
	}
}

func TestExplainSaysWhenChangesMayDifferFromACopy(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ steps, output, want string }{
		{firstTenant, tableA, "REPLICA IDENTITY FULL): a row that begins to match the filter must be whole"},
		{`{filter: 'd(doc).isToday()'}`, tableA, "not always: filter depends on the clock"},
		{"", "switch: {when: [{if: qty == 0, to: {" + tableA + "}}], default: {" + tableByK + "}}", "with a different key"},
		{`{split: doc}`, tableA, "not always: split makes several rows"},
		{"change_columns, " + firstTenant, "db: {table: log}", "run change_columns after it"},
		{firstTenant, "db: {table: log}, steps: [debezium]", "set on_filtered: delete"},
		{"", "fanout: [{" + tableA + ", name: x}, {" + tableA + ", name: y, steps: [" + firstTenant + "]}]", "another output writes to the same place"},
	} {
		lines := route.Infer(newModelRoute(t, test.steps, test.output).spec, modelTypes).Lines()
		if said := strings.Join(lines, "\n"); !strings.Contains(said, test.want) {
			t.Errorf("%s into %s:\n%s", test.steps, test.output, said)
		}
	}
}
