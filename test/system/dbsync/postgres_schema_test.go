//go:build servers

package dbsync

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak a_.*|NULL_.*|two_renames_.*
func TestPostgresSchemaChangesAreFollowed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		transactions []string
		// compared is a query for both sides. inTarget is one for the target, with its result.
		compared    string
		inTarget    [2]string
		copiesAgain int
	}{
		"new columns with defaults": {transactions: []string{
			`ALTER TABLE t ADD c text NOT NULL DEFAULT E'a "b" \\', ADD d int[] DEFAULT '{1,2}', ADD e int`, "INSERT INTO t (id, a) VALUES (3, 3)", "ALTER TABLE t ALTER c SET DEFAULT 'later'", "ALTER TABLE t ADD f bool DEFAULT true",
		}},
		"a new column between changes of one transaction": {transactions: []string{"UPDATE t SET a = 5; ALTER TABLE t ADD c int DEFAULT 1; UPDATE t SET c = 2 WHERE id = 1"}},
		"a default that differs for each row":             {transactions: []string{"ALTER TABLE t ADD c uuid DEFAULT gen_random_uuid()", "UPDATE t SET a = 9 WHERE id = 1"}, copiesAgain: 1},
		"a longer text": {
			transactions: []string{"ALTER TABLE t ALTER b TYPE varchar(20)", "UPDATE t SET b = 'more than five'"},
			inTarget:     [2]string{"SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'b'", "character varying(20)"},
		},
		"a wider number with new values": {transactions: []string{"ALTER TABLE t ALTER a TYPE bigint USING a * 10000000000"}, copiesAgain: 1},
		"renamed and swapped columns": {
			transactions: []string{"UPDATE t SET b = 'old'", "ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME x TO b", "UPDATE t SET a = 'new' WHERE id = 1"},
		},
		"two renames with changes between them": {
			transactions: []string{"ALTER TABLE t RENAME a TO x", "UPDATE t SET x = 7", "ALTER TABLE t RENAME x TO y", "UPDATE t SET y = 8 WHERE id = 1"},
		},
		"a dropped column": {
			transactions: []string{"ALTER TABLE t DROP a", "INSERT INTO t VALUES (3, 'c')"}, compared: "SELECT id, b FROM t", inTarget: [2]string{"SELECT sum(a) FROM t", "3"},
		},
		"a column that replaces another": {
			transactions: []string{"ALTER TABLE t ADD n text", "UPDATE t SET n = 'v' || a", "ALTER TABLE t DROP a; ALTER TABLE t RENAME n TO a"},
			compared:     "SELECT id, a, b FROM t", inTarget: [2]string{"SELECT sum(a_dropped) FROM t", "3"}, copiesAgain: 1,
		},
		"a migration that is taken back and runs again": {
			transactions: []string{"ALTER TABLE t ADD c int DEFAULT 0", "UPDATE t SET c = 90", "ALTER TABLE t DROP c", "ALTER TABLE t ADD c int DEFAULT 0"}, copiesAgain: 1,
		},
		"a key that is gone for a while": {transactions: []string{
			"ALTER TABLE t DROP CONSTRAINT t_pkey, REPLICA IDENTITY FULL", "INSERT INTO t VALUES (1, 5)", "DELETE FROM t WHERE a = 5", "ALTER TABLE t ADD PRIMARY KEY (id)",
		}, copiesAgain: 1},
		"NULL that is allowed for a while": {
			transactions: []string{"ALTER TABLE t ALTER a DROP NOT NULL", "UPDATE t SET a = NULL, id = -id", "UPDATE t SET a = 3", "ALTER TABLE t ALTER a SET NOT NULL"}, copiesAgain: 1,
		},
		"looser rules": {transactions: []string{"ALTER TABLE t ALTER a DROP NOT NULL, DROP CONSTRAINT t_b_key", "INSERT INTO t VALUES (3, NULL, 'a')"}},
		"a renamed table": {
			transactions: []string{"UPDATE t SET a = 4", "ALTER TABLE t RENAME TO u", "INSERT INTO u VALUES (3, 3)"}, compared: "u", inTarget: [2]string{"SELECT to_regclass('t')", "NULL"},
		},
		"a table that replaces another": {
			transactions: []string{"CREATE TABLE n (LIKE t INCLUDING ALL); INSERT INTO n VALUES (5, 5)", "DROP TABLE t; ALTER TABLE n RENAME TO t"}, copiesAgain: 1,
		},
		"a dropped table": {
			transactions: []string{"INSERT INTO t VALUES (3, 3)", "DROP TABLE t"}, compared: "SELECT 1", inTarget: [2]string{"SELECT count(*) FROM t", "3"},
		},
		"a vacuum that rewrites the table": {transactions: []string{"VACUUM FULL t", "UPDATE t SET a = 4"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL, b varchar(5) UNIQUE); INSERT INTO t VALUES (1, 1, 'a'), (2, 2, NULL)")
			if name != "looser rules" {
				p.inSource("ALTER TABLE t DROP CONSTRAINT t_b_key")
			}

			p.drain()
			p.inSource(test.transactions...)
			if test.compared == "" {
				test.compared = "SELECT to_jsonb(t) FROM t"
			}

			p.catchUp(test.compared)
			if p.wantCopiesAgain(test.copiesAgain); test.inTarget[0] != "" {
				p.wantInTarget(test.inTarget[0], test.inTarget[1])
			}
		})
	}
}

//tier:soak
func TestPostgresAnotherTypeStopsWithTheStatement(t *testing.T) {
	t.Parallel()
	p := newConstrainedPair(t, "CREATE TABLE t (id int PRIMARY KEY, v numeric)", "INSERT INTO t VALUES (1, 1.6)")
	p.drain()
	p.inSource("ALTER TABLE t ALTER v TYPE int USING floor(v)")
	const statement = `ALTER TABLE "public"."t" ALTER COLUMN "v" TYPE integer`
	wantErrorWith(t, p.tryDrain(), "from numeric to integer", statement)
	p.wantInTarget("SELECT v FROM t", "1.6")

	p.inTarget(statement)
	p.catchUp("t")
}

func TestPostgresOthersWaitForATableThatIsCopiedAgain(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY, v int); CREATE TABLE b (LIKE a INCLUDING ALL); INSERT INTO a VALUES (1, 1); INSERT INTO b VALUES (1, 1)")
	p.drain()
	p.inSource("ALTER TABLE a ALTER v TYPE int USING v * 2; UPDATE b SET v = v * 2; UPDATE a SET v = v", "UPDATE a SET v = v + 1; UPDATE b SET v = v + 1")
	p.drainKeeping("SELECT a.v - b.v FROM a, b", "0")

	p.wantInTarget("SELECT v FROM a", "3")
}

//tier:soak
func TestPostgresIdleTablesAndEnumsAreFollowed(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE t (id int PRIMARY KEY, m mood); INSERT INTO t VALUES (1, 'sad'); CREATE TABLE log (n int); INSERT INTO log VALUES (1)")
	p.follow()
	p.awaitEqual("t")
	p.inSource("INSERT INTO t VALUES (2, 'glad')")
	p.awaitEqual("t")
	p.inSource("ALTER TYPE mood ADD VALUE 'ok' BEFORE 'glad'", "INSERT INTO t VALUES (3, 'ok')", "ALTER TABLE t ADD c int DEFAULT 4")
	p.awaitEqual("t")
	p.wantInTarget("SELECT enum_range(NULL::mood)", "{sad,ok,glad}")

	p.inSource("UPDATE log SET n = 2", "ALTER TABLE log REPLICA IDENTITY FULL")
	p.awaitEqual("log")
	p.inSource("UPDATE log SET n = 3")
	p.awaitEqual("log")
}

// The server describes a table again after ALTER TABLE, but not after ALTER TYPE.
func TestPostgresNewLabelNeedsNoCopy(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE t (id int PRIMARY KEY, m mood)")
	p.drain()
	p.follow()
	p.inSource("INSERT INTO t VALUES (1, 'sad')")
	p.awaitEqual("t")

	p.inSource("ALTER TYPE mood ADD VALUE 'glad'")
	harness.Eventually(t, patience, func() error { return p.comparePostgres("SELECT enum_range(NULL::mood)") })
	p.inSource("INSERT INTO t VALUES (2, 'sad'), (3, 'glad')")
	p.awaitEqual("t")
	p.wantCopiesAgain(0)
}

//tier:soak
func TestPostgresColumnThatIsNoLongerGeneratedGetsItsValues(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]string{"at once": "SELECT", "after a change": "INSERT INTO t VALUES (2)"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED); INSERT INTO t VALUES (1)")
			p.drain()
			p.inSource(before, "ALTER TABLE t ALTER twice DROP EXPRESSION")
			p.catchUp("t")
		})
	}
}

//tier:soak
func TestPostgresPartitionsThatChangeAndChangeBackAreNoticed(t *testing.T) {
	t.Parallel()
	const create = "CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (10) TO (20)"
	for name, transactions := range map[string][]string{
		"created and dropped":   {create, "INSERT INTO t VALUES (11, 'b')", "DROP TABLE t2"},
		"created and truncated": {create, "INSERT INTO t VALUES (11, 'b')", "TRUNCATE t2"},
		"detached and attached": {"ALTER TABLE t DETACH PARTITION t1", "UPDATE t1 SET v = 'b'", "ALTER TABLE t ATTACH PARTITION t1 FOR VALUES FROM (0) TO (10)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, `CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
				CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10); INSERT INTO t VALUES (1, 'a')`)
			p.drain()
			p.inSource(transactions...)
			p.catchUp("t")
			p.wantCopiesAgain(1)
		})
	}
}

//tier:soak
func TestPostgresPartitionedTableIsOneTable(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY RANGE (id); CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10);
		CREATE TABLE t2 (v text, id int NOT NULL); ALTER TABLE t ATTACH PARTITION t2 FOR VALUES FROM (10) TO (20); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (11, 'c')`)
	p.catchUp("t")
	p.inSource("UPDATE t SET id = 12 WHERE id = 2; CREATE TABLE t3 PARTITION OF t FOR VALUES FROM (20) TO (30)", "INSERT INTO t VALUES (21, 'd')",
		"CREATE TABLE t4 (LIKE t)", "ALTER TABLE t ATTACH PARTITION t4 FOR VALUES FROM (30) TO (40)", "INSERT INTO t VALUES (31, 'e')", "ALTER TABLE t ADD c int DEFAULT 3")
	p.catchUp("t")
	p.wantCopiesAgain(0)

	for _, statement := range []string{"CREATE TABLE t5 (LIKE t); INSERT INTO t5 VALUES (41, 'f'); ALTER TABLE t ATTACH PARTITION t5 FOR VALUES FROM (40) TO (50)", "DROP TABLE t1", "TRUNCATE t2"} {
		p.inSource(statement)
		p.catchUp("t")
	}
}

//tier:soak
func TestPostgresFinishMakesTheTargetADatabaseOfItsOwn(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE SCHEMA s; CREATE DOMAIN positive AS int NOT NULL DEFAULT 1 CHECK (VALUE > 0); CREATE SEQUENCE s.invoices INCREMENT 5; SELECT nextval('s.invoices');
		CREATE TABLE s.users (id int GENERATED ALWAYS AS IDENTITY (START 100) PRIMARY KEY, mail text UNIQUE CHECK (mail <> ''), seat int UNIQUE DEFERRABLE, n positive);
		CREATE TABLE s.orders (id serial PRIMARY KEY, users int REFERENCES s.users ON DELETE CASCADE, at date DEFAULT '2020-01-01', twice int GENERATED ALWAYS AS (users * 2) STORED);
		INSERT INTO s.users (mail) VALUES ('a'), ('b'); INSERT INTO s.orders (users) VALUES (100), (101)`)
	p.Schemas = map[string]string{"s": "shop"}
	p.drain()
	p.inSource("CREATE INDEX late ON s.orders (at)")

	onStep := func(string) {}
	tryFinish := func(duringVerify string) error {
		return p.with(func(s *replica.Sync) error {
			_, err := s.Finisher().Finish(t.Context(), finish.Options{
				Drain: func(ctx context.Context) (rows int64, err error) {
					err = p.run(ctx, replica.Job{Drains: true, OnCommit: func(n int64, _ db.Position) { rows += n }})
					return rows, err
				},
				Verify: func(context.Context) error { p.inSource(duringVerify); return nil },
				OnStep: onStep,
			})
			return err
		})
	}
	if err := tryFinish("INSERT INTO s.users (mail) VALUES ('c'); INSERT INTO s.orders (users) VALUES (102)"); !errors.Is(err, finish.ErrStillWritten) {
		t.Fatalf("a source that is still written got %v", err)
	}

	onStep = func(statement string) {
		if strings.Contains(statement, "setval") {
			p.inSource("UPDATE s.users SET mail = mail")
		}
	}
	if err := tryFinish("SELECT"); !errors.Is(err, finish.ErrStillWritten) {
		t.Fatalf("a source that is written during the final steps got %v", err)
	}

	onStep = func(string) {}
	if err := tryFinish("SELECT"); err != nil {
		t.Fatal(err)
	}

	if err := p.tryDrain(); !errors.Is(err, state.ErrFinished) {
		t.Errorf("a run after the finish got %v", err)
	}

	if left := harness.PostgresValue[int](t, p.SourceURL, "SELECT (SELECT count(*) FROM pg_publication) + (SELECT count(*) FROM pg_replication_slots WHERE database = current_database())"); left > 0 {
		t.Error("the source still has a slot or a publication")
	}

	const use = "INSERT INTO shop.users (mail) VALUES ('d'); INSERT INTO shop.orders (users) VALUES (103); DELETE FROM shop.users WHERE id = 100"
	p.inSource("ALTER SCHEMA s RENAME TO shop", use)
	p.inTarget(use)
	err := p.comparePostgres("shop.users", "shop.orders", "SELECT nextval('shop.invoices')", "SELECT indexdef FROM pg_indexes WHERE schemaname = 'shop'",
		"SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace = 'shop'::regnamespace OR contypid = 'positive'::regtype",
		"SELECT table_name, column_name, column_default, is_nullable, identity_generation, generation_expression FROM information_schema.columns WHERE table_schema = 'shop'")
	if err != nil {
		t.Error(err)
	}
}
