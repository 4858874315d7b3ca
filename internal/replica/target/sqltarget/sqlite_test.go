package sqltarget_test

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

func TestSQLiteCreatesTheFileOnlyToWrite(t *testing.T) {
	t.Parallel()
	f, path := newSQLiteFixture(t)
	table := postgresTable("orders", 1, "id int", "note text")
	table.Name.Schema = "sales"

	f.fixAll([]db.Placement{table})
	_, _, err := f.session.State(f.ctx)
	f.must(err)
	must(f.session.Describe(f.ctx, table.Name))(t)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("looking has created the file: %v", err)
	}

	f.create(table, row("1", `"a\u0000'b"`))
	f.want("SELECT hex(note) FROM sales_orders", "61002762")
	f.want("PRAGMA journal_mode", "wal")

	clash := must(f.target.Check(f.ctx, []db.Placement{table, postgresTable("Sales_Orders", 1, "id int", "ID int")}))(t)
	f.wantParts(sqltarget.JoinEach(clash, "\n", func(problem db.Problem) string { return problem.What }), "the tables orders and Sales_Orders", "the columns id and ID")
}

func TestSQLiteCheckNamesAllProblemsWithTheirFixes(t *testing.T) {
	t.Parallel()
	f, _ := newSQLiteFixture(t)
	f.exec(`CREATE TABLE words (word text COLLATE NOCASE PRIMARY KEY ON CONFLICT REPLACE); INSERT INTO words VALUES ('a'); CREATE VIEW seen AS SELECT 1 AS id;
		CREATE TRIGGER noise AFTER INSERT ON words BEGIN SELECT 1; END`)
	words := postgresTable("words", 1, "word text")
	f.fixAll([]db.Placement{words, postgresTable("seen", 1, "id int")}, "journal mode is delete", "words has no unique index", "seen is a view", `trigger "noise"`)

	if err := f.refusal(db.Set{Placement: words, Inserts: []db.Row{row(`"A"`)}}); !errors.Is(err, db.ErrOrder) {
		t.Errorf("Apply returned %v, want ErrOrder", err)
	}

	f.apply(db.Set{Placement: words, Deletes: []db.Row{row(`"A"`)}, Updates: []db.Row{row(`"a"`)}})
	f.want("SELECT group_concat(word) FROM words", "a")
}

func TestSQLiteWaitsForAnotherProgram(t *testing.T) {
	t.Parallel()
	const busyTimeout = 100 * time.Millisecond // of the target
	f, path := newSQLiteFixture(t)
	table := postgresTable("items", 1, "id int")
	f.create(table)

	other := must(sql.Open("sqlite", "file:"+path+"?_txlock=immediate"))(t)
	defer other.Close()
	lock := must(other.Begin())(t)

	sets := []*db.Set{{Placement: table, Inserts: []db.Row{row("1")}}}
	short, cancel := context.WithTimeout(f.ctx, 3*busyTimeout)
	defer cancel()
	if err := f.connect(1).Apply(short, sets); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("Apply returned %v, want it to wait until its context ends", err)
	}

	defer time.AfterFunc(2*busyTimeout, func() { _ = lock.Rollback() }).Stop()
	f.apply(*sets[0])
}

func TestSQLiteKeepsEachBitOfADouble(t *testing.T) {
	t.Parallel()
	f, _ := newSQLiteFixture(t)
	table := postgresTable("numbers", 0, "number double")

	random := rand.New(rand.NewPCG(1, 2))
	var rows []db.Row
	for len(rows) < 10_000 {
		// TestSQLTargetsStopAtAValueThatTheyCannotHold pins NaN.
		if number := math.Float64frombits(random.Uint64()); !math.IsNaN(number) {
			rows = append(rows, row(strconv.FormatFloat(number, 'g', -1, 64)))
		}
	}

	rows = append(rows, row("5e-324"), row(`"Infinity"`), row(`"-Infinity"`))
	f.create(table, rows...)
	f.must(f.session.Scan(f.ctx, must(f.session.Describe(f.ctx, table.Name))(t), table.From, nil, func(got db.Row) error {
		if string(got[0]) != string(rows[0][0]) {
			t.Fatalf("%s has become %s", rows[0][0], got[0])
		}

		rows = rows[1:]
		return nil
	}))
}

func TestSQLiteChangesATypeAndKeepsTheRest(t *testing.T) {
	t.Parallel()
	f, _ := newSQLiteFixture(t)
	f.exec(`CREATE TABLE "odd (people" ( -- a, b
			id integer PRIMARY KEY, "a,""(" text DEFAULT 'x,''(' CHECK (length("a,""(") IN (4, 5)), [age] /* , */ INTEGER NOT NULL DEFAULT 3, twice AS (id * 2));
		CREATE INDEX by_age ON "odd (people" (age); CREATE VIEW adults AS SELECT * FROM "odd (people";
		CREATE TABLE pets (owner integer REFERENCES "odd (people" ON DELETE CASCADE);
		CREATE TRIGGER welcome AFTER INSERT ON "odd (people" BEGIN INSERT INTO pets VALUES (new.id); END;
		INSERT INTO "odd (people" (id, age) VALUES (1, 30)`)

	table := postgresTable("odd (people", 1, "id int", "age decimal(30,0)")
	f.alter(table, db.Alteration{Kind: db.ChangeType, Column: 1})
	f.apply(db.Set{Placement: table, Inserts: []db.Row{row("2", "123456789012345678901234567890")}})

	f.want(`SELECT group_concat(quote(age) || "a,""(" || twice, ' ' ORDER BY id) FROM adults`, "'30'x,'(2 '123456789012345678901234567890'x,'(4")
	f.want("SELECT group_concat(owner) FROM pets", "1,2")
	f.want("SELECT tbl_name FROM sqlite_schema WHERE name = 'by_age'", "odd (people")
	f.want(`SELECT "table" FROM pragma_foreign_key_list('pets')`, "odd (people")
}
