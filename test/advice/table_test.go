//go:build servers

package advice

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// table is an output without a key, so it shows each record that it gets twice. Records are objects with a number id.
type table struct {
	l    *lab
	path string
}

func (l *lab) newTable() table {
	l.t.Helper()
	path := filepath.Join(l.Dir, "out.db")
	harness.SQLiteExec(l.t, path, "PRAGMA journal_mode = WAL; CREATE TABLE t (id integer)")
	return table{l, path}
}

// output is the key of a route that writes to the table.
func (o table) output() string {
	return fmt.Sprintf("output: {sqlx: {url: %q, table: t, columns: auto, on_mismatch: warn}}", "sqlite://"+o.path)
}

func (o table) ids() (ids []int) {
	o.l.t.Helper()
	fleettest.Must(o.l.t, json.Unmarshal([]byte(harness.SQLiteValue[string](o.l.t, o.path, "SELECT json_group_array(id) FROM t")), &ids))
	return ids
}

// await waits for the records with these ids, and returns all ids.
func (o table) await(ids ...int) []int {
	o.l.t.Helper()
	return awaitRecords(o.l.t, o.ids, ids...)
}
