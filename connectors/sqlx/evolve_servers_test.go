//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

// eachEvolvingServer runs a test on a table with one row. The narrow event needs a wider column, and the wide event an
// even wider one.
func eachEvolvingServer(t *testing.T, test func(t *testing.T, db mirror, narrow, wide string)) {
	t.Parallel()
	for _, system := range []string{"PostgreSQL", "MySQL", "MariaDB"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newMirror(t, system)
			db.exec("CREATE TABLE t (id int, v int)")
			db.exec("INSERT INTO t (id) VALUES (0)")
			test(t, db, `{"id":1,"v":5000000000}`, `{"id":2,"v":1.125}`)
		})
	}
}

// freezeBeforeAlter calls meanwhile after the last check of the run, which then believes that it may continue.
func (r *run) freezeBeforeAlter(meanwhile func()) {
	r.gate = sync.OnceValue(func() error {
		meanwhile()
		return nil
	})
}

func TestAFrozenOwnerCannotNarrowAColumn(t *testing.T) {
	eachEvolvingServer(t, func(t *testing.T, db mirror, narrow, wide string) {
		idle, frozen := db.startOwner(evolving, 0, 1), db.startOwner(evolving, 0, 2)
		frozen.freezeBeforeAlter(func() { commitAll(t, db.startOwner(evolving, 0, 3), wide) })
		if err := frozen.commit(t.Context(), plainEvents(narrow).Batch); err == nil {
			t.Error("the frozen owner has committed")
		}

		if err := idle.commit(t.Context(), plainEvents(`{"id":3,"late":1}`).Batch); connectors.Classify(err) != connectors.ClassFenced {
			t.Errorf("an owner that froze between two commits: %v", err)
		}

		db.expect("id, v", "0|- 2|1.125")
		db.expectColumns("id integer, v numeric", "id int, v decimal", "")
	})
}

// No claim ends the session of another partition.
func TestAFrozenPartitionAndItsNeighbourNeverNarrowAColumn(t *testing.T) {
	eachEvolvingServer(t, func(t *testing.T, db mirror, narrow, wide string) {
		frozen, neighbour := db.startOwner(evolving, 0, 1), db.startOwner(evolving, 1, 1)
		const waiting = "(SELECT count(*) FROM information_schema.processlist WHERE db = database() AND state = 'User lock')"

		for _, events := range [][2]string{{narrow, wide}, {wide, narrow}} {
			done := make(chan error, 1)
			frozen.freezeBeforeAlter(func() {
				go func() { done <- neighbour.commit(t.Context(), plainEvents(events[1]).Batch) }()
				harness.Eventually(t, time.Minute, func() error {
					if len(done) == 0 && (db.system == "PostgreSQL" || db.list(waiting, "id") != "1") {
						return errors.New("the neighbour neither waits nor has finished")
					}

					return nil
				})
			})

			// A neighbour that has waited for the lock may alter the table only after the other's row is in it.
			committing, endCommit := context.WithCancel(t.Context())
			if db.system != "PostgreSQL" && events[0] == wide {
				neighbour.freezeBeforeAlter(func() { <-committing.Done() })
			}

			err := frozen.commit(t.Context(), plainEvents(events[0]).Batch)
			endCommit()
			if err := errors.Join(err, <-done); err != nil {
				t.Fatal(err)
			}

			db.expect("id, v", "0|- 1|5000000000"+db.choose(" ", ".000 ", "")+"2|1.125")
			db.exec("DELETE FROM t WHERE id > 0")
			db.exec("ALTER TABLE t " + db.choose("ALTER v TYPE int", "MODIFY v int", ""))
		}
	})
}

// holdTable opens a transaction that has read table t.
func (db mirror) holdTable() (release func()) {
	ctx := db.t.Context()
	if db.system == "PostgreSQL" {
		conn, err := pgx.Connect(ctx, db.ownerURL)
		if err == nil {
			_, err = conn.Exec(ctx, "BEGIN; SELECT FROM t")
		}

		if err != nil {
			db.t.Fatal(err)
		}

		return func() { _ = conn.Close(ctx) }
	}

	db.exec("START TRANSACTION")
	db.list("id", "id")
	return func() { db.exec("COMMIT") }
}

func TestEvolveWaitsForLocksAndRightsWithoutBlamingRecords(t *testing.T) {
	eachEvolvingServer(t, func(t *testing.T, db mirror, _, wide string) {
		err := db.start(evolving).commit(t.Context(), plainEvents(wide).Batch)
		if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "as the table's owner: ALTER TABLE") {
			t.Errorf("without the right: %v", err)
		}

		r, release := db.startOwner(evolving, 0, 1), db.holdTable()
		err = r.commit(t.Context(), plainEvents(wide).Batch)
		if connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "tries again later") {
			t.Errorf("while a reader holds the table: %v", err)
		}

		release()
		commitAll(t, r, wide)
		db.expect("id, v", "0|- 2|1.125")
	})
}

func TestAWiderTextKeepsItsCollation(t *testing.T) {
	eachEvolvingServer(t, func(t *testing.T, db mirror, _, _ string) {
		collation := db.choose(`"C"`, "latin1_german2_ci", "")
		db.exec("ALTER TABLE t ADD name varchar(1) COLLATE " + collation)
		commitAll(t, db.startOwner(evolving, 0, 1), `{"id":1,"name":"long"}`)
		db.expect("id, "+db.choose("pg_collation_for", "collation", "")+"(name)", "0|"+collation+" 1|"+collation)
	})
}
