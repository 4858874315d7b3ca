//go:build servers

package e2e

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Keys come once, twice in a row, or again much later. A key that is stored without its row would
// lose the row, and a row without its key would be doubled.
//
//tier:soak tx.before-fence
//tier:soak tx.committed/(MariaDB|SQLite)_with_its_keys
func TestDeduplicationWritesEachKeyOnceThroughKills(t *testing.T) {
	t.Parallel()
	const keys = 3000
	input := []byte("id\n")
	for id := range keys {
		input = fmt.Appendf(input, "%d\n", id)
		if id%4 == 0 {
			input = fmt.Appendf(input, "%d\n%d\n", id, id/2)
		}
	}

	for _, step := range []string{"tx.before-fence", "tx.committed"} {
		for name, test := range map[string]struct {
			store  string
			output table
		}{
			"PostgreSQL with its keys":  {"output", postgresTable(t, harness.Postgres(t))},
			"MariaDB with its keys":     {"output", mariadbTable(t, harness.MariaDB(t))},
			"SQLite with its keys":      {"output", sqliteTable(t)},
			"SQLite with keys in Redis": {harness.Redis(t).URL() + "/0/" + rand.Text(), sqliteTable(t)},
		} {
			t.Run(step+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				text := slowRoute(fleettest.Write(t, dir, "in.csv", string(input)), "      "+test.output.output, "required_delivery: exactly-once")
				text = strings.Replace(text, "middlewares: [", fmt.Sprintf(`middlewares: [{deduplication: {store: %q, ttl_seconds: 3600, key: "${payload:id}"}}, `, test.store), 1)

				kills := runWithKills(t, step, []string{"run", fleettest.Write(t, dir, "spec.yaml", text), "--data-dir", filepath.Join(dir, "state")}, nil)
				rows, ids := test.output.count()
				harness.ReportOutcome(t, name, fmt.Sprintf("duplicates sent, process killed %d times at %s", kills, step), keys, rows, ids)
			})
		}
	}
}
