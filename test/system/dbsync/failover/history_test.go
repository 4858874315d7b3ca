//go:build servers

package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// newSiteWithStandby follows the recipe of the manual.
func newSiteWithStandby(t *testing.T) *site {
	s := newSite(t, 18)
	s.exec("CREATE ROLE replicator LOGIN REPLICATION")
	s.standby = s.primary.StartStandby(t)
	s.url = fmt.Sprintf("postgres://mqb@127.0.0.1:%d,127.0.0.1:%d/postgres?target_session_attrs=read-write", s.primary.Port, s.standby.Port)
	s.runPrinted(s.primary, recipePage, "On the primary")
	s.runPrinted(s.standby, recipePage, "On the standby")

	ready := s.printed(recipePage, "The slots that are ready on the standby")
	s.await(s.standby.URL("postgres"), "SELECT count(*) = 2 FROM ("+ready+") ready", func() {
		s.exec("SELECT pg_log_standby_snapshot()")
		s.insert(1)
		s.requireEqual()
		harness.PostgresExec(t, s.standby.URL("postgres"), "SELECT pg_reload_conf()") // wakes the worker that copies slots
	})
	return s
}

func (s *site) promote() {
	s.primary = s.standby
	s.runPrinted(s.primary, recipePage, "To promote the standby")
}

func TestBothContinueOnTheStandbyOfTheRecipe(t *testing.T) {
	t.Parallel()
	s := newSiteWithStandby(t)
	s.requireWarning("synchronized_standby_slots", false)
	s.insert(20)
	s.requireEqual()

	s.primary.Kill()
	s.promote()
	s.insert(200)
	s.requireEqual()
	s.insert(1)
	s.requireEqual()
}

func TestALaggingStandbyIsAGap(t *testing.T) {
	t.Parallel()
	s := newSiteWithStandby(t)
	s.exec("ALTER SYSTEM RESET synchronized_standby_slots", "SELECT pg_reload_conf()")
	s.standby.Stop()
	s.insert(20)
	s.requireEqual()
	s.requireWarning("synchronized_standby_slots", true)

	s.primary.Kill()
	s.standby.Restart(t)
	s.promote()
	s.insert(200)
	s.requireGap("doesn't have timeline 1")
}

//tier:soak
func TestALostPartOfTheLogWithoutChanges(t *testing.T) {
	t.Parallel()
	s := newSite(t, 18)
	s.requireEqual()
	s.insert(1)
	s.requireEqual()
	restore := s.primary.CopyDisk(t)
	s.moveIdly()

	// Only a new timeline says where the histories part.
	restore()
	s.insert(1)
	s.growLog(20_000)
	s.requireGap("an unread transaction")

	restore()
	s.primary.Stop()
	s.primary.RestartAsStandby(t)
	s.exec("SELECT pg_promote()")
	for range 2 {
		s.insert(5)
		s.requireEqual()
	}
}

func TestARestoredDiskIsAGapUntilANewCopy(t *testing.T) {
	t.Parallel()
	s := newSite(t, 18)
	s.requireEqual()
	restore := s.primary.CopyDisk(t)
	s.growLog(2000)
	s.insert(20)
	s.requireEqual()

	restore()
	s.requireGap("log ends at")
	s.growLog(20_000)
	s.insert(20)
	s.requireGap("lacks transaction")

	s.startOver()
	s.requireEqual()
}

func TestPositionsOfEarlierReleasesLearnTheirHistory(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	s.requireEqual()
	restore := s.primary.CopyDisk(t)
	s.insert(20)
	s.requireEqual()

	s.position.Token = regexp.MustCompile(`,"timeline":.*`).ReplaceAll(s.position.Token, []byte("}"))
	s.must(s.withSync(func(opened *replica.Sync) error {
		session, err := opened.Target.Connect(t.Context(), 0)
		s.must(err)
		defer session.Close()

		_, items, err := session.State(t.Context(), "head")
		s.must(err)

		head := regexp.MustCompile(`,"evidence":".*}}"`).ReplaceAll(items["head"], nil)
		return session.Commit(t.Context(), db.Update{Items: map[string][]byte{"head": head, "witness": nil}})
	}))
	s.moveIdly()

	s.primary.Kill()
	s.primary.Restart(t)
	s.requireEqual()

	restore()
	s.insert(1)
	s.growLog(20_000)
	s.requireGap("an unread transaction")
}

// interruptSync stops the sync after a commit.
func (s *site) interruptSync(isDue func(rows int64, position db.Position) bool) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()

	err := s.runSync(ctx, replica.Job{OnCommit: func(rows int64, position db.Position) {
		if isDue(rows, position) {
			cancel()
		}
	}})
	if ctx.Err() == nil {
		s.t.Fatal(err)
	}
}

//tier:soak
func TestCopiedRowsThatTheSourceHasLostAreAGap(t *testing.T) {
	t.Parallel()
	s := newSite(t, 18)
	s.interruptSync(func(_ int64, position db.Position) bool { return position != "" })
	s.must(s.runRoute(t.Context(), func() bool { return !s.position.IsZero() }))
	restoreEarlier := s.primary.CopyDisk(t)

	s.exec("UPDATE t SET note = 'only a copy has this'")
	s.interruptSync(func(rows int64, _ db.Position) bool { return rows > 0 })
	s.must(s.runRoute(t.Context(), func() bool { return len(s.payloads) > 0 }))
	restoreLater := s.primary.CopyDisk(t)

	restoreEarlier()
	s.growLog(20_000)
	s.requireGap("from which rows were copied")

	restoreLater()
	s.requireEqual()
}

// follow runs both until they fail, or until stop is called. Neither may find a gap.
func (s *site) follow() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	refuseGap := func(err error) {
		if errors.Is(err, connectors.ErrGap) {
			s.t.Error(err)
		}
	}

	var runs sync.WaitGroup
	runs.Go(func() { refuseGap(s.runSync(ctx, replica.Job{})) })
	runs.Go(func() { refuseGap(s.runRoute(ctx, func() bool { return false })) })
	s.t.Cleanup(runs.Wait)

	return func() {
		cancel()
		runs.Wait()
	}
}

func TestRestartsAndCrashesAreNoGap(t *testing.T) {
	t.Parallel()
	s := newSite(t, 18)
	s.requireEqual()

	restarts, _ := strconv.Atoi(os.Getenv("MQB_SOURCE_RESTARTS"))
	for i := range cmp.Or(restarts, 2) {
		stop := s.follow()
		s.insert(3)
		s.await(s.target, fmt.Sprintf("SELECT max(id) = %d FROM t", s.lastID))
		s.growLog(i % 3 * 100)
		s.exec(fmt.Sprintf("INSERT INTO t SELECT %d + generate_series(1, %d)", s.lastID, i%5*100))
		s.lastID += i % 5 * 100

		if i%2 == 0 {
			s.primary.Kill()
		} else {
			s.primary.Stop()
		}

		stop()
		s.primary.Restart(t)
	}

	s.requireEqual()
}
