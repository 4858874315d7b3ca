//go:build servers

package postgres_test

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func parse(t *testing.T, url string) *postgres.Config {
	t.Helper()
	config, err := postgres.Parse(url, postgres.Options{})
	if err != nil {
		t.Fatal(err)
	}

	return config
}

// askEachKind runs a query on a new connection of each kind, and passes on its result.
func askEachKind(t *testing.T, config *postgres.Config, query string, check func(kind, got string, err error)) {
	t.Helper()
	client := config.NewClient(pool.Options{IsInput: true})
	defer client.Close()

	var got string
	err := client.QueryRow(t.Context(), query).Scan(&got)
	check("shared", got, err)

	replicate := func(ctx context.Context) (*pgx.Conn, error) {
		conn, _, err := config.ConnectReplication(ctx)
		return conn, err
	}
	for kind, open := range map[string]func(context.Context) (*pgx.Conn, error){"plain": config.ConnectText, "replication": replicate} {
		conn, err := open(t.Context())
		if err == nil {
			err = conn.QueryRow(t.Context(), query).Scan(&got)
			postgres.CloseConn(conn)
		}

		check(kind, got, err)
	}
}

func TestSettingsArriveThroughAGatewayThatDropsThem(t *testing.T) {
	t.Parallel()
	direct := harness.Postgres(t).NewDatabase(t)
	for _, setting := range []string{"datestyle = 'SQL, DMY'", "extra_float_digits = 0", "timezone = 'Asia/Tokyo'", "synchronous_commit = off", "statement_timeout = '1h'", "bytea_output = escape"} {
		harness.PostgresExec(t, direct, "ALTER DATABASE "+path.Base(direct)+" SET "+setting)
	}

	const values = `SELECT concat_ws(' ', '2026-03-04 00:00Z'::timestamptz, 0.1::float8 + 0.2, 'a'::bytea, current_setting('synchronous_commit'), current_setting('statement_timeout'))`
	for _, invents := range []bool{false, true} {
		url := harness.Gateway{DropsSettings: true, InventsProcess: invents}.Postgres(t, direct)
		askEachKind(t, parse(t, url), values, func(kind, got string, err error) {
			if want := `2026-03-04 00:00:00+00 0.30000000000000004 \x61 on 0`; err != nil || got != want {
				t.Errorf("a %s session (invented process id: %t) has %q, %v; want %q", kind, invents, got, err, want)
			}
		})

		config := parse(t, url+"?search_path=a,b&options=-c%20work_mem%3D7MB%20--my.note%3Dx%5C%20y")
		askEachKind(t, config, "SELECT concat_ws('|', current_setting('search_path'), current_setting('work_mem'), current_setting('my.note'))", func(kind, got string, err error) {
			switch {
			case invents && kind == "shared": // it might be a pooler
				if postgres.Classify(err) != postgres.ClassPermanent || !strings.Contains(err.Error(), "drops settings: search_path (use ALTER ROLE") {
					t.Errorf("dropped settings of the URL: %v", err)
				}
			case err != nil || got != "a,b|7MB|x y":
				t.Errorf("a %s session (invented process id: %t) has %q, %v", kind, invents, got, err)
			}
		})
	}

	// A route that names other settings keeps running behind a pooler, and each transaction gets them.
	pooled := harness.Gateway{DropsSettings: true, InventsProcess: true}.Postgres(t, direct)
	askEachKind(t, parse(t, pooled+"?work_mem=7MB&pgbouncer=true"), "SHOW work_mem", func(kind, got string, err error) {
		if err != nil || got != "7MB" {
			t.Errorf("a %s session has %q, %v", kind, got, err)
		}
	})

	// The server spells this value differently, but it has arrived.
	config := parse(t, harness.Gateway{InventsProcess: true}.Postgres(t, direct)+"?work_mem=7168")
	askEachKind(t, config, "SHOW work_mem", func(kind, got string, err error) {
		if err != nil || got != "7MB" {
			t.Errorf("a %s session has %q, %v", kind, got, err)
		}
	})
}

func TestAPoolerMayDropWhatMakesNoDifference(t *testing.T) {
	t.Parallel()
	direct := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, direct, `CREATE TABLE t (); CREATE SCHEMA empty; CREATE SCHEMA tables; CREATE TABLE tables.t ();
		CREATE SCHEMA functions; CREATE FUNCTION functions.f() RETURNS int LANGUAGE sql AS 'SELECT 1'`)
	pooled := harness.Gateway{DropsSettings: true, InventsProcess: true}.Postgres(t, direct)
	login := harness.PostgresConnect(t, direct).Config().User

	for _, c := range []struct{ onServer, inURL, refused string }{
		{"DEFAULT", "search_path=public", ""},
		{"DEFAULT", "options=-c%20search_path%3Dmissing,PUBLIC,empty", ""},
		{"DEFAULT", "role=" + login, ""},
		{"public, empty", "search_path=public", ""},
		{"DEFAULT", "search_path=tables", "search_path"},
		{"DEFAULT", "search_path=empty,public", "search_path"},
		{"DEFAULT", "search_path=public,functions", "search_path"},
		{"DEFAULT", "search_path=public,pg_catalog", "search_path"},
		{"DEFAULT", "search_path=public&role=pg_monitor", "role"},
		{"public, tables", "search_path=public", "search_path"},
		{"public, tables, functions", "search_path=public,functions,tables", "search_path"},
	} {
		harness.PostgresExec(t, direct, "ALTER DATABASE "+path.Base(direct)+" SET search_path = "+c.onServer)
		client := parse(t, pooled+"?"+c.inURL).NewClient(pool.Options{})
		_, err := client.Exec(t.Context(), "SELECT FROM t")
		_ = client.Close()

		if isRefused := err != nil && strings.Contains(err.Error(), "drops settings: "+c.refused+" (use"); !isRefused && (err != nil || c.refused != "") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestFactsComeFromTheServerAndNotFromAGateway(t *testing.T) {
	t.Parallel()
	direct := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, direct, "CREATE TABLE t ()")
	conn := connect(t, harness.Gateway{InventsProcess: true, InventsStatus: true}.Postgres(t, direct), postgres.Options{})
	if major := postgres.MajorVersion(conn); major < 13 || postgres.StoresAnyBytes(conn.PgConn()) {
		t.Errorf("version %d, SQL_ASCII %t", major, postgres.StoresAnyBytes(conn.PgConn()))
	}

	// Giving way needs the real process id.
	if _, err := conn.Exec(t.Context(), "BEGIN; LOCK t"); err != nil {
		t.Fatal(err)
	}

	waiter, watcher, waited := harness.PostgresConnect(t, direct), harness.PostgresConnect(t, direct), make(chan error)
	go func() {
		_, err := waiter.Exec(t.Context(), "TABLE t")
		waited <- err
	}()

	lend := func(_ context.Context, use func(*pgx.Conn) error) error { return use(watcher) }
	err := postgres.GiveWay(t.Context(), conn, lend, func(ctx context.Context) error {
		_, err := conn.Exec(ctx, "SELECT pg_sleep(30)")
		return err
	})

	postgres.CloseConn(conn)
	if failure := <-waited; failure != nil || !errors.Is(err, postgres.ErrGaveWay) {
		t.Errorf("got %v, and the waiter %v", err, failure)
	}
}

// These poolers refuse no login, and reset no session.
func TestNoSettingIsLeftInTheSessionsOfAPooler(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"server_round_robin = 0", "server_round_robin = 1"} {
		pooled := harness.PgBouncerWith(t, harness.Postgres(t).NewDatabase(t), order, "server_reset_query_always = 0")
		url := harness.Gateway{DropsSettings: true}.Postgres(t, pooled)

		var others [3]*pgx.Conn
		inEachSession := func(sql string) {
			for i := range others {
				others[i] = harness.PostgresConnect(t, pooled)
				if _, err := others[i].Exec(t.Context(), "BEGIN; "+sql); err != nil {
					t.Fatalf("%s: %v", order, err)
				}
			}

			for _, other := range others {
				if _, err := other.Exec(t.Context(), "COMMIT"); err != nil {
					t.Fatal(err)
				}
			}
		}

		inEachSession("SELECT")
		config := parse(t, url)
		if _, err := config.ConnectText(t.Context()); postgres.Classify(err) != postgres.ClassPermanent || !strings.Contains(err.Error(), "sessions of their own") {
			t.Errorf("%s: got %v", order, err)
		}

		client := config.NewClient(pool.Options{IsInput: true})
		if _, err := client.Exec(t.Context(), "SELECT"); errors.Join(err, client.Close()) != nil {
			t.Errorf("%s: a client got %v", order, err)
		}

		inEachSession("DO $$BEGIN ASSERT current_setting('extra_float_digits') = '1', 'a setting was left'; END$$")
	}
}

func TestEachNewConnectionReadsThePasswordFile(t *testing.T) {
	t.Parallel()
	var valid atomic.Value
	gateway := harness.Gateway{Accepts: func(_, _, password string) bool { return password == valid.Load() }}
	file := filepath.Join(t.TempDir(), "pgpass")
	rotate := func(password string) {
		valid.Store(password)
		if err := os.WriteFile(file, []byte("*:*:*:*:"+password+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	rotate("first")
	config := parse(t, gateway.Postgres(t, harness.Postgres(t).NewDatabase(t))+"?passfile="+file)
	rotate("second")
	askEachKind(t, config, "SELECT 'in'", func(kind, _ string, err error) {
		if err != nil {
			t.Errorf("a %s connection: %v", kind, err)
		}
	})
}

func TestEachNewConnectionLogsInWithAnIAMToken(t *testing.T) {
	gateway := harness.RDSGateway(t)
	url := gateway.Postgres(t, harness.Postgres(t).NewDatabase(t)) + "?sslmode=verify-full&sslrootcert=" + gateway.Identity.CA + "&rds_iam="
	askEachKind(t, parse(t, url+harness.RDSRegion), "SELECT 'in'", func(kind, _ string, err error) {
		if err != nil {
			t.Errorf("a %s connection: %v", kind, err)
		}
	})

	askEachKind(t, parse(t, url+"us-east-2"), "SELECT 'in'", func(kind, _ string, err error) {
		if postgres.Classify(err) != postgres.ClassPermanent || !strings.Contains(err.Error(), "rds-db:connect") || strings.Contains(err.Error(), "X-Amz") {
			t.Errorf("a %s connection with the wrong region: %v", kind, err)
		}
	})
}
