//go:build servers

package sqlx_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
)

// lockAsASlowCommit locks a SQLite file against readers too. It ends the lock when a reader has waited in vain for
// half a second, which is five times as long as a connection of an output waits.
func lockAsASlowCommit(t *testing.T, db testDatabase) {
	t.Helper()
	writer, reader := db.open(t), db.open(t)
	if _, err := reader.ExecContext(t.Context(), "PRAGMA busy_timeout = 500"); err != nil {
		t.Fatal(err)
	}

	if _, err := writer.ExecContext(t.Context(), "BEGIN EXCLUSIVE"); err != nil {
		t.Fatal(err)
	}

	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() {
		if _, err := reader.ExecContext(context.Background(), "SELECT * FROM sqlite_schema"); err == nil {
			t.Error("the lock let a reader in")
		}

		if _, err := writer.ExecContext(context.Background(), "COMMIT"); err != nil {
			t.Error(err)
		}
	})
}

func TestOutputsAndLookupsWaitForASlowCommitInSQLite(t *testing.T) {
	t.Parallel()
	const query = "SELECT id FROM t"
	for name, try := range map[string]func(t *testing.T, db testDatabase) error{
		"the start of an output": func(t *testing.T, db testDatabase) error {
			sink := newSink(t, sqlx.Config{URL: db.url, InsertQuery: keyed})
			defer sink.Close()

			lockAsASlowCommit(t, db)
			prepared, err := sink.Prepare(t.Context(), connectors.Partition{ID: "p"})
			if err != nil {
				return err
			}

			return prepared.Close()
		},
		"the check of an output": func(t *testing.T, db testDatabase) error {
			sink := newSink(t, sqlx.Config{URL: db.url, InsertQuery: keyed})
			defer sink.Close()

			lockAsASlowCommit(t, db)
			return sink.Check(t.Context())
		},
		"the start of a lookup": func(t *testing.T, db testDatabase) error {
			lockAsASlowCommit(t, db)
			_, err := openLookup(t, db.url, query)
			return err
		},
		"the query of a lookup": func(t *testing.T, db testDatabase) error {
			lookup, err := openLookup(t, db.url, query)
			if err != nil {
				t.Fatal(err)
			}

			lockAsASlowCommit(t, db)
			return lookup.WriteReply(t.Context(), batchOf(1, ids(0)), 0, 1, message.NewBatch())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := databases["SQLite"](t)
			db.exec(t, "CREATE TABLE t (id int)")
			if err := try(t, db); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestADeadlineThatEndsTheWaitForSQLiteNamesTheLock(t *testing.T) {
	t.Parallel()
	db := databases["SQLite"](t)
	db.exec(t, "CREATE TABLE t (id int)")
	sink := newSink(t, sqlx.Config{URL: db.url, InsertQuery: keyed})
	defer sink.Close()

	if _, err := db.open(t).ExecContext(t.Context(), "BEGIN EXCLUSIVE"); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if err := sink.Check(ctx); err == nil || !strings.Contains(err.Error(), "database is locked") {
		t.Error(err)
	}
}
