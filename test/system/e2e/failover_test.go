//go:build servers

package e2e

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// No lease can expire during this test. n1 has founded the embedded coordinator, and so leads it.
func TestAKilledNodeIsReplacedWithoutWaitingForItsLease(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	f.TTL, f.Args = 10*time.Minute, []string{"--log-level", "debug"}
	fleettest.Start(t, f, "n1")
	fleettest.Apply(t, f, fleettest.Parts("r", fleettest.CSV(t, f.Dir, "in.csv", 1, 10), filepath.Join(f.Dir, "out")))
	fleettest.Done(t, f, 1, time.Minute)
	fleettest.Must(t, errors.Join(f.Start("n2"), f.Start("n3")))
	fleettest.Members(t, f, 3)
	fleettest.AwaitLog(t, f, "n2", `msg="lifeline open" node=n1`, time.Minute)

	f.Kill("n1")
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "another node has it", func(l fleet.Leases) bool { return l.Count("done", "n2")+l.Count("done", "n3") == 1 }))

	// Its name is free at once, too.
	fleettest.Must(t, f.Start("n1"))
	fleettest.Members(t, f, 3)
}
