//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// Nobody can end the session of another process. The lock is free when the process is dead.
func TestOwnerKilledInATransactionOfSQLiteLeavesNothing(t *testing.T) {
	t.Parallel()
	db := databases["SQLite"](t)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")
	old := startFrozenOwner(t, "before fence", db.url)
	old.Kill()
	if err := start(t, sqlx.Config{URL: db.url, InsertQuery: keyed}, 2).commit(t.Context(), batchOf(500, ids(0))); err != nil {
		t.Fatalf("the successor: %v", err)
	}

	db.expect(t, "SELECT count(*) FROM t", "500")
}

// An owner that freezes between two transactions is fenced. Within one, it keeps the file locked,
// so its successor has to wait and resumes after its rows.
//
//tier:soak before_fence
func TestFrozenOwnerInSQLiteDoublesNothing(t *testing.T) {
	t.Parallel()
	for mode, holdsLock := range map[string]bool{"before BEGIN": false, "before fence": true} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			const records = 1500
			db := databases["SQLite"](t)
			db.exec(t, "CREATE TABLE t (id int)")
			cfg := sqlx.Config{URL: db.url, InsertQuery: keyed}
			old := startFrozenOwner(t, mode, db.url)
			if holdsLock {
				sink, err := sqlx.Type().NewSink(&cfg, connectors.Site{Spec: &route.Spec{Name: "r"}})
				if err != nil {
					t.Fatal(err)
				}
				defer sink.Close()

				if _, err := openRun(t.Context(), sink, 2); err == nil || connectors.Classify(err) == connectors.ClassPermanent {
					t.Fatalf("a claim of the locked file: %v", err)
				}

				old.Thaw()
				<-old.Done()
			}

			next := start(t, cfg, 3)
			at, _ := next.held.Position.Number()
			if err := next.commit(t.Context(), batchOf(records-int(at), ids(int(at)))); err != nil {
				t.Fatal(err)
			}

			if !holdsLock {
				old.Thaw()
				<-old.Done()
			}

			count := func(what string) int {
				return harness.MariaDBValue[int](t, db.open(t), "SELECT count("+what+") FROM t")
			}
			harness.ReportOutcome(t, "SQLite", "owner frozen "+mode+", woken after its successor started", records, count("*"), count("DISTINCT id"))
		})
	}
}

// The record and the rows stay consistent whether the server dies, restarts or freezes.
func TestMariaDBHarmedWhileCommitting(t *testing.T) {
	t.Parallel()
	server := harness.StartMariaDB(t)
	name := server.NewDatabase(t)
	harness.MariaDBExec(t, server.Connect(t, name), "CREATE TABLE t (id int PRIMARY KEY)")
	count := func() int64 { return harness.MariaDBValue[int64](t, server.Connect(t, name), "SELECT count(*) FROM t") }
	harmWhileCommitting(t, sqlx.Config{URL: server.URL(name), InsertQuery: keyed}, count, func(epoch uint64, end func()) {
		if epoch == 2 { // nobody closes the connections, and a COMMIT may be on its way
			server.Process().Freeze()
			time.AfterFunc(100*time.Millisecond, server.Process().Thaw)
			return
		}

		if epoch == 1 {
			server.Kill()
		} else {
			server.Stop()
		}

		end()
		server.Restart(t)
	})
}

// A frozen owner keeps its row locks. The next owner ends its session by the connection id.
func TestFrozenOwnerInMariaDBIsEndedAndWritesNothingWhenItWakes(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")
	old := startFrozenOwner(t, "before fence", db.url)
	if err := start(t, sqlx.Config{URL: db.url, InsertQuery: keyed}, 2).commit(t.Context(), batchOf(500, ids(0))); err != nil {
		t.Fatalf("the successor: %v", err)
	}

	old.Thaw()
	<-old.Done()
	if log := old.Log(); !strings.Contains(log, "class fenced") {
		t.Errorf("the woken owner: %s", log)
	}

	n := harness.MariaDBValue[int](t, db.open(t), "SELECT count(*) FROM t")
	harness.ReportOutcome(t, "MariaDB", "owner frozen before fence, woken after its successor wrote", 500, n, n)
}

func TestLostReplyOfCommitInMariaDBIsNotWrittenTwice(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (id int)") // no key that would hide a repeat
	proxy := newProxy(t, db.url)
	r := start(t, sqlx.Config{URL: proxy.url, InsertQuery: keyed}, 1)
	if err := r.commit(t.Context(), batchOf(10, ids(0))); err != nil {
		t.Fatal(err)
	}

	r.gate = func() error { proxy.cutReply.Store(2); return nil } // those of the fence and of COMMIT
	if err := r.commit(t.Context(), batchOf(10, ids(10))); connectors.Classify(err) != connectors.ClassConnection {
		t.Fatalf("class %s: %v", connectors.Classify(err), err)
	}

	next := start(t, sqlx.Config{URL: db.url, InsertQuery: keyed}, 2)
	at, _ := next.held.Position.Number()
	db.expect(t, "SELECT count(*) FROM t", "20")
	if at != 20 {
		t.Errorf("the position is %d, want 20", at)
	}
}

// Without the version in the UPDATE, a stale owner whose session nobody ended would write again.
func TestFenceAloneStopsAZombieInMySQLAndSQLite(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int)")
		cfg := sqlx.Config{URL: db.url, InsertQuery: keyed}
		zombie := start(t, cfg, 1)
		nameless := zombie.held
		nameless.Session = ""
		var err error
		if zombie.held, err = checkpoint.Commit(t.Context(), zombie.store, recordKey, zombie.held, nameless); err != nil {
			t.Fatal(err)
		}

		if err := start(t, cfg, 2).commit(t.Context(), batchOf(10, ids(0))); err != nil {
			t.Fatal(err)
		}

		err = zombie.commit(t.Context(), batchOf(10, ids(0)))
		if checkpoint.FenceEnabled && !errors.Is(err, checkpoint.ErrFenced) {
			t.Errorf("%s: the zombie got %v", system, err)
		}

		want := 10
		if !checkpoint.FenceEnabled {
			want = 20
		}

		db.expect(t, "SELECT count(*) FROM t", strconv.Itoa(want))
	}
}

// Each writes the keys in another order. MySQL ends one of two transactions that wait for each other, and the
// writer repeats it.
func TestPartitionsThatUpsertTheSameKeysOfMySQLAndSQLite(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, v int)")

		// All claim first: a claim waits only a second for a SQLite file, and only a route retries it.
		var runs []*run
		for p := range 2 {
			runs = append(runs, startClaim(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto", Key: []string{"id"}}, connectors.Claim{Epoch: 1, Key: recordKey + strconv.Itoa(p)}))
		}

		var wg sync.WaitGroup
		for p, r := range runs {
			wg.Go(func() {
				for range 10 {
					if err := r.commit(context.Background(), batchOf(1000, func(i int) string {
						if p == 1 {
							i = 999 - i
						}

						return fmt.Sprintf(`{"id":%d,"v":%d}`, i, p)
					})); err != nil {
						t.Errorf("%s: partition %d: %v", system, p, err)
						return
					}
				}
			})
		}

		wg.Wait()
		db.expect(t, "SELECT count(*) FROM t", "1000")
	}
}
