//go:build servers

package postgres_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/standbys"
)

func TestACommitThatNoStandbyConfirmedFails(t *testing.T) {
	t.Parallel()
	url := harness.StartPostgres(t, "client_min_messages=error").URL("postgres")
	harness.PostgresExec(t, url, "CREATE TABLE t (id int)")
	pooledURL := harness.PgBouncer(t, url)
	standbys.Lose(t, url)

	const insert = "INSERT INTO t VALUES (1)"
	newClient := func(url string) *postgres.Client {
		config, err := postgres.Parse(url, postgres.Options{})
		if err != nil {
			t.Fatal(err)
		}

		client := config.NewClient(pool.Options{})
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
	statement := func(client *postgres.Client) func(context.Context) error {
		return func(ctx context.Context) error { return errorOf(client.Exec(ctx, insert)) }
	}
	transaction := func(db *sql.DB) func(context.Context) error {
		return func(ctx context.Context) error {
			txn, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}

			_, _ = txn.ExecContext(ctx, insert) // Commit fails too
			return txn.Commit()
		}
	}

	direct, pooled := newClient(url), newClient(pooledURL)
	directDB, pooledDB := direct.BorrowedDB(), pooled.BorrowedDB()
	defer directDB.Close()
	defer pooledDB.Close()

	for _, function := range []string{"pg_cancel_backend", "pg_terminate_backend"} {
		batched, copying := connect(t, url, postgres.Options{}).PgConn(), connect(t, url, postgres.Options{}).PgConn()
		for name, write := range map[string]func(context.Context) error{
			"statement": statement(direct), "pooled statement": statement(pooled),
			"transaction": transaction(directDB), "pooled transaction": transaction(pooledDB),
			"database/sql": func(ctx context.Context) error {
				return errorOf(directDB.ExecContext(ctx, "INSERT INTO t VALUES ($1)", 1))
			},
			"database/sql without parameters": func(ctx context.Context) error { return errorOf(directDB.ExecContext(ctx, insert)) },
			"batch": func(ctx context.Context) error {
				var batch pgconn.Batch
				for _, text := range []string{"BEGIN", insert, "COMMIT"} {
					batch.ExecParams(text, nil, nil, nil, nil)
				}

				return errorOf(batched.ExecBatch(ctx, &batch).ReadAll())
			},
			"copy": func(ctx context.Context) error {
				return errorOf(copying.CopyFrom(ctx, strings.NewReader("1\n"), "COPY t FROM STDIN"))
			},
		} {
			harness.PostgresExec(t, url, "SET synchronous_commit = local; DELETE FROM t")
			_, err := standbys.Interrupt(t, url, function, write)
			if postgres.Classify(err) != postgres.ClassConnection || !strings.Contains(err.Error(), "standbys") {
				t.Errorf("%s after %s: got %v, want an unknown outcome", name, function, err)
			}

			if rows := harness.PostgresValue[int](t, url, "SELECT count(*) FROM t"); rows > 1 {
				t.Errorf("%s after %s: the driver wrote the row %d times", name, function, rows)
			}
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }
