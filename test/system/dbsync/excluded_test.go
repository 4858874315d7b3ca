//go:build servers

package dbsync

import (
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// drainExcluding gives the patterns to one run only.
func (p *pair) drainExcluding(patterns ...string) {
	p.t.Helper()
	p.Selection.ExcludedColumns = patterns
	p.drain()
	p.Selection.ExcludedColumns = nil
}

// storeOnlyPatterns leaves the state as the releases without rules for exclusions wrote it.
func (p *pair) storeOnlyPatterns() {
	p.inTarget(`DELETE FROM __mqb_sync WHERE item = 'rules'; UPDATE __mqb_sync SET value = value::jsonb || '{"format": 1}' WHERE item = 'head'`)
}

func TestPostgresExclusionsOutlastRenamesAndForgottenFlags(t *testing.T) {
	t.Parallel()
	p, _ := newRolePair(t, "CREATE TABLE users (id int PRIMARY KEY, password text); INSERT INTO users VALUES (1, 's3cr3t')")
	p.drainExcluding("users.password", "users.pin")
	if log := p.log.String(); strings.Count(log, "matches no") != 1 || !strings.Contains(log, "users.pin matches no") {
		t.Error("want one warning, of the column that is yet to come")
	}

	p.storeOnlyPatterns()
	p.inSource("ALTER TABLE users RENAME password TO old; ALTER TABLE users RENAME TO people; ALTER TABLE people ADD pin text DEFAULT 's3cr3t'", "UPDATE people SET id = 2")
	p.wantCheckToFind("users.password still applies", "users.pin still applies")
	p.drain()
	p.wantInTarget("SELECT t FROM people t", "(2)")
	p.wantInTarget("SELECT value::json -> 'format' FROM __mqb_sync WHERE item = 'head'", "3")
	p.wantCopiesAgain(0)

	if err := p.with(func(s *replica.Sync) error { return s.End(t.Context(), false) }); err != nil {
		t.Fatal(err)
	}

	p.inSource("ALTER TABLE people RENAME old TO older")
	p.inTarget("ALTER TABLE people ADD older text; DELETE FROM people")
	p.wantRuledRepairs(1)

	p.Name = "other"
	_, err := p.repairRuled()
	wantErrorWith(t, err, "the target has the exclusions")

	p.Name, p.Overwrite, p.CopyExcluded = "", true, []string{"people.older", "people.typo"}
	p.drain()
	wantText(t, p.log.String(), "people.older has no effect", "people.typo matches no exclusion")
	p.wantNoSecret()

	p.CopyExcluded = []string{"users.password"}
	p.catchUp("SELECT older FROM people")
}

//tier:soak
func TestPostgresExclusionsHoldBackCopiesOfAColumn(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE users (id int PRIMARY KEY, password text, lowered text GENERATED ALWAYS AS (lower(password)) STORED);
		INSERT INTO users VALUES (1, 's3cr3t')`)
	p.drainExcluding("users.password")

	p.inSource("CREATE TABLE backup AS SELECT id, password FROM users; ALTER TABLE backup ADD PRIMARY KEY (id)")
	wantErrorWith(t, p.tryDrain(), "backup.password is not excluded")
	p.drainExcluding("backup.password")

	p.inSource("ALTER TABLE users ALTER lowered DROP EXPRESSION")
	wantErrorWith(t, p.tryDrain(), "lowered may be computed from the excluded column")
	p.drainExcluding("users.lowered")

	p.inSource("CREATE TABLE next AS SELECT id, password AS other FROM backup; ALTER TABLE next ADD PRIMARY KEY (id); DROP TABLE backup; ALTER TABLE next RENAME TO backup")
	wantErrorWith(t, p.tryDrain(), "seems to be backup.other")
	p.wantNoSecret()
}

func TestPostgresExclusionsApplyToTheBacklog(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE users (id int PRIMARY KEY, password text); INSERT INTO users VALUES (1, 'early')")
	p.drain()

	p.inSource("INSERT INTO users VALUES (2, 's3cr3t')")
	p.drainExcluding("users.password")
	p.wantInTarget("SELECT array_agg(password ORDER BY id) FROM users", "{early,NULL}")
	p.wantCopiesAgain(0)
	wantText(t, p.log.String(), "the target keeps the values")

	p.inTarget("ALTER TABLE users DROP password")
	p.inSource("UPDATE users SET id = -id")
	p.catchUp("SELECT id FROM users")
	p.wantNoSecret()
}

//tier:soak
func TestMySQLExclusionsOutlastRenamesAndForgottenFlags(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change(`CREATE TABLE users (id int PRIMARY KEY, Password text, city text, pin int);
		INSERT INTO users SELECT seq, 's3cr3t', 'Rome', 1 FROM seq_1_to_900; ANALYZE TABLE users`)
	p.Selection.ExcludedColumns = []string{"users.password", "users.pin"}
	p.drainWithChange(func() { p.change("ALTER TABLE users RENAME COLUMN password TO city, RENAME COLUMN city TO password") })
	p.Selection.ExcludedColumns = nil

	p.change("DELETE FROM users WHERE id > 1; ALTER TABLE users DROP pin, ADD age int; UPDATE users SET age = 3")
	p.drain()
	wantText(t, p.log.String(), "users.pin matches no")

	stop := p.follow()
	for _, change := range []string{"DO 0", "ALTER TABLE users RENAME COLUMN city TO a"} {
		p.change(change + "; UPDATE users SET age = age + 1")
		age := harness.MariaDBValue[int](t, p.source, "SELECT age FROM users")
		harness.Eventually(t, patience, func() error {
			if got := harness.PostgresValue[int](t, p.TargetURL, "SELECT age FROM users"); got != age {
				return fmt.Errorf("the age is %d, want %d", got, age)
			}

			return nil
		})
	}

	stop()
	p.wantCopiesAgain(0)

	p.change("ALTER TABLE users RENAME COLUMN a TO b")
	p.inTarget("DELETE FROM users")
	p.wantRuledRepairs(1)

	p.change("RENAME TABLE users TO people")
	p.drain()
	p.wantInTarget("SELECT t FROM people t", "(1,5)")

	p.change("CREATE TABLE _people_gho (PRIMARY KEY (id)) SELECT id, age, b AS c FROM people")
	wantErrorWith(t, p.tryDrain(), "online migration")

	p.change("DROP TABLE people; RENAME TABLE _people_gho TO people")
	for range 2 {
		wantErrorWith(t, p.tryDrain(), "people.c now, so its values")
	}

	p.drainExcluding("people.c")
	p.wantNoSecret()

	p.CopyExcluded = []string{"people.c"}
	p.drain()
	p.wantInTarget("SELECT c FROM people", "s3cr3t")
}

func TestMySQLExclusionsHoldBackNewGeneratedColumns(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change("CREATE TABLE users (id int PRIMARY KEY, password text, size int AS (length(password))); INSERT INTO users (id, password) VALUES (1, 's3cr3t')")
	p.Selection.ExcludedColumns = []string{"users.password"}
	wantErrorWith(t, p.tryDrain(), "size may be computed")

	p.CopyExcluded = []string{"users.size"}
	p.drain()

	// An earlier release has copied the column without asking.
	p.storeOnlyPatterns()
	p.CopyExcluded = nil
	p.wantRuledRepairs(0)
	p.drain()
	wantText(t, p.log.String(), "size may be computed")

	p.change("ALTER TABLE users ADD lowered text AS (lower(password))")
	wantErrorWith(t, p.tryDrain(), "lowered may be computed")
	p.wantNoSecret()
}

//tier:soak
func TestMongoExclusionsOutlastRenamesAndForgottenFlags(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "users", "documents": [{"_id": 1, "login": {"password": "s3cr3t", "name": "kept"}}]}`)
	p.drainExcluding("users.login.password", "users.document")

	p.command(fmt.Sprintf(`{"renameCollection": "%[1]s.users", "to": "%[1]s.people"}`, p.source.Name()))
	p.drain()
	p.command(`{"insert": "people", "documents": [{"_id": 2, "login": {"password": "s3cr3t", "name": "kept"}}]}`)
	p.drain()
	p.wantRuledRepairs(0)

	documents := strings.Join(p.all(p.target.Collection("people").Find(t.Context(), bson.M{})), "")
	if strings.Contains(documents, "s3cr3t") || strings.Count(documents, "kept") != 2 {
		t.Errorf("the target has %q", documents)
	}

	p.CopyExcluded = []string{"users.login.password"}
	p.catchUp("people")
}

//tier:soak
func TestMongoLeavesOutNestedFields(t *testing.T) {
	p := newMongoPair(t)
	p.Selection.ExcludedColumns = []string{"users.login.password", "users.login.typo"}
	const login = `"login": [{"password": "secret", "name": "kept"}]`
	p.command(`{"insert": "users", "documents": [{"_id": 1, ` + login + `}, {"_id": 2}, {"_id": 3}]}`)
	p.wantCheckToFind("users.login.typo matches no field")
	p.drain()

	p.command(`{"insert": "users", "documents": [{"_id": 4, `+login+`}]}`,
		`{"update": "users", "updates": [{"q": {"_id": 2}, "u": {"$set": {"login.password": "secret", "login.name": "kept"}}}, {"q": {"_id": 3}, "u": {`+login+`}}]}`)
	p.drain()
	documents := strings.Join(p.all(p.target.Collection("users").Find(t.Context(), bson.M{})), "")
	if strings.Contains(documents, "secret") || strings.Count(documents, "kept") != 4 {
		t.Errorf("the target has %q", documents)
	}

	p.check(nil, p.with(func(s *replica.Sync) error {
		report, err := verify.Run(t.Context(), s, verify.Options{})
		if err == nil && !report.IsClean() {
			t.Errorf("verify reports %+v", report)
		}

		return err
	}))
}
