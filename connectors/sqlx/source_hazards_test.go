package sqlx_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// openDraining opens a reader with exit_on_empty and batches of two rows.
func openDraining(t *testing.T, url, keys string) connectors.Reader {
	t.Helper()
	reader, err := newSource(t, url, keys).Open(t.Context(), connectors.Claim{
		Epoch: 1, Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
		Spec: &route.Spec{Name: "orders", BatchSize: 2, MaxRecordBytes: 1 << 20, ExitOnEmpty: true},
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = reader.Close() })
	return reader
}

// countRows reads until an error, but at most 100 rows.
func countRows(t *testing.T, reader connectors.Reader, patience time.Duration) (rows int, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for rows < 100 {
		batch, err := reader.Read(ctx)
		if err != nil {
			return rows, err
		}

		rows += batch.Len()
		batch.Release()
	}

	return rows, nil
}

// Regression: SQLite gave the id of a deleted row to the next one, which an inbox then skipped.
func TestNewRowsOfAnEmptiedQueueHaveNewIDs(t *testing.T) {
	t.Parallel()
	for step, db := range []*sourceDatabase{newSQLite(t), newQueueTable(t, "SQLite")} {
		output := start(t, sqlx.Config{URL: db.url, Table: "jobs", AutoCreateTable: true}, 1)
		reader, seen := openDraining(t, db.url, "table: jobs, delete_after_read: true"), map[string]bool{}
		for round := range 2 {
			if err := output.commit(t.Context(), batchOf(1, ids(round*step))); err != nil { // our own table gets equal payloads
				t.Fatal(err)
			}

			batch, err := reader.Read(t.Context())
			if err == nil {
				err = reader.Settle(t.Context(), batch.End)
			}

			if err != nil {
				t.Fatal(err)
			}

			id, _ := batch.Meta(0, route.MessageIDKey)
			seen[string(id)] = true
		}

		if len(seen) != 2 {
			t.Errorf("ids %v", seen)
		}
	}
}

func TestADrainWaitsForTheRowsOfAKilledConsumer(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	t.Parallel()
	for name, soon := range map[string]string{"PostgreSQL": "now() + interval '2 s'", "MariaDB": "now() + interval 2 second", "SQLite": "datetime('now', '+2 seconds')"} {
		harness.RunCase(t, name, func(t *testing.T) {
			t.Parallel()
			db := newQueueTable(t, name)
			reader := openDraining(t, db.url, "table: jobs")
			db.exec(t, "INSERT INTO jobs (payload, locked_until) VALUES ('claimed', "+soon+"), ('done', '9999-12-31 00:00:00')")
			if rows, err := countRows(t, reader, time.Minute); rows != 1 || !errors.Is(err, connectors.ErrEndOfInput) {
				t.Errorf("%d rows, %v", rows, err)
			}
		})
	}
}

func TestAQueueWhoseServerIsDownIsRetried(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"postgres://u@127.0.0.1:1/d", "mysql://u@127.0.0.1:1/d"} {
		if err := newSource(t, url, "table: jobs").Check(t.Context()); connectors.Classify(err) != connectors.ClassConnection {
			t.Errorf("class %s: %v", connectors.Classify(err), err)
		}
	}
}

// An output that drops repeated ids would lose a row that took over the id of a deleted one.
func TestRowsWithEqualCursorValuesKeepTheirIDs(t *testing.T) {
	t.Parallel()
	db := newSQLite(t)
	db.exec(t, "CREATE TABLE events (id integer PRIMARY KEY, day integer NOT NULL)")
	db.exec(t, "INSERT INTO events VALUES (1, 5), (2, 5)")
	lastID := func() string {
		batch, err := openDraining(t, db.url, "table: events, cursor_column: day").Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		id, _ := batch.Meta(batch.Len()-1, route.MessageIDKey)
		return string(id)
	}

	before := lastID()
	db.exec(t, "DELETE FROM events WHERE id = 1")
	if after := lastID(); after != before || after == "" {
		t.Errorf("row 2 had the id %q, and now has %q", before, after)
	}
}
