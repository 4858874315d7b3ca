//go:build servers

package scenarios

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// Two of three nodes die at once, with an external coordinator. Their partitions move
// once, and those of the third node keep their epochs.
//
//tier:soak
func TestMassLeaseExpiryMovesOnlyWhatWasLost(t *testing.T) {
	t.Parallel()
	const files = 24
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	fleettest.Start(t, cluster, "n1", "n2", "n3")
	in, out := growing.CSV(t, cluster.Dir, files, 100), filepath.Join(cluster.Dir, "out")
	fleettest.Apply(t, cluster, in.Parts("r", out, "batch_size: 50", "roll: {age: 1s}"))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run, spread evenly", func(leases fleet.Leases) bool {
		return leases.Count("running", "n1") == 8 && leases.Count("running", "n2") == 8 && leases.Count("running", "n3") == 8
	}))
	before := leases(t, cluster)
	killed := time.Now()
	cluster.Kill("n2")
	cluster.Kill("n3")
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "n1 has everything", func(leases fleet.Leases) bool {
		return leases.Count("running", "n1")+leases.Count("done", "n1") == files
	}))
	t.Logf("all runs %v after the kill", time.Since(killed).Round(10*time.Millisecond))
	for i, lease := range leases(t, cluster) {
		want := before[i].Epoch
		if before[i].Owner != "n1" {
			want++
		}

		if lease.Epoch != want {
			t.Errorf("%s of %s: epoch %d, want %d", lease.Partition, before[i].Owner, lease.Epoch, want)
		}
	}

	in.CheckParts(cluster, "r", out)
}

// A node dies and returns repeatedly. Its partitions move away once and do not follow
// it. A node that freezes for less than its TTL keeps its partitions.
//
//tier:soak
func TestNodeThatFlapsIsNotFollowed(t *testing.T) {
	t.Parallel()
	const files = 6
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	cluster.TTL = 10 * time.Second // a stall of the machine must not complete a freeze
	fleettest.Start(t, cluster, "n1", "n2")
	in, out := growing.CSV(t, cluster.Dir, files, 100), filepath.Join(cluster.Dir, "out")
	fleettest.Apply(t, cluster, in.Parts("r", out, "batch_size: 50", "roll: {age: 500ms}"))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run, spread evenly", func(leases fleet.Leases) bool {
		return leases.Count("running", "n1") == 3 && leases.Count("running", "n2") == 3
	}))
	before := leases(t, cluster)
	for range 3 {
		cluster.Freeze("n2")
		await(t, cluster.TTL/2)
		cluster.Thaw("n2")
		await(t, cluster.TTL/2)
	}

	for i, lease := range leases(t, cluster) {
		if lease.Owner != before[i].Owner || lease.Epoch != before[i].Epoch {
			t.Errorf("%s went from %s, epoch %d, to %s, epoch %d: its node only stuttered", lease.Partition, before[i].Owner, before[i].Epoch, lease.Owner, lease.Epoch)
		}
	}

	for range 2 {
		cluster.Kill("n2")
		fleettest.Must(t, cluster.MovedFrom(t.Context(), "n2", files))
		fleettest.Must(t, cluster.Start("n2"))
		fleettest.Members(t, cluster, 2)
	}

	for i, lease := range leases(t, cluster) {
		most := before[i].Epoch
		if before[i].Owner == "n2" {
			most++
		}

		if lease.Epoch > most {
			t.Errorf("%s of %s has epoch %d, want at most %d: it followed the node", lease.Partition, before[i].Owner, lease.Epoch, most)
		}
	}

	in.CheckParts(cluster, "r", out)
}
