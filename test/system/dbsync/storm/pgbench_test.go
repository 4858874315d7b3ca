//go:build servers

package storm

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// pgbench is the bank that comes with PostgreSQL. Its history has no key.
type pgbench struct {
	t        testing.TB
	rate     int
	server   *harness.PostgresServer
	database string // its URL
	load     *harness.Process
}

func newPgbench(t testing.TB, size size, isOrdinary bool) *pgbench {
	b := &pgbench{t: t, rate: size.rate, server: harness.StartPostgres(t)}
	if isOrdinary {
		b.database = newOwnedDatabase(t, b.server, "REPLICATION")
	} else {
		b.database = b.server.NewDatabase(t)
	}

	initializePgbench(t, b.server, b.database, "--foreign-keys", "--scale="+strconv.Itoa(size.branches))
	return b
}

// newOwnedDatabase returns the URL of a database for its owner, who is not a superuser.
func newOwnedDatabase(t testing.TB, server *harness.PostgresServer, attributes string) string {
	harness.PostgresExec(t, server.URL("postgres"), "CREATE ROLE app LOGIN "+attributes)
	harness.PostgresExec(t, server.URL("postgres"), "CREATE DATABASE bank OWNER app")
	return strings.Replace(server.URL("bank"), "//postgres@", "//app@", 1)
}

func initializePgbench(t testing.TB, server *harness.PostgresServer, url string, args ...string) {
	_, err := fleet.Run(t.Context(), server.Program("pgbench"), append(args, "--initialize", url)...)
	fleettest.Must(t, err)
}

func (b *pgbench) url() string { return b.database }

func (*pgbench) tables() [5]table {
	return [5]table{
		{"pgbench_accounts", "abalance", "aid, bid, abalance, filler, credit"},
		{"pgbench_tellers", "tbalance", "tid, bid, tbalance, filler"},
		{"pgbench_branches", "bbalance", "bid, bbalance, filler"},
		{"pgbench_history", "delta", "tid, bid, aid, delta, mtime, filler"},
		{"audit", "delta", "id, delta"},
	}
}

func (b *pgbench) startLoad() {
	// Without --no-vacuum, each start would empty the history.
	b.load = harness.Start(b.t, harness.Spec{
		Path: b.server.Program("pgbench"),
		Args: []string{"--no-vacuum", "--client=8", "--protocol=prepared", "--time=86400", "--rate=" + strconv.Itoa(b.rate), b.database},
	})
}

func (b *pgbench) stopLoad() {
	b.load.Kill()
	harness.Eventually(b.t, patience, func() error {
		if left := harness.PostgresValue[int](b.t, b.database, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'"); left > 0 {
			return fmt.Errorf("pgbench still has %d sessions", left)
		}

		return nil
	})
}

func (b *pgbench) crash() {
	b.server.Kill()
	b.load.Kill()
	b.server.Restart(b.t)
	b.startLoad()
}

func (b *pgbench) addColumn() {
	harness.PostgresExec(b.t, b.database, "ALTER TABLE pgbench_accounts ADD COLUMN credit int NOT NULL DEFAULT 500")
}

func (b *pgbench) addTable() {
	// The trigger locks the history until the commit, so no row is missed.
	harness.PostgresExec(b.t, b.database, `BEGIN;
		CREATE TABLE audit (id bigserial PRIMARY KEY, delta int NOT NULL);
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit (delta) VALUES (NEW.delta); RETURN NULL; END';
		CREATE TRIGGER audit AFTER INSERT ON pgbench_history FOR EACH ROW EXECUTE FUNCTION audit();
		INSERT INTO audit (delta) SELECT delta FROM pgbench_history;
		COMMIT`)
}

func (b *pgbench) transactions() int64 {
	return harness.PostgresValue[int64](b.t, b.database, "SELECT count(*) FROM pgbench_history")
}

func (b *pgbench) checksum(of table) string { return postgresChecksum(b.t, b.database, of) }
