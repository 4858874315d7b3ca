//go:build servers

package scenarios

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// zombieStores are the checkpoint stores for routes that write parts, with the URL of a
// new store.
var zombieStores = []struct {
	name string
	url  func(t *testing.T, dir string) string
}{
	{"etcd", func(*testing.T, string) string { return "" }},
	{"raft", func(*testing.T, string) string { return "" }},
	{"file", func(_ *testing.T, dir string) string { return "file://" + filepath.Join(dir, "records") }},
	{"sqlite", func(_ *testing.T, dir string) string { return "sqlite://" + filepath.Join(dir, "records.db") }},
	{"postgres", func(t *testing.T, _ string) string { return harness.Postgres(t).NewDatabase(t) }},
	{"mysql", func(t *testing.T, _ string) string { return harness.MariaDB(t).URL(harness.MariaDB(t).NewDatabase(t)) }},
	{"mongodb", func(t *testing.T, _ string) string {
		return harness.Mongo(t).URL(harness.Mongo(t).NewDatabase(t).Name())
	}},
	{"s3", func(t *testing.T, _ string) string { return harness.S3(t).URL(harness.S3(t).NewBucket(t)) }},
}

const zombieRate = 300

// The owner freezes between the check of its gate and its write. The gate is disabled,
// so only the comparison in the store can stop the write. The successor claims and
// writes. When the owner wakes, the store refuses its write.
//
//tier:soak raft|file|sqlite|mysql|mongodb|s3
func TestZombieIsRefusedByEveryStore(t *testing.T) {
	t.Parallel()
	etcd := harness.Etcd(t, 1)
	for _, store := range zombieStores {
		t.Run(store.name, func(t *testing.T) {
			t.Parallel()
			cluster := fleettest.New(t, fleettest.Hooks)
			if store.name != "raft" {
				cluster.Coordinator = etcd.URL() + "/" + store.name
			}

			more := []string{"batch_size: 30", "roll: {age: 250ms}"}
			if url := store.url(t, cluster.Dir); url != "" {
				more = append(more, fmt.Sprintf("checkpoint_store: %q", url))
			}

			in, out := growing.CSV(t, cluster.Dir, 1, zombieRate), filepath.Join(cluster.Dir, "out")
			zombie := frozenOwner(t, cluster, "commit.before-write@4", in.Parts("r", out, more...))
			before := fleettest.RecordOf(t, cluster, "r")
			cluster.Thaw(zombie)
			fleettest.AwaitLog(t, cluster, zombie, "by=fence", time.Minute)
			after := fleettest.RecordOf(t, cluster, "r")
			if after.Epoch != before.Epoch || after.Version < before.Version {
				t.Errorf("the record went from %+v to %+v: the zombie's write landed", before, after)
			}

			in.CheckParts(cluster, "r", out)
			fleettest.NoNoise(t, cluster, zombie)
		})
	}
}

// frozenOwner starts a fleet with one partition, whose first owner freezes at a hook
// with a disabled gate. It returns that node's name after another node has taken over.
func frozenOwner(t *testing.T, cluster *fleet.Fleet, hook, spec string) (zombie string) {
	t.Helper()
	zombie = "zombie"
	env, fired := fleettest.Hooked(t, hook+"=stop")
	env = append(env, "MQB_HOOK_OFF=gate")
	if cluster.Coordinator == "" {
		// Raft needs a majority without the zombie, and the other nodes must not take
		// the partition first.
		fleettest.Must(t, cluster.Start("n1"))
		fleettest.Must(t, cluster.Start("n2"))
		fleettest.Must(t, cluster.Start(zombie, env...))
		fleettest.Members(t, cluster, 3)
		for _, name := range []string{"n1", "n2"} {
			_, err := cluster.Ctl(t.Context(), "drain", name)
			fleettest.Must(t, err)
		}

		fleettest.Apply(t, cluster, spec)
		fleettest.AwaitFile(t, fired, time.Minute)
		cluster.MarkFrozen(zombie)
		for _, name := range []string{"n1", "n2"} {
			_, err := cluster.Ctl(t.Context(), "undrain", name)
			fleettest.Must(t, err)
		}
	} else {
		fleettest.Must(t, cluster.Start(zombie, env...))
		fleettest.Apply(t, cluster, spec)
		fleettest.AwaitFile(t, fired, time.Minute)
		cluster.MarkFrozen(zombie)
		fleettest.Must(t, cluster.Start("successor"))
	}

	fleettest.Must(t, cluster.MovedFrom(t.Context(), zombie, 1))
	return zombie
}

// intoPostgres returns the exactly-once route r from growing files to a table with a key.
func intoPostgres(in *growing.Files, db string) string {
	return in.Paced(fmt.Sprintf(`routes:
  r:
    input:
      file: {path: "%s", format: csv}
    output:
      sqlx:
        url: "%s"
        insert_query: "INSERT INTO t (id, note) VALUES (${payload:id}, ${payload:note})"
        bulk_copy: true
    shared_storage: true
    batch_size: 30
`, in.Pattern, db))
}

func table(t testing.TB) (db string) {
	t.Helper()
	db = harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE t (id bigint PRIMARY KEY, note text NOT NULL)`)
	return db
}

func rowsIn(t testing.TB, db string) int {
	t.Helper()
	return harness.PostgresValue[int](t, db, `SELECT count(*) FROM t`)
}

// The same with a sink that stores the record in its own transaction. The owner freezes
// after it has written rows and before the fence, so it holds their locks. The
// successor must write the same keys: it ends the zombie's session and writes.
//
//tier:soak tx.rows-sent
func TestZombieThatHoldsTheSinksLocksIsRefusedAndDelaysNobody(t *testing.T) {
	t.Parallel()
	for _, hook := range hooksWithLocks {
		t.Run(hook, func(t *testing.T) {
			t.Parallel()
			checkZombieWithLocks(t, hook)
		})
	}
}

func BenchmarkBoundTakeoverFromAZombieWithLocks(b *testing.B) {
	for _, hook := range hooksWithLocks {
		b.Run(hook, func(b *testing.B) {
			benchmarkDelay(b, 2*fleettest.TTL, func() time.Duration { return checkZombieWithLocks(b, hook) })
		})
	}
}

var hooksWithLocks = []string{"tx.rows-sent", "tx.before-fence"}

// checkZombieWithLocks returns the time from the freeze to the successor's first write.
func checkZombieWithLocks(t testing.TB, hook string) time.Duration {
	db := table(t)
	cluster := fleettest.New(t, fleettest.Hooks)
	cluster.Coordinator = harness.Etcd(t, 1).URL()
	env, fired := fleettest.Hooked(t, hook+"@10=stop")
	fleettest.Must(t, cluster.Start("zombie", append(env, "MQB_HOOK_OFF=gate")...))
	fleettest.Must(t, cluster.Start("successor"))
	fleettest.Members(t, cluster, 2)
	_, err := cluster.Ctl(t.Context(), "drain", "successor")
	fleettest.Must(t, err)

	in := growing.CSV(t, cluster.Dir, 1, zombieRate)
	fleettest.Apply(t, cluster, intoPostgres(in, db))
	fleettest.AwaitFile(t, fired, time.Minute)
	frozen := time.Now()
	cluster.MarkFrozen("zombie")
	_, err = cluster.Ctl(t.Context(), "undrain", "successor")
	fleettest.Must(t, err)
	at := rowsIn(t, db)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		if rowsIn(t, db) == at {
			return fmt.Errorf("%d rows as when the zombie froze", at)
		}

		return nil
	}))
	took := time.Since(frozen)

	before := fleettest.RecordOf(t, cluster, "r")
	cluster.Thaw("zombie")
	fleettest.AwaitLog(t, cluster, "zombie", "lost ownership", time.Minute)
	if after := fleettest.RecordOf(t, cluster, "r"); after.Epoch != before.Epoch || after.Version < before.Version {
		t.Errorf("the record went from %+v to %+v: the zombie's write landed", before, after)
	}

	rows := in.Finish(cluster, "r")
	if size := rowsIn(t, db); size != rows {
		t.Errorf("%d rows, want %d", size, rows)
	}

	if log := cluster.Log("zombie"); !strings.Contains(log, "by=fence") && !strings.Contains(log, "by=sink") {
		t.Error("neither the fence nor the sink stopped the zombie")
	}

	fleettest.NoNoise(t, cluster, "zombie")

	return took
}
