package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// frozenOwner runs one slow partition on a node that freezes itself at a hook. It waits until
// another node runs the partition, and returns both names. The route reads rows ids from one CSV
// file.
func frozenOwner(t *testing.T, tags, hook string, rows int, env ...string) (f *fleet.Fleet, out, zombie, successor string) {
	t.Helper()
	f = fleettest.New(t, tags)
	in := fleettest.CSV(t, f.Dir, "in.csv", 1, rows)
	out = filepath.Join(f.Dir, "out")
	zombie, successor = freezeFirstOwner(t, f, pacedParts(in, out, "batch_size: 50", "roll: {age: 300ms}"), hook, env...)
	return f, out, zombie, successor
}

func pacedParts(in, out string, extra ...string) string {
	return fleettest.Paced(fleettest.Parts("r", in, out, extra...), 500)
}

// freezeFirstOwner is frozenOwner for any route with one partition. It starts the nodes.
func freezeFirstOwner(t *testing.T, f *fleet.Fleet, routes, hook string, env ...string) (zombie, successor string) {
	t.Helper()
	zombie = freezeOnlyOwner(t, f, routes, hook, env...)
	return zombie, admitSuccessor(t, f, zombie)
}

// freezeOnlyOwner starts three nodes and freezes the owner. The others are drained.
func freezeOnlyOwner(t *testing.T, f *fleet.Fleet, routes, hook string, env ...string) (zombie string) {
	t.Helper()
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	zombie = "n3"
	hookEnv, fired := fleettest.Hooked(t, hook+"=stop")
	fleettest.Must(t, f.Start(zombie, append(hookEnv, env...)...))
	fleettest.Must(t, f.Voters(t.Context(), 3))
	// Only the zombie-to-be may take the partition first.
	for _, n := range []string{"n1", "n2"} {
		_, err := f.Ctl(t.Context(), "drain", n)
		fleettest.Must(t, err)
	}

	fleettest.Apply(t, f, routes)
	fleettest.AwaitFile(t, fired, time.Minute)
	f.MarkFrozen(zombie)
	return zombie
}

// admitSuccessor lets the drained nodes take over, and returns the new owner.
func admitSuccessor(t *testing.T, f *fleet.Fleet, zombie string) string {
	t.Helper()
	for _, n := range []string{"n1", "n2"} {
		_, err := f.Ctl(t.Context(), "undrain", n)
		fleettest.Must(t, err)
	}

	fleettest.Must(t, f.MovedFrom(t.Context(), zombie, 1))
	l, err := f.Leases(t.Context())
	fleettest.Must(t, err)
	return l[0].Owner
}

// The owner freezes between the check of its gate and its write. The gate is switched off, so only
// the store can stop it. Its successor claims the partition and writes. When the owner wakes, the
// store refuses its write.
func TestWriteOfAZombieFrozenBetweenCheckAndWriteIsRefusedByTheStore(t *testing.T) {
	t.Parallel()
	f, out, zombie, successor := frozenOwner(t, fleettest.Hooks, "commit.before-write@4", 4000, "MQB_HOOK_OFF=gate")
	before := fleettest.RecordOf(t, f, "r")
	f.Thaw(zombie)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		if log := f.Log(zombie); !strings.Contains(log, "by=fence") {
			return fmt.Errorf("the zombie was not fenced")
		}

		return nil
	}))
	now := fleettest.RecordOf(t, f, "r")
	if now.Epoch != before.Epoch || now.Version < before.Version {
		t.Errorf("the record went from %+v to %+v: the zombie's write landed", before, now)
	}

	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", successor) == 1 }))
	fleettest.CheckParts(t, out, 4000)
	fleettest.NoSpools(t, out)
	fleettest.NoNoise(t, f, zombie)
}

// With the gate on, the zombie stops at its gate before it writes.
func TestWokenNodeStopsAtItsGate(t *testing.T) {
	t.Parallel()
	f, out, zombie, _ := frozenOwner(t, fleettest.Hooks, "part.staged@4", 4000)
	f.Thaw(zombie)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		if log := f.Log(zombie); !strings.Contains(log, "by=gate") {
			return fmt.Errorf("the zombie did not stop at its gate")
		}

		return nil
	}))
	fleettest.CheckParts(t, out, 4000)
	fleettest.NoSpools(t, out)
	fleettest.NoNoise(t, f, zombie)
}

// This tests the tests. A zombie freezes after its intent and before its commit. Without the gate
// and the comparisons of epoch, run and version, it doubles rows, and the checker notices.
func TestWithoutTheFenceAZombieDoublesRows(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.NoFence)
	in, out := fleettest.CSV(t, f.Dir, "in.csv", 1, 4000), filepath.Join(f.Dir, "out")
	zombie := freezeOnlyOwner(t, f, pacedParts(in, out, "batch_size: 50", "roll: {age: 300ms}"), "part.intent-committed@2")

	// Parts that end at the same records have the same names, and double nothing. So the successor
	// ends its parts inside the zombie's batches.
	fleettest.Apply(t, f, pacedParts(in, out, "batch_size: 37", "roll: {age: 300ms}"))
	admitSuccessor(t, f, zombie)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		parts, _ := filepath.Glob(filepath.Join(out, "part-*"))
		if len(parts) < 6 {
			return fmt.Errorf("%d parts", len(parts))
		}

		return nil
	}))
	f.Thaw(zombie)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		r, err := checker.Parts(out, 4000)
		if err == nil && r.Doubled == 0 {
			err = fmt.Errorf("nothing doubled yet: %s", r)
		}

		return err
	}))
}
