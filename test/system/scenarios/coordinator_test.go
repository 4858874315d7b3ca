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

// spreadOut writes n CSV files with the given number of rows and consecutive ids, and returns their pattern.
func spreadOut(t *testing.T, dir string, size, rows int) string {
	t.Helper()
	for i := range size {
		fleettest.CSV(t, filepath.Join(dir, "in"), fmt.Sprintf("%02d.csv", i), 1+i*rows, rows)
	}

	return filepath.Join(dir, "in", "*.csv")
}

func leases(t *testing.T, cluster *fleet.Fleet) fleet.Leases {
	t.Helper()
	list, err := cluster.Leases(t.Context())
	fleettest.Must(t, err)
	return list
}

// The coordinator is unavailable for ten times the TTL. Runs continue until their gate
// closes, and write nothing after that. When the coordinator returns, new runs resume
// at the old positions. No record is lost or written twice.
func TestCoordinatorOutageOf30SecondsSuspendsAndLosesAndDoublesNothing(t *testing.T) {
	harness.LocalCases(t, "raft")
	t.Parallel()
	const files, rows = 6, 6000
	for _, kind := range []string{"etcd", "raft"} {
		harness.RunCase(t, kind, func(t *testing.T) {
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
			in, out := spreadOut(t, cluster.Dir, files, rows), filepath.Join(cluster.Dir, "out")
			fleettest.Apply(t, cluster, fleettest.Paced(fleettest.Parts("r", in, out, "batch_size: 50", "roll: {age: 500ms}"), 400))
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
			fleettest.AwaitLog(t, cluster, "n1", "gate closed", fleettest.TTL)
			// Writes in flight when the gate closed may still arrive.
			await(t, time.Second)
			stood := partsIn(t, out)
			await(t, time.Until(began.Add(outage)))
			if now := partsIn(t, out); now != stood {
				t.Errorf("%d parts were written after the gate had closed", now-stood)
			}

			thaw()
			fleettest.Done(t, cluster, files, 2*time.Minute)
			fleettest.CheckParts(t, out, files*rows)
			for i, lease := range leases(t, cluster) {
				if lease.Epoch <= before[i].Epoch {
					t.Errorf("%s ran with epoch %d before and after the outage", lease.Partition, lease.Epoch)
				}
			}
		})
	}
}

func partsIn(t *testing.T, dir string) int {
	t.Helper()
	parts, err := filepath.Glob(filepath.Join(dir, "part-*"))
	fleettest.Must(t, err)
	return len(parts)
}

// The coordinator is restored from an old backup: its epochs are lower than those in
// the records.
func TestCoordinatorRestoredFromAnOlderBackup(t *testing.T) {
	t.Parallel()
	const rows = 3000
	// begin runs a route and copies the coordinator's data. Then it runs the route with
	// further epochs, and restores the copy.
	begin := func(t *testing.T, more ...string) (cluster *fleet.Fleet, out string, epoch uint64) {
		cluster = fleettest.New(t, fleettest.Hooks)
		in := fleettest.CSV(t, cluster.Dir, "in.csv", 1, rows/3)
		out = filepath.Join(cluster.Dir, "out")
		fleettest.Start(t, cluster, "n1")
		spec := fleettest.Parts("r", in, out, append(more, "batch_size: 50", "roll: {age: 300ms}")...)
		fleettest.Apply(t, cluster, fleettest.Paced(spec, 300))
		fleettest.AwaitParts(t, out, 1)
		stop(t, cluster, "n1")
		data, backup := filepath.Join(cluster.Dir, "n1"), filepath.Join(cluster.Dir, "backup")
		fleettest.Must(t, os.CopyFS(backup, os.DirFS(data)))
		for round := range 2 { // each with an epoch that the copy does not know
			fleettest.GrowCSV(t, in, 1+(round+1)*rows/3, rows/3)
			parts := partsIn(t, out)
			fleettest.Start(t, cluster, "n1")
			fleettest.AwaitParts(t, out, parts+1)
			epoch = leases(t, cluster)[0].Epoch
			stop(t, cluster, "n1")
		}

		fleettest.Must(t, os.RemoveAll(data))
		fleettest.Must(t, os.CopyFS(data, os.DirFS(backup)))
		fleettest.Start(t, cluster, "n1")
		return cluster, out, epoch
	}
	t.Run("records in another store continue with higher epochs", func(t *testing.T) {
		t.Parallel()
		cluster, out, epoch := begin(t, fmt.Sprintf("checkpoint_store: %q", "file://"+filepath.Join(t.TempDir(), "records")))
		fleettest.Done(t, cluster, 1, time.Minute)
		if now := leases(t, cluster)[0].Epoch; now <= epoch {
			t.Errorf("it runs with epoch %d, and %d was used before", now, epoch)
		}

		fleettest.CheckParts(t, out, rows)
	})
	t.Run("records that went back with it stop the partition", func(t *testing.T) {
		t.Parallel()
		cluster, out, _ := begin(t)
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

		doubled(t, out, rows)
	})
}

// stop stops a node gracefully.
func stop(t *testing.T, cluster *fleet.Fleet, name string) {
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
