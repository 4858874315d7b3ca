//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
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
