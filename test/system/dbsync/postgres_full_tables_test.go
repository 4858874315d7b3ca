//go:build servers

package dbsync

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
)

//tier:soak
func TestPostgresFollowsIntoTablesWithTheirFullSchema(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		schema, rows, changes string
		recopies              bool
	}{
		"identities": {
			schema: `CREATE TABLE a (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * id) STORED);
				CREATE TABLE b (id int PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY, a int REFERENCES a ON UPDATE CASCADE ON DELETE CASCADE DEFERRABLE)`,
			rows:     "INSERT INTO a DEFAULT VALUES; INSERT INTO b (id, a) VALUES (1, 1), (2, 1), (3, 1)",
			changes:  "DELETE FROM b WHERE id = 1; INSERT INTO b (id, a) VALUES (1, 1); UPDATE a SET id = DEFAULT; UPDATE b SET id = 4, n = DEFAULT WHERE id = 3",
			recopies: true,
		},
		"a referenced value passes to another row": {
			schema: `CREATE TABLE a (id int PRIMARY KEY, code text UNIQUE);
				CREATE TABLE b (id int PRIMARY KEY, code text REFERENCES a (code) ON UPDATE CASCADE ON DELETE CASCADE)`,
			rows: "INSERT INTO a VALUES (1, 'x'), (2, 'y'), (3, 'z'); INSERT INTO b TABLE a",
			changes: `DELETE FROM a WHERE id = 1; INSERT INTO a VALUES (4, 'x'); INSERT INTO b VALUES (4, 'x');
				UPDATE a SET code = 'w' WHERE id = 2; UPDATE a SET code = 'y' WHERE id = 3`,
		},
		"a partition has its own constraints": {
			schema: `CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, a int, large text) PARTITION BY LIST (id);
				CREATE TABLE one PARTITION OF b (FOREIGN KEY (a) REFERENCES a ON DELETE CASCADE) FOR VALUES IN (1, 2); CREATE TABLE rest PARTITION OF b DEFAULT`,
			rows:    "INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1, 1, " + largeValue + "), (2, 2, '')",
			changes: "UPDATE b SET a = 2; DELETE FROM a WHERE id = 1; UPDATE b SET id = 3 WHERE id = 2",
		},
		"disabled rules and triggers, and row security": {
			schema: `CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b (id int PRIMARY KEY, a int REFERENCES a);
				CREATE RULE keep AS ON UPDATE TO a DO INSTEAD NOTHING; CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
				CREATE TRIGGER skip BEFORE INSERT ON a FOR EACH ROW EXECUTE FUNCTION skip(); ALTER TABLE a DISABLE RULE keep, DISABLE TRIGGER skip, ENABLE ROW LEVEL SECURITY`,
			rows:     "INSERT INTO a VALUES (1, 1), (2, 2)",
			changes:  "UPDATE a SET n = 5; DELETE FROM a WHERE id = 2; INSERT INTO a VALUES (3, 3); INSERT INTO b VALUES (1, 3)",
			recopies: true,
		},
		"deferrable keys and a migration": {
			schema: `CREATE TABLE a (id int PRIMARY KEY, rank int UNIQUE DEFERRABLE);
				CREATE TABLE b (id int PRIMARY KEY DEFERRABLE, a int REFERENCES a DEFERRABLE); ALTER TABLE b REPLICA IDENTITY FULL`,
			rows:    "INSERT INTO a VALUES (1, 1), (2, 2); INSERT INTO b TABLE a",
			changes: "UPDATE a SET rank = 3 - rank; UPDATE b SET id = 3 - id; ALTER TABLE a ADD note text; UPDATE a SET note = 'x'",
		},
		"inheritance": {
			schema:  "CREATE TABLE a (id int PRIMARY KEY, note varchar(5)); CREATE TABLE b (PRIMARY KEY (id)) INHERITS (a)",
			rows:    "INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1), (2)",
			changes: "ALTER TABLE a RENAME note TO title; ALTER TABLE a ALTER title TYPE varchar(9); UPDATE b SET title = 'child'; DELETE FROM ONLY a WHERE id = 1; UPDATE ONLY a SET title = 'parent'",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newConstrainedPair(t, c.schema, c.rows)
			p.drain()

			p.inSource(c.changes)
			compared := []string{"ONLY a", "b", "SELECT attname, attidentity FROM pg_attribute WHERE attidentity <> ''"}
			p.catchUp(compared...)
			p.wantCopiesAgain(0)

			if c.recopies {
				p.inTarget("DO $$ BEGIN UPDATE a SET n = DEFAULT; EXCEPTION WHEN undefined_column THEN UPDATE b SET n = DEFAULT; END $$")
				p.recopy("*")
				p.catchUp(compared...)
			}

			err := p.with(func(s *replica.Sync) error {
				report, err := verify.Run(t.Context(), s, verify.Options{})
				if !report.IsClean() {
					t.Errorf("verify found %+v", report)
				}

				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

//tier:soak
func TestAReplacedColumnThatIsInheritedIsRefusedWithAWayOut(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, "CREATE TABLE a (id int PRIMARY KEY, note text); CREATE TABLE b (PRIMARY KEY (id)) INHERITS (a)",
		"INSERT INTO a VALUES (1, 'old'); INSERT INTO b VALUES (2, 'old')")
	p.drain()

	p.inSource("ALTER TABLE a DROP note; ALTER TABLE a ADD note text; INSERT INTO a VALUES (3, 'new'); INSERT INTO b VALUES (4, 'new')")
	if err := p.tryDrain(); err == nil || !strings.Contains(err.Error(), `ALTER TABLE "public"."b" NO INHERIT`) {
		t.Fatal("the sync ended with", err)
	}

	p.inTarget("ALTER TABLE b NO INHERIT a")
	p.catchUp("SELECT id, note FROM ONLY a", "SELECT id, note FROM b")
}
