//go:build servers

package dbsync

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/test/pgschema"
)

var spareNameEnd = regexp.MustCompile(`_[0-9a-f]{8}\b`)

// finishAsPredicted finishes a sync, and returns the differences that remain. They must be those that were announced. The
// source runs a statement after the early steps, which the sync must still follow.
func (p *pair) finishAsPredicted(lateChange string) []string {
	p.t.Helper()
	p.drain()

	var predicted, remaining []db.Mismatch
	err := p.with(func(s *replica.Sync) (err error) {
		if predicted, err = s.Schema().CompareSchemas(p.t.Context()); err != nil {
			return err
		}

		remaining, err = s.Finisher().Finish(p.t.Context(), finish.Options{
			Drain:  func(ctx context.Context) (int64, error) { return 0, p.run(ctx, replica.Job{Drains: true}) },
			Verify: func(context.Context) error { p.inSource(lateChange); return nil },
			OnStep: func(statement string) { p.t.Log(statement) },
		})
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}

	summarize := func(mismatches []db.Mismatch) (lines []string) {
		for _, mismatch := range mismatches {
			property, _, _ := strings.Cut(mismatch.Source, ":")
			lines = append(lines, strings.TrimSpace(spareNameEnd.ReplaceAllString(mismatch.Object, "_X")+" "+mismatch.What+" "+property))
		}

		return lines
	}

	wantSameLines(p.t, summarize(remaining), summarize(finish.Unplanned(predicted))...)
	return summarize(remaining)
}

func wantSameLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

//tier:soak
func TestPostgresFinishListsWhatItDoesNotCreate(t *testing.T) {
	t.Parallel()
	p, admin := newRolePair(t, pgschema.Application+"CREATE TABLE clicks (id int PRIMARY KEY, day date, FOREIGN KEY (id, day) REFERENCES visits)")
	admin.inTarget(`CREATE EXTENSION citext; CREATE TYPE address AS (street text, floor int); CREATE TYPE span AS RANGE (subtype = float8); CREATE COLLATION bytewise (locale = 'C');
		CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT n * 2'`)

	remaining := strings.Join(p.finishAsPredicted("UPDATE events SET what = 'late'"), "\n")
	wantText(t, remaining, `policy own on "Back Office"."Notes" is missing`, `"Notes" differs row-level security`, "table public.locks (unlogged) is missing",
		"table public.visits differs partition key", "index public.doubled differs comment", "table public.customers differs column order", "trigger touch on")
	if found := regexp.MustCompile(`.*(mqb|definition|(constraint|index|column|sequence) .* missing|default$|locks\.).*`).FindString(remaining); found != "" {
		t.Errorf("finish has listed %q", found)
	}

	const use = "INSERT INTO customers (mail) VALUES ('cy') ON CONFLICT ON CONSTRAINT pk_customers DO NOTHING; INSERT INTO orders (customer) VALUES (3); DELETE FROM customers WHERE id = 1"
	p.inSource(use)
	p.inTarget(use)
	if err := p.comparePostgres("orders", "visits", "SELECT * FROM events"); err != nil {
		t.Error(err)
	}
}

//tier:soak
func TestPostgresFinishFollowsMigrationsOfItsOwnTables(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id int CONSTRAINT pk PRIMARY KEY, a int, b int, c varchar(5), d int UNIQUE, e int);
		CREATE INDEX redefined ON t (a); CREATE INDEX dropped ON t (a, b); CREATE INDEX one ON t (b); CREATE INDEX two ON t (c) WHERE c IN ('x', 'y'); CREATE INDEX old ON t (d) WHERE c IN ('x', 'z');
		CREATE TABLE by_index (id int PRIMARY KEY, code int NOT NULL UNIQUE); ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_code_key;
		CREATE TABLE only_index (code int NOT NULL, v int); CREATE UNIQUE INDEX code ON only_index (code); ALTER TABLE only_index REPLICA IDENTITY USING INDEX code;
		CREATE TABLE covered (id int, v int, PRIMARY KEY (id) INCLUDE (v)); CREATE TABLE gone (id int PRIMARY KEY); CREATE INDEX moved ON gone (id);
		CREATE TABLE keyless (t int REFERENCES t ON UPDATE CASCADE); ALTER TABLE keyless REPLICA IDENTITY FULL;
		CREATE DOMAIN small AS int CHECK (VALUE < 9); CREATE TABLE lists (id int PRIMARY KEY, items small[]);
		INSERT INTO t VALUES (1, 1); INSERT INTO keyless VALUES (1); INSERT INTO by_index VALUES (1, 1); INSERT INTO only_index VALUES (1, 1)`)
	p.drain()
	p.inTarget("CREATE INDEX mine ON t (b, a); ALTER TABLE t ADD CONSTRAINT my_check CHECK (id > 0), ALTER b SET DEFAULT 7")
	p.inSource(`DROP INDEX redefined, dropped; CREATE UNIQUE INDEX redefined ON t (a); ALTER INDEX old RENAME TO new; ALTER TABLE t RENAME CONSTRAINT t_d_key TO one_d;
		ALTER INDEX one RENAME TO swap; ALTER INDEX two RENAME TO one; ALTER INDEX swap RENAME TO two; DROP TABLE gone; CREATE INDEX moved ON covered (v); ALTER TABLE t ALTER a SET NOT NULL`)

	wantSameLines(t, p.finishAsPredicted("UPDATE t SET id = 2; UPDATE by_index SET id = 2; UPDATE only_index SET v = 2"),
		"index public.mine is only in the target", "constraint my_check on public.t is only in the target", "column public.t.b differs default",
		"table public.gone is only in the target", "domain constraint small_check on public.small differs definition")
	if err := p.comparePostgres("t", "keyless", "by_index", "only_index"); err != nil {
		t.Error(err)
	}
}

//tier:soak
func TestPostgresFinishUpdatesTablesFromAnEarlierSchema(t *testing.T) {
	t.Parallel()
	const earlier = `CREATE DOMAIN size AS int DEFAULT 1 CONSTRAINT fits CHECK (VALUE < 9); CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
		CREATE TABLE t (id serial PRIMARY KEY, a int DEFAULT 1 CONSTRAINT low CHECK (a < 5), b int, c int CONSTRAINT one_c UNIQUE, s size, twice int GENERATED ALWAYS AS (a * 2) STORED);
		CREATE INDEX by_twice ON t (twice); CREATE TABLE child (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, c int CONSTRAINT to_c REFERENCES t (c), n serial, former int REFERENCES t);
		CREATE TABLE gone (id int PRIMARY KEY REFERENCES t); CREATE TABLE base (id int PRIMARY KEY); CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (base);
		CREATE TABLE parts (id int PRIMARY KEY, v int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parts DEFAULT; CREATE INDEX by_v ON parts (v);
		CREATE TRIGGER pass AFTER INSERT ON parts FOR EACH ROW EXECUTE FUNCTION pass();`
	p := newPostgresPair(t, earlier+"INSERT INTO t DEFAULT VALUES; INSERT INTO gone VALUES (1); INSERT INTO child (former) VALUES (1); INSERT INTO heir VALUES (1)")
	p.inTarget(earlier + "ALTER TABLE parts DISABLE TRIGGER USER; ALTER TABLE ONLY base ALTER id SET DEFAULT 2")
	p.drain()
	p.inSource(`DROP TABLE gone, heir; ALTER DOMAIN size SET DEFAULT 2; ALTER DOMAIN size RENAME CONSTRAINT fits TO is_small;
		ALTER TABLE t ALTER a SET DEFAULT 3, DROP CONSTRAINT low, ADD CONSTRAINT low CHECK (a < 6), DROP twice, ADD twice int GENERATED ALWAYS AS (a + a) STORED;
		CREATE INDEX by_twice ON t (twice); DROP SEQUENCE t_id_seq CASCADE; ALTER TABLE t ALTER id ADD GENERATED BY DEFAULT AS IDENTITY (START 50);
		ALTER TABLE t DROP CONSTRAINT one_c CASCADE, ADD CONSTRAINT one_c UNIQUE (c) INCLUDE (a); ALTER TABLE child ADD CONSTRAINT to_c FOREIGN KEY (c) REFERENCES t (c), DROP former;
		ALTER TABLE child ALTER id SET GENERATED BY DEFAULT SET INCREMENT 3; ALTER SEQUENCE child_n_seq RENAME TO numbers; ALTER SEQUENCE numbers MINVALUE 20 START 20 RESTART;
		DROP INDEX by_v; CREATE INDEX by_v ON parts (v DESC); ALTER INDEX part_v_idx RENAME TO part_v; ALTER TABLE parts ADD CHECK (v > 0), ADD UNIQUE (id, v), ALTER v SET DEFAULT 1`)

	wantSameLines(t, p.finishAsPredicted("INSERT INTO parts VALUES (1)"), "table public.gone is only in the target", "table public.heir is only in the target",
		"column public.child.former is only in the target", "sequence public.t_id_seq_X is only in the target", "column public.base.id differs default")

	const use = "DELETE FROM t; INSERT INTO t DEFAULT VALUES; INSERT INTO child DEFAULT VALUES"
	p.inSource(use)
	p.inTarget(use)
	if err := p.comparePostgres("t", "SELECT id, n FROM child", "SELECT * FROM base"); err != nil {
		t.Error(err)
	}
}

//tier:soak
func TestPostgresFinishComparesOnlyWhatIsSelected(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE SCHEMA s; CREATE SCHEMA other; CREATE TYPE other.unused AS ENUM (); CREATE TYPE s.mood AS ENUM ('calm'); CREATE TABLE other.t (id serial PRIMARY KEY);
		CREATE TABLE s.t (id serial PRIMARY KEY, secret text UNIQUE, m s.mood, o int DEFAULT nextval('other.t_id_seq') REFERENCES other.t, note text DEFAULT '"s"."t"');
		CREATE TABLE s.log (id serial); CREATE VIEW s.secrets AS SELECT secret FROM s.t; CREATE VIEW s.ids AS SELECT id FROM s.t; INSERT INTO other.t DEFAULT VALUES`)
	p.Selection = db.Selection{Tables: []string{"s.*"}, ExcludedTables: []string{"log"}, ExcludedColumns: []string{"t.secret"}}
	p.Schemas = map[string]string{"s": "shop"}
	p.inTarget("CREATE TABLE unrelated (id serial)")

	wantSameLines(t, p.finishAsPredicted("SELECT"), "view shop.ids is missing in the target")
	p.inTarget(`INSERT INTO shop.t DEFAULT VALUES; SELECT 1 / count(*) FROM shop.t WHERE o = 2 AND note = '"s"."t"'`)
}
