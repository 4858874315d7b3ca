//go:build servers

package seeds

import (
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// expectFewReads waits until PostgreSQL has counted the deletes from the table outbox, at the latest when
// their session ends. Then it checks how many rows all statements have read.
func expectFewReads(t *testing.T, database string, deletes int64) {
	t.Helper()
	const readsPerDelete = 5
	count := func(counter string) int64 {
		return harness.PostgresValue[int64](t, database, "SELECT "+counter+" FROM pg_stat_user_tables WHERE relname = 'outbox'")
	}
	harness.Eventually(t, time.Minute, func() error {
		if counted := count("n_tup_del"); counted != deletes {
			return fmt.Errorf("%d rows were deleted, want %d", counted, deletes)
		}

		return nil
	})

	if reads := count("seq_tup_read + idx_tup_fetch"); reads > readsPerDelete*deletes {
		t.Errorf("the server read %d rows to delete %d", reads, deletes)
	}
}

//tier:soak equal_times|collated_text
func TestABacklogOfEventsIsNotScannedForEachBatch(t *testing.T) {
	t.Parallel()
	const events = 30000
	for name, column := range map[string]struct{ definition, value string }{
		"unique numbers": {"bigint UNIQUE", "i"},
		"equal times":    {"timestamptz", "to_timestamp(i / 7)"},
		"collated text":  {`text COLLATE "en-x-icu"`, "CASE WHEN i % 3 = 0 THEN upper(md5(i::text)) ELSE md5(i::text) END"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, database, fmt.Sprintf(`CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq %s);
				CREATE INDEX ON outbox (seq); INSERT INTO outbox (seq) SELECT %s FROM generate_series(1, %d) i; ANALYZE outbox`, column.definition, column.value, events))

			r := newTextRoute(t, fmt.Sprintf(`{input: {sqlx: {url: %q, table: outbox, order_column: seq, delete_after_read: true}},
  output: {file: {path: events.jsonl}}}`, outboxRole(t, database, "SELECT, DELETE")))
			r.run()

			expectFewReads(t, database, events)
		})
	}
}
