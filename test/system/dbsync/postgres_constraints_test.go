//go:build servers

package dbsync

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/internal/replica/check"
)

// newConstrainedPair returns a sync by an ordinary role, which can't switch the target's foreign keys off.
func newConstrainedPair(t *testing.T, schema, rows string) *pair {
	p, _ := newRolePair(t, schema+";"+rows)
	p.inTarget(schema)
	return p
}

const (
	family     = "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)"
	familyRows = "INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, 1)"
)

func TestPostgresTablesWithForeignKeysAreTruncatedTogether(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, family, familyRows)
	p.drain()

	p.inSource("INSERT INTO child VALUES (2, 1)", "TRUNCATE parent, child", familyRows, "TRUNCATE parent, child", familyRows)
	p.catchUp("parent", "child")
}

//tier:soak
func TestPostgresChildWaitsForAParentThatIsCopiedAgain(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, family, familyRows)
	p.drain()

	p.inSource("ALTER TABLE parent ADD code uuid DEFAULT gen_random_uuid()", "INSERT INTO parent VALUES (2); INSERT INTO child VALUES (2, 2)")
	p.catchUp("parent", "child")
}

//tier:soak
func TestPostgresCascadeIntoATableWithoutAKeyIsRefused(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, `CREATE TABLE parent (id int PRIMARY KEY);
		CREATE TABLE notes (parent int CONSTRAINT cascading REFERENCES parent ON UPDATE CASCADE); ALTER TABLE notes REPLICA IDENTITY FULL`,
		"INSERT INTO parent VALUES (1); INSERT INTO notes VALUES (1)")

	refused, ok := errors.AsType[*check.ProblemsError](p.tryDrain())
	if !ok {
		t.Fatal("the sync was not refused")
	}

	wantErrorWith(t, refused, "cascading", "public.notes")
	p.inTarget(refused.Problems[0].Fix)
	p.drain()
	p.inSource("UPDATE parent SET id = 2")
	p.catchUp("parent", "notes")
}

func TestPostgresMissingRightOnATableIsListedWithTheOtherProblems(t *testing.T) {
	t.Parallel()
	p, admin := newRolePair(t, family)
	admin.inTarget(family + "; ALTER TABLE child DROP CONSTRAINT child_pkey")
	wantErrorWith(t, p.tryDrain(), "may not write public.parent", "may not write public.child", "public.child of the target doesn't have the key")
}
