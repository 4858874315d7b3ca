//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// The log has a commit before a synchronous standby confirms it, and snapshots see it only afterwards. This standby
// stores the log, but never replays it.
//
//tier:soak
func TestPostgresRecopyWaitsForACommitThatIsNotVisibleYet(t *testing.T) {
	t.Parallel()
	server := harness.StartPostgres(t)
	p := newPair(t, server.NewDatabase(t), harness.Postgres(t).NewDatabase(t))
	p.inSource("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
	p.drain()

	const waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
	p.inSource("ALTER SYSTEM SET synchronous_standby_names = 'pg_receivewal'")
	server.Kill()
	server.Restart(t)
	harness.Start(t, harness.Spec{Path: server.Program("pg_receivewal"), Args: []string{"--synchronous", "--directory=" + t.TempDir(), "--dbname=" + p.SourceURL}})
	p.awaitInSource("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'", 1)

	writer, committed := harness.PostgresConnect(t, p.SourceURL), make(chan error)
	go func() {
		_, err := writer.Exec(t.Context(), "SET synchronous_commit = remote_apply; UPDATE t SET v = 2")
		committed <- err
	}()

	p.awaitInSource(waiting, 1)
	p.drain()
	p.wantInTarget("SELECT v FROM t", "2")

	p.recopy("t")
	drained := make(chan error, 1)
	go func() { drained <- p.tryDrain() }()
	harness.Eventually(t, patience, func() error {
		// Any commit waits for a moment.
		if len(drained) == 0 && harness.PostgresValue[int](t, p.SourceURL, waiting+" AND query_start < now() - interval '200 ms'") < 2 {
			return errors.New("the sync has not ended, and doesn't wait for the standby")
		}

		return nil
	})

	p.inSource("ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")
	if err := errors.Join(<-committed, <-drained); err != nil {
		t.Fatal(err)
	}

	p.catchUp("t")
}

func (p *pair) awaitInSource(query string, want int) {
	p.t.Helper()
	harness.Eventually(p.t, patience, func() error {
		if got := harness.PostgresValue[int](p.t, p.SourceURL, query); got != want {
			return fmt.Errorf("%s gives %d, want %d", query, got, want)
		}

		return nil
	})
}

func TestPostgresRunThatFrozeBeforeItHadASlotLeavesTheNextOneAlone(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY)")

	// The second commit is the last one before the slot is created.
	var commits atomic.Int32
	frozen, thaw, done := make(chan struct{}), make(chan struct{}), make(chan error)
	go func() {
		done <- p.run(t.Context(), replica.Job{OnCommit: func(int64, db.Position) {
			if commits.Add(1) == 2 {
				close(frozen)
				<-thaw
			}
		}})
	}()

	<-frozen
	p.drain()
	p.inSource("INSERT INTO t VALUES (1)")
	if close(thaw); <-done == nil {
		t.Error("the frozen run has continued")
	}

	if got, want := p.sourceSlots(), p.status().Slot; got != want {
		t.Errorf("the source has the slots %s, want %s", got, want)
	}

	p.catchUp("t")
}

//tier:soak
func TestPostgresNewTableThatIsBeingLoadedWaitsAlone(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE old (id int PRIMARY KEY)")
	p.drain()

	p.inSource("CREATE TABLE loaded (id int PRIMARY KEY); CREATE TABLE quiet AS SELECT 1 AS n; INSERT INTO old VALUES (1)")
	loader := harness.PostgresConnect(t, p.SourceURL)
	load := func(sql string) {
		if _, err := loader.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	load("BEGIN; INSERT INTO loaded VALUES (1)")

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	var isLoaded atomic.Bool
	followed, drained := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		drained <- p.run(ctx, replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
			if rows > 0 && position != "" && !isLoaded.Swap(true) {
				followed <- struct{}{}
			}
		}})
	}()

	select {
	case err := <-drained:
		t.Fatal("the sync ended before the load:", err)
	case <-followed:
	}

	p.awaitEqual("old")
	p.awaitEqual("quiet")
	load("COMMIT")
	if err := errors.Join(<-drained, p.comparePostgres("loaded")); err != nil {
		t.Error(err)
	}
}

//tier:soak
func TestPostgresTablesThatWereReplacedTogetherAppearTogether(t *testing.T) {
	t.Parallel()
	const tables = "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (LIKE a INCLUDING ALL); INSERT INTO a VALUES (%[1]d); INSERT INTO b VALUES (%[1]d)"
	p := newPostgresPair(t, "CREATE TABLE other (id int PRIMARY KEY);"+fmt.Sprintf(tables, 1))
	p.drain()

	p.inSource("DROP TABLE a, b;" + fmt.Sprintf(tables, 2))
	p.drainKeeping("SELECT a.id - b.id FROM a, b", "0")

	p.wantInTarget("SELECT id FROM b", "2")
	p.wantCopiesAgain(2)
}
