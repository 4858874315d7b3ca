//go:build servers

package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// The coordinator's disk on one node hangs or is full, first on the leader, then on a
// follower. The two healthy nodes take over its partitions, and draining it works.
//
//tier:soak full
func TestNodeWithABadDiskLosesItsPartitionsToHealthyOnes(t *testing.T) {
	t.Parallel()
	for _, fault := range diskFaults {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			checkBadDisks(t, fault)
		})
	}
}

func BenchmarkBoundTakeoverFromABadDisk(b *testing.B) {
	for _, fault := range diskFaults {
		b.Run(fault, func(b *testing.B) {
			benchmarkDelay(b, 3*fleettest.TTL, func() time.Duration { return checkBadDisks(b, fault) })
		})
	}
}

var diskFaults = []string{"hang", "full"}

// checkBadDisks returns how long the slower takeover took.
func checkBadDisks(t testing.TB, fault string) time.Duration {
	const files = 6
	cluster := fleettest.New(t, fleettest.Hooks)
	faults := t.TempDir()
	for _, name := range []string{"n1", "n2", "n3"} {
		fleettest.Must(t, os.Mkdir(filepath.Join(faults, name), 0o755))
		fleettest.Must(t, cluster.Start(name, "MQB_FAULTS="+filepath.Join(faults, name)))
	}

	fleettest.Members(t, cluster, 3)
	in, out := growing.CSV(t, cluster.Dir, files, 100), filepath.Join(cluster.Dir, "out")
	fleettest.Apply(t, cluster, in.Parts("r", out, "batch_size: 50", "roll: {age: 500ms}"))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run, spread evenly", func(leases fleet.Leases) bool {
		return leases.Count("running", "n1") == 2 && leases.Count("running", "n2") == 2 && leases.Count("running", "n3") == 2
	}))

	first := coordinatorLeader(t, cluster, "n1")
	fromLeader := failDisk(t, cluster, filepath.Join(faults, first), first, fault, files)

	var follower string
	for _, name := range []string{"n1", "n2", "n3"} {
		if name != first && name != coordinatorLeader(t, cluster, name) {
			follower = name
		}
	}

	fromFollower := failDisk(t, cluster, filepath.Join(faults, follower), follower, fault, files)
	in.CheckParts(cluster, "r", out)

	return max(fromLeader, fromFollower)
}

// coordinatorLeader returns the leader of the embedded raft from a node's log.
func coordinatorLeader(t testing.TB, cluster *fleet.Fleet, node string) string {
	t.Helper()
	log := cluster.Log(node)
	at := strings.LastIndex(log, `msg="coordinator leader" leader=`)
	if at < 0 {
		t.Fatalf("%s knows no leader", node)
	}

	_, rest, _ := strings.Cut(log[at:], " leader=")
	leader, _, _ := strings.Cut(rest, " ")
	return leader
}

// failDisk makes the disk of a node fail until all partitions run elsewhere. Then it
// waits until the node has recovered, and returns how long the takeover took.
func failDisk(t testing.TB, cluster *fleet.Fleet, faults, node, fault string, partitions int) time.Duration {
	t.Helper()
	cluster.MarkFrozen(node) // so that mqbctl uses another node
	path := fleettest.Write(t, faults, "raft-disk", fault)
	began := time.Now()
	_, err := cluster.Ctl(t.Context(), "drain", node)
	fleettest.Must(t, err)
	fleettest.Must(t, cluster.MovedFrom(t.Context(), node, partitions))
	took := time.Since(began)

	fleettest.Must(t, os.Remove(path))
	_, err = cluster.Ctl(t.Context(), "undrain", node)
	fleettest.Must(t, err)

	// The node answers only once it has caught up, and the leader pauses up to 10 s between its attempts.
	cluster.Thaw(node)
	fleettest.Members(t, cluster, 3)

	return took
}
