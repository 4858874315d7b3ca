//go:build servers

package rows_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/test/harness"
)

// A row that moves to a taken key has either begun a swap, or met a row that the source doesn't have.
func TestAMoveToATakenKeyIsASwapOnlyIfTheSourceAllowsIt(t *testing.T) {
	const (
		movesOn = "UPDATE @ SET id = 8 WHERE id = 1; DELETE FROM @ WHERE id = 8; UPDATE @ SET id = 9 WHERE id = 2; UPDATE @ SET id = 3 WHERE id = 9"
		swaps   = "UPDATE @ SET id = 3 - id"
	)

	for name, test := range map[string]struct{ key, changes, newID, want string }{
		"the source's key":    {"PRIMARY KEY", movesOn, "id", "3:2"},
		"a key made of it":    {"PRIMARY KEY", movesOn, "id * 2 - id", "3:2"},
		"a deferrable key":    {"PRIMARY KEY DEFERRABLE", swaps, "id", "1:2 2:1 8:0 9:0"},
		"a key added later":   {"PRIMARY KEY", "ALTER TABLE @ DROP CONSTRAINT @_pkey; " + swaps + "; ALTER TABLE @ ADD PRIMARY KEY (id)", "id", "1:2 2:1 8:0 9:0"},
		"another column's id": {"PRIMARY KEY", "UPDATE @ SET id = id + 10, seat = 3 - seat", "seat", "1:2 2:1 8:0 9:0"},
	} {
		t.Run(name, func(t *testing.T) {
			h, database := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
			target, copied := postgresSystem.connect(t).created.(*sqlDatabase), h.name+"_copy"

			database.execute(t, "CREATE TABLE "+h.name+" (id int "+test.key+", seat int, qty int)", "ALTER TABLE "+h.name+" REPLICA IDENTITY FULL")
			t.Cleanup(func() { database.drop(t, h.name) })
			database.execute(t, "INSERT INTO "+h.name+" VALUES (1, 1, 1), (2, 2, 2)")

			target.execute(t, "CREATE TABLE "+copied+" (id int PRIMARY KEY, qty int)", "INSERT INTO "+copied+" VALUES (8, 0), (9, 0)")
			t.Cleanup(func() { target.drop(t, copied) })

			input, _ := h.input(t, h.name)
			input["steps"] = []settings{{"transform": settings{"expression": "{id: " + test.newID + ", qty: qty}"}}}
			output := target.output(t, copied, &table{}, false)
			output["sqlx"].(settings)["key"] = "id"

			clusters := []*localCluster{newLocalCluster(t, settings{h.name: settings{"input": input, "output": output, "exit_on_empty": true}})}
			runClusters(t, clusters)
			database.execute(t, strings.ReplaceAll(test.changes, "@", h.name))
			report := runClusters(t, clusters)

			got := target.query(t, "SELECT string_agg(id || ':' || qty, ' ' ORDER BY id) FROM "+copied)[0][0].String
			if got != test.want || len(report.failures) > 0 {
				t.Errorf("got %s, want %s, after %v", got, test.want, report)
			}
		})
	}
}

const largeSwap = "UPDATE @ SET id = 3 - id, note = repeat('x', 3000 * (qty - 1))"

// openSwapTarget creates a table or its like, and returns the output that writes it.
type openSwapTarget func(t *testing.T, name string) (output settings, read func() []row)

func TestRowsThatSwapKeysSurviveARestartBetweenTheirChanges(t *testing.T) {
	const deletes = "UPDATE @ SET id = 2 WHERE qty = 1; INSERT INTO @ VALUES (5, 5, repeat('x', 3000)); DELETE FROM @ WHERE qty = 2"

	for name, test := range map[string]struct {
		open          openSwapTarget
		changes, want string
	}{
		"PostgreSQL":                   {swapTarget(postgresSystem, ""), largeSwap, "1:2 2:1"},
		"PostgreSQL, a delete":         {swapTarget(postgresSystem, ""), deletes, "2:1 5:5"},
		"SQLite":                       {swapTarget(sqliteSystem, ""), largeSwap, "1:2 2:1"},
		"SQLite, a template":           {swapTarget(sqliteSystem, "${metadata:postgres.table}_copy"), largeSwap, "1:2 2:1"},
		"MongoDB":                      {swapCollection(true), largeSwap, "1:2 2:1"},
		"MongoDB without transactions": {swapCollection(false), largeSwap, "1:2 2:1"},
		"Meilisearch":                  {swapIndex, largeSwap, "1:2 2:1"},
		"Meilisearch, a delete":        {swapIndex, deletes, "2:1 5:5"},
	} {
		t.Run(name, func(t *testing.T) {
			asItIs := func(output settings) settings { return output }
			interruptChanges(t, test.open, test.changes, test.want, asItIs, asItIs)
		})
	}
}

func TestASwapSurvivesIfTheRouteGainsOrLosesAnOutput(t *testing.T) {
	alone := func(output settings) settings { return output }
	inFanout := func(output settings) settings { return settings{"fanout": []settings{output, {"null": settings{}}}} }

	interruptChanges(t, swapTarget(postgresSystem, ""), largeSwap, "1:2 2:1", alone, inFanout)
	interruptChanges(t, swapTarget(postgresSystem, ""), largeSwap, "1:2 2:1", inFanout, alone)
	interruptChanges(t, swapIndex, largeSwap, "1:2 2:1", alone, inFanout)
	interruptChanges(t, swapIndex, largeSwap, "1:2 2:1", inFanout, alone)
}

// The collection is as after a crash: it has the first change, but the position is before that.
func TestASwapSurvivesIfMongoDBGetsItsFirstChangeAgain(t *testing.T) {
	h, database := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	database.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY DEFERRABLE, qty int)", "ALTER TABLE "+h.name+" REPLICA IDENTITY FULL")
	t.Cleanup(func() { database.drop(t, h.name) })
	database.execute(t, "INSERT INTO "+h.name+" VALUES (1, 1), (2, 2)")

	input, _ := h.input(t, h.name)
	output, read := swapCollection(false)(t, h.name+"_copy")
	clusters := []*localCluster{newLocalCluster(t, settings{h.name: settings{"input": input, "output": output, "exit_on_empty": true}})}
	runClusters(t, clusters)

	collection := mongoSystem.connect(t).created.(*mongoDatabase).Collection(h.name + "_copy")
	_, err := collection.BulkWrite(t.Context(), []mongo.WriteModel{
		mongo.NewDeleteOneModel().SetFilter(bson.M{"id": 2}),
		mongo.NewUpdateOneModel().SetFilter(bson.M{"id": 1}).SetUpdate(bson.M{"$set": bson.M{"id": 2}}),
	})
	must(t, err)

	database.execute(t, "UPDATE "+h.name+" SET id = 3 - id")
	if report := runClusters(t, clusters); listKeys(read()) != "1:2 2:1" {
		t.Errorf("got %s, after %v", listKeys(read()), report.failures)
	}
}

// No rows swap keys, but thousands take those of deleted rows that the output keeps.
func TestKeptRowsDoNotStopARouteThatRestartsAmongManyMoves(t *testing.T) {
	const deletion = "DELETE FROM %[1]s WHERE id <= 2200"
	t.Run("deleted", func(t *testing.T) {
		moveOntoKeptRows(t, deletion, func(output settings) { output["sqlx"].(settings)["on_delete"] = "ignore" })
	})
	t.Run("filtered", func(t *testing.T) {
		moveOntoKeptRows(t, deletion, func(output settings) { output["steps"] = []settings{{"filter": `meta.postgres.operation != "delete"`}} })
	})
	t.Run("truncated", func(t *testing.T) {
		moveOntoKeptRows(t, "TRUNCATE %[1]s; INSERT INTO %[1]s SELECT n, n, '' FROM generate_series(2201, 4400) n",
			func(output settings) { output["sqlx"].(settings)["on_truncate"] = "ignore" })
	})
}

func moveOntoKeptRows(t *testing.T, removal string, keepRows func(output settings)) {
	t.Helper()
	h, database := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	database.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY DEFERRABLE, qty int, note text)", "ALTER TABLE "+h.name+" REPLICA IDENTITY FULL")
	t.Cleanup(func() { database.drop(t, h.name) })
	database.execute(t, "INSERT INTO "+h.name+" SELECT n, n, '' FROM generate_series(1, 4400) n")

	input, _ := h.input(t, h.name)
	output, read := swapTarget(sqliteSystem, "")(t, h.name+"_copy")
	keepRows(output)
	clusters := []*localCluster{newLocalCluster(t, settings{h.name: settings{"input": input, "output": output, "exit_on_empty": true, "max_record_bytes": 2000}})}
	runClusters(t, clusters)

	database.execute(t, fmt.Sprintf(removal, h.name), "UPDATE "+h.name+" SET id = id - 2200, note = repeat('x', 3000 * (qty / 4400))")
	if report := runClusters(t, clusters); len(read()) != 2201 {
		t.Fatalf("the first run has left %d rows, after %v", len(read()), report.failures)
	}

	clusters[0].apply(t, settings{h.name: settings{"input": input, "output": output, "exit_on_empty": true}})
	if report := runClusters(t, clusters); len(read()) != 2200 || len(report.failures) > 0 {
		t.Errorf("got %d rows, after %v", len(read()), report.failures)
	}
}

// interruptChanges applies a transaction in two runs. Its second change is too large for the first one.
func interruptChanges(t *testing.T, open openSwapTarget, changes, want string, first, second func(output settings) settings) {
	t.Helper()
	h, database := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	database.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, qty int, note text)", "ALTER TABLE "+h.name+" REPLICA IDENTITY FULL")
	t.Cleanup(func() { database.drop(t, h.name) })
	database.execute(t, "INSERT INTO "+h.name+" VALUES (1, 1, ''), (2, 2, '')")

	input, _ := h.input(t, h.name)
	output, read := open(t, h.name+"_copy")
	clusters := []*localCluster{newLocalCluster(t, settings{h.name: settings{"input": input, "output": first(output), "exit_on_empty": true, "max_record_bytes": 2000}})}
	runClusters(t, clusters)

	database.execute(t, strings.ReplaceAll(changes, "@", h.name))
	if report := runClusters(t, clusters); listKeys(read()) != "2:1" {
		t.Fatalf("the first run has left %s, after %v", listKeys(read()), report)
	}

	clusters[0].apply(t, settings{h.name: settings{"input": input, "output": second(output), "exit_on_empty": true}})
	if report := runClusters(t, clusters); listKeys(read()) != want || len(report.failures) > 0 {
		t.Errorf("%s: got %s, want %s, after %v", h.name, listKeys(read()), want, report.failures)
	}
}

func listKeys(rows []row) string {
	var texts []string
	for _, stored := range rows {
		texts = append(texts, fmt.Sprint(stored["id"].text, ":", stored["qty"].text))
	}

	slices.Sort(texts)
	return strings.Join(texts, " ")
}

func swapTarget(s *system, template string) openSwapTarget {
	return func(t *testing.T, name string) (settings, func() []row) {
		target := s.connect(t).created.(*sqlDatabase)
		target.execute(t, "CREATE TABLE "+name+" (id int PRIMARY KEY, qty int, note text)")
		t.Cleanup(func() { target.drop(t, name) })

		output := target.output(t, cmp.Or(template, name), &table{}, false)
		output["sqlx"].(settings)["key"] = "id"

		return output, func() []row { rows, _ := target.read(t, name); return rows }
	}
}

func swapCollection(hasTransactions bool) openSwapTarget {
	return func(t *testing.T, name string) (settings, func() []row) {
		target := mongoSystem.connect(t).created.(*mongoDatabase)
		t.Cleanup(func() { target.drop(t, name) })

		output := settings{"url": target.server.URL(""), "database": target.Name(), "collection": name, "format": "raw", "key": "id"}
		if !hasTransactions {
			output["url"] = strings.Replace(target.server.URL(""), "replicaSet=", "appName=", 1)
		}

		return settings{"mongodb": output}, func() []row { rows, _ := target.read(t, name); return rows }
	}
}

func swapIndex(t *testing.T, name string) (settings, func() []row) {
	to := &replica{name: name, fields: []field{{name: "id", isKey: true}}}
	output := meilisearchStore(harness.Meilisearch(t)).open(t, &lawRoute{operation: "postgres.operation"}, to)

	return output, to.read
}
