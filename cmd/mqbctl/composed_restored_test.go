package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
)

//tier:all
func TestARestoredTableAmongSeveralOutputsGetsItsRowsAgain(t *testing.T) {
	c := newComposedRoute(t)
	output := "fanout: [" + toTable("a", "") + ", " + toFile("a") + "]"
	database, backup := filepath.Join(c.dir, "a.db"), filepath.Join(c.dir, "backup.db")
	c.run(3, output)
	c.exec("VACUUM INTO '" + backup + "'")
	c.run(3, output)
	c.run(0, output)
	if err := os.Rename(backup, database); err != nil {
		t.Fatal(err)
	}

	c.wantError(2, output, "move the partition back")
	c.setPosition("3")
	routes, closeState, err := datadir.Open(filepath.Join(c.dir, "state"))
	if err != nil {
		t.Fatal(err)
	}

	_, err = routes.Adopt(t.Context(), "r", catalog.AdoptOptions{})
	if closeState(); err != nil {
		t.Fatal(err)
	}

	c.run(0, output)
	c.wantRows("a", 8)
	c.wantFile("a", numbered(0, 8))
}
