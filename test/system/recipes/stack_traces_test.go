//go:build servers

package recipes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAKillNeverCutsAStackTrace(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	r := loadRecipe(t, "stack-traces", "postgres://app@localhost/logs", url, "wait: 2s", `wait: "${WAIT}"`)
	log := filepath.Join(r.dir, "app.log")
	const messages = "SELECT string_agg(level || ' ' || message, '|' ORDER BY time) FROM entries"

	// The kill comes while half of the second entry is in the log.
	r.env = append(r.env, "WAIT=1h")
	appendToLog(t, log, "2026-10-10 13:55:36,120 INFO started\n2026-10-10 13:55:37 ERROR failed\n\tat a\n")
	r.killWhen(r.start("--follow"), postgresSays(t, url, messages, "INFO started"))

	appendToLog(t, log, "\tat b\n")
	fleettest.Must(t, os.Rename(log, log+".1"))
	appendToLog(t, log, "2026-10-10 13:55:38 ERROR again\n\tat c\n")

	// Only the wait ends the last entry.
	r.env = append(r.env, "WAIT=10ms")
	r.await(r.start("--follow", "--position", "keep"), postgresSays(t, url, messages, "INFO started|ERROR failed\n\tat a\n\tat b|ERROR again\n\tat c"))
	fleettest.Must(t, postgresSays(t, url, "SELECT min(time) = '2026-10-10 13:55:36.12Z' AND pg_typeof(min(time)) = 'timestamptz'::regtype FROM entries", "true")())
}
