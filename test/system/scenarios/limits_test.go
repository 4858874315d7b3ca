//go:build servers

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// doubled checks that no id is in the parts twice. Some may be missing.
func doubled(t *testing.T, dir string, rows int) {
	t.Helper()
	report, err := checker.Parts(dir, int64(rows))
	fleettest.Must(t, err)
	if report.Doubled != 0 || report.Disorder != 0 || report.Records == 0 {
		t.Errorf("%s: %s", dir, report)
	}
}

// A store is replaced with an older copy while no node runs. The coordinator's mark
// shows this, so the partition stops instead of writing records twice.
func TestStoreThatFellBackToAnOlderCopyStopsThePartition(t *testing.T) {
	t.Parallel()
	cluster := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, cluster, "n1")
	in, out := growing.CSV(t, cluster.Dir, 1, 300), filepath.Join(cluster.Dir, "out")
	records := filepath.Join(cluster.Dir, "records")
	spec := in.Parts("r", out, fmt.Sprintf("checkpoint_store: %q", "file://"+records), "batch_size: 50", "roll: {age: 300ms}")
	fleettest.Apply(t, cluster, spec)
	fleettest.AwaitParts(t, out, 1)
	stop(t, cluster, "n1")
	older := filepath.Join(cluster.Dir, "older")
	fleettest.Must(t, os.CopyFS(older, os.DirFS(records)))
	fleettest.Start(t, cluster, "n1")
	fleettest.AwaitParts(t, out, partsIn(t, out)+1)
	stop(t, cluster, "n1")
	fleettest.Must(t, os.RemoveAll(records))
	fleettest.Must(t, os.CopyFS(records, os.DirFS(older)))
	fleettest.Start(t, cluster, "n1")
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "the partition stops", func(leases fleet.Leases) bool {
		return len(leases) == 1 && leases[0].State == "quarantined" && strings.Contains(leases[0].Reason, "was claimed")
	}))
	doubled(t, out, in.Stop())
}
