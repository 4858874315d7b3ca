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
	"github.com/mqbridge/mqb/test/internal/growing"
)

// A process without free file descriptors logs this and waits. It does not retry in a
// busy loop, and resumes by itself when descriptors are free again.
func TestOutOfFileDescriptorsLosesNothing(t *testing.T) {
	t.Parallel()
	const files, rows = 12, 500
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	fleettest.Start(t, cluster, "n1")
	in, out := filepath.Join(cluster.Dir, "in", "*.csv"), filepath.Join(cluster.Dir, "out")
	for i := range files {
		fleettest.CSV(t, cluster.Dir, fmt.Sprintf("in/%02d.csv", i), 1+i*rows, rows)
	}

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
// without committing unwritten rows. After a restart, each row is written once.
func TestSIGTERMWithFullBuffersAndADeadlineThatIsTooShort(t *testing.T) {
	t.Parallel()
	checkStopWithFullBuffers(t)
}

func BenchmarkBoundStopWithFullBuffers(b *testing.B) {
	benchmarkDelay(b, 8*time.Second, func() time.Duration { return checkStopWithFullBuffers(b) })
}

// checkStopWithFullBuffers returns how long the node took to stop.
func checkStopWithFullBuffers(t testing.TB) time.Duration {
	db := table(t)
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	cluster.Args = []string{"--drain-timeout", "2s"}
	fleettest.Start(t, cluster, "n1")
	in := growing.CSV(t, cluster.Dir, 1, 1000)
	fleettest.Apply(t, cluster, intoPostgres(in, db))
	fleettest.Must(t, cluster.Until(t.Context(), time.Minute, "rows are written", func(fleet.Leases) bool { return rowsIn(t, db) > 0 }))
	// This lock blocks all writers, but no readers.
	conn := harness.PostgresConnect(t, db)
	_, err := conn.Exec(t.Context(), `BEGIN; LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE`)
	fleettest.Must(t, err)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		var waiting int
		err := conn.QueryRow(t.Context(), `SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 't'::regclass`).Scan(&waiting)
		if err == nil && waiting == 0 {
			err = fmt.Errorf("no writer waits")
		}

		return err
	}))
	began := time.Now()
	stop(t, cluster, "n1")
	took := time.Since(began)

	stood := rowsIn(t, db)
	_, err = conn.Exec(t.Context(), `ROLLBACK`)
	fleettest.Must(t, err)
	fleettest.Start(t, cluster, "n1")
	rows := in.Finish(cluster, "r")
	if size := rowsIn(t, db); size != rows || stood == rows {
		t.Errorf("%d rows (%d when it stopped), want %d", size, stood, rows)
	}

	return took
}
