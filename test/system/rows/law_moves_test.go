//go:build servers

package rows_test

import (
	"strings"
	"testing"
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
