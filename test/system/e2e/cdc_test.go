//go:build servers

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestPostgresChangesArriveOnceThroughFiveKillsAndAFreeze(t *testing.T) {
	t.Parallel()
	pg := harness.StartPostgres(t)
	from := pg.NewDatabase(t)
	harness.PostgresExec(t, from, "CREATE TABLE t (id int PRIMARY KEY, v int)")
	testChangesArriveOnce(t, changingTable{
		system: "PostgreSQL behind postgres_cdc",
		input:  fmt.Sprintf("postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: t}", from),
		output: pg.NewDatabase(t),
		insert: "INSERT INTO t SELECT i, 1 FROM generate_series(0, %d - 1) i",
		exec: func(ctx context.Context) func(query string) error {
			conn := harness.PostgresConnect(t, from)
			return func(query string) error {
				_, err := conn.Exec(ctx, query)
				return err
			}
		},
	})
}

//tier:soak
func TestMySQLChangesArriveOnceThroughFiveKillsAndAFreeze(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	harness.MariaDBExec(t, conn, "SET GLOBAL binlog_row_metadata = 'FULL'; CREATE TABLE t (id int PRIMARY KEY, v int)")
	testChangesArriveOnce(t, changingTable{
		system: "MariaDB behind mysql_cdc",
		input:  fmt.Sprintf("mysql_cdc: {url: %q, tables: t}", server.URL(name)),
		output: harness.Postgres(t).NewDatabase(t),
		insert: "INSERT INTO t SELECT seq, 1 FROM seq_0_to_%d WHERE seq < %[1]d",
		exec: func(ctx context.Context) func(query string) error {
			return func(query string) error {
				_, err := conn.ExecContext(ctx, query)
				return err
			}
		},
	})
}

// changingTable has the columns id and v.
type changingTable struct {
	system, input string
	output        string // a database of PostgreSQL
	insert        string // adds a number of rows in one transaction
	exec          func(ctx context.Context) func(query string) error
}

// testChangesArriveOnce keeps making changes in transactions of 1 to 50,000. Meanwhile the owner
// of the route is killed five times, and a frozen owner wakes up. Each change must arrive once, and
// those of a key in the order of their commits.
func testChangesArriveOnce(t *testing.T, table changingTable) {
	const keys, kills = 50_000, 5
	ctx := t.Context()
	to := table.output
	harness.PostgresExec(t, to, "CREATE TABLE t (ord bigserial, id int, v int)")

	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1", "n2", "n3")
	fleettest.Must(t, f.Voters(ctx, 3))
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  cdc:
    input:
      %s
    output:
      sqlx: {url: %q, insert_query: "INSERT INTO t (id, v) VALUES (${payload:id}, ${payload:v})", bulk_copy: true}
    required_delivery: exactly-once
`, table.input, to))
	fleettest.Must(t, f.Until(ctx, time.Minute, "the route runs", func(l fleet.Leases) bool { return l.Count("running", "") == 1 }))

	stop := feedChanges(t, table.exec(ctx), table.insert, keys)
	owner := func() (name string) {
		fleettest.Must(t, fleet.Eventually(ctx, time.Minute, func() error {
			l, err := f.Leases(ctx) // the node that is asked may still be starting
			name = l.Busiest("")
			return err
		}))
		return name
	}
	arrived := rowCounter(t, to, "t")
	progress := func() {
		t.Helper()
		before := arrived()
		fleettest.Must(t, fleet.Eventually(ctx, time.Minute, func() error {
			if arrived() == before {
				return fmt.Errorf("still %d changes", before)
			}

			return nil
		}))
	}

	progress()
	frozen := owner()
	f.Freeze(frozen)
	fleettest.Must(t, f.MovedFrom(ctx, frozen, 1))
	progress()
	f.Thaw(frozen)
	for range kills {
		victim := owner()
		f.Kill(victim)
		fleettest.Must(t, f.MovedFrom(ctx, victim, 1))
		fleettest.Must(t, f.Start(victim))
		progress()
	}

	t.Logf("%d changes had arrived after the last kill", arrived())
	changes := stop()
	fleettest.Must(t, fleet.Eventually(ctx, time.Minute, func() error {
		if n := arrived(); n < changes {
			return fmt.Errorf("%d of %d changes", n, changes)
		}

		return nil
	}))
	harness.ReportOutcome(t, table.system, fmt.Sprintf("nodes frozen, and killed %d times", kills), changes,
		arrived(), harness.PostgresValue[int](t, to, "SELECT count(DISTINCT (id, v)) FROM t"))

	if n := harness.PostgresValue[int](t, to, "SELECT count(*) FROM (SELECT v - lag(v, 1, 0) OVER (PARTITION BY id ORDER BY ord) AS step FROM t) s WHERE step <> 1"); n != 0 {
		t.Errorf("%d changes out of order in their key", n)
	}

	fleettest.NoNoise(t, f, frozen)
}

// feedChanges inserts all keys in one transaction. Then it updates them in transactions of many
// sizes, until it is stopped. v counts the changes of a key from 1.
func feedChanges(t *testing.T, exec func(query string) error, insert string, keys int) (stop func() (changes int)) {
	fleettest.Must(t, exec(fmt.Sprintf(insert, keys)))

	changes, sizes := keys, []int{1, 7, 1, 300, 40, 1, 2000, 1, 90, 1}
	stopFeed := testkit.Feed(t, 100*time.Millisecond, func(round int) error {
		size := sizes[round%len(sizes)]
		first := changes * 7 % (keys - size)
		changes += size

		return exec(fmt.Sprintf("UPDATE t SET v = v + 1 WHERE id >= %d AND id < %d", first, first+size))
	})

	return func() int {
		stopFeed()
		return changes
	}
}
