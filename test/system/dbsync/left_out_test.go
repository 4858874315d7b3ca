//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

// The generators of histories and expressions leave out the cases of this file, or their judges excuse them.

//tier:soak
func TestAMigrationThatBreaksARuleStopsTheSync(t *testing.T) {
	t.Parallel()
	for migration, want := range map[string]string{
		"DROP tenant":                                      "reads tenant, which is not a synced column",
		"ALTER tenant TYPE text":                           "doesn't fit its type text",
		"DROP secret":                                      "t.secret=hash matches no synced column",
		"ALTER secret TYPE date USING NULL":                "a hash fits only",
		"ALTER hidden SET NOT NULL":                        "is NOT NULL",
		"ADD UNIQUE (hidden)":                              "in a key or a unique index",
		"DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (hidden)": "in a key or a unique index",
	} {
		t.Run(migration, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, tenant int, secret text, hidden text); INSERT INTO t VALUES (1, 7, 's3cr3t', 's3cr3t'), (2, 8, '', '')")
			p.setRules("t.secret=hash t.hidden=null", "t: tenant == 7")
			p.drain()

			p.inSource("ALTER TABLE t "+migration, "UPDATE t SET id = id + 2")
			wantErrorWith(t, p.tryDrain(), want)
			p.wantInTarget("SELECT array_agg(id) FROM t", "{1}")
			p.wantNoSecret()
		})
	}
}

// This is a limit in docs/guides/masking.md: only the log has the first name, and a copy doesn't read the log.
//
//tier:soak
func TestANewCopyShowsAColumnThatHadAnExcludedNameOnlyBriefly(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY)")
	p.drainExcluding("t.pin")

	p.inSource("ALTER TABLE t ADD pin text", "INSERT INTO t VALUES (1, 'shown')", "ALTER TABLE t RENAME pin TO code", "ALTER TABLE t ALTER id TYPE int USING id + 1")
	p.drain()
	p.wantCopiesAgain(1)
	p.wantInTarget("SELECT t FROM t", "(2,shown)")
}

//tier:soak
func TestANestedINOfMariaDBIsListedAndNotTranslated(t *testing.T) {
	p := newTranslatedPair(t, sharedMariaDB, db.SchemaFull)
	p.change("CREATE TABLE t (id int PRIMARY KEY, plain int AS (id IN (1, 2)) STORED, nested int AS ((id IN (1, 2)) IN (0, 3)) STORED)")
	p.drain()

	left, err := p.tryMove(t.Context(), func(string) {})
	if err != nil || len(left) != 1 || left[0].Object != "expression of public.t.nested" {
		t.Error(err, left)
	}
}

// The target has the tables with their full definitions before the first copy.
//
//tier:soak
func TestMigrationsThatReshapeAUsersTable(t *testing.T) {
	t.Parallel()
	const schema = `CREATE TYPE mood AS ENUM ('calm'); CREATE TABLE t (id int PRIMARY KEY, n int, m mood, twice int GENERATED ALWAYS AS (id * 2) STORED);
		CREATE VIEW v AS SELECT n FROM t; CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent)`

	// Without a refusal, the sync continues, and a query gives want in the target.
	for name, test := range map[string]struct{ migration, refusal, query, want string }{
		"a table with another key": {
			migration: "DROP TABLE t CASCADE; CREATE TABLE t (id int NOT NULL, c int PRIMARY KEY); INSERT INTO t VALUES (2, 2)",
			refusal:   "must be altered in the target, and is then copied again: its key is c",
		},
		"a child that leaves": {
			migration: "ALTER TABLE child NO INHERIT parent; ALTER TABLE parent ADD c int DEFAULT 1; ALTER TABLE child ADD c text DEFAULT 'a'",
			refusal:   "SQLSTATE 42804", // a type mismatch, in the table that is copied second
		},
		"a dropped expression": {
			migration: "ALTER TABLE t ALTER twice DROP EXPRESSION; UPDATE t SET twice = 7",
			refusal:   `cannot insert a non-DEFAULT value into column "twice"`,
		},
		"another expression": {
			migration: "ALTER TABLE t DROP twice, ADD twice int GENERATED ALWAYS AS (id + 7) STORED",
			query:     "SELECT twice FROM t", want: "2",
		},
		"a name that is used again": {
			migration: "ALTER TABLE t RENAME TO u; CREATE TABLE t (id int CONSTRAINT other PRIMARY KEY); INSERT INTO t VALUES (2)",
			query:     "SELECT concat(t, u) FROM t, u", want: "(2,,,4)(1,1,calm)",
		},
		"a wider type": {
			migration: "DROP VIEW v; ALTER TABLE t ALTER n TYPE bigint",
			query:     "SELECT pg_typeof(n) FROM t", want: "bigint",
		},
		"a renamed label": {
			migration: "ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'",
			query:     "SELECT concat(m, enum_range(m)) FROM t", want: "quiet{calm,quiet}",
		},
		"a renamed type": {
			migration: "ALTER TYPE mood RENAME TO temper; CREATE TYPE mood AS ENUM ('new'); ALTER TABLE t ADD c mood DEFAULT 'new'",
			query:     "SELECT concat_ws(' ', m, pg_typeof(m), c, pg_typeof(c)) FROM t", want: "calm temper new mood",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newConstrainedPair(t, schema, "INSERT INTO t VALUES (1, 1, 'calm'); INSERT INTO parent VALUES (1); INSERT INTO child VALUES (2)")
			p.drain()

			p.inSource(test.migration)
			if test.refusal != "" {
				wantErrorWith(t, p.tryDrain(), test.refusal)
				return
			}

			p.drain()
			p.wantInTarget(test.query, test.want)
		})
	}
}

//tier:soak
func TestAGeneratedColumnIsLeftOutOfTheTarget(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED); INSERT INTO t VALUES (1)")
	p.drain()

	p.inSource("ALTER TABLE t ADD late int GENERATED ALWAYS AS (id * 3) STORED", "INSERT INTO t VALUES (2)")
	p.drain()
	p.wantInTarget("SELECT jsonb_agg(t ORDER BY id) FROM t", `[{"id": 1}, {"id": 2}]`)
}

//tier:soak
func TestATableThatLosesItsKeyRefusesUpdatesUntilTheSyncRuns(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	p.SetsIdentity = true
	p.drain()

	const update = "UPDATE t SET id = 2"
	p.inSource("ALTER TABLE t DROP CONSTRAINT t_pkey")
	_, err := harness.PostgresConnect(t, p.SourceURL).Exec(t.Context(), update)
	wantErrorWith(t, err, "does not have a replica identity")

	p.drain()
	p.inSource(update)
	p.catchUp("t")
}

//tier:soak
func TestAColumnThatAParentGotLaterComesBeforeThoseOfTheChild(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (own int, PRIMARY KEY (id)) INHERITS (parent); ALTER TABLE parent ADD early int")
	m.sync()

	m.migrate("ALTER TABLE parent ADD late int")
	m.require(m.tryFinish(nil))
	m.admin.wantInTarget("SELECT array_agg(attname ORDER BY attnum) FROM pg_attribute WHERE attrelid = 'child'::regclass AND attnum > 0", "{id,early,late,own}")
}

//tier:soak
func TestMongoFinishStopsAtATextIndexWithAnExpiry(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"createIndexes": "posts", "indexes": [{"name": "words", "key": {"a": "text"}, "expireAfterSeconds": 60}]}`)
	p.drain()

	_, err := p.finishUnverified(func(string) {})
	wantErrorWith(t, err, "compound indexes do not support TTL")
}
