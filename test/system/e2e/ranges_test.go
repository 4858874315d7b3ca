//go:build servers

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheRangesOfATableRunOnThreeNodesAndOutliveAnOwner(t *testing.T) {
	t.Parallel()
	const rows, patience = 9000, time.Minute
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, fmt.Sprintf(`CREATE TABLE orders (id uuid PRIMARY KEY, n int); CREATE TABLE copied (id uuid, n int);
		INSERT INTO orders SELECT md5(n::text)::uuid, n FROM generate_series(1, %d) n`, rows))
	expectCopies := func(want int) {
		t.Helper()
		got := harness.PostgresValue[string](t, db, "SELECT count(*) || ' rows, ' || count(DISTINCT id) || ' ids' FROM copied")
		if got != fmt.Sprintf("%d rows, %[1]d ids", want) {
			t.Fatalf("%s, want %d", got, want)
		}
	}

	// A row in the middle of each range waits for a lock, so that no range ends before the kill.
	gate := harness.PostgresConnect(t, db)
	_, err := gate.Exec(t.Context(), `SELECT pg_advisory_lock(7);
		CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN IF NEW.n = 0 THEN PERFORM pg_advisory_xact_lock_shared(7); END IF; RETURN NEW; END';
		CREATE TRIGGER gate BEFORE INSERT ON copied FOR EACH ROW EXECUTE FUNCTION gate();
		UPDATE orders SET n = 0 WHERE left(id::text, 1) IN ('3', '8', 'e')`)
	fleettest.Must(t, err)

	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "a", "b", "c")
	spec := func(partitions int) string {
		return fmt.Sprintf(`copy:
  input:
    middlewares: [{limiter: {messages_per_second: 6000}}]
    sqlx: {url: %q, table: orders, cursor_column: id, partitions: %d}
  output: {sqlx: {url: %[1]q, table: copied, columns: auto}}
  required_delivery: exactly-once
  exit_on_empty: true
  batch_size: 100
`, db, partitions)
	}
	fleettest.Apply(t, f, spec(3))
	fleettest.Must(t, f.Until(t.Context(), patience, "each node runs a range", func(l fleet.Leases) bool {
		return l.Count("running", "a") == 1 && l.Count("running", "b") == 1 && l.Count("running", "c") == 1
	}))
	harness.Eventually(t, patience, func() error {
		if waiting := harness.PostgresValue[int](t, db, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"); waiting < 3 {
			return fmt.Errorf("%d ranges have reached the lock", waiting)
		}

		return nil
	})

	// The table changes, so the next leader would choose other boundaries.
	harness.PostgresExec(t, db, "DELETE FROM orders WHERE n % 2 = 1 AND id IN (SELECT id FROM copied)")
	leader := ""
	for _, name := range []string{"a", "b", "c"} {
		if strings.Contains(f.Log(name), "splitting the input") {
			leader = name
		}
	}

	f.Kill(leader)
	fleettest.Must(t, gate.Close(t.Context()))
	fleettest.Done(t, f, 3, patience)
	expectCopies(rows)

	// Another number of ranges can't continue, but it can start again.
	changed := fleettest.Write(t, f.Dir, "changed.yaml", strings.Replace(spec(2), "6000", "1000000", 1))
	if _, err := f.Ctl(t.Context(), "apply", changed, "--position", "keep"); err == nil || !strings.Contains(err.Error(), "--position earliest") {
		t.Fatalf("kept the positions of other ranges: %v", err)
	}

	harness.PostgresExec(t, db, "TRUNCATE copied")
	_, err = f.Ctl(t.Context(), "apply", changed, "--position", "earliest")
	fleettest.Must(t, err)
	fleettest.Must(t, f.Until(t.Context(), patience, "two ranges are done", func(l fleet.Leases) bool { return len(l) == 2 && l.Count("done", "") == 2 }))
	expectCopies(harness.PostgresValue[int](t, db, "SELECT count(*) FROM orders"))
}

func TestACopyEndsIfItsTableCannotBeSplit(t *testing.T) {
	t.Parallel()
	ctl, db := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE VIEW broken AS SELECT 1 / n AS id FROM generate_series(0, 1) n")

	for table, words := range map[string]string{"missing": "create the table", "broken": "division by zero"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		out, err := runWith(ctx, nil, ctl, "copy", db+"?cursor_column=id&partitions=2&table="+table, "null:", "--drain", "--data-dir", t.TempDir())
		cancel()
		if err == nil || !strings.Contains(out, words) {
			t.Errorf("%s: %v, want an error with %q:\n%s", table, err, words, out)
		}
	}
}
