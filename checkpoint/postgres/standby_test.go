//go:build servers

package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/internal/db/pool"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/oldanswers"
	"github.com/mqbridge/mqb/test/standbys"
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

func TestConfirmedReadsStayWithinTheKeysOfARole(t *testing.T) {
	t.Parallel()
	url := harness.StartPostgres(t).URL("postgres")
	oldanswers.Begin(t, open(t, url))

	harness.PostgresExec(t, url, `CREATE ROLE app; GRANT ALL ON mqb_checkpoints TO app; ALTER TABLE mqb_checkpoints ENABLE ROW LEVEL SECURITY;
		CREATE POLICY own ON mqb_checkpoints USING (key LIKE 'c/%'); ALTER ROLE CURRENT_USER SET role = app`)
	if entries, err := open(t, url+"?application_name=app").List(t.Context(), "c/"); err != nil || len(entries) != 1 {
		t.Errorf("got %d entries and %v, want only the record", len(entries), err)
	}
}

func TestACommitWhoseWaitForTheStandbyIsCanceledFails(t *testing.T) {
	t.Parallel()
	url := harness.StartPostgres(t).URL("postgres")
	store := open(t, url)
	oldanswers.Begin(t, store)
	current := oldanswers.Advance(t, store)
	standbys.Lose(t, url)

	for key, held := range current {
		for try := range 2 { // the second finds the record of the first
			_, err := standbys.Interrupt(t, url, "pg_cancel_backend", func(ctx context.Context) error {
				_, err := checkpoint.Commit(ctx, store, key, held, held)
				return err
			})
			if err == nil || errors.Is(err, checkpoint.ErrRegressed) || errors.Is(err, checkpoint.ErrFenced) {
				t.Errorf("try %d: got %v, want an unknown outcome", try, err)
			}
		}
	}
}

func TestAStoreLeavesAReplacedPrimaryAfterOneTimeout(t *testing.T) {
	t.Parallel()
	primary := harness.StartPostgres(t)
	url, address := primary.URL("postgres"), fmt.Sprint("127.0.0.1:", primary.Port)
	open(t, url) // creates the table
	successor, name := primary.StartStandby(t), harness.NewProxy(t, address)

	// Another client of the node leaves idle connections to the primary.
	sharing, nameURL := pool.Options{Servers: &pool.Servers{}}, strings.Replace(url, address, name.Addr, 1)
	store, err := postgres.Open(pool.NewContext(t.Context(), sharing), nameURL, "")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	config, _ := dial.Parse(nameURL, dial.Options{})
	sharing.Credentials = pool.Credentials("", nil)
	other := config.NewClient(sharing)
	defer other.Close()

	var conns [3]*dial.Conn
	for i := range conns {
		if conns[i], err = other.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	for _, conn := range conns {
		conn.Release()
	}

	harness.PostgresExec(t, successor.URL("postgres"), "SELECT pg_promote()")
	standbys.Lose(t, url)
	name.Retarget(fmt.Sprint("127.0.0.1:", successor.Port))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if err := store.Swap(ctx, "key", 0, record(1, 1)); err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "standbys") {
		t.Fatalf("got %v, want the store's own timeout", err)
	}

	if err := store.Swap(ctx, "key", 0, record(1, 1)); err != nil {
		t.Errorf("the second try didn't reach the new primary: %v", err)
	}
}
