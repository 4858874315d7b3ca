package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// freezeFirstOwner starts three nodes, and runs a route with one partition on one that freezes itself at a hook.
// It waits until another node runs the partition, and returns both names.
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
//
//tier:all
func TestWriteOfAZombieFrozenBetweenCheckAndWriteIsRefusedByTheStore(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	in, out := growing.CSV(t, f.Dir, 1, 500), filepath.Join(f.Dir, "out")
	zombie, successor := freezeFirstOwner(t, f, in.Parts("r", out, "batch_size: 50", "roll: {age: 300ms}"), "commit.before-write@4", "MQB_HOOK_OFF=gate")
	before := fleettest.RecordOf(t, f, "r")
	f.Thaw(zombie)
	fleettest.AwaitLog(t, f, zombie, "by=fence", time.Minute)
	now := fleettest.RecordOf(t, f, "r")
	if now.Epoch != before.Epoch || now.Version < before.Version {
		t.Errorf("the record went from %+v to %+v: the zombie's write landed", before, now)
	}

	in.CheckParts(f, "r", out)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "the successor has kept r", func(l fleet.Leases) bool { return l.Count("done", successor) == 1 }))
	fleettest.NoNoise(t, f, zombie)
}

// With the gate on, the zombie stops at its gate before it writes. It freezes at its first records, since
// a later commit may be on its way already, and only the store could refuse that.
//
//tier:all
func TestWokenNodeStopsAtItsGate(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	in, out := growing.CSV(t, f.Dir, 1, 500), filepath.Join(f.Dir, "out")
	zombie, _ := freezeFirstOwner(t, f, in.Parts("r", out, "batch_size: 50", "roll: {age: 300ms}"), "part.staged@1")
	f.Thaw(zombie)
	fleettest.AwaitLog(t, f, zombie, "by=gate", time.Minute)

	in.CheckParts(f, "r", out)
	fleettest.NoNoise(t, f, zombie)
}

// This tests the tests. A zombie freezes after its intent and before its commit. Without the gate
// and the comparisons of epoch, run and version, it doubles rows, and the checker notices.
//
//tier:soak
func TestWithoutTheFenceAZombieDoublesRows(t *testing.T) {
	f := fleettest.New(t, fleettest.NoFence) // it compiles, which would starve the clusters of parallel tests
	t.Parallel()
	in, out := growing.CSV(t, f.Dir, 1, 500), filepath.Join(f.Dir, "out")
	store := fmt.Sprintf("checkpoint_store: %q", "file://"+filepath.Join(f.Dir, "records"))
	zombie := freezeOnlyOwner(t, f, in.Parts("r", out, "batch_size: 50", "roll: {age: 300ms}", store), "part.intent-committed@2")

	// Parts that end at the same records have the same names, and double nothing. So the successor
	// ends its parts inside the zombie's batches.
	fleettest.Apply(t, f, in.Parts("r", out, "batch_size: 37", "roll: {age: 300ms}", store))
	admitSuccessor(t, f, zombie)
	fleettest.AwaitParts(t, out, 5)

	// The others would tell the zombie that its lease has ended, perhaps before it has written a part.
	f.Freeze("n1")
	f.Freeze("n2")
	f.Thaw(zombie)

	rows := int64(in.Stop())
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		r, err := checker.Parts(out, rows)
		if err == nil && r.Doubled == 0 {
			err = fmt.Errorf("nothing doubled yet: %s", r)
		}

		return err
	}))
}
