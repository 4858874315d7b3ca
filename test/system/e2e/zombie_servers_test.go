//go:build servers

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The owner freezes in a transaction that has inserted documents. Its successor needs their ids.
func TestOwnerFrozenInATransactionOfMongoDBWritesNothingWhenItWakes(t *testing.T) {
	t.Parallel()
	output, f := mongoTable(t, harness.Mongo(t)), fleettest.New(t, fleettest.Hooks)
	routes := slowRoute(fleettest.CSV(t, f.Dir, "in.csv", 0, crashRows), "      "+output.output, "required_delivery: exactly-once", "shared_storage: true")
	zombie, _ := freezeFirstOwner(t, f, strings.Replace(routes, "exit_on_empty: true", "", 1), "tx.before-fence@2", "MQB_HOOK_OFF=gate")
	harness.Eventually(t, time.Minute, func() error {
		if rows, _ := output.count(); rows < crashRows {
			return fmt.Errorf("%d documents", rows)
		}

		return nil
	})

	f.Thaw(zombie)
	harness.Eventually(t, time.Minute, func() error {
		if log := f.Log(zombie); !strings.Contains(log, "by=fence") {
			return fmt.Errorf("the zombie was not fenced:\n%s", log)
		}

		return nil
	})

	rows, ids := output.count()
	harness.ReportOutcome(t, "MongoDB", "owner frozen before fence, woken after its successor wrote", crashRows, rows, ids)
}
