//go:build servers

package rows_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// condition is a filter with its SQL.
type condition struct{ expression, sql string }

// divisions are pairs of conditions that no row matches together.
var divisions = [][2]condition{
	{{"tenant == 0", "tenant = 0"}, {"1 == tenant", "tenant = 1"}},
	{{"tenant == 1", "tenant = 1"}, {"tenant != 1", "tenant <> 1"}},
	{{"tenant == 0 or tenant == 2", "tenant <> 1"}, {"tenant == 1 and qty != null", "tenant = 1 AND qty IS NOT NULL"}},
	{{"qty == null", "qty IS NULL"}, {"not (qty == null)", "qty IS NOT NULL"}},
	{{"qty in [0, 1, 4, 7]", "qty IN (0, 1, 4, 7)"}, {"qty not in [0, 1, 4, 7]", "qty IN (0, 1, 4, 7) IS NOT TRUE"}},
	{{"qty > 4", "qty > 4"}, {"qty in [null, 0, 1, 2]", "coalesce(qty, 0) < 3"}},
}

func (n *neighborhood) drawDivision() (own, other condition) {
	pair, side := pick(n.Rand, divisions...), n.IntN(2)
	return pair[side], pair[1-side]
}

// drawTable returns a route without an input, and its output with some steps.
func (n *neighborhood) drawTable(t *testing.T, trait string) (r *lawRoute, output settings) {
	to := pick(n.Rand, n.stores...)
	r = &lawRoute{view: view{history: n.history, fields: slices.Clone(n.fields)}, traits: []string{trait, "from " + n.source.name, "into " + to.name}}
	r.operation = strings.TrimSuffix(n.source.changeInput, "_cdc") + ".operation"

	steps := []settings{}
	// TestWhatTheJudgeOfFreshCopiesExcuses pins filters on such tables.
	if n.omitsValues() {
		r.fields, steps = fieldsWhere(r.fields, func(f field) bool { return f.name != "body" }), append(steps, settings{"drop": []string{"body"}})
	}

	steps = append(steps, r.drawSteps(2, r.mask, r.hash, r.rename, r.rename, r.drop, r.keep, r.cast, r.set, r.mapping, r.expression)...)
	if to.isIndex && len(keyOf(r.fields)) > 1 {
		steps = append(steps, r.joinKey())
	}

	r.replicas = []*replica{{name: newTableName(), fields: r.fields}}
	output = to.open(t, r, r.replicas[0])
	output["steps"] = steps

	return r, output
}

// add adds a route from a table to one of the clusters.
func (n *neighborhood) add(t *testing.T, turn int, from string, drawn lawRoute, filter condition, output settings) *neighbor {
	r := &neighbor{lawRoute: &drawn, to: drawn.replicas[0], filter: filter.sql}
	r.route = newTableName()

	input := n.source.connect(t).source.input(t, r.route, &table{name: from}, true)
	if n.oneIn(4) {
		output = settings{"switch": settings{"when": []settings{{"if": filter.expression, "to": output}}}}
	} else {
		input["steps"] = []settings{{"filter": filter.expression}}
	}

	r.capture = settings{"input": input, "output": output, "batch_size": pick(n.Rand, 2, 1024), "exit_on_empty": true}
	n.turns[turn] = append(n.turns[turn], r)
	n.count++

	return r
}

// addTwin returns a new table with the rows of the source.
func (n *neighborhood) addTwin(t *testing.T) string {
	twin, source, definition := newTableName(), n.source.connect(t).source.(*sqlDatabase), definitionOf(n.fields, n.source)
	definition.logsOldRows = n.logsOldRows
	for _, c := range definition.columns { // so that a wrong insert of a write-back succeeds
		c.isNotNull = slices.Contains(definition.key, c)
	}

	source.create(t, twin, definition)
	t.Cleanup(func() { source.drop(t, twin) })
	source.execute(t, "INSERT INTO "+twin+" SELECT * FROM "+n.name)

	return twin
}

// addRivals adds two routes that divide the source's rows, and write them to one table.
func (n *neighborhood) addRivals(t *testing.T) {
	drawn, output := n.drawTable(t, "a rival")
	own, other := n.drawDivision()
	owners := map[string]*neighbor{}

	n.add(t, 0, n.name, *drawn, own, output).expectMirror(t, owners)
	n.add(t, 1, n.name, *drawn, other, output).expectMirror(t, owners)
}

// addOutsideWriter adds a route whose table has rows from elsewhere, which never change.
func (n *neighborhood) addOutsideWriter(t *testing.T) {
	drawn, output := n.drawTable(t, "beside an outside writer")
	own, other := n.drawDivision()

	n.add(t, 0, n.name, *drawn, own, output).expectMirror(t, map[string]*neighbor{})
	n.add(t, 1, n.addTwin(t), *drawn, other, output)
	n.count--
}

// expectMirror sets the judges of a route that shares its table. owners has the last writer of each key.
func (r *neighbor) expectMirror(t *testing.T, owners map[string]*neighbor) {
	for key := range r.selectRows(t, "", r.filter) {
		owners[key] = r
	}

	r.expect = func(t *testing.T, before keyedRows) func(keyedRows, bool) []string {
		own, written, others := r.selectRows(t, "", r.filter), r.writtenRows(t), maps.Clone(before)
		maps.DeleteFunc(others, func(key, _ string) bool { return owners[key] == r })

		// The rival was judged for a row that it has removed or overwritten.
		maps.DeleteFunc(own, func(key, _ string) bool { return written[key] == "" && (before[key] == "" || owners[key] != r) })
		for key := range written {
			owners[key] = r
		}

		return func(after keyedRows, isExcused bool) []string {
			if isExcused {
				return judgeOwn(own, others, after)
			}

			return slices.Concat(judgeOwn(own, others, after), judgeOthers(others, after, written))
		}
	}
}

// addArchive adds a route that must keep the rows of earlier runs. TestWhatTheJudgeOfFreshCopiesExcuses pins those that it may lose.
func (n *neighborhood) addArchive(t *testing.T) {
	drawn, output := n.drawTable(t, "an archive")
	filter, selects, lost := divisions[0][n.IntN(2)], n.oneIn(2), "fate <> 'written'"
	if !selects {
		filter, lost = pick(n.Rand, filter, divisions[1][1], condition{"true", "true"}), "fate = 'moved'"
		filter.expression += fmt.Sprintf(` and meta.%s != "delete"`, drawn.operation)
	}

	r := n.add(t, 0, n.name, *drawn, filter, output)
	if selects {
		r.capture["filter_mode"] = "select"
	}

	r.expect = func(t *testing.T, before keyedRows) func(keyedRows, bool) []string {
		return func(after keyedRows, _ bool) []string {
			return slices.Concat(judgeOwn(r.selectRows(t, "", r.filter), after, after), judgeOthers(before, after, r.writtenRows(t), r.selectRows(t, "_versions", lost)))
		}
	}
}

// addWriteBack adds a route that fills a column in the table that it captures.
func (n *neighborhood) addWriteBack(t *testing.T) {
	twin, source := n.addTwin(t), n.source.connect(t).source
	n.twins = append(n.twins, twin)

	drawn := lawRoute{view: view{history: n.history, fields: slices.Clone(n.fields)}, traits: []string{"a write-back", "from " + n.source.name}}
	drawn.replicas = []*replica{{name: twin, read: func() []row {
		rows, _ := source.read(t, twin)
		return rows
	}}}

	// The history never reads the name, so the twin keeps the keys of the source.
	key := namesOf(keyOf(n.fields))
	output := settings{
		"sqlx":  settings{"url": strings.Replace(n.source.connect(t).sourceWriter, "127.0.0.1", "localhost", 1), "table": twin, "columns": "auto", "key": key},
		"steps": []settings{pick(n.Rand, settings{"set": settings{"name": "done"}}, settings{"transform": settings{"expression": `merge([$root, {name: "done"}])`}}), {"keep": append(key, "name")}},
	}
	filter := pick(n.Rand, condition{"name == null", "name IS NULL"}, condition{`name != "done" and qty == null`, "qty IS NULL"}, condition{`name != "done" and tenant == 1`, "tenant = 1"})

	r := n.add(t, 0, twin, drawn, filter, output)
	r.expect = func(t *testing.T, before keyedRows) func(keyedRows, bool) []string {
		written := r.writtenRows(t)

		return func(after keyedRows, _ bool) []string {
			faults := judgeOthers(before, after, written)
			if had, has := slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)); !slices.Equal(had, has) {
				faults = append(faults, fmt.Sprintf("second judge: the keys were %q, and are %q", had, has))
			}

			for key := range r.selectRows(t, "", r.filter) {
				if !strings.Contains(after[key], "name=done") {
					faults = append(faults, fmt.Sprintf("first judge: the row with the key %s is %q", key, after[key]))
				}
			}

			return faults
		}
	}
}
