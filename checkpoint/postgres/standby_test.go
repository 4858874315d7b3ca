//go:build servers

package postgres_test

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/cause"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/oldanswers"
)

func TestAnOldServerStopsARouteOnlyIfItConfirmsWrites(t *testing.T) {
	t.Parallel()
	primary := harness.StartPostgres(t)
	oldanswers.Begin(t, open(t, primary.URL("postgres")))

	standby := primary.StartStandby(t)
	url := standby.URL("postgres")
	old := open(t, url)
	current := oldanswers.Advance(t, open(t, primary.URL("postgres")))
	t.Run("standby", func(t *testing.T) { oldanswers.WantRetries(t, old, current) })
	oldanswers.WantReadOnly(t, old, dial.Diagnose)

	restartWithStandbys := func(names string) {
		harness.PostgresExec(t, url, "ALTER SYSTEM SET synchronous_standby_names = '"+names+"'")
		standby.Stop()
		standby.Restart(t)
		old = open(t, url+"?application_name=after-"+names) // with new connections
	}

	harness.PostgresExec(t, url, "SELECT pg_promote()")
	restartWithStandbys("successor")
	t.Run("primary without its synchronous standby", func(t *testing.T) { oldanswers.WantRetries(t, old, current) })

	restartWithStandbys("")
	oldanswers.WantRegressed(t, old, current)
}

func TestConfirmedReadsNeedNoDeleteAndWorkThroughPgBouncer(t *testing.T) {
	t.Parallel()
	direct := harness.StartPostgres(t).URL("postgres")
	oldanswers.Begin(t, open(t, direct))

	// Each login gets this role.
	harness.PostgresExec(t, direct, "CREATE ROLE app; GRANT SELECT, INSERT, UPDATE ON mqb_checkpoints TO app; ALTER ROLE CURRENT_USER SET role = app")
	store := open(t, harness.PgBouncer(t, direct))
	if _, err := store.Load(t.Context(), "c/route/1/missing/out"); !errors.Is(err, checkpoint.ErrNotFound) {
		t.Errorf("got %v, want no record", err)
	}

	oldanswers.WantIntact(t, store, oldanswers.Advance(t, store))
	if err := store.Remove(t.Context(), "c/"); dial.Diagnose(err).Kind != cause.Permission {
		t.Errorf("got %v, want a role that may not delete", err)
	}

	if rows := harness.PostgresValue[int](t, direct, "SELECT count(*) FROM mqb_checkpoints"); rows != 2 {
		t.Errorf("the table has %d rows, want only the 2 records", rows)
	}
}
