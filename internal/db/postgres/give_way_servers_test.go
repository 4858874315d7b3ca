//go:build servers

package postgres_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func TestWorkGivesWayToASessionThatWaits(t *testing.T) {
	for name, c := range map[string]struct{ held, running, waiting string }{
		"a statement with a lock": {"BEGIN; SELECT FROM t", "SELECT pg_sleep(600)", "ALTER TABLE t ADD b int"},
		"an idle lock":            {"BEGIN; SELECT FROM t", "", "TRUNCATE t"},
		"an idle snapshot":        {"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT", "", "CREATE INDEX CONCURRENTLY ON t (a)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, url, "CREATE TABLE t (a int)")
			role := harness.PostgresRole(t, url, harness.PostgresReader)
			conn, watcher := harness.PostgresConnect(t, role), harness.PostgresConnect(t, role)
			if _, err := conn.Exec(t.Context(), c.held); err != nil {
				t.Fatal(err)
			}

			ended := make(chan error, 1)
			go func() {
				lend := func(_ context.Context, use func(*pgx.Conn) error) error { return use(watcher) }
				ended <- postgres.GiveWay(t.Context(), conn, lend, func(ctx context.Context) error {
					if _, err := conn.Exec(ctx, c.running); err != nil {
						return err
					}

					<-ctx.Done()
					return ctx.Err()
				})
			}()

			harness.PostgresExec(t, url, c.waiting)
			if err := <-ended; !errors.Is(err, postgres.ErrGaveWay) {
				t.Errorf("got %v", err)
			}
		})
	}
}
