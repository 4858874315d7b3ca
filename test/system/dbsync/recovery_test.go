//go:build servers

package dbsync

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

var errCrash = errors.New("the process has ended")

// crashingTarget ends a run between the rename of a staging table and the commit.
type crashingTarget struct{ db.Target }

func (t crashingTarget) Connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := t.Target.Connect(ctx, term)
	return crashingSession{session}, err
}

type crashingSession struct{ db.Session }

func (s crashingSession) Reveal(ctx context.Context, table db.Staged) error {
	return errors.Join(s.Session.Reveal(ctx, table), errCrash)
}

//tier:soak
func TestOthersWaitForATableThatAppearedJustBeforeACrash(t *testing.T) {
	intoSQLTargets(t, []string{"MariaDB"}, func(t *testing.T, p *sqlTargetPair) {
		p.change("CREATE TABLE a (id int PRIMARY KEY, v int); INSERT INTO a VALUES (1, 1)")
		p.inSource("CREATE TABLE b (LIKE a INCLUDING ALL); INSERT INTO b VALUES (1, 1)")
		err := p.with(func(s *replica.Sync) error {
			s.Target = crashingTarget{s.Target}
			return s.Run(t.Context(), replica.Job{Drains: true})
		})
		if !errors.Is(err, errCrash) {
			t.Fatal(err)
		}

		p.inSource("UPDATE a SET v = 2; UPDATE b SET v = 2")
		checks := 0
		err = p.run(t.Context(), replica.Job{Drains: true, OnCommit: func(_ int64, position db.Position) {
			if position != "" { // the owner's connection is not for the goroutines of a copy
				checks++
				p.wantLines("SELECT a.v - b.v FROM a, b", "0")
			}
		}})
		if err != nil || checks == 0 {
			t.Fatalf("the run ended with %v, after %d commits", err, checks)
		}

		p.wantLines("SELECT v FROM b", "2")
	})
}

func TestSyncContinuesAfterARepairThatWasAheadOfIt(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE items (id int PRIMARY KEY, name text); INSERT INTO items VALUES (1, 'moved')")
	p.drain()

	p.source.exec("UPDATE items SET id = 2; INSERT INTO items VALUES (1, 'new')")
	if report := p.verify(verify.Options{Repairs: true, Patience: 1}); report.Tables[0].Repaired != 2 {
		t.Fatalf("the report is %+v", report)
	}

	p.catchUp("items")
}

// The log has a commit before a semi-synchronous replica confirms it, and snapshots see it only afterwards.
//
//tier:soak
func TestMySQLRecopyWaitsForACommitThatIsNotVisibleYet(t *testing.T) {
	t.Parallel()
	server := harness.StartMySQL(t, "--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=600000")
	p := newMySQLPair(t, &server.MySQLAccess, true)
	harness.MariaDBExec(t, p.source, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
	p.drain()
	stop := p.follow()

	harness.MariaDBExec(t, p.source, "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	committed := make(chan error)
	go func() {
		_, err := p.writer.ExecContext(t.Context(), "UPDATE t SET v = 2")
		committed <- err
	}()

	harness.Eventually(t, patience, func() error {
		if harness.PostgresValue[int](t, p.TargetURL, "SELECT v FROM t") != 2 {
			return errors.New("the update has not arrived")
		}

		return nil
	})

	p.recopy("t")
	harness.Eventually(t, patience, func() error {
		if log := p.log.String(); strings.Count(log, "tables are copied") < 2 && !strings.Contains(log, "not visible") {
			return errors.New("the copy has not ended, and doesn't wait")
		}

		return nil
	})

	harness.MariaDBExec(t, p.source, "SET GLOBAL rpl_semi_sync_source_enabled = OFF")
	if err := <-committed; err != nil {
		t.Fatal(err)
	}

	stop()
	p.drain()
	p.wantInTarget("SELECT v FROM t", "2")
}

// mqbctl checkpoint reset gives a route a new series.
func TestResetOfARouteCopiesAllTablesWithANewSlot(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	drainAs := func(epoch uint64, series string) {
		job := replica.Job{Owner: state.Owner{ID: "route", Epoch: epoch, Series: series}, Drains: true}
		if err := p.with(func(s *replica.Sync) error { return s.Run(t.Context(), job) }); err != nil {
			t.Fatal(err)
		}
	}

	drainAs(1, "first")
	p.inTarget("UPDATE t SET id = 2")
	drainAs(2, "first")
	p.wantInTarget("SELECT id FROM t", "2")

	before := p.status().Slot
	drainAs(3, "second")
	p.wantInTarget("SELECT id FROM t", "1")
	if slots := p.sourceSlots(); slots != p.status().Slot || slots == before {
		t.Errorf("the source has the slots %s, and had %s", slots, before)
	}
}

// The catalog of MySQL doesn't tell a renamed column from a new one. Only its log does.
func TestMySQLColumnIsRenamedWhileAnotherTableIsCopiedAgain(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b LIKE a; CREATE TABLE spare LIKE a; INSERT INTO b VALUES (1); INSERT INTO spare VALUES (2)")
	p.Selection.ExcludedTables = []string{"spare", "old"}
	p.drain()

	p.change("RENAME TABLE a TO old, spare TO a; ALTER TABLE b RENAME COLUMN id TO b_id; INSERT INTO b VALUES (3)")
	p.drain()
	p.wantSame("a", "id")
	p.wantSame("b", "b_id")
	p.wantCopiesAgain(1)
}
