//go:build servers

package dbsync

import (
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

func TestPostgresRenameDoesNotRevealAnExcludedColumn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ change, table, column string }{
		{"ALTER TABLE users RENAME password TO old; ALTER TABLE users ADD password text", "users", "old"},
		{"ALTER TABLE users RENAME TO people", "people", "password"},
	} {
		t.Run(c.table, func(t *testing.T) {
			t.Parallel()
			p, _ := newRolePair(t, "CREATE TABLE users (id int PRIMARY KEY, password text); INSERT INTO users VALUES (1, 'secret')")
			p.Selection.ExcludedColumns = []string{"users.password", "users.typo"}
			p.drain()
			if log := p.log.String(); strings.Count(log, "matches no") != 1 || !strings.Contains(log, "users.typo matches no") {
				t.Error("want one warning, of the misspelt pattern")
			}

			// Earlier releases didn't store the excluded columns.
			p.inTarget("UPDATE __mqb_sync SET value = value::jsonb #- '{live,excluded}' WHERE item LIKE 'table/%'")
			p.drain()

			p.inSource(c.change, "UPDATE "+c.table+" SET id = 2")
			renamed := c.table + "." + c.column
			for range 2 {
				p.wantRunToStopFor("users.password seems to be " + renamed)
			}

			p.Selection.ExcludedColumns[1] = renamed
			p.drain()
			p.wantInTarget("SELECT t FROM "+c.table+" t", "(2)")

			p.Selection.ExcludedColumns = p.Selection.ExcludedColumns[:1]
			p.catchUp("SELECT " + c.column + " FROM " + c.table)
		})
	}
}

func TestMySQLRenameDoesNotRevealAnExcludedColumn(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.Selection.ExcludedColumns = []string{"users.password", "users.pin"}
	p.change("CREATE TABLE users (id int PRIMARY KEY, password text, pin int); INSERT INTO users VALUES (1, 'secret', 1)")
	p.drain()

	p.change("ALTER TABLE users DROP pin, ADD age int; UPDATE users SET age = 3")
	p.drain()

	for i, change := range []string{
		"ALTER TABLE users RENAME COLUMN password TO a, ADD password text; UPDATE users SET id = 2",
		"CREATE TABLE next (PRIMARY KEY (id)) SELECT id, age, a AS b FROM users; DROP TABLE users; RENAME TABLE next TO users",
	} {
		p.change(change)
		renamed := []string{"users.a", "users.b"}[i]
		for range 2 {
			wantErrorWith(t, p.tryDrain(), renamed+" now, so its values")
		}

		p.Selection.ExcludedColumns = append(p.Selection.ExcludedColumns, renamed)
		p.drain()
		p.wantInTarget("SELECT t FROM users t", "(2,3)")
	}

	p.change("RENAME TABLE users TO people")
	p.drain()
	wantText(t, p.log.String(), "users.b matches no")
}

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
