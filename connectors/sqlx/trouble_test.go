//go:build servers

package sqlx_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/sink"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/standbys"
)

// postgresTroubles lets triggers give the errors of the server. A pooler keeps its own connections, so
// only a direct writer can leave a server that has lost its role.
func postgresTroubles(url string, isDirect bool) []sinktest.Trouble {
	raise := func(t *testing.T, condition, code string) {
		harness.PostgresExec(t, url, fmt.Sprintf(`CREATE OR REPLACE FUNCTION trouble() RETURNS trigger LANGUAGE plpgsql AS
			$$ BEGIN IF %s THEN RAISE %s; END IF; RETURN NULL; END $$;
			CREATE OR REPLACE TRIGGER trouble BEFORE INSERT ON t EXECUTE FUNCTION trouble();
			CREATE OR REPLACE TRIGGER trouble BEFORE INSERT OR UPDATE ON %s EXECUTE FUNCTION trouble()`, condition, code, ckpt.DefaultTable))
	}

	troubles := []sinktest.Trouble{{Name: "a full disk", Begin: func(t *testing.T) func() {
		raise(t, "true", "disk_full")
		return func() { raise(t, "false", "disk_full") }
	}}}
	if !isDirect {
		return troubles
	}

	return append(troubles, sinktest.Trouble{Name: "the open connections lead to a standby", Begin: func(t *testing.T) func() {
		var now string
		if err := harness.PostgresConnect(t, url).QueryRow(t.Context(), "SELECT now()::text").Scan(&now); err != nil {
			t.Fatal(err)
		}

		raise(t, "(SELECT backend_start FROM pg_stat_get_activity(pg_backend_pid())) < '"+now+"'", "read_only_sql_transaction")
		return func() {}
	}})
}

// Hazard: only the server enforces statement_timeout, and a frozen one keeps its connections alive.
func TestACommitToAFrozenPostgreSQLEnds(t *testing.T) {
	t.Parallel()
	server := harness.Postgres(t)
	address := fmt.Sprintf("127.0.0.1:%d", server.Port)
	url, proxy := server.NewDatabase(t), harness.NewProxy(t, address)
	harness.PostgresExec(t, url, "CREATE TABLE t (payload text)")

	run := start(t, sqlx.Config{URL: strings.Replace(url, address, proxy.Addr, 1), Table: "t"}, 1)
	sqlx.SetCommitTimeout(run.sink, 100*time.Millisecond)
	proxy.Still(harness.Replies)
	defer proxy.Heal()

	if err := run.commit(t.Context(), batchOf(1, func(int) string { return "row" })); connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("got %v, want an error of the connection", err)
	}
}

// Hazard: with the shorter limit of a checkpoint_store, an output with a slow standby could never claim its record.
func TestTheStoreOfAnOutputHasTheLimitOfItsCommits(t *testing.T) {
	t.Parallel()
	url := harness.StartPostgres(t).URL("postgres")
	harness.PostgresExec(t, url, "CREATE TABLE t (payload text)")

	run := start(t, sqlx.Config{URL: url, Table: "t"}, 1)
	sqlx.SetCommitTimeout(run.sink, 3*time.Second)
	store, err := run.sink.(*sink.PostgresSink).OpenStore(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	standbys.Lose(t, url)
	err = store.Swap(t.Context(), "key", 0, checkpoint.Record{ClusterUID: "c", Epoch: 1, Run: "r", Version: 1})
	if err == nil || !strings.Contains(err.Error(), "within 3s") {
		t.Errorf("got %v, want the limit of the output", err)
	}

	if _, err = store.List(t.Context(), ""); err == nil || !strings.Contains(err.Error(), "within 3s") {
		t.Errorf("a confirmed read got %v, want the limit of the output", err)
	}
}
