//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

func (p *pair) wantTrial(want int, texts ...string) {
	p.t.Helper()
	err := p.with(func(s *replica.Sync) error {
		accepted, problems, err := s.Try(p.t.Context())
		if wantProblems(p.t, problems, texts...); accepted != want {
			p.t.Errorf("%d definitions were accepted, want %d", accepted, want)
		}

		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

func TestPostgresTrialFindsRefusalsAndLeavesNothing(t *testing.T) {
	t.Parallel()
	p, admin := newRolePair(t, `CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('ok'); CREATE COLLATION own FROM "C";
		CREATE TABLE s.fine (id int PRIMARY KEY, mood s.mood UNIQUE, title text COLLATE own); CREATE TABLE taken (id int PRIMARY KEY); CREATE TABLE ruled (id int PRIMARY KEY);
		CREATE TABLE others (id int PRIMARY KEY, n int); CREATE TABLE busy (id int PRIMARY KEY, mood s.mood)`)
	p.wantCheckToFind("lacks the collation public.own")

	p.inTarget(`CREATE COLLATION own FROM "C"; CREATE TYPE taken AS ENUM (); CREATE TABLE busy (id int PRIMARY KEY);
		CREATE TABLE ruled (id int PRIMARY KEY); CREATE RULE tell AS ON UPDATE TO ruled DO ALSO NOTIFY changed`)
	admin.inTarget("CREATE TABLE others (id int PRIMARY KEY); GRANT ALL ON others TO PUBLIC")
	const catalog = "SELECT concat_ws(' ', (SELECT count(*) FROM pg_attribute), (SELECT count(*) FROM pg_type), (SELECT count(*) FROM pg_namespace))"
	before := harness.PostgresValue[string](t, p.TargetURL, catalog)

	refusals := []string{`refuses the definition of public.taken: ERROR: type "taken" already exists`, "must be owner of table others", "INSERT or UPDATE rules"}
	p.wantTrial(2, refusals...)
	p.wantInTarget(catalog, before)

	if _, err := harness.PostgresConnect(t, p.TargetURL).Exec(t.Context(), "BEGIN; TABLE busy"); err != nil {
		t.Fatal(err)
	}

	p.wantTrial(1, append(refusals, "public.busy was not tried")...)
}

func TestSQLTargetTrialFindsRefusalsBesideAWriter(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.inSource(`CREATE TABLE fine (id int PRIMARY KEY, name text UNIQUE); CREATE TABLE old (id int PRIMARY KEY, n int);
			DO $$BEGIN EXECUTE (SELECT 'CREATE TABLE wide (' || string_agg('c' || n || ' int', ', ') || ')' FROM generate_series(1, 1100) n); END$$`)

		// MySQL has no room for the columns of wide, and in SQLite an index has its name.
		harness.MariaDBExec(t, p.owner, "CREATE TABLE old (id int PRIMARY KEY); CREATE INDEX wide ON old (id); BEGIN; INSERT INTO old VALUES (1)")
		p.wantTrial(2, "refuses the definition of wide")
		harness.MariaDBExec(t, p.owner, "COMMIT; CREATE TABLE fine (id int)")
		p.wantLines("SELECT * FROM old", "1")
	})
}

func TestMySQLTrialNamesTheGrantThatItLacks(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	p := newPair(t, harness.Postgres(t).NewDatabase(t), server.UserURL(t, server.NewDatabase(t), harness.MySQLWriter))
	p.inSource("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	p.wantTrial(0, "GRANT CREATE TEMPORARY TABLES ON")

	p.TargetURL += "_other"
	p.wantCheckToFind("may not use the target's database")
}
