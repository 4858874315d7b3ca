//go:build servers

package sqlx_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestSinkThroughPgBouncer(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"upsert", "columns with a key"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := harness.Postgres(t).NewDatabase(t)
			testSink(t, name, url, harness.PgBouncer(t, url))
		})
	}
}

// The frozen owner holds its locks in a session of the pooler, which no record can name.
func TestFenceHoldsThroughPgBouncer(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"before fence", "before BEGIN"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			direct := harness.Postgres(t).NewDatabase(t)
			url := harness.PgBouncer(t, direct)
			harness.PostgresExec(t, direct, "CREATE TABLE t (id int PRIMARY KEY)")
			old := startFrozenOwner(t, mode, url)
			next := start(t, sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: true}, 2)
			if err := next.commit(t.Context(), batchOf(500, ids(0))); err != nil {
				t.Fatalf("the successor: %v", err)
			}

			// Only the fence can refuse the old rows now.
			harness.PostgresExec(t, direct, "ALTER TABLE t DROP CONSTRAINT t_pkey")
			old.Thaw()
			<-old.Done()
			if log := old.Log(); checkpoint.FenceEnabled && !strings.Contains(log, "class fenced") {
				t.Errorf("the woken owner: %s", log)
			}

			count := func(what string) int { return harness.PostgresValue[int](t, direct, "SELECT count("+what+") FROM t") }
			harness.ReportOutcome(t, "PostgreSQL behind PgBouncer", "owner frozen "+mode+", woken after its successor wrote", 500, count("*"), count("DISTINCT id"))
		})
	}
}

func TestSettingsOfTheDatabaseDoNotComeThroughPgBouncer(t *testing.T) {
	t.Parallel()
	direct := harness.Postgres(t).NewDatabase(t)
	url := harness.PgBouncer(t, direct)
	harness.PostgresExec(t, direct, `DO $$ BEGIN
			EXECUTE format('ALTER DATABASE %1$I SET synchronous_commit = off; ALTER DATABASE %1$I SET intervalstyle = iso_8601;
				ALTER DATABASE %1$I SET default_transaction_isolation = serializable', current_database());
		END $$;
		CREATE TABLE t (id int PRIMARY KEY, pause interval DEFAULT '1 day',
			settings text DEFAULT current_setting('synchronous_commit') || ', ' || current_setting('transaction_isolation'))`)
	if err := start(t, sqlx.Config{URL: url, InsertQuery: keyed}, 1).commit(t.Context(), batchOf(5, ids(0))); err != nil {
		t.Fatal(err)
	}

	rows := drainTable(t, url, "table: t, cursor_column: id", message.Position{}, 2).payloads()
	if len(rows) != 5 || rows[4] != `{"id":4,"pause":"1 day","settings":"on, read committed"}` {
		t.Errorf("read %q", rows)
	}

	// A queue changes rows with single statements, which have the settings of the database.
	err := newSource(t, url, "table: t").Check(t.Context())
	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "SET synchronous_commit = on") {
		t.Errorf("a queue: %v", err)
	}
}

func TestLookupsThroughPgBouncer(t *testing.T) {
	t.Parallel()
	url := harness.PgBouncer(t, harness.Postgres(t).NewDatabase(t))
	answers, err := lookUp(t, url, "SELECT 6 / ${payload:id}::int AS n", `{"id":2}`, `{"id":0}`, `{"id":3}`)
	bad, _ := errors.AsType[*connectors.RowsError](err)
	if got := strings.Join(answers, "|"); got != `{"n":3}||{"n":2}` || bad == nil || len(bad.Rows) != 1 || bad.Rows[0].Index != 1 {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestReplicationAndSyncsNameAPooler(t *testing.T) {
	t.Parallel()
	config, err := dial.Parse(harness.PgBouncer(t, harness.Postgres(t).NewDatabase(t)), dial.Options{})
	if err != nil {
		t.Fatal(err)
	}

	_, session := config.ConnectText(t.Context())
	_, _, replication := config.ConnectReplication(t.Context())
	for _, err := range []error{session, replication} {
		if dial.Classify(err) != dial.ClassPermanent || !strings.Contains(dial.ShortenConnectError(err).Error(), "use the address of the server itself") {
			t.Errorf("got %v", err)
		}
	}
}
