//go:build servers

package rows_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// trial sends one table from an input to some outputs, with a route for each.
type trial struct {
	// label tells how to repeat the trial.
	label   string
	input   input
	table   *table
	source  database
	targets []*target
}

// target is the table of one output.
type target struct {
	output
	route, table string
	database     database
	lettersPath  string
	// types are those of the columns by name, and refused has the rows that were refused for a valid reason.
	types   map[string]string
	refused map[int]bool
	// reported has the subjects of failures, so that a fault in one type is reported once.
	reported map[string]bool
}

// runTrial runs the routes twice, and compares the tables after each run.
func runTrial(t *testing.T, label string, in input, outputs []output, table *table) *trial {
	tr := &trial{label: label, input: in, table: table, source: in.system.connect(t).source}
	tr.source.create(t, table.name, table)
	t.Cleanup(func() { tr.source.drop(t, table.name) })

	routes := settings{}
	for i, out := range outputs {
		tr.addRoute(t, routes, out, fmt.Sprintf("%s_%d", table.name, i))
	}

	if !in.readsChanges {
		tr.orderByCursor(t)
	}

	cluster := newLocalCluster(t, routes)
	tr.source.apply(t, table, table.before)
	failures := cluster.run(t, func() { tr.source.apply(t, table, table.during) })
	tr.check(t, "first run", failures, len(table.during) == 0)

	tr.source.apply(t, table, table.between)
	tr.check(t, "second run", cluster.run(t, func() {}), true)
	return tr
}

func (tr *trial) addRoute(t *testing.T, routes settings, out output, name string) {
	databases := out.system.connect(t)
	to := &target{
		output: out, route: name, table: name, database: databases.created, lettersPath: filepath.Join(t.TempDir(), "letters.jsonl"),
		refused: map[int]bool{}, reported: map[string]bool{},
	}
	if out.isDefined {
		to.database = databases.defined
		to.database.create(t, name, tr.table.definitionFor(tr.input.system, out.system))
	}

	t.Cleanup(func() { to.database.drop(t, name) })
	endpoint := to.database.output(t, name, tr.table, !out.isDefined)
	endpoint["middlewares"] = []settings{{"dlq": settings{"endpoint": settings{"file": settings{"path": to.lettersPath, "format": "json", "fsync": "off"}}}}}
	routes[name] = settings{
		"input": tr.source.input(t, name, tr.table, tr.input.readsChanges), "output": endpoint,
		"batch_size": tr.table.batchSize, "exit_on_empty": true,
	}
	tr.targets = append(tr.targets, to)
}

// orderByCursor divides the rows between the runs so that the cursor only grows. The server says how it sorts them.
// TestWhatTheRandomTablesLeaveOut pins changes below the cursor.
func (tr *trial) orderByCursor(t *testing.T) {
	inserts := slices.Concat(tr.table.before, tr.table.between)
	if tr.table.key[0].typ == tr.input.system.numberType {
		return
	}

	tr.source.apply(t, tr.table, inserts)
	ranks := tr.source.(*sqlDatabase).rank(t, tr.table)
	tr.source.apply(t, tr.table, []change{{op: opTruncate}})

	middle := (slices.Max(slices.Collect(maps.Values(ranks))) + 1) / 2
	tr.table.before, tr.table.between = nil, nil
	for _, insert := range inserts {
		if rank, exists := ranks[insert.number]; exists && rank <= middle {
			tr.table.before = append(tr.table.before, insert)
		} else if exists {
			tr.table.between = append(tr.table.between, insert)
		}
	}
}

func (tr *trial) check(t *testing.T, run string, failures map[string]string, isCaughtUp bool) {
	sourceRows, _ := tr.source.read(t, tr.table.name)
	if len(sourceRows) == 0 {
		t.Fatalf("%s: the source is empty", tr.label)
	}

	for _, to := range tr.targets {
		report := func(subject, format string, args ...any) {
			if !to.reported[subject] {
				to.reported[subject] = true
				t.Errorf("%s: %s → %s, %s, key (%s): %s", tr.label, tr.input.name, to.name(), run, tr.table.keyTypes(), fmt.Sprintf(format, args...))
			}
		}

		if failure, hasFailed := failures[to.route]; hasFailed {
			report("route", "the route is %s", failure)
		} else if isCaughtUp {
			tr.checkLetters(t, to, report)
			tr.checkRows(t, to, sourceRows, report)
		}
	}
}

type reporter func(subject, format string, args ...any)

// checkLetters accepts a dead letter only if its row has a value beyond a limit of the output, and if it names that column.
func (tr *trial) checkLetters(t *testing.T, to *target, report reporter) {
	letters, err := os.ReadFile(to.lettersPath)
	if !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
	}

	for line := range bytes.Lines(letters) {
		var letter struct {
			Payload  json.RawMessage
			Metadata map[string]string
		}
		must(t, json.Unmarshal(line, &letter))

		payload, _ := parseJSON(string(letter.Payload))
		number, _ := strconv.Atoi(payload.fields[numberColumn].text)
		reason := letter.Metadata["mqb.dlq.error"]
		unfit, isUnfit := tr.table.unfit[number]
		mayRefuse := isUnfit && unfit.sample.limit.refusedBy&to.system.product&^tr.input.system.product != 0
		if mayRefuse && strings.Contains(reason, unfit.column.id) {
			to.refused[number] = true
			continue
		}

		to.reported["missing"] = true
		named := slices.IndexFunc(tr.table.columns, func(c *column) bool { return c.id != numberColumn && strings.Contains(reason, c.id) })
		if named < 0 {
			report("unnamed "+reason[:min(len(reason), 40)], "row %d was refused, but no column is named: %s (its odd value: %q)", number, reason, unfit.sample.text)
			continue
		}

		c := tr.table.columns[named]
		report("refused "+c.id, "row %d was refused for its %s: %s", number, c.typ.name, reason)
	}
}

func (tr *trial) checkRows(t *testing.T, to *target, sourceRows []row, report reporter) {
	var targetRows []row
	targetRows, to.types = to.database.read(t, to.table)

	byNumber := map[string]row{}
	for _, r := range targetRows {
		number := r[numberColumn].text
		if byNumber[number] != nil {
			report("twice", "the target has row %s twice", number)
		}

		byNumber[number] = r
	}

	isEqual := meansTheSame
	if to.system.product == tr.input.system.product {
		isEqual = isIdentical
	}

	for _, sourceRow := range sourceRows {
		number, _ := strconv.Atoi(sourceRow[numberColumn].text)
		targetRow := byNumber[sourceRow[numberColumn].text]
		delete(byNumber, sourceRow[numberColumn].text)
		if targetRow == nil {
			if !to.refused[number] {
				report("missing", "row %d is missing without a dead letter; its key is %s", number, tr.table.keyOf(sourceRow))
			}

			continue
		}

		for _, c := range tr.table.columns {
			arrived := targetRow[c.name]
			if arrived.kind == kindBytes && sourceRow[c.name].kind != kindBytes && tr.hasAcceptedBlob(to, c) {
				arrived.kind = kindText
			}

			if !isEqual(sourceRow[c.name], arrived) {
				report("differs "+c.id, "row %d, column %s: %s %s became %s %s", number, c.id, c.typ.name, sourceRow[c.name], to.types[c.name], targetRow[c.name])
			}
		}
	}

	for number, r := range byNumber {
		report("extra", "the target has row %q, which the source doesn't have; its key is %s", number, tr.table.keyOf(r))
	}
}

// hasAcceptedBlob reports whether a blob among other values of SQLite has made a created column binary.
// TestWhatTheRandomTablesLeaveOut pins that.
func (tr *trial) hasAcceptedBlob(to *target, c *column) bool {
	if to.system.product&(sqlite|mongoDB) != 0 {
		return false // each value has its own type
	}

	for number, unfit := range tr.table.unfit {
		if unfit.column == c && unfit.sample.text == strayBlob && !to.refused[number] {
			return true
		}
	}

	return false
}

// definitionFor returns the table as the test creates it in an output.
func (tb *table) definitionFor(source, target *system) *table {
	if source.product == target.product {
		return tb
	}

	converted := &table{}
	for _, c := range tb.columns {
		converted.columns = append(converted.columns, &column{name: c.name, typ: &columnType{name: c.typ.inClickHouse}, isNotNull: c.isNotNull})
	}

	return converted
}

func (tb *table) keyNames() []string {
	return describeEach(tb.key, func(c *column) string { return c.name })
}

func (tb *table) keyTypes() string {
	return strings.Join(describeEach(tb.key, func(c *column) string { return c.typ.name }), ", ")
}

func (tb *table) keyOf(r row) []string {
	return describeEach(tb.key, func(c *column) string { return r[c.name].String() })
}

func describeEach[T any](items []T, describe func(T) string) (texts []string) {
	for _, item := range items {
		texts = append(texts, describe(item))
	}

	return texts
}
