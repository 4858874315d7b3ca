package e2e

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

func TestAClusterWritesSQLiteExactlyOnceThroughAKillAndAFreeze(t *testing.T) {
	t.Parallel()
	f, output := fleettest.New(t, fleettest.Hooks), sqliteTable(t)
	in := growing.CSV(t, f.Dir, 1, 1000)

	// Without its gate, only the fence in the database stops the node that wakes up.
	zombie, successor := freezeFirstOwner(t, f, output.routeFrom(in), "tx.committed@4", "MQB_HOOK_OFF=gate")
	f.Thaw(zombie)
	fleettest.AwaitLog(t, f, zombie, "lost ownership", time.Minute)

	f.Kill(successor)
	records := in.Finish(f, "r")

	rows, ids := output.count()
	harness.ReportOutcome(t, "SQLite", "owner frozen, successor killed", records, rows, ids)
}
