//go:build servers

package rows_test

import (
	"path/filepath"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
)

const lacksOldValues = "${message:before} lacks the old values of "

// newOldRowRoute returns a cluster whose route passes the changes of an input through a step.
func newOldRowRoute(t *testing.T, name string, input, step settings) []*localCluster {
	output := settings{"file": settings{"path": filepath.Join(t.TempDir(), "out.jsonl")}, "steps": []settings{step}}
	return []*localCluster{newLocalCluster(t, settings{name: settings{"input": input, "output": output, "exit_on_empty": true}})}
}

// wantWarnings runs a route, and counts the warnings with a text.
func wantWarnings(t *testing.T, clusters []*localCluster, name, text string, want int) {
	t.Helper()
	report := runClusters(t, clusters)
	if got := strings.Count(strings.Join(report.warnings[name], ""), text); got != want || len(report.failures) > 0 {
		t.Errorf("got %d warnings with %q, want %d: %v", got, text, want, report)
	}
}

func TestARouteWarnsOfEachPostgresTableWithoutOldRows(t *testing.T) {
	const (
		plain       = "CREATE TABLE @ (id int PRIMARY KEY, n int); "
		full        = "ALTER TABLE @ REPLICA IDENTITY FULL; "
		partitioned = "CREATE TABLE @ (id int PRIMARY KEY, n int) PARTITION BY RANGE (id); CREATE TABLE @_a PARTITION OF @ DEFAULT; "
		leafIsFull  = "ALTER TABLE @_a REPLICA IDENTITY FULL"
		viaRoot     = "ALTER PUBLICATION @ SET (publish_via_partition_root)"
	)

	readsOld := settings{"filter": "${message:before.n} != n"}
	for name, test := range map[string]struct {
		schema, publication, changes, text string
		step                               settings
		want                               int
	}{
		"a value":                 {plain, "", "", lacksOldValues + "public.@:", readsOld, 1},
		"once":                    {plain, "", "INSERT INTO @ VALUES (1, 1); UPDATE @ SET n = 2; DELETE FROM @", lacksOldValues, readsOld, 1},
		"only the key":            {plain, "", "", lacksOldValues, settings{"filter": "${message:before.id} != id"}, 0},
		"a table that isn't read": {plain + full + "CREATE TABLE @_a (id int PRIMARY KEY, n int)", "", "", lacksOldValues, readsOld, 0},
		"only inserts":            {plain, "ALTER PUBLICATION @ SET (publish = 'insert')", "", lacksOldValues, readsOld, 0},
		"Debezium's format":       {plain, "", "", "debezium sends no old rows of public.@:", settings{"debezium": settings{}}, 1},
		"a partition":             {partitioned + full, "", "", lacksOldValues + "public.@_a:", readsOld, 1},
		"a root that isn't sent":  {partitioned + leafIsFull, "", "", lacksOldValues, readsOld, 0},
		"a root that is sent":     {partitioned + leafIsFull, viaRoot, "", lacksOldValues + "public.@:", readsOld, 1},
		"an identity for a while": {plain + full, "", "ALTER TABLE @ REPLICA IDENTITY DEFAULT; INSERT INTO @ VALUES (1, 1); DELETE FROM @; " + full, lacksOldValues, readsOld, 1},
	} {
		t.Run(name, func(t *testing.T) {
			table, database := newTableName(), judgeDatabase(t)
			fill := strings.NewReplacer("@", table).Replace

			database.execute(t, fill(test.schema))
			t.Cleanup(func() { database.execute(t, fill("DROP TABLE IF EXISTS @, @_a")) })

			input, _ := (&history{name: table, source: postgresSystem}).input(t, table)
			input["postgres_cdc"].(settings)["consume"] = "capture_new"
			if test.publication != "" {
				database.execute(t, fill(test.publication))
			}

			clusters := newOldRowRoute(t, table, input, test.step)
			if test.changes != "" {
				runClusters(t, clusters)
				database.execute(t, fill(test.changes))
			}

			wantWarnings(t, clusters, table, fill(test.text), test.want)
		})
	}
}

func TestARouteWarnsOfAMySQLSessionWithoutOldRows(t *testing.T) {
	h := &history{name: newTableName(), source: mysqlSystem}
	database := mysqlSystem.connect(t).source.(*sqlDatabase)
	database.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY, n int)", "INSERT INTO "+h.name+" VALUES (1, 1), (2, 2), (3, 3)")
	t.Cleanup(func() { database.drop(t, h.name) })

	input, _ := h.input(t, h.name)
	clusters := newOldRowRoute(t, h.name, input, settings{"filter": "${message:before.n} != n"})
	wantWarnings(t, clusters, h.name, lacksOldValues, 0)

	database.execute(t, "SET SESSION binlog_row_image = MINIMAL", "DELETE FROM "+h.name, "SET SESSION binlog_row_image = FULL")
	wantWarnings(t, clusters, h.name, "set binlog_row_image = FULL in all sessions", 1)
}

func TestARouteWarnsOfACollectionWithoutOldDocuments(t *testing.T) {
	h, database := &history{name: newTableName(), source: mongoSystem}, mongoSystem.connect(t).source.(*mongoDatabase)
	_, err := database.Collection(h.name).InsertMany(t.Context(), []bson.M{{"_id": 1}, {"_id": 2}, {"_id": 3}})
	must(t, err)
	t.Cleanup(func() { database.drop(t, h.name) })

	input, _ := h.input(t, h.name)
	readsOld := settings{"filter": "${message:before.n} != n"}
	wantWarnings(t, newOldRowRoute(t, h.name, input, settings{"filter": "n != 1"}), h.name, lacksOldValues, 0)
	wantWarnings(t, newOldRowRoute(t, h.name, input, readsOld), h.name, "(set pre_images: true, and enable", 1)

	input["mongodb"].(settings)["pre_images"] = true
	clusters := newOldRowRoute(t, h.name, input, readsOld)
	wantWarnings(t, clusters, h.name, "(enable changeStreamPreAndPostImages", 1)

	deleteOne := func() {
		_, err := database.Collection(h.name).DeleteOne(t.Context(), bson.M{})
		must(t, err)
	}

	deleteOne()
	must(t, database.RunCommand(t.Context(), bson.D{{Key: "collMod", Value: h.name}, {Key: "changeStreamPreAndPostImages", Value: bson.M{"enabled": true}}}).Err())
	wantWarnings(t, clusters, h.name, "(keep changeStreamPreAndPostImages enabled", 1)

	deleteOne()
	wantWarnings(t, clusters, h.name, lacksOldValues, 0)
}
