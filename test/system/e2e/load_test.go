//go:build servers

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// awaitLoads waits until that many partitions have a load.
func awaitLoads(t *testing.T, f *fleet.Fleet, want int) {
	t.Helper()
	fleettest.Must(t, fleet.Eventually(t.Context(), 2*time.Minute, func() error {
		var answer struct{ Leases []struct{ Load float64 } }
		out, _ := f.Ctl(t.Context(), "leases", "-o", "json")
		_ = json.Unmarshal(out, &answer)

		working := 0
		for _, lease := range answer.Leases {
			if lease.Load > 0 {
				working++
			}
		}

		if working != want {
			return fmt.Errorf("%d partitions have a load: %s", working, out)
		}

		return nil
	}))
}

// Each node that joins or returns takes a busy route. In the soak, nodes are also frozen and killed.
//
//tier:soak
func TestRecordsArriveOnceWhileLoadMovesPartitions(t *testing.T) {
	t.Parallel()
	strikes, _ := strconv.Atoi(os.Getenv("MQB_LOAD_STRIKES"))
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")

	busy, in := []string{"b0", "b1", "b2"}, growing.CSV(t, f.Dir, 1, 300)
	for _, name := range busy {
		fleettest.Apply(t, f, in.Parts(name, filepath.Join(f.Dir, name), "batch_size: 100", "roll: {age: 500ms}"))
	}

	for i := range 6 {
		fleettest.CSV(t, f.Dir, fmt.Sprintf("idle/%d.csv", i), 1, 0)
	}

	fleettest.Apply(t, f, fleettest.Parts("idle", filepath.Join(f.Dir, "idle/*.csv"), filepath.Join(f.Dir, "nothing")))
	awaitLoads(t, f, len(busy))
	awaitOutput(t, f, "doctor", "would another node help? no")

	awaitSpread := func() {
		t.Helper()
		fleettest.Must(t, f.Until(t.Context(), 3*time.Minute, "each node has a busy route", func(leases fleet.Leases) bool {
			owners := map[string]bool{}
			for _, lease := range leases {
				if lease.Route != "idle" && lease.State == "running" {
					owners[lease.Owner] = true
				}
			}

			return len(owners) == 3
		}))
	}
	fleettest.Must(t, f.Start("n2"))
	fleettest.Must(t, f.Start("n3"))
	fleettest.Members(t, f, 3)
	awaitSpread()
	awaitOutput(t, f, "events", "had no work")

	for strike := range strikes {
		frozen, killed := fmt.Sprint("n", 1+(strike+1)%3), fmt.Sprint("n", 1+(strike+2)%3)
		f.Freeze(frozen)
		fleettest.Must(t, f.MovedFrom(t.Context(), frozen, 9))
		f.Thaw(frozen)
		f.Kill(killed)
		fleettest.Must(t, f.Start(killed))
		fleettest.Members(t, f, 3)
		awaitSpread()
	}

	in.Stop()
	for _, name := range busy {
		fleettest.Apply(t, f, fleettest.Parts(name, in.Pattern, filepath.Join(f.Dir, name)))
	}

	fleettest.Done(t, f, 9, 2*time.Minute)
	for _, name := range busy {
		in.CheckParts(f, name, filepath.Join(f.Dir, name))
	}
}
