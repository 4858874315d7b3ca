//go:build servers

package pgschema_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
	"github.com/mqbridge/mqb/test/harness"
	samples "github.com/mqbridge/mqb/test/pgschema"
)

func TestMain(m *testing.M) { harness.Main(m) }

// side is a database, and the part of a target's session that the package uses.
type side struct {
	db.Session
	t      *testing.T
	server *harness.PostgresServer
	url    string
	conn   *pgx.Conn
	parsed sync.Map
	// listings makes each comparison rely on the stamps of the catalogs.
	listings pgschema.Listings
}

func newSide(t *testing.T, version int, statements string) *side {
	s := &side{t: t, server: harness.PostgresVersion(t, version)}
	s.url = s.server.NewDatabase(t)
	harness.PostgresExec(t, s.url, statements)
	s.conn = harness.PostgresConnect(t, s.url)
	s.exec(postgres.SessionSettings)
	return s
}

func (s *side) Conn() *pgx.Conn                   { return s.conn }
func (*side) Resolve(name db.Name) db.Name        { return name }
func (*side) WrapError(_ string, err error) error { return err }

func (s *side) exec(statements string) {
	s.t.Helper()
	if _, err := s.conn.Exec(s.t.Context(), statements); err != nil {
		s.t.Fatalf("%s: %v", statements, err)
	}
}

var dumpNoise = regexp.MustCompile(`(?m)^(\\|--).*\n`)

func (s *side) dump(flags ...string) string {
	s.t.Helper()
	text, err := exec.Command(s.server.Program("pg_dump"), append(flags, "--quote-all-identifiers", s.url)...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("pg_dump: %v: %s", err, text)
	}

	return dumpNoise.ReplaceAllString(string(text), "")
}

func (s *side) asSource(selection db.Selection) pgschema.Source {
	return pgschema.Source{Selection: selection, Parsed: &s.parsed, Listings: &s.listings, Query: func(ctx context.Context, _ string, work func(context.Context, *pgx.Conn) error) error {
		return work(ctx, s.conn)
	}}
}

// differences has a line for each.
func (s *side) differences(target *side) (lines string) {
	s.t.Helper()
	c, err := s.asSource(db.Selection{}).Compare(s.t.Context(), target, db.Handover{})
	if err == nil {
		err = c.ReadRows(s.t.Context())
	}

	if err != nil {
		s.t.Fatal(err)
	}

	for _, difference := range c.Differences() {
		lines += lineOf(difference.Mismatch())
	}

	return lines
}

func lineOf(m db.Mismatch) string {
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s / %s", m.Object, m.What, m.Source, m.Target), ":  / ") + "\n"
}

//tier:soak
func TestSchemasDifferExactlyIfTheirDumpsDo(t *testing.T) { checkMutations(t, 0, 18) }

func checkMutations(t *testing.T, from, to int) {
	t.Parallel()
	const sameInAllVersions = "ALTER SCHEMA public OWNER TO CURRENT_USER; GRANT ALL ON SCHEMA public TO PUBLIC;"
	source := newSide(t, from, sameInAllVersions+samples.Application+samples.Administrator)
	target := newSide(t, to, sameInAllVersions+source.dump("--inserts"))
	if found := source.differences(target); found != "" {
		t.Fatalf("a restored dump differs:\n%s", found)
	}

	mutations, err := os.ReadFile("testdata/mutations.sql")
	if err != nil {
		t.Fatal(err)
	}

	before := source.dump("--schema-only")
	for mutation := range strings.Lines(string(mutations)) {
		if postgres.MajorVersion(source.conn) < 15 && strings.Contains(mutation, "since 15") {
			continue
		}

		source.exec(mutation)
		after, found := source.dump("--schema-only"), source.differences(target)
		if (after != before) != (found != "") || strings.Contains(found, "hidden") {
			t.Errorf("%sthe dump has changed: %t, and the differences are:\n%s", mutation, after != before, found)
		}

		target.exec(mutation)
		before = after
	}

	if found := source.differences(target); found != "" {
		t.Errorf("after the same changes, the sides differ:\n%s", found)
	}
}

func TestWhatNoDumpOfTheSchemaShowsIsCompared(t *testing.T) {
	t.Parallel()
	const both = `CREATE UNLOGGED TABLE locks (name text); CREATE MATERIALIZED VIEW one AS SELECT 1 AS n WITH NO DATA; CREATE EXTENSION tablefunc; CREATE TABLE jobs (id int);
		ALTER EXTENSION tablefunc ADD TABLE jobs; UPDATE pg_extension SET extconfig = ARRAY['jobs'::regclass::oid], extcondition = '{WHERE id > 0}' WHERE extname = 'tablefunc';`
	source, target := newSide(t, 0, both+"INSERT INTO jobs VALUES (0)"), newSide(t, 0, both)

	const set = "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET "
	for _, c := range []struct{ change, want string }{
		{set + "default_transaction_read_only = on', current_database()); END $$", ""},
		{set + "work_mem = 999', current_database()); END $$", "setting work_mem is missing"},
		{"INSERT INTO locks VALUES ('a')", "content of table public.locks differs"},
		{"UPDATE locks SET name = 'b'", "content of table public.locks differs"},
		{"INSERT INTO jobs VALUES (1)", "content of table public.jobs differs"},
		{"SELECT lo_create(7)", "the set of large objects is missing"},
		{"REFRESH MATERIALIZED VIEW one", "materialized view public.one differs"},
		{"CREATE TABLE t (id serial PRIMARY KEY, v text UNIQUE)", "table public.t is missing"},
	} {
		source.exec(c.change)
		if found := source.differences(target); !strings.HasPrefix(found, c.want) || strings.Count(found, "\n") != min(len(c.want), 1) {
			t.Errorf("after %s, the differences are:\n%s", c.change, found)
		}

		target.exec(c.change)
	}
}

func TestARoleWithoutRightsCanCompare(t *testing.T) {
	t.Parallel()
	source := newSide(t, 0, samples.Application+samples.Administrator)
	target := newSide(t, 0, source.dump("--inserts")+`GRANT CREATE ON SCHEMA public TO pg_signal_backend; GRANT USAGE ON SCHEMA "Back Office" TO pg_signal_backend`)
	source.exec("SET ROLE pg_signal_backend")
	target.exec("SET ROLE pg_signal_backend")
	if found := source.differences(target); !strings.Contains(found, "public.locks is not synced, and was not compared") || strings.Count(found, "\n") != 1 {
		t.Errorf("the differences are:\n%s", found)
	}

	source.parsed.Clear()
	target.exec("RESET ROLE; DO $$ BEGIN EXECUTE format('REVOKE TEMPORARY ON DATABASE %I FROM PUBLIC', current_database()); END $$; SET ROLE pg_signal_backend")
	if found := source.differences(target); !strings.Contains(found, "known_state on public.orders differs in its text, which the target could not parse") {
		t.Errorf("without temporary tables, the differences are:\n%s", found)
	}
}
