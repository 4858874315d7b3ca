//go:build servers

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// The owner freezes in a transaction that has inserted documents. Its successor needs their ids.
//
//tier:soak
func TestOwnerFrozenInATransactionOfMongoDBWritesNothingWhenItWakes(t *testing.T) {
	t.Parallel()
	output, f := mongoTable(t, harness.Mongo(t)), fleettest.New(t, fleettest.Hooks)
	in := growing.CSV(t, f.Dir, 1, 200)
	zombie, _ := freezeFirstOwner(t, f, output.routeFrom(in), "tx.before-fence@2", "MQB_HOOK_OFF=gate")
	records := in.Finish(f, "r")

	f.Thaw(zombie)
	harness.Eventually(t, time.Minute, func() error {
		if log := f.Log(zombie); !strings.Contains(log, "by=fence") {
			return fmt.Errorf("the zombie was not fenced:\n%s", log)
		}

		return nil
	})

	rows, ids := output.count()
	harness.ReportOutcome(t, "MongoDB", "owner frozen before fence, woken after its successor wrote", records, rows, ids)
}
