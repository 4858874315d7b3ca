//go:build servers

package sqlx_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// startPartitions opens n runs of one output on a node.
func startPartitions(t *testing.T, node *connectors.Scope, url, table string, maxConnections int32, n int) (runs []*run) {
	t.Helper()
	cfg := &sqlx.Config{}
	route.SetDefaults(cfg)
	cfg.URL, cfg.Table, cfg.Columns, cfg.Key, cfg.MaxConnections = url, table, "auto", []string{"id"}, maxConnections
	sink, err := sqlx.Type().NewSink(cfg, connectors.Site{Spec: &route.Spec{Name: table}, Env: connectors.Env{Scope: node}})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	for i := range n {
		r, err := openClaim(t.Context(), sink, connectors.Claim{Epoch: 1, Key: recordKey + table + strconv.Itoa(i)})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = r.writer.Close() })
		runs = append(runs, r)
	}

	return runs
}

func TestPartitionsShareMaxConnections(t *testing.T) {
	t.Parallel()
	for system, sessions := range map[string]string{
		"PostgreSQL": "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'mqb %'",
		"MariaDB":    "SELECT count(*) - 1 FROM information_schema.processlist WHERE db = database()",
	} {
		db := newInputDatabase(t, system)
		db.exec(t, "CREATE TABLE t (id int PRIMARY KEY)")
		var group sync.WaitGroup
		for i, r := range startPartitions(t, new(connectors.Scope), db.writerURL, "t", 3, 30) {
			group.Go(func() {
				if err := r.commit(t.Context(), batchOf(10, ids(10*i))); err != nil {
					t.Errorf("%s: %v", system, err)
				}
			})
		}

		group.Wait()
		harness.Eventually(t, 10*time.Second, func() error { // the server ends a session after it was closed
			rows, open := harness.MariaDBValue[int](t, db.admin, "SELECT count(*) FROM t"), harness.MariaDBValue[int](t, db.admin, sessions)
			if rows != 300 || open > 3 {
				return fmt.Errorf("%s: %d rows and %d connections, want 300 and at most 3", system, rows, open)
			}

			return nil
		})
	}
}

func TestALockedTableDoesNotStopOtherRoutes(t *testing.T) {
	t.Parallel()
	url, node := harness.Postgres(t).NewDatabase(t), new(connectors.Scope)
	harness.PostgresExec(t, url, "CREATE TABLE locked (id int PRIMARY KEY); CREATE TABLE free (id int PRIMARY KEY)")
	stuck, other := startPartitions(t, node, url, "locked", 4, 8), startPartitions(t, node, url, "free", 4, 1)[0]
	lock := harness.PostgresConnect(t, url)
	if _, err := lock.Exec(t.Context(), "BEGIN; LOCK TABLE locked"); err != nil {
		t.Fatal(err)
	}

	results := make(chan error, len(stuck))
	for i, r := range stuck {
		go func() { results <- r.commit(context.Background(), batchOf(1, ids(i))) }()
	}

	harness.Eventually(t, 10*time.Second, func() error {
		if n := harness.PostgresValue[int](t, url, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"); n < 3 {
			return fmt.Errorf("%d partitions wait for the lock", n)
		}

		return nil
	})
	if err := other.commit(t.Context(), batchOf(1, ids(0))); err != nil {
		t.Error(err)
	}

	// None has timed out, so the other route didn't have to wait for that.
	_ = lock.Close(t.Context())
	for range stuck {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

// A session has the temporary tables of only a few outputs.
func TestManyUpsertingRoutesShareOneConnection(t *testing.T) {
	t.Parallel()
	url, node := harness.Postgres(t).NewDatabase(t), new(connectors.Scope)
	var runs []*run
	for i := range 10 {
		harness.PostgresExec(t, url, fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, only%[1]d int)", i))
		runs = append(runs, startPartitions(t, node, url, fmt.Sprint("t", i), 1, 1)...)
	}

	commitAll := func(rows int) {
		for i, r := range runs {
			if err := r.commit(t.Context(), batchOf(rows, func(id int) string { return fmt.Sprintf(`{"id":%d,"only%d":7}`, id, i) })); err != nil {
				t.Fatal(err)
			}

			expect(t, url, fmt.Sprintf("SELECT sum(only%d) FROM t%[1]d", i), strconv.Itoa(7*rows))
		}
	}

	// Small commits leave the catalog alone.
	const temporary = " FROM pg_class WHERE relpersistence = 't' AND relkind = 'r'"
	newest := harness.PostgresValue[string](t, url, "SELECT max(oid)::text"+temporary)
	commitAll(2)
	expect(t, url, "SELECT max(oid)::text"+temporary, newest)

	commitAll(300)
	expect(t, url, "SELECT count(*) <= 16"+temporary, "true")
}
