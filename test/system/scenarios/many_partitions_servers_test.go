//go:build servers

package scenarios

import (
	"encoding/json"
	"fmt"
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
		fleettest.CSV(t, cluster.Dir, fmt.Sprintf("in/%04d.csv", i), 1+i, 1)
	}

	// Unlike Fleet.Ctl, this has no time limit.
	ctl := func(args ...string) string {
		t.Helper()
		out, err := fleet.Run(t.Context(), filepath.Join(cluster.Bin, "mqbctl"), append([]string{"--server", cluster.Addr("n1")}, args...)...)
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

	fleettest.Apply(t, cluster, fmt.Sprintf("routes:\n  r:\n    input: {file: {path: %q, format: csv}}\n    output: {\"null\": {}}\n    shared_storage: true\n",
		filepath.Join(cluster.Dir, "in", "*.csv")))
	awaitAll(lease.StateDone, "1")

	for command, want := range map[string]string{
		"routes":             "5000/5000",
		"nodes":              "5000",
		"top --once":         "4999.csv",
		"leases r --history": "4999.csv",
		"checkpoint show r":  "4999.csv",
		"doctor":             "5000 done",
	} {
		if out := ctl(strings.Fields(command)...); !strings.Contains(out, want) {
			t.Errorf("mqbctl %s lacks %q: %.1000s", command, want, out)
		}
	}

	ctl("checkpoint", "reset", "r", "--yes")
	awaitAll(lease.StateDone, "1")

	ctl("pause", "r", "--timeout", "10m")
	awaitAll(lease.StatePaused, "1")
	ctl("checkpoint", "adopt", "r", "--store", "file://"+filepath.Join(cluster.Dir, "positions"), "--yes")
	ctl("resume", "r")
	awaitAll(lease.StateDone, "1")

	if out := ctl("delete", "r", "--purge"); !strings.Contains(out, "r: deleted") {
		t.Errorf("mqbctl delete --purge: %s", out)
	}
}
