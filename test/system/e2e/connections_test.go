//go:build servers

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Each partition reads from the server and writes to it, and the server refuses the 41st connection.
//
//tier:soak
func TestThreeHundredPartitionsRunOnFortyConnections(t *testing.T) {
	t.Parallel()
	const routes, ranges, rows, patience = 5, 60, 6000, 2 * time.Minute
	admin := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, admin, fmt.Sprintf(`CREATE ROLE forty LOGIN CONNECTION LIMIT 40; GRANT ALL ON SCHEMA public TO forty; SET ROLE forty;
		CREATE TABLE orders AS SELECT generate_series(1, %d) id; ALTER TABLE orders ADD PRIMARY KEY (id); ANALYZE orders; CREATE TABLE copied (id int)`, rows))
	url := strings.Replace(admin, "postgres@", "forty@", 1)

	f := fleettest.New(t, "")
	f.TTL = 30 * time.Second // no node fails
	fleettest.Start(t, f, "a", "b", "c")
	var spec string
	for i := range routes {
		spec += fmt.Sprintf(`r%d:
  input: {sqlx: {url: %q, table: orders, cursor_column: id, partitions: %d, polling_interval_ms: 5000}}
  output: {sqlx: {url: %[2]q, table: copied, columns: auto}}
  batch_size: 40
`, i, url, ranges)
	}

	fleettest.Apply(t, f, spec)
	most := 0
	harness.Eventually(t, patience, func() error {
		most = max(most, harness.PostgresValue[int](t, admin, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'forty'"))
		if complete := harness.PostgresValue[int](t, admin, "SELECT count(*) FROM (SELECT FROM copied GROUP BY id HAVING count(*) = $1) ids", routes); complete != rows {
			return fmt.Errorf("%d of %d rows were copied once by each route", complete, rows)
		}

		return nil
	})
	fleettest.Must(t, f.Until(t.Context(), patience, "all partitions run", func(l fleet.Leases) bool { return l.Count("running", "") == routes*ranges }))

	t.Logf("at most %d connections", most)
	for _, name := range []string{"a", "b", "c"} {
		if strings.Contains(f.Log(name), "too many connections") {
			t.Errorf("the server refused node %s", name)
		}
	}

	// apply warns of more than the server allows.
	greedy := fleettest.Write(t, f.Dir, "greedy.yaml", strings.Replace(spec, "columns: auto", "columns: auto, max_connections: 14", 1))
	out, err := f.Ctl(t.Context(), "apply", greedy, "--dry-run", "--position", "keep", "-o", "json")
	if err != nil || !strings.Contains(string(out), "3 nodes may open 42 connections") || !strings.Contains(string(out), "max_connections: 13 or less") {
		t.Errorf("apply: %s, %v", out, err)
	}
}

// With a single connection, each part of a route that asks for a second one waits forever.
//
//tier:soak PgBouncer|MariaDB
func TestARouteThatUsesOneServerForEverythingDoesNotDeadlock(t *testing.T) {
	t.Parallel()
	const tables = `CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE loaded (id int PRIMARY KEY);
		CREATE TABLE one (id int PRIMARY KEY CHECK (id <> 7)); CREATE TABLE two (id int); CREATE TABLE letters (id varchar(200) PRIMARY KEY, payload text);
		INSERT INTO orders WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < 200) SELECT id FROM n`
	const counts = "SELECT concat_ws(' ', (SELECT count(*) FROM one), (SELECT count(*) FROM two), (SELECT count(*) FROM letters), (SELECT count(*) FROM loaded))"

	for _, system := range []string{"PostgreSQL", "PgBouncer", "MariaDB"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			var url string
			var count func() string
			if system == "MariaDB" {
				server := harness.MariaDB(t)
				name := server.NewDatabase(t)
				conn := server.Connect(t, name)
				for statement := range strings.SplitSeq(tables, ";") {
					harness.MariaDBExec(t, conn, statement)
				}

				url, count = server.URL(name), func() string { return harness.MariaDBValue[string](t, conn, counts) }
			} else {
				direct := harness.Postgres(t).NewDatabase(t)
				harness.PostgresExec(t, direct, tables)
				url, count = direct, func() string { return harness.PostgresValue[string](t, direct, counts) }
			}

			if system == "PgBouncer" {
				url = harness.PgBouncer(t, url)
			}

			f := fleettest.New(t, "")
			f.TTL = 30 * time.Second // no node fails
			fleettest.Start(t, f, "a")
			fleettest.Apply(t, f, fmt.Sprintf(`everything:
  input:
    sqlx: {%[1]s, table: orders, cursor_column: id, partitions: 4}
    middlewares:
      - deduplication: {store: %[2]q, key: "${payload:id}", ttl_seconds: 600}
      - lookup: {from: {sqlx: {%[1]s, lookup_query: "SELECT id FROM orders WHERE id = ${payload:id}"}}, into: found}
  output:
    fanout:
      - sqlx: {%[1]s, table: one, columns: auto, key: id}
        middlewares: [{dlq: {endpoint: {sqlx: {%[1]s, table: letters}}}}]
      - sqlx: {%[1]s, table: two, columns: auto}
  checkpoint_store: %[2]q
  batch_size: 10
  exit_on_empty: true
load:
  input: {sqlx: {%[1]s, table: orders, cursor_column: id}}
  output: {sqlx: {%[1]s, table: loaded, columns: auto, load_mode: replace}}
  batch_size: 10
  exit_on_empty: true
`, fmt.Sprintf("url: %q, max_connections: 1", url), url))
			fleettest.Done(t, f, 5, time.Minute)
			if got, want := count(), "199 200 1 200"; got != want {
				t.Errorf("the tables have %s rows, want %s", got, want)
			}
		})
	}
}

func TestCheckpointStoresOfAllRoutesShareTheConnections(t *testing.T) {
	t.Parallel()
	const routes = 5
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
	f := fleettest.New(t, "")
	f.TTL = 30 * time.Second // no node fails
	fleettest.Start(t, f, "a")

	var spec string
	for i := range routes {
		spec += fmt.Sprintf(`r%d:
  input: {sqlx: {url: %q, table: orders, cursor_column: id, max_connections: 2}}
  output: {file: {path: %[3]s/out%[1]d.jsonl}}
  checkpoint_store: %[2]q
`, i, url, f.Dir)
	}

	fleettest.Apply(t, f, spec)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "all routes run", func(l fleet.Leases) bool { return l.Count("running", "") == routes }))
	harness.Eventually(t, time.Minute, func() error {
		if n := harness.PostgresValue[int](t, url, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'mqb %'"); n > 2 {
			return fmt.Errorf("the node has %d connections, want at most 2", n)
		}

		return nil
	})
}
