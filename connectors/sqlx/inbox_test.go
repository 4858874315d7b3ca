//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// countedDatabase has an empty table t (id).
type countedDatabase struct {
	url string
	// count returns the number of rows, and that of different ids.
	count func() string
	exec  func(statement string)
}

// inboxDatabases returns a database of each system.
func inboxDatabases(t *testing.T) map[string]countedDatabase {
	t.Helper()
	out := map[string]countedDatabase{}
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int)")
		out[system] = countedDatabase{db.url, func() string {
			return harness.MariaDBValue[string](t, db.open(t), "SELECT concat(count(*), ' ', count(DISTINCT id)) FROM t")
		}, func(statement string) { db.exec(t, statement) }}
	}

	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int)")
	out["PostgreSQL"] = countedDatabase{url, func() string {
		return harness.PostgresValue[string](t, url, "SELECT concat(count(*), ' ', count(DISTINCT id)) FROM t")
	}, func(statement string) { harness.PostgresExec(t, url, statement) }}
	return out
}

// delivered returns messages with the ids of a broker.
func delivered(numbers ...int) *message.Batch {
	batch := message.NewBatch()
	for i, n := range numbers {
		batch.Append(fmt.Appendf(nil, `{"id":%d}`, n), int64(i), int64(i+1))
		batch.AddMeta(route.MessageIDKey, fmt.Appendf(nil, "message '%d'\\", n))
	}

	return batch
}

func TestMessagesThatAreDeliveredAgainAreWrittenOnce(t *testing.T) {
	t.Parallel()
	for system, db := range inboxDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}
			first := startClaim(t, cfg, connectors.Claim{Epoch: 1, Inbox: "uid/out"})
			if n, err := first.commitNew(t.Context(), delivered(1, 2, 3, 2)); n != 1 || err != nil {
				t.Errorf("%d covered, %v; want 1", n, err)
			}

			// Another partition gets them, since the first one ended before it acknowledged them.
			second := startClaim(t, cfg, connectors.Claim{Epoch: 1, Key: recordKey + "-2", Inbox: "uid/out"})
			if n, err := second.commitNew(t.Context(), delivered(3, 4, 1, 5)); n != 2 || err != nil {
				t.Errorf("%d covered, %v; want 2", n, err)
			}

			if n, err := second.commitNew(t.Context(), delivered(5, 4)); n != 2 || err != nil {
				t.Errorf("%d covered, %v; want 2", n, err)
			}

			if got := db.count(); got != "5 5" {
				t.Errorf("%s rows, want 5", got)
			}

			// Another output has its own ids.
			other := startClaim(t, cfg, connectors.Claim{Epoch: 1, Key: recordKey + "-3", Inbox: "uid/other"})
			if n, err := other.commitNew(t.Context(), delivered(5)); n != 0 || err != nil {
				t.Errorf("another output: %d covered, %v", n, err)
			}

			if err := first.writer.Begin().Add(batchOf(1, ids(0)), 0, 1); err == nil || !strings.Contains(err.Error(), "has no id") {
				t.Errorf("a message without an id: %v", err)
			}
		})
	}
}

// A deposed primary may know an id that its successor never got. The deletes stand in for the failover.
func TestAMessageIsSkippedOnlyIfTheServerOfTheCommitKnowsIt(t *testing.T) {
	t.Parallel()
	for system, db := range inboxDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			r := startClaim(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, connectors.Claim{Epoch: 1, Inbox: "uid/out"})
			for _, batch := range []*message.Batch{delivered(1), delivered(1, 2)} {
				if err := r.commit(t.Context(), delivered(1)); err != nil {
					t.Fatal(err)
				}

				txn := r.writer.Begin()
				if err := errors.Join(txn.Add(batch, 0, batch.Len()), r.commitTxn(t.Context(), txn)); !errors.As(err, new(*connectors.RowsError)) {
					t.Fatalf("got %v, want a covered row", err)
				}

				txn.Drop(0)
				db.exec("DELETE FROM t")
				db.exec("DELETE FROM __mqb_inbox")
				if err := r.commitTxn(t.Context(), txn); err == nil || !strings.Contains(err.Error(), "the inbox changed") {
					t.Fatalf("%d messages: got %v, although the first one is lost", batch.Len(), err)
				}

				txn.Discard()
			}
		})
	}
}

// Consumers that get the same messages in another order must neither deadlock nor write one twice.
func TestConsumersOfTheSameMessagesWriteEachOnce(t *testing.T) {
	t.Parallel()
	for system, db := range inboxDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			const messages = 400
			// All claim first: a claim waits only a second for a SQLite file, and only a route retries it.
			// TestFrozenOwnerInSQLiteDoublesNothing pins such a claim.
			var consumers []*run
			for p := range 3 {
				consumers = append(consumers, startClaim(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, connectors.Claim{Epoch: 1, Key: fmt.Sprint(recordKey, p), Inbox: "uid/out"}))
			}

			var wg sync.WaitGroup
			for p, r := range consumers {
				numbers := rand.New(rand.NewPCG(1, uint64(p))).Perm(messages)
				wg.Go(func() {
					for n := 0; n < messages; n += 50 {
						if _, err := r.commitNew(context.Background(), delivered(numbers[n:n+50]...)); err != nil {
							t.Errorf("consumer %d: %v", p, err)
							return
						}
					}
				})
			}

			wg.Wait()
			if got := db.count(); got != "400 400" {
				t.Errorf("%s rows, want 400", got)
			}
		})
	}
}

func TestOnlyExpiredKeysOfTheOwnRouteAreForgotten(t *testing.T) {
	t.Parallel()
	for system, db := range inboxDatabases(t) {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			epoch := uint64(0)
			write := func(scope string, ttl time.Duration) (covered int) {
				epoch++
				r := startClaim(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, connectors.Claim{Epoch: epoch, Inbox: scope, InboxTTL: ttl})
				covered, err := r.commitNew(t.Context(), delivered(1, 2))
				if err != nil {
					t.Fatal(err)
				}

				return covered
			}

			write("own", time.Hour)
			write("other", 0)
			db.exec("UPDATE __mqb_inbox SET at = '2020-01-01 00:00:00' WHERE id LIKE '%1%'")
			if own, other := write("own", time.Hour), write("other", 0); own != 1 || other != 2 {
				t.Errorf("%d and %d keys are known, want 1 and 2", own, other)
			}
		})
	}
}

// Hazard: CREATE TABLE IF NOT EXISTS needs the privilege CREATE, even if the table exists.
func TestARoleThatCannotCreateTablesUsesAnExistingInbox(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int)")
	startClaim(t, sqlx.Config{URL: url, Table: "t", Columns: "auto"}, connectors.Claim{Epoch: 1, Key: recordKey + "-admin", Inbox: "uid/out"})

	role := strings.ReplaceAll(url[strings.LastIndex(url, "/")+1:], "-", "_") + "_writer"
	harness.PostgresExec(t, url, "CREATE ROLE "+role+" LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT INSERT ON t TO "+role+
		"; GRANT SELECT, INSERT, UPDATE ON mqb_checkpoints TO "+role+"; GRANT SELECT, INSERT ON __mqb_inbox TO "+role)

	cfg := sqlx.Config{URL: strings.Replace(url, "postgres@", role+"@", 1), Table: "t", Columns: "auto"}
	limited := startClaim(t, cfg, connectors.Claim{Epoch: 1, Inbox: "uid/out"})
	if n, err := limited.commitNew(t.Context(), delivered(1, 2, 1)); n != 1 || err != nil {
		t.Errorf("%d covered, %v; want 1", n, err)
	}
}

func TestAUserOfMySQLWhoCannotCreateTablesUsesAnExistingInbox(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (id int)")
	startClaim(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, connectors.Claim{Epoch: 1, Key: recordKey + "-admin", Inbox: "uid/out"})

	name := db.url[strings.LastIndex(db.url, "/")+1:]
	db.exec(t, "CREATE USER "+name+" IDENTIFIED BY 'secret'")
	db.exec(t, "GRANT SELECT, INSERT, UPDATE ON "+name+".* TO "+name)

	cfg := sqlx.Config{URL: db.url, Username: name, Password: "secret", Table: "t", Columns: "auto"}
	limited := startClaim(t, cfg, connectors.Claim{Epoch: 1, Inbox: "uid/out"})
	if n, err := limited.commitNew(t.Context(), delivered(1, 2, 1)); n != 1 || err != nil {
		t.Errorf("%d covered, %v; want 1", n, err)
	}
}
