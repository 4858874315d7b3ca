package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// The coordinator's disk on one node hangs or is full, first on the leader, then on a
// follower. The two healthy nodes take over its partitions, and draining it works.
func TestNodeWithABadDiskLosesItsPartitionsToHealthyOnes(t *testing.T) {
	t.Parallel()
	const files, rows = 6, 2000
	for _, fault := range []string{"hang", "full"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			cluster := fleettest.New(t, fleettest.Hooks)
			faults := t.TempDir()
			for _, name := range []string{"n1", "n2", "n3"} {
				fleettest.Must(t, os.Mkdir(filepath.Join(faults, name), 0o755))
				fleettest.Must(t, cluster.Start(name, "MQB_FAULTS="+filepath.Join(faults, name)))
			}

			fleettest.Members(t, cluster, 3)
			in, out := spreadOut(t, cluster.Dir, files, rows), filepath.Join(cluster.Dir, "out")
			fleettest.Apply(t, cluster, fleettest.Paced(fleettest.Parts("r", in, out, "batch_size: 50", "roll: {age: 500ms}"), 100))
			fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run, spread evenly", func(leases fleet.Leases) bool {
				return leases.Count("running", "n1") == 2 && leases.Count("running", "n2") == 2 && leases.Count("running", "n3") == 2
			}))

			first := coordinatorLeader(t, cluster, "n1")
			failDisk(t, cluster, filepath.Join(faults, first), first, fault, files)

			var follower string
			for _, name := range []string{"n1", "n2", "n3"} {
				if name != first && name != coordinatorLeader(t, cluster, name) {
					follower = name
				}
			}

			failDisk(t, cluster, filepath.Join(faults, follower), follower, fault, files)
			fleettest.Done(t, cluster, files, 2*time.Minute)
			fleettest.CheckParts(t, out, files*rows)
		})
	}
}

// coordinatorLeader returns the leader of the embedded raft from a node's log.
func coordinatorLeader(t *testing.T, cluster *fleet.Fleet, node string) string {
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
// waits until the node has recovered.
func failDisk(t *testing.T, cluster *fleet.Fleet, faults, node, fault string, partitions int) {
	t.Helper()
	cluster.MarkFrozen(node) // so that mqbctl uses another node
	path := fleettest.Write(t, faults, "raft-disk", fault)
	began := time.Now()
	_, err := cluster.Ctl(t.Context(), "drain", node)
	fleettest.Must(t, err)
	fleettest.Must(t, cluster.MovedFrom(t.Context(), node, partitions))
	took := time.Since(began)
	t.Logf("all partitions of %s run elsewhere %v after its disk failed (%s)", node, took.Round(10*time.Millisecond), fault)
	if took > 3*fleettest.TTL {
		t.Errorf("the partitions of %s ran elsewhere after %v, want at most %v", node, took, 3*fleettest.TTL)
	}

	fleettest.Must(t, os.Remove(path))
	_, err = cluster.Ctl(t.Context(), "undrain", node)
	fleettest.Must(t, err)

	// The node answers only once it has caught up, and the leader pauses up to 10 s between its attempts.
	cluster.Thaw(node)
	fleettest.Members(t, cluster, 3)
}
