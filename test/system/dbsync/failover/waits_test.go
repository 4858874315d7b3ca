//go:build servers

package failover

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestStuckReadersDontDelayAShutdown(t *testing.T) {
	t.Parallel()
	s := newSite(t, 18)
	s.exec("ALTER TABLE t ALTER note SET STORAGE EXTERNAL")
	s.requireEqual()

	unread, err := s.openRoute(false)
	s.must(err)
	defer unread.Close()

	ended := make(chan error, 1)
	go func() { ended <- s.runSync(t.Context(), replica.Job{}) }()
	s.insert(1)
	s.await(s.target, "SELECT count(*) = 4 FROM t")

	lock := harness.PostgresConnect(t, s.target)
	_, err = lock.Exec(t.Context(), "BEGIN; LOCK t IN SHARE MODE")
	s.must(err)

	s.exec("INSERT INTO t SELECT i, repeat('x', 100000) FROM generate_series(100, 600) i")
	s.await(s.target, "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND relation = 't'::regclass)")
	s.await(s.primary.URL("postgres"), "SELECT count(*) = 2 FROM pg_stat_activity WHERE wait_event = 'WalSenderWriteData'")

	s.primary.Process().Signal(syscall.SIGINT)
	select {
	case <-s.primary.Process().Done():
	case <-time.After(patience):
		t.Error("the source is still running")
	}

	s.must(lock.Close(t.Context()))
	<-ended
}

//tier:soak
func TestAWildcardMakesNeitherASynchronousStandby(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	s.requireEqual()
	s.requireWarning("synchronous_standby_names", false)

	admin := s.primary.URL("postgres")
	s.exec("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (a, *)'", "ALTER ROLE postgres SET synchronous_commit = local")
	s.primary.Stop()
	s.primary.Restart(t)
	s.requireWarning("the * in synchronous_standby_names", true)

	waiting, ended := harness.PostgresConnect(t, admin), make(chan error, 1)
	go func() {
		_, err := waiting.Exec(t.Context(), "SET synchronous_commit = on; INSERT INTO other VALUES (1)")
		ended <- err
	}()

	const waiters = " FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
	s.await(admin, "SELECT count(*) = 1"+waiters)
	end := harness.PostgresValue[string](t, admin, "SELECT pg_current_wal_flush_lsn()::text")
	s.insert(1)
	s.requireEqual()
	if !harness.PostgresValue[bool](t, admin, "SELECT count(*) = 1"+waiters) {
		t.Fatal("a commit was confirmed without a standby")
	}

	s.exec("SELECT pg_cancel_backend(pid)" + waiters)
	s.must(<-ended)

	// The slots move, but the server counts only a standby that has a flush_lsn.
	defer s.follow()()
	s.insert(1)
	s.await(admin, fmt.Sprintf(`SELECT count(*) = 2 FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
		WHERE confirmed_flush_lsn > '%s' AND flush_lsn IS NULL`, end))
}
