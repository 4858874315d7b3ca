package e2e

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAClusterWritesSQLiteExactlyOnceThroughAKillAndAFreeze(t *testing.T) {
	t.Parallel()
	const records = 30_000
	f, output := fleettest.New(t, fleettest.Hooks), sqliteTable(t)
	routes := slowRoute(fleettest.CSV(t, f.Dir, "in.csv", 0, records), "      "+output.output, "required_delivery: exactly-once", "shared_storage: true")

	// Without its gate, only the fence in the database stops the node that wakes up.
	zombie, successor := freezeFirstOwner(t, f, routes, "tx.committed@4", "MQB_HOOK_OFF=gate")
	f.Thaw(zombie)
	fleettest.AwaitLog(t, f, zombie, "lost ownership", time.Minute)

	f.Kill(successor)
	fleettest.Must(t, f.Until(t.Context(), 2*time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))

	rows, ids := output.count()
	harness.ReportOutcome(t, "SQLite", "owner frozen, successor killed", records, rows, ids)
}
