//go:build servers

package rows_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// These are the tables that randomTable leaves out, or whose result checkRows excuses. Their key is id.
//
//tier:soak
func TestWhatTheRandomTablesLeaveOut(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		from, to               *system
		columns, rows, changes string
		// want has the rows at the end, and refusal a part of the dead letters.
		want, refusal string
	}{
		"an array as a key": {postgresSystem, mongoSystem, "id int[] PRIMARY KEY", "('{1}')", "SELECT 1",
			"", "is an array, which can't identify a document"},
		"an unfit key": {postgresSystem, sqliteSystem, "id float8 PRIMARY KEY, v int", "(1, 1), ('NaN', 2)", "UPDATE @ SET id = 3 WHERE v = 2",
			"{id=1 v=1}", "the old value of field"},
		"an update to an unfit value": {postgresSystem, sqliteSystem, "id int PRIMARY KEY, v float8", "(1, 1)", "UPDATE @ SET v = 'NaN'",
			"{id=1 v=1}", "doesn't fit REAL"},
		"an update of an unfit value": {postgresSystem, sqliteSystem, "id int PRIMARY KEY, v float8", "(1, 'NaN')", "UPDATE @ SET v = 2",
			"{id=1 v=2}", "doesn't fit REAL"},
		"a blob among the first numbers": {sqliteSystem, postgresSystem, "id INT PRIMARY KEY, v INT", "(1, 7), (2, " + strayBlob + ")", "SELECT 1",
			"{id=1 v=7}", "bytes that are not UTF-8 text"},
		"only a blob in a column of numbers": {sqliteSystem, postgresSystem, "id INT PRIMARY KEY, v INT", "(1, " + strayBlob + ")", "INSERT INTO @ VALUES (2, 7)",
			"{id=1 v=\x00\xff} {id=2 v=7}", ""},
		"a text among the first numbers": {sqliteSystem, postgresSystem, "id INT PRIMARY KEY, v INT", "(1, 7), (2, 'text')", "SELECT 1",
			"{id=1 v=7} {id=2 v=text}", ""},
		"changes below a cursor": {sqliteSystem, postgresSystem, "id INT PRIMARY KEY, v INT", "(2, 2), (3, 3)",
			"INSERT INTO @ VALUES (1, 1), (4, 4); UPDATE @ SET v = 7 WHERE id = 2; DELETE FROM @ WHERE id = 3", "{id=2 v=2} {id=3 v=3} {id=4 v=4}", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stored, letters := sendTable(t, test.from, test.to, test.columns, test.rows, test.changes)
			got := strings.Join(slices.Sorted(slices.Values(describeEach(stored, describeRow))), " ")
			if got != test.want || (letters == "") != (test.refusal == "") || !strings.Contains(letters, test.refusal) {
				t.Errorf("got %q, want %q, with the letters %s", got, test.want, letters)
			}
		})
	}
}

// The judges take these values for those of the source, although they are spelled differently.
//
//tier:soak
func TestWhatTheJudgeOfValuesExcuses(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		from, to           *system
		typ, literal, want string
	}{
		"a negative zero in SQLite":  {postgresSystem, sqliteSystem, "float8", "'-0'", "0"},
		"a negative zero in MongoDB": {postgresSystem, mongoSystem, "float8", "'-0'", "-0"},
		"padding in SQLite":          {postgresSystem, sqliteSystem, "char(3)", "'a'", "a  "},
		"padding in MongoDB":         {postgresSystem, mongoSystem, "char(3)", "'a'", "a  "},
		"JSON in SQLite":             {postgresSystem, sqliteSystem, "json", `'{ "z" : 1.0, "a":1e2 }'`, `{ "z" : 1.0, "a":1e2 }`},
		"JSON in MongoDB":            {postgresSystem, mongoSystem, "json", `'{ "z" : 1.0, "a":1e2 }'`, `{"z": {"$numberDouble":"1.0"},"a": {"$numberDouble":"100.0"}}`},
		"JSON's null in MongoDB":     {postgresSystem, mongoSystem, "json", "'null'", "NULL"},
		"SQL's NULL in MongoDB":      {postgresSystem, mongoSystem, "json", "NULL", "NULL"},
		"bytes in an array":          {postgresSystem, sqliteSystem, "bytea[]", `'{"\\xdead"}'`, `["3q0="]`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stored, letters := sendTable(t, test.from, test.to, "id int PRIMARY KEY, v "+test.typ, "(1, "+test.literal+")", "SELECT 1")
			if len(stored) != 1 {
				t.Fatalf("got %d rows, with the letters %s", len(stored), letters)
			}

			got, exists := stored[0]["v"]
			if got.kind == kindNull {
				got.text = "NULL"
			}

			if !exists || got.text != test.want {
				t.Errorf("got %#q (the field exists: %t), want %#q", got.text, exists, test.want)
			}
		})
	}
}

// sendTable runs a route before and after the changes. It returns the rows of the output, and the dead letters.
func sendTable(t *testing.T, from, into *system, columns, rows, changes string) (stored []row, letters string) {
	source := from.connect(t).source.(*sqlDatabase)
	tb := &table{name: newTableName(), key: []*column{{name: "id"}}, batchSize: 10}
	source.execute(t, "CREATE TABLE "+tb.name+" ("+columns+")", "INSERT INTO "+tb.name+" VALUES "+rows)
	t.Cleanup(func() { source.drop(t, tb.name) })

	routes, tr := settings{}, &trial{input: inputsOf([]*system{from})[0], table: tb, source: source}
	tr.addRoute(t, routes, output{system: into}, tb.name+"_copy")
	cluster, to := newLocalCluster(t, routes), tr.targets[0]
	cluster.run(t, func() {})

	source.execute(t, strings.ReplaceAll(changes, "@", tb.name))
	if failures := cluster.run(t, func() {}); len(failures) > 0 {
		t.Error(failures)
	}

	stored, _ = to.database.read(t, to.table)
	text, _ := os.ReadFile(to.lettersPath)

	return stored, string(text)
}

// The generator of routes puts no topic after MongoDB.
//
//tier:soak
func TestChangesOfMongoDBPassATopic(t *testing.T) {
	h := &history{Rand: rand.New(rand.NewPCG(1, 0)), name: newTableName(), source: mongoSystem,
		fields: []field{{name: "id", sql: "id", kind: kindNumber, isKey: true}, {name: "qty", sql: "qty", kind: kindNumber, isNullable: true}}}
	h.create(t)

	r := &lawRoute{route: h.name, view: view{history: h, fields: h.fields, isRelayed: true}}
	input, operation := h.input(t, r.route)
	r.operation, input["steps"] = operation, []settings{{"rename": settings{"_id": "id"}}}
	topic := filepath.Join(t.TempDir(), "topic.jsonl")
	must(t, os.WriteFile(topic, nil, 0o600))

	clusters := []*localCluster{
		newLocalCluster(t, settings{r.route: settings{"input": input, "output": settings{"file": settings{"path": topic, "fsync": "off"}}, "exit_on_empty": true}}),
		newLocalCluster(t, settings{r.route: settings{"input": settings{"file": settings{"path": topic}}, "output": r.addReplicas(t, databaseStore(postgresSystem)), "exit_on_empty": true}}),
	}
	runClusters(t, clusters)
	h.commit(t, []string{"DELETE FROM " + h.name + " WHERE id < 3", "UPDATE " + h.name + " SET id = id + 10 WHERE id > 5", "UPDATE " + h.name + " SET qty = NULL WHERE id % 2 = 0"})

	if report := runClusters(t, clusters); len(report.failures) > 0 || r.replicas[0].compare(t) != "" {
		t.Error(report.failures, r.replicas[0].compare(t))
	}
}
