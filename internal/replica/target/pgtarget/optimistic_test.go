//go:build servers

package pgtarget_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/target/pgtarget"
	"github.com/mqbridge/mqb/test/harness"
)

// accountsSQL creates 2,000 rows. Only the target has the column own.
const accountsSQL = `DROP TABLE IF EXISTS accounts; CREATE TABLE accounts (id int PRIMARY KEY, email text UNIQUE, note jsonb, own text DEFAULT 'new');
	INSERT INTO accounts SELECT i, 'old' || i, '{}', 'kept' FROM generate_series(1, 2000) i;`

func accountRow(id int, email string, note []byte) db.Row {
	return db.Row{fmt.Append(nil, id), []byte(email), note}
}

// generateSet changes each account. It updates 1 and 2, patches 3, and inserts 2001.
func generateSet(random *rand.Rand) db.Set {
	var set db.Set
	for _, i := range random.Perm(2700) {
		id, note := i+1, [][]byte{nil, []byte("null"), []byte(`{"a": "\\"}`)}[random.IntN(3)]
		switch row := accountRow(id, fmt.Sprint("new", id), note); {
		case id > 2000:
			set.Inserts = append(set.Inserts, row)
		case id < 3 || id > 3 && random.IntN(2) == 0:
			set.Updates = append(set.Updates, row)
		case id == 3 || random.IntN(2) == 0:
			set.Patches = append(set.Patches, db.Row{row[0], row[1], db.Unchanged()})
		default:
			set.Deletes = append(set.Deletes, row)
		}
	}

	return set
}

// splitSet returns sets that are too small for an optimistic attempt.
func splitSet(set db.Set) []db.Set {
	parts := []db.Set{{Deletes: set.Deletes, Patches: set.Patches}}
	for rows := range slices.Chunk(set.Updates, 400) {
		parts = append(parts, db.Set{Updates: rows})
	}

	for rows := range slices.Chunk(set.Inserts, 400) {
		parts = append(parts, db.Set{Inserts: rows})
	}

	return parts
}

// applyToAccounts alters new accounts, and applies sets in a transaction that has written before. It describes the result.
func applyToAccounts(t *testing.T, url, alteration string, sets ...db.Set) (result string, refusal error) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	harness.PostgresExec(t, url, accountsSQL)
	opened, err := pgtarget.New(db.Options{URL: url, Sync: "test", Log: slog.New(slog.DiscardHandler)})
	must(err)
	defer opened.Close()

	session, err := opened.Connect(t.Context(), 0)
	must(err)
	defer session.Close()

	table := db.Placement{Name: db.Name{Table: "accounts"}}
	table.From, err = session.Describe(t.Context(), table.Name)
	must(err)
	table.From.Columns = table.From.Columns[:3]

	harness.PostgresExec(t, url, "INSERT INTO accounts VALUES (0);"+alteration)
	missing := 0
	for _, set := range append([]db.Set{{Deletes: []db.Row{accountRow(0, "", nil)}}}, sets...) {
		set.Placement = table
		if refusal = session.Apply(t.Context(), []*db.Set{&set}); refusal != nil && !errors.Is(refusal, db.ErrOrder) {
			return "", refusal
		}

		missing += set.Missing
	}

	must(session.Commit(t.Context(), db.Update{}))
	rows := harness.PostgresValue[string](t, url, "SELECT count(*) || ' rows, ' || md5(string_agg(a::text, '' ORDER BY id)) FROM accounts a")
	return fmt.Sprintf("%s, %d missing", rows, missing), refusal
}

//tier:soak
func TestALargeSetHasTheResultOfSmallOnes(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)

	for seed, test := range []struct {
		name, alteration string
		needsUpserts     bool
	}{
		{"all rows are as expected", "", false},
		{"a patched row is missing", "DELETE FROM accounts WHERE id = 3", false},
		{"an updated row is missing too", "DELETE FROM accounts WHERE id IN (1, 3)", true},
		{"an inserted row exists", "UPDATE accounts SET id = 2001 WHERE id = 3", true},
		{"a trigger changes inserts", `CREATE OR REPLACE FUNCTION hide() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note = NULL; RETURN NEW; END';
			CREATE TRIGGER hide BEFORE INSERT ON accounts FOR EACH ROW EXECUTE FUNCTION hide(); ALTER TABLE accounts ENABLE ALWAYS TRIGGER hide`, true},
	} {
		set := generateSet(rand.New(rand.NewPCG(uint64(seed), 0)))
		want, smallErr := applyToAccounts(t, url, test.alteration, splitSet(set)...)
		got, err := applyToAccounts(t, url, test.alteration, set)
		if err = errors.Join(smallErr, err); err != nil || got != want {
			t.Errorf("%s: got %s, want %s (%v)", test.name, got, want, err)
		}

		// An upsert leaves its lock in the row that it updates.
		if isUpserted := harness.PostgresValue[bool](t, url, "SELECT xmax::text <> '0' FROM accounts WHERE id = 2"); isUpserted != test.needsUpserts {
			t.Errorf("%s: upserted is %t", test.name, isUpserted)
		}
	}
}

func TestALargeSetIsRefusedLikeASmallOne(t *testing.T) {
	t.Parallel()
	url, set := harness.Postgres(t).NewDatabase(t), generateSet(rand.New(rand.NewPCG(0, 0)))

	const takeEmail = "INSERT INTO accounts VALUES (9000, 'new2001')"
	want, _ := applyToAccounts(t, url, takeEmail)
	if got, err := applyToAccounts(t, url, takeEmail, set); !errors.Is(err, db.ErrOrder) || got != want {
		t.Errorf("with a taken email: got %s (%v), want %s", got, err, want)
	}

	if _, err := applyToAccounts(t, url, "ALTER TABLE accounts DROP CONSTRAINT accounts_pkey", set); err == nil {
		t.Error("a table that has lost its key took the rows")
	}
}

func TestOptimisticAttemptsAreLimited(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)

	sets := make([]db.Set, 34)
	for i := range 500 * len(sets) {
		sets[i/500].Inserts = append(sets[i/500].Inserts, accountRow(2001+i, fmt.Sprint("new", i), nil))
	}

	for _, test := range []struct {
		name, alteration string
		savepoints       int64
	}{
		{"all attempts succeed", "", 32},
		{"the third attempt fails", "INSERT INTO accounts VALUES (3001)", 2},
	} {
		// With a second unique index, upserts would have savepoints too.
		if _, err := applyToAccounts(t, url, "ALTER TABLE accounts DROP CONSTRAINT accounts_email_key;"+test.alteration, sets...); err != nil {
			t.Fatal(err)
		}

		// Each savepoint has an id, and so has the transaction.
		if got := harness.PostgresValue[int64](t, url, "SELECT count(DISTINCT xmin::text) - 1 FROM accounts WHERE id > 2000"); got != test.savepoints {
			t.Errorf("%s: %d savepoints, want %d", test.name, got, test.savepoints)
		}
	}
}
