//go:build servers

package storm

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// migrations take the strongest lock on each table, or wait for all snapshots. # is the number of the round.
var migrations = []string{
	"ALTER TABLE pgbench_accounts ADD extra_# int DEFAULT #",
	"CREATE INDEX CONCURRENTLY ON pgbench_tellers (bid)",
	"ALTER TABLE pgbench_history ADD extra_# text",
	"ALTER TABLE pgbench_accounts RENAME extra_# TO renamed_#",
	"ALTER TABLE pgbench_tellers ADD extra_# int; ALTER TABLE pgbench_branches ADD extra_# int",
}

// longestWaitSQL returns the age of the oldest statement that waits for mqb, in seconds.
const longestWaitSQL = `SELECT coalesce(max(extract(epoch FROM clock_timestamp() - query_start)), 0)::float8 FROM pg_stat_activity
	WHERE usename = 'app' AND wait_event_type = 'Lock' AND pg_blocking_pids(pid) && ARRAY(SELECT pid FROM pg_stat_activity WHERE usename = 'mqb')`

//tier:soak
func TestACopyNeverHoldsUpTheApplication(t *testing.T) {
	t.Parallel()
	copyBesideMigrations(t, time.Second)
}

func BenchmarkLongestWaitForACopy(b *testing.B) {
	for b.Loop() {
		longestWait := copyBesideMigrations(b, time.Minute)
		b.ReportMetric(longestWait.Seconds(), "s/wait")
		if longestWait > 2*time.Second {
			b.Errorf("the application has waited %v for mqb", longestWait)
		}
	}
}

// copyBesideMigrations keeps the target frozen until each kind of migration has passed, and at least for freeze.
func copyBesideMigrations(t testing.TB, freeze time.Duration) (longestWait time.Duration) {
	programs := fleettest.Build(t, "")
	bank := newPgbench(t, size{rate: 100, branches: readNumber(t, "MQB_COPY_BRANCHES", 2)}, true)
	harness.PostgresExec(t, bank.server.URL("bank"), "CREATE ROLE mqb LOGIN REPLICATION; GRANT app TO mqb; GRANT CREATE ON DATABASE bank TO mqb")
	target := newOwnedDatabase(t, harness.StartPostgres(t), "")
	drain := harness.Spec{Path: filepath.Join(programs, "mqbctl"), Args: []string{"sync", strings.Replace(bank.database, "//app@", "//mqb@", 1), target, "--drain"}}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	application, migrated := new(errgroup.Group), make(chan struct{}, 1)
	migrator, watcher := harness.PostgresConnect(t, bank.database), harness.PostgresConnect(t, bank.server.URL("bank"))
	var slowestMigration time.Duration
	application.Go(func() error { return watchWaits(ctx, watcher, &longestWait) })
	bank.startLoad()

	began, copying := time.Now(), harness.Start(t, drain)
	thaw := freezeDuringCopy(t, target)
	application.Go(func() error { return migrate(ctx, migrator, freeze/6, migrated, &slowestMigration) })
	for range 7 {
		select {
		case <-migrated:
		case <-time.After(patience):
			t.Fatal("a migration has failed, or waits for the frozen target")
		}
	}

	// So many migrations would outdate each copy of the history. TestPostgresCopyWithoutAKeyGivesUpItsSnapshotOnlyIfItMust pins which do.
	if thaw(); freeze < time.Minute {
		stop()
	}

	if err := copying.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, copying.Log())
	}

	stop()
	fleettest.Must(t, application.Wait())
	t.Logf("the copy took %v, the longest wait for mqb %v, the slowest migration %v\n%s", time.Since(began), longestWait, slowestMigration, copying.Log())
	if strings.Contains(bank.load.Log(), "error") || strings.Contains(bank.server.Process().Log(), "deadlock detected") {
		t.Errorf("the application has failed:\n%s", bank.load.Log())
	}

	bank.stopLoad()
	fleettest.Must(t, harness.Start(t, drain).Wait())
	for _, name := range []string{"pgbench_accounts", "pgbench_tellers", "pgbench_branches", "pgbench_history"} {
		sum := "SELECT count(*) || ' rows, sum ' || sum(hashtextextended(t::text, 0)) FROM " + name + " t"
		if got, want := harness.PostgresValue[string](t, target, sum), harness.PostgresValue[string](t, bank.database, sum); got != want {
			t.Errorf("%s has %s, want %s", name, got, want)
		}
	}

	return longestWait
}

// freezeDuringCopy stops the backends of a database once it gets rows. Each one has a process group of its own.
func freezeDuringCopy(t testing.TB, url string) (thaw func()) {
	conn := harness.PostgresConnect(t, url)
	var backends []int
	harness.Eventually(t, patience, func() error {
		return conn.QueryRow(t.Context(), `SELECT array_agg(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
			HAVING EXISTS (SELECT FROM pg_class WHERE relkind = 'r' AND relname ~ 'mqb_copy|pgbench' AND pg_relation_size(oid) > 1e6)`).Scan(&backends)
	})

	signalAll := func(signal syscall.Signal) {
		for _, pid := range backends {
			_ = syscall.Kill(pid, signal)
		}
	}

	signalAll(syscall.SIGSTOP)
	thaw = sync.OnceFunc(func() { signalAll(syscall.SIGCONT) })
	t.Cleanup(thaw)
	return thaw
}

func migrate(ctx context.Context, conn *pgx.Conn, pace time.Duration, migrated chan struct{}, slowest *time.Duration) error {
	n := 0
	for range wait.Poll(ctx, pace) {
		sql, began := strings.ReplaceAll(migrations[n%len(migrations)], "#", fmt.Sprint(n/len(migrations))), time.Now()
		if _, err := conn.Exec(context.WithoutCancel(ctx), sql); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}

		n, *slowest = n+1, max(*slowest, time.Since(began))
		wait.Wake(migrated)
	}

	return nil
}

func watchWaits(ctx context.Context, conn *pgx.Conn, longest *time.Duration) error {
	for range wait.Poll(ctx, 50*time.Millisecond) {
		var seconds float64
		if err := conn.QueryRow(context.WithoutCancel(ctx), longestWaitSQL).Scan(&seconds); err != nil {
			return err
		}

		*longest = max(*longest, time.Duration(seconds*float64(time.Second)))
	}

	return nil
}
