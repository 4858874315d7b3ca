//go:build servers && soak

package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// oldestBuild is the oldest commit whose nodes can share a cluster with this build.
const oldestBuild = "cb9be0a"

// Hazard: nodes of two releases don't understand each other's state, so an upgrade, or the way
// back, stops the cluster or repeats records.
func TestRollingUpgradeAndBackLosesAndDoublesNothing(t *testing.T) {
	const files = 6
	f := fleettest.New(t, fleettest.Hooks)
	current, previous := f.Bin, harness.BuildRelease(t, oldestBuild)
	in, out := growing.CSV(t, f.Dir, files, 200), filepath.Join(f.Dir, "out")

	nodes := []string{"n1", "n2", "n3"}
	f.Bin = previous
	fleettest.Start(t, f, nodes...)
	spec := fleettest.Parts("r", in.Pattern, out, "batch_size: 50", "roll: {age: 200ms}")
	fleettest.Apply(t, f, in.Paced(spec))
	fleettest.AwaitParts(t, out, files)
	for _, f.Bin = range []string{current, previous} {
		for _, name := range nodes {
			replaceNode(t, f, name, len(nodes), files)
		}
	}

	fleettest.Apply(t, f, spec) // without the pace
	in.CheckParts(f, "r", out)
}

// replaceNode restarts a node with the program in f.Bin.
func replaceNode(t *testing.T, f *fleet.Fleet, name string, nodes, partitions int) {
	t.Helper()
	f.Terminate(name)
	<-f.Exited(name)
	fleettest.Must(t, f.Start(name))
	awaitRejoined(t, f, name, nodes, partitions)
}

func awaitRejoined(t *testing.T, f *fleet.Fleet, name string, nodes, partitions int) {
	t.Helper()
	fleettest.Members(t, f, nodes)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, name+" works again", func(l fleet.Leases) bool {
		return l.Count("running", name) > 0 && l.Count("running", "") == partitions
	}))
}

// Hazard: a node can't take over from a frozen node of the other release, or doesn't fence it.
func TestRollingUpgradeWithFreezesLosesAndDoublesNothing(t *testing.T) {
	t.Run("raft", func(t *testing.T) { upgradeWithFreezes(t, "") })
	t.Run("etcd", func(t *testing.T) { upgradeWithFreezes(t, harness.Etcd(t, 1).URL()) })
}

func upgradeWithFreezes(t *testing.T, coordinator string) {
	const files, partitions = 3, 6
	f := fleettest.New(t, fleettest.Hooks)
	current, previous := f.Bin, harness.BuildRelease(t, harness.LastRelease)
	in, out := growing.CSV(t, f.Dir, files, 200), filepath.Join(f.Dir, "out")

	// The table has no key, which would hide a repeat.
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, "CREATE TABLE orders (id bigint, note text)")
	specs := []string{fleettest.Parts("parts", in.Pattern, out, "batch_size: 50", "roll: {age: 200ms}"), fmt.Sprintf(`routes:
  table:
    input:
      file: {path: %q, format: csv}
    output:
      sqlx: {url: %q, table: orders, columns: auto}
    shared_storage: true
    batch_size: 50
`, in.Pattern, database)}

	nodes := []string{"n1", "n2", "n3"}
	f.Bin, f.Coordinator = previous, coordinator
	fleettest.Start(t, f, nodes...)
	for _, spec := range specs {
		fleettest.Apply(t, f, in.Paced(spec))
	}

	awaitAllPositionsMove(t, f, partitions)
	for _, f.Bin = range []string{current, previous} {
		for _, name := range nodes {
			replaceNode(t, f, name, len(nodes), partitions)
			awaitAllPositionsMove(t, f, partitions)

			// Freeze the only node of its release, so that the other release takes over.
			if alone, isMixed := map[string]string{"n1": "n1", "n2": "n3"}[name]; isMixed {
				f.Freeze(alone)
				fleettest.Must(t, f.MovedFrom(t.Context(), alone, partitions))
				awaitAllPositionsMove(t, f, partitions)
				f.Thaw(alone)
				awaitRejoined(t, f, alone, len(nodes), partitions)
			}
		}
	}

	for _, spec := range specs {
		fleettest.Apply(t, f, spec) // without the pace
	}

	in.CheckParts(f, "parts", out)
	rows := in.Finish(f, "table")
	got := harness.PostgresValue[string](t, database, "SELECT format('%s rows, %s ids from %s to %s', count(*), count(DISTINCT id), min(id), max(id)) FROM orders")
	if want := fmt.Sprintf("%d rows, %[1]d ids from 1 to %[1]d", rows); got != want {
		t.Errorf("the table has %s, want %s", got, want)
	}
}

func awaitAllPositionsMove(t *testing.T, f *fleet.Fleet, partitions int) {
	t.Helper()
	first, moved := map[string]string{}, map[string]bool{}
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "each partition commits", func(leases fleet.Leases) bool {
		for _, lease := range leases {
			if key := lease.Route + "/" + lease.Partition; first[key] == "" {
				first[key] = lease.Position
			} else if lease.Position != "" && lease.Position != first[key] {
				moved[key] = true
			}
		}

		return len(moved) == partitions
	}))
}
