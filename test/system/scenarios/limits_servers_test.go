//go:build servers

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// A process without free file descriptors logs this and waits. It does not retry in a
// busy loop, and resumes by itself when descriptors are free again.
func TestOutOfFileDescriptorsLosesNothing(t *testing.T) {
	t.Parallel()
	const files, rows = 12, 500
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	fleettest.Start(t, cluster, "n1")
	in, out := spreadOut(t, cluster.Dir, files, rows), filepath.Join(cluster.Dir, "out")

	pid := cluster.Pid("n1")
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	fleettest.Must(t, err)
	var room unix.Rlimit
	fleettest.Must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &room))
	// A few for the requests of mqbctl; not enough for twelve readers and spools.
	few := unix.Rlimit{Cur: uint64(len(open) + 8), Max: room.Max}
	fleettest.Must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &few, nil))
	fleettest.Apply(t, cluster, fleettest.Parts("r", in, out, "roll: {records: 100}"))
	fleettest.AwaitLog(t, cluster, "n1", "too many open files", time.Minute)
	tries := strings.Count(cluster.Log("n1"), "too many open files")
	await(t, 2*time.Second)
	if more := strings.Count(cluster.Log("n1"), "too many open files") - tries; more > 30*files {
		t.Errorf("%d failures in two seconds: it spins", more)
	}

	fleettest.Must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &room, nil))
	fleettest.Done(t, cluster, files, time.Minute)
	fleettest.CheckParts(t, out, files*rows)
}

// A node gets SIGTERM with full buffers, a blocked sink and a short deadline. It stops
// in time without committing unwritten rows. After a restart, each row is written once.
func TestSIGTERMWithFullBuffersAndADeadlineThatIsTooShort(t *testing.T) {
	t.Parallel()
	const rows = 60_000
	db := table(t)
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	cluster.Args = []string{"--drain-timeout", "2s"}
	fleettest.Start(t, cluster, "n1")
	in := fleettest.CSV(t, cluster.Dir, "in.csv", 1, rows)
	fleettest.Apply(t, cluster, fleettest.Paced(intoPostgres("r", in, db), 4000))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "rows are written", func(fleet.Leases) bool { return rowsIn(t, db) > 0 }))
	// This lock blocks all writers, but no readers.
	conn := harness.PostgresConnect(t, db)
	_, err := conn.Exec(t.Context(), `BEGIN; LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE`)
	fleettest.Must(t, err)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		var waiting int
		err := conn.QueryRow(t.Context(), `SELECT count(*) FROM pg_locks WHERE NOT granted`).Scan(&waiting)
		if err == nil && waiting == 0 {
			err = fmt.Errorf("no writer waits")
		}

		return err
	}))
	began := time.Now()
	stop(t, cluster, "n1")
	if elapsed := time.Since(began); elapsed > 8*time.Second {
		t.Errorf("it took %v to stop, with a deadline of 2 s", elapsed)
	}

	stood := rowsIn(t, db)
	_, err = conn.Exec(t.Context(), `ROLLBACK`)
	fleettest.Must(t, err)
	fleettest.Start(t, cluster, "n1")
	fleettest.Done(t, cluster, 1, time.Minute)
	if size := rowsIn(t, db); size != rows || stood == rows {
		t.Errorf("%d rows (%d when it stopped), want %d", size, stood, rows)
	}
}
