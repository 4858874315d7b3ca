//go:build servers

package postgres_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func newClient(t *testing.T, url string, opt pool.Options) *postgres.Client {
	t.Helper()
	config, err := postgres.Parse(url, postgres.Options{})
	if err != nil {
		t.Fatal(err)
	}

	client := config.NewClient(opt)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Another route keeps the connection open while a queue table is created again.
func TestANewClientDoesNotInheritTheStatementsOfADroppedTable(t *testing.T) {
	t.Parallel()
	url, node := harness.Postgres(t).NewDatabase(t), pool.Options{Servers: new(pool.Servers), Max: 1}
	for _, typ := range []string{"text", "jsonb"} {
		harness.PostgresExec(t, url, "DROP TABLE IF EXISTS jobs; CREATE TABLE jobs AS SELECT '7'::"+typ+" payload")
		db := newClient(t, url, node).BorrowedDB()
		var payload string
		if err := errors.Join(db.QueryRowContext(t.Context(), "SELECT payload FROM jobs").Scan(&payload), db.Close()); err != nil || payload != "7" {
			t.Errorf("%s: got %q, %v", typ, payload, err)
		}
	}
}

func TestPoolMaxConnsOfTheURLSetsTheBound(t *testing.T) {
	t.Parallel()
	const bound = pool.DefaultMax + 2
	client := newClient(t, harness.Postgres(t).NewDatabase(t)+"?pool_max_conns=12", pool.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	for range bound - 1 { // the last one is for other clients
		conn, err := client.Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(conn.Release)
	}
}
