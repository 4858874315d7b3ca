package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/sqlite"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
)

// restoreTable runs 6 records, and returns the table to its first 3. The claimed mark can't tell, since the record has the
// epoch of the last run, as in a backup that was made during that run.
func (c *composedRoute) restoreTable(output string) {
	c.Helper()
	c.run(3, output)
	store, err := sqlite.Open(c.Context(), "sqlite://"+filepath.Join(c.dir, "a.db"))
	if err != nil {
		c.Fatal(err)
	}
	defer store.Close()

	readEntry := func() checkpoint.Entry {
		entries, err := store.List(c.Context(), "")
		if err != nil || len(entries) != 1 {
			c.Fatal(entries, err)
		}

		return entries[0]
	}

	earlier := readEntry()
	c.run(3, output)

	later := readEntry()
	restored := later.Record
	restored.Position = earlier.Record.Position
	if _, err := checkpoint.Commit(c.Context(), store, later.Key, later.Record, restored); err != nil {
		c.Fatal(err)
	}

	c.exec("DELETE FROM a WHERE rowid > 3")
}

func (c *composedRoute) adopt() {
	c.Helper()
	routes, closeState, err := datadir.Open(filepath.Join(c.dir, "state"))
	if err != nil {
		c.Fatal(err)
	}

	_, err = routes.Adopt(c.Context(), "r", catalog.AdoptOptions{})
	if closeState(); err != nil {
		c.Fatal(err)
	}
}

//tier:all
func TestARestoredTableAmongSeveralOutputsGetsItsRowsAgain(t *testing.T) {
	c := newComposedRoute(t)
	output := "fanout: [" + toTable("a", "") + ", " + toFile("a") + "]"
	database, backup := filepath.Join(c.dir, "a.db"), filepath.Join(c.dir, "backup.db")
	c.run(3, output)
	c.exec("VACUUM INTO '" + backup + "'")
	c.run(3, output)
	if err := os.Rename(backup, database); err != nil {
		t.Fatal(err)
	}

	c.wantError(2, output, "`mqbctl checkpoint set r local/in 3 --data-dir")
	c.setPosition("3")
	c.adopt()

	c.run(0, output)
	c.wantRows("a", 8)
	c.wantFile("a", numbered(0, 8))
}

//tier:all
func TestATableThatIsBehindItsRouteStopsIt(t *testing.T) {
	for command, wantRows := range map[string]int{"set": 8, "adopt": 5} {
		t.Run(command, func(t *testing.T) {
			c := newComposedRoute(t)
			output := "fanout: [" + toTable("a", "") + ", " + toFile("a") + "]"
			c.restoreTable(output)
			c.wantError(2, output, "its position is before that of the route")

			if command == "set" {
				c.setPosition("3")
			} else {
				c.adopt()
			}

			c.run(0, output)
			c.wantRows("a", wantRows)
			c.wantFile("a", numbered(0, 8))
		})
	}
}

//tier:all
func TestTotalsAreNotComputedAgainForARestoredTable(t *testing.T) {
	c := newComposedRoute(t)
	c.restoreTable("fanout: [" + toTable("a", "") + ", " + toFile("a") + "], middlewares: [aggregate: {consistency: single_writer, key: all, into: totals, fields: {seen: count}}]")

	r := mqbctl(t, "", "checkpoint", "set", "r", "local/in", "3", "--yes", "--data-dir", filepath.Join(c.dir, "state"))
	if r.code == 0 || !strings.Contains(r.err, "aggregate would give other values") {
		t.Errorf("%+v", r)
	}
}
