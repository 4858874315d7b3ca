//go:build servers

package dbsync

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/test/harness"
)

const typesOfT = "SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute WHERE attrelid = 't'::regclass AND attname IN ('a', 'b', 'm', 'd')"

//tier:soak
func TestPostgresOwnTableFollowsAnyMigration(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN price AS numeric(5, 1);
		CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL, b text, m mood, d price); CREATE UNIQUE INDEX u ON t (a); CREATE INDEX lowered ON t (lower(b));
		INSERT INTO t VALUES (1, 1, 'no JSON', 'sad', 1), (2, 2, NULL, 'glad', 2)`)
	p.drain()

	for _, transactions := range [][]string{
		{"DROP INDEX u; UPDATE t SET a = 1", "UPDATE t SET a = id; CREATE UNIQUE INDEX u ON t (a)"},
		{"ALTER INDEX u RENAME TO v"},
		{"DROP INDEX v; CREATE UNIQUE INDEX v ON t (a, m)", "UPDATE t SET a = 1"},
		{"DROP INDEX lowered; ALTER TABLE t ALTER b TYPE jsonb USING to_jsonb(b)"},
		{"ALTER TYPE mood RENAME VALUE 'sad' TO 'x'; ALTER TYPE mood RENAME VALUE 'glad' TO 'sad'; ALTER TYPE mood RENAME VALUE 'x' TO 'glad'"},
		{"ALTER TYPE mood ADD VALUE 'tpyo'", "UPDATE t SET m = 'tpyo' WHERE id = 1", "ALTER TYPE mood RENAME VALUE 'tpyo' TO 'typo'"},
		{"ALTER TABLE t ALTER d TYPE numeric; DROP DOMAIN price; CREATE DOMAIN price AS numeric(5, 3); ALTER TABLE t ALTER d TYPE price USING d / 8"},
		{"ALTER TABLE t DROP id, ADD PRIMARY KEY (a, m)", "INSERT INTO t (a, m) VALUES (3, 'sad')"},
		{"ALTER TABLE t DROP CONSTRAINT t_pkey, REPLICA IDENTITY FULL; DROP INDEX v", "INSERT INTO t TABLE t"},
	} {
		t.Log(transactions)
		p.inSource(transactions...)
		p.catchUp("SELECT a, b, m, d FROM t", typesOfT)
	}
}

//tier:soak
func TestPostgresRebuildKeepsWhatUsersHaveAdded(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, a varchar(3), b text); INSERT INTO t VALUES (1, 'a', '7')")
	p.drain()
	p.inTarget(`ALTER TABLE t ADD note text NOT NULL DEFAULT 'new'; UPDATE t SET note = 'mine'; CREATE INDEX mine ON t (b); GRANT SELECT ON t TO pg_monitor;
		CREATE VIEW v WITH (security_barrier) AS SELECT a, b FROM t; GRANT SELECT (b) ON v TO pg_monitor; COMMENT ON COLUMN v.b IS 'kept';
		CREATE MATERIALIZED VIEW w AS TABLE v; CREATE INDEX of_view ON w (b); CREATE TABLE child (id int REFERENCES t); INSERT INTO child VALUES (1);
		CREATE VIEW blocker AS SELECT lower(b) FROM t; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC`)

	p.inSource("ALTER TABLE t ALTER a TYPE text", "UPDATE t SET a = 'longer'")
	p.catchUp("SELECT id, a, b FROM t")

	p.inSource("ALTER TABLE t ALTER b TYPE int USING b::int + 1; ALTER TABLE t RENAME TO renamed; INSERT INTO renamed VALUES (2, 'b', 2)")
	wantErrorWith(t, p.tryDrain(), "public.t can't get its new definition", "public.blocker")
	p.wantInTarget("TABLE blocker", "7")

	p.inTarget("DROP VIEW blocker")
	p.catchUp("SELECT id, a, b FROM renamed")
	p.wantInTarget("SELECT string_agg(note, ' ' ORDER BY id) FROM renamed", "mine new")
	p.wantInTarget("SELECT sum(b) FROM w", "10")
	p.wantInTarget("SELECT (to_regclass('mine'), to_regclass('of_view'), col_description(oid, 2), reloptions) FROM pg_class WHERE relname = 'v'", "(mine,of_view,kept,{security_barrier=true})")
	p.wantInTarget("SELECT (has_table_privilege(r, 'renamed', s), has_column_privilege(r, 'v', 'b', s), has_column_privilege(r, 'v', 'a', s)) FROM (VALUES ('pg_monitor', 'SELECT')) x(r, s)", "(t,t,f)")
	p.wantInTarget("SELECT confrelid::regclass FROM pg_constraint WHERE contype = 'f'", "renamed")
}

//tier:soak
func TestPostgresUsersTablesStopOnceWithStatementsThatWork(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, `CREATE TABLE doc (id int PRIMARY KEY, body text NOT NULL DEFAULT 'x' CHECK (body LIKE '%'), at timestamp); CREATE INDEX lowered ON doc (lower(body));
		CREATE TABLE vote (id serial PRIMARY KEY, a int NOT NULL); CREATE TABLE voter (id int PRIMARY KEY, vote int REFERENCES vote)`,
		"INSERT INTO doc VALUES (1, 'no JSON', now()); INSERT INTO vote VALUES (1, 1), (2, 1); INSERT INTO voter VALUES (1, 1)")
	p.drain()
	p.inTarget("CREATE VIEW bodies AS SELECT body FROM doc")
	p.inSource("DROP INDEX lowered; ALTER TABLE doc DROP CONSTRAINT doc_body_check, ALTER body DROP DEFAULT, ALTER body TYPE jsonb USING to_jsonb(body), ALTER at TYPE timestamptz",
		"ALTER TABLE doc RENAME at TO seen", "ALTER TABLE vote DROP id CASCADE, ADD b serial, ADD PRIMARY KEY (a, b)")

	first, err := p.tryDrain(), p.tryDrain()
	stop, ok := errors.AsType[*check.ProblemsError](err)
	if !ok || len(stop.Problems) != 2 || first.Error() != err.Error() {
		t.Fatalf("the runs ended with %v\nand %v", first, err)
	}

	for _, problem := range stop.Problems {
		p.inTarget(problem.Fix)
	}

	p.catchUp("doc", "SELECT a, b FROM vote", "voter")
	p.wantInTarget("TABLE bodies", `"no JSON"`)
}

//tier:soak
func TestPostgresTableWithoutUpdatesSaysSoUntilItIsFixed(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE named (name text NOT NULL UNIQUE, v int); INSERT INTO named VALUES ('a', 1); CREATE TABLE plain AS SELECT 1 AS v;
		CREATE TABLE split (id int PRIMARY KEY, v int) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF split DEFAULT; INSERT INTO split VALUES (1, 1)`)
	wantPhase := func(want replica.Phase) {
		t.Helper()
		for _, table := range p.status().Tables {
			if table.Phase != want || (table.Unlogged != nil) != (want == replica.PhasePartial) {
				t.Errorf("the status is %+v, want %s", table, want)
			}
		}
	}

	p.drain()
	p.inSource("DELETE FROM named; INSERT INTO named VALUES ('a', 2); ALTER TABLE leaf REPLICA IDENTITY NOTHING")
	p.drain()
	wantPhase(replica.PhasePartial)

	p.SetsIdentity = true
	for range 2 {
		p.inSource("UPDATE named SET v = v + 1; UPDATE plain SET v = v + 1; UPDATE split SET v = v + 1")
		p.catchUp("named", "plain", "split")
	}

	wantPhase(replica.PhaseFollowing)
	if got := harness.PostgresValue[string](t, p.SourceURL, "SELECT string_agg(relreplident::text, '' ORDER BY relname) FROM pg_class WHERE relname IN ('leaf', 'named', 'plain')"); got != "dif" {
		t.Errorf("the identities are %s, want default, index and full", got)
	}

	p.inSource("ALTER TABLE leaf SET UNLOGGED")
	p.drain()
	p.inSource("UPDATE split SET v = 9", p.status().Tables[2].Unlogged.Fix)
	p.catchUp("split")
	wantPhase(replica.PhaseFollowing)
}

//tier:soak
func TestPostgresGeneratedColumnLeavesUpdatesWorking(t *testing.T) {
	t.Parallel()
	server := harness.PostgresVersion(t, 18)
	p := newPair(t, server.NewDatabase(t), server.NewDatabase(t))
	p.inSource("CREATE TABLE t (id int PRIMARY KEY, v int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1)")
	p.drain()

	for _, change := range []string{"ALTER TABLE t ADD twice int GENERATED ALWAYS AS (v * 2) STORED", "ALTER TABLE t ADD late int"} {
		p.inSource(change, "UPDATE t SET v = v + 1")
		p.catchUp("SELECT to_jsonb(t) - 'twice' FROM t")
	}

	p.wantCopiesAgain(1)
}

//tier:soak
func TestPostgresOwnColumnsAreNeverEmptiedSilently(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, seat int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2)")
	p.drain()
	p.inTarget("ALTER TABLE t ADD mine int; UPDATE t SET mine = id")

	p.inSource("ALTER TABLE t ALTER seat TYPE int USING 3 - seat")
	p.catchUp("SELECT id, seat FROM t")
	p.wantInTarget("SELECT count(*) FROM t WHERE mine = id", "2")

	p.inSource("ALTER TABLE t ALTER id TYPE text USING 'n' || id")
	if p.catchUp("SELECT id, seat FROM t"); !strings.Contains(p.log.String(), "columns that only the target has") {
		t.Error("no warning names the lost values")
	}
}
