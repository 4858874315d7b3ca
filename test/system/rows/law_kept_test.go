//go:build servers

package rows_test

import (
	"fmt"
	"testing"
)

// An update without old values must not cost a row of another route, or the default of a column.
func TestUpdatesKeepOtherRoutesRowsAndDefaults(t *testing.T) {
	h, database := &history{name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	target := postgresSystem.connect(t).created.(*sqlDatabase)

	database.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY, tenant int, qty int, address jsonb)")
	t.Cleanup(func() { database.drop(t, h.name) })
	database.execute(t, "INSERT INTO "+h.name+" VALUES (1, 0, 0, '{}'), (2, 1, 0, '{}')")

	shared := h.name + "_shared"
	target.execute(t, "CREATE TABLE "+shared+" (id int PRIMARY KEY, qty int, city text NOT NULL DEFAULT 'none')")
	t.Cleanup(func() { target.drop(t, shared) })

	routes := settings{}
	for tenant := range 2 {
		name := fmt.Sprint(h.name, "_", tenant)
		input, _ := h.input(t, name)
		input["steps"] = []settings{
			{"filter": fmt.Sprint("tenant == ", tenant)},
			{"transform": settings{"mapping": settings{"id": "id", "qty": "qty", "city": "$.address.city"}}},
		}

		output := target.output(t, shared, &table{}, false)
		output["sqlx"].(settings)["key"] = "id"
		routes[name] = settings{"input": input, "output": output, "exit_on_empty": true}
	}

	clusters := []*localCluster{newLocalCluster(t, routes)}
	runClusters(t, clusters)
	database.execute(t, "UPDATE "+h.name+" SET qty = 1")
	report := runClusters(t, clusters)

	rows := target.query(t, "SELECT id FROM "+shared+" WHERE qty = 1 AND city = 'none'")
	if len(rows) != 2 || len(report.failures) > 0 || !report.hasWarned(h.name+"_0", "route "+h.name+"_1 writes to the same place") {
		t.Errorf("rows %v after %v", rows, report)
	}
}
