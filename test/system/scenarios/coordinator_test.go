//go:build servers

package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// outage is how long the coordinator is unavailable.
const outage = 30 * time.Second

// await waits for a fixed time, for conditions without an event.
func await(t *testing.T, duration time.Duration) {
	t.Helper()
	select {
	case <-time.After(duration):
	case <-t.Context().Done():
		t.Fatal(t.Context().Err())
	}
}

func leases(t *testing.T, cluster *fleet.Fleet) fleet.Leases {
	t.Helper()
	list, err := cluster.Leases(t.Context())
	if err != nil || len(list) == 0 {
		t.Fatalf("no leases: %v", err)
	}

	return list
}

// The coordinator is unavailable for ten times the TTL. Runs continue until their gate
// closes, and write nothing after that. When the coordinator returns, new runs resume
// at the old positions. No record is lost or written twice.
//
//tier:soak etcd
func TestCoordinatorOutageOf30SecondsSuspendsAndLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	const files = 6
	for _, kind := range []string{"etcd", "raft"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			cluster := fleettest.New(t, fleettest.Hooks)
			freeze, thaw := func() { cluster.Freeze("n2"); cluster.Freeze("n3") }, func() { cluster.Thaw("n2"); cluster.Thaw("n3") }
			nodes := []string{"n1", "n2", "n3"}
			if kind == "etcd" {
				etcd := harness.Etcd(t, 1)
				cluster.Coordinator = etcd.URL()
				freeze, thaw = etcd.Members[0].Process().Freeze, etcd.Members[0].Process().Thaw
				nodes = nodes[:2]
			}

			fleettest.Start(t, cluster, nodes...)
			in, out := growing.CSV(t, cluster.Dir, files, 100), filepath.Join(cluster.Dir, "out")
			fleettest.Apply(t, cluster, in.Parts("r", out, "batch_size: 50", "roll: {age: 500ms}"))
			fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "all run on all nodes", func(leases fleet.Leases) bool {
				for _, name := range nodes {
					if leases.Count("running", name) != files/len(nodes) {
						return false
					}
				}

				return true
			}))
			before := leases(t, cluster)

			began := time.Now()
			freeze()
			fleettest.AwaitLog(t, cluster, "n1", "gate closed", time.Minute)
			in.Stop()

			// Writes in flight when the gate closed may still arrive.
			await(t, outage/6)
			stood := partsIn(t, out)
			await(t, time.Until(began.Add(outage)))
			if now := partsIn(t, out); now != stood {
				t.Errorf("%d parts were written after the gate had closed", now-stood)
			}

			thaw()
			in.CheckParts(cluster, "r", out)
			for i, lease := range leases(t, cluster) {
				// A node that was frozen begins to wait when it wakes, so its runs may survive.
				if before[i].Owner == "n1" && lease.Epoch <= before[i].Epoch {
					t.Errorf("%s ran with epoch %d before and after the outage", lease.Partition, lease.Epoch)
				}
			}
		})
	}
}

func partsIn(t testing.TB, dir string) int {
	t.Helper()
	parts, err := filepath.Glob(filepath.Join(dir, "part-*"))
	fleettest.Must(t, err)
	return len(parts)
}

// The coordinator is restored from an old backup: its epochs are lower than those in
// the records.
func TestCoordinatorRestoredFromAnOlderBackup(t *testing.T) {
	t.Parallel()
	// begin runs a route and copies the coordinator's data. Then it runs the route with
	// further epochs, and restores the copy.
	begin := func(t *testing.T, more ...string) (cluster *fleet.Fleet, in *growing.Files, out string, epoch uint64) {
		cluster = fleettest.New(t, fleettest.Hooks)
		fleettest.Start(t, cluster, "n1")
		in, out = growing.CSV(t, cluster.Dir, 1, 300), filepath.Join(cluster.Dir, "out")
		fleettest.Apply(t, cluster, in.Parts("r", out, append(more, "batch_size: 50", "roll: {age: 300ms}")...))
		fleettest.AwaitParts(t, out, 1)
		stop(t, cluster, "n1")
		data, backup := filepath.Join(cluster.Dir, "n1"), filepath.Join(cluster.Dir, "backup")
		fleettest.Must(t, os.CopyFS(backup, os.DirFS(data)))
		for range 2 { // each with an epoch that the copy does not know
			parts := partsIn(t, out)
			fleettest.Start(t, cluster, "n1")
			fleettest.AwaitParts(t, out, parts+1)
			epoch = leases(t, cluster)[0].Epoch
			stop(t, cluster, "n1")
		}

		fleettest.Must(t, os.RemoveAll(data))
		fleettest.Must(t, os.CopyFS(data, os.DirFS(backup)))
		fleettest.Start(t, cluster, "n1")
		return cluster, in, out, epoch
	}
	t.Run("records in another store continue with higher epochs", func(t *testing.T) {
		t.Parallel()
		cluster, in, out, epoch := begin(t, fmt.Sprintf("checkpoint_store: %q", "file://"+filepath.Join(t.TempDir(), "records")))
		in.CheckParts(cluster, "r", out)
		if now := leases(t, cluster)[0].Epoch; now <= epoch {
			t.Errorf("it runs with epoch %d, and %d was used before", now, epoch)
		}
	})
	t.Run("records that went back with it stop the partition", func(t *testing.T) {
		t.Parallel()
		cluster, in, out, _ := begin(t)
		var reason string
		fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "the partition stops", func(leases fleet.Leases) bool {
			if len(leases) == 1 && leases[0].State == "quarantined" {
				reason = leases[0].Reason
			}

			return reason != ""
		}))
		if !strings.Contains(reason, "part-") {
			t.Errorf("the reason names no part: %s", reason)
		}

		doubled(t, out, in.Stop())
	})
}

// stop stops a node gracefully.
func stop(t testing.TB, cluster *fleet.Fleet, name string) {
	t.Helper()
	cluster.Terminate(name)
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	select {
	case <-cluster.Exited(name):
	case <-ctx.Done():
		t.Fatalf("%s does not stop", name)
	}
}
