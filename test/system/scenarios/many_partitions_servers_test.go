//go:build servers

package scenarios

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestOperatorsWorkWithFiveThousandPartitionsOnADefaultEtcd(t *testing.T) {
	const partitions = 5000
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	cluster.TTL = time.Minute // a busy machine must not end the lease, since records would be repeated
	fleettest.Start(t, cluster, "n1")
	for i := range partitions {
		fleettest.Write(t, cluster.Dir, fmt.Sprintf("in/%04d.csv", i), fmt.Sprintf("id,name\n%d,one,too many\n%[1]d,good\n", i))
	}

	// Unlike Fleet.Ctl, this has no time limit.
	server := "n1"
	ctl := func(args ...string) string {
		t.Helper()
		out, err := fleet.Run(t.Context(), filepath.Join(cluster.Bin, "mqbctl"), append([]string{"--server", cluster.Addr(server)}, args...)...)
		fleettest.Must(t, err)
		return string(out)
	}
	awaitAll := func(state lease.State, position string) {
		t.Helper()
		harness.Eventually(t, 10*time.Minute, func() error {
			var answer api.Leases
			fleettest.Must(t, json.Unmarshal([]byte(ctl("leases", "-o", "json")), &answer))
			count := 0
			for _, partition := range answer.Leases {
				if partition.State == state && partition.Position == position && partition.Lag >= 0 {
					count++
				}
			}

			if count != partitions {
				return fmt.Errorf("%d partitions are %s at %q with a known lag", count, state, position)
			}

			return nil
		})
	}

	route := fmt.Sprintf(`routes:
  r:
    input: {file: {path: %q, format: csv, csv: {on_mismatch: fail}}}
    output: {"null": {}, middlewares: [{dlq: {endpoint: {file: {path: %q}}}}]}
    shared_storage: true
`, filepath.Join(cluster.Dir, "in", "*.csv"), filepath.Join(cluster.Dir, "letters.jsonl"))
	fleettest.Apply(t, cluster, route)
	awaitAll(lease.StateDone, "2")
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "the surplus sleeps", func(leases fleet.Leases) bool { return leases.Count("done", "n1") == 128 }))

	for command, want := range map[string]string{
		"routes":             "128/5000",
		"nodes":              "128",
		"top --once":         ".csv",
		"leases r --history": "4999.csv",
		"checkpoint show r":  "4999.csv",
		"doctor":             "5000 done",
		"dlq list r":         "5000",
		"dlq show r":         "one,too many",
		"events":             ".csv",
	} {
		if out := ctl(strings.Fields(command)...); !strings.Contains(out, want) {
			t.Errorf("mqbctl %s lacks %q: %.1000s", command, want, out)
		}
	}

	// The buttons of the console send the same requests as the commands.
	for path, want := range map[string]string{"/": "5,000", "/routes/r": "5,000 partitions", "/leases": "0000.csv", "/cluster": "128", "/dead-letters?route=r": "5,000"} {
		if page, err := cluster.Get(t.Context(), path); err != nil || !strings.Contains(string(page), want) {
			t.Errorf("the page %s lacks %q: %v\n%.9000s", path, want, err, page)
		}
	}

	if out := ctl("dlq", "purge", "r", "--yes"); !strings.Contains(out, "5000") {
		t.Errorf("mqbctl dlq purge: %s", out)
	}

	fleettest.Apply(t, cluster, route+"    batch_size: 10\n")
	ctl("rollback", "r")
	awaitAll(lease.StateDone, "2")

	fleettest.Must(t, cluster.Start("n2"))
	fleettest.Must(t, cluster.Active(t.Context(), 2))
	ctl("drain", "n1", "--timeout", "10m")
	ctl("undrain", "n1")
	cluster.Terminate("n2")
	<-cluster.Exited("n2")
	awaitAll(lease.StateDone, "2")

	ctl("checkpoint", "reset", "r", "--yes")
	awaitAll(lease.StateDone, "2")

	ctl("pause", "r", "--timeout", "10m")
	awaitAll(lease.StatePaused, "2")
	ctl("checkpoint", "adopt", "r", "--store", "file://"+filepath.Join(cluster.Dir, "positions"), "--yes")
	ctl("resume", "r")
	awaitAll(lease.StateDone, "2")

	if out := ctl("delete", "r", "--purge"); !strings.Contains(out, "r: deleted") {
		t.Errorf("mqbctl delete --purge: %s", out)
	}

	// Now the files are on the disk of a node that is then lost.
	fleettest.Apply(t, cluster, strings.Replace(route, "shared_storage: true", "shared_storage: false", 1))
	awaitAll(lease.StateDone, "2")
	cluster.Terminate("n1")
	<-cluster.Exited("n1")
	fleettest.Must(t, os.RemoveAll(filepath.Join(cluster.Dir, "in")))

	server = "n2"
	fleettest.Must(t, cluster.Start(server))
	fleettest.Must(t, cluster.Active(t.Context(), 1))
	ctl("nodes", "remove", "n1", "--yes")
	if out := ctl("leases"); strings.Contains(out, ".csv") {
		t.Errorf("partitions of the removed node are left: %.1000s", out)
	}
}
