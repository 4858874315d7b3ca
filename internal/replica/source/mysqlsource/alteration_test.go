//go:build servers

package mysqlsource_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAlterationsArriveWithWhatTheStatementsProve(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY, A int)")
		f := d.follow(d.now())
		f.expect("ALTER TABLE t ADD b int DEFAULT 5", "altered t[id A b=5]")
		f.expect("INSERT INTO t VALUES (1, 2, 3)", "insert t (1 2 3)")
		f.expect("ALTER TABLE t CHANGE a c bigint", "altered t[id c<A b]")

		// The stream reads these when the catalog is ahead.
		f.expect("ALTER TABLE t ADD d int DEFAULT 6; ALTER TABLE t RENAME COLUMN b TO e; ALTER TABLE t ALTER d SET DEFAULT 7", "altered t[id c e<b d=6]")
		f.expect("ALTER TABLE t ADD f int; UPDATE t SET f = 1; ALTER TABLE t DROP f, DROP d", "update t[id c e d f=NULL] (1 2 3 6 1)", "altered t[id c e]")
		f.expect("ALTER TABLE t DROP e; ALTER TABLE t ADD e int", "rewritten t")
		f.expect("ALTER TABLE t RENAME COLUMN c TO e, RENAME COLUMN e TO c", "rewritten t")
		f.expect("ALTER TABLE t MODIFY c tinyint; ALTER TABLE t MODIFY c int", "rewritten t")
		f.expect("ALTER TABLE t MODIFY e double(5, 1)", "rewritten t")
		f.expect("ALTER TABLE t ADD g int; ALTER TABLE t MODIFY g int NOT NULL DEFAULT 1", "altered t[id e c g]")
		f.expect("SET NAMES latin1; ALTER TABLE t ADD h varchar(9) CHARACTER SET utf8mb4 DEFAULT 'ä'", "altered t[id e c g h]")

		d.exec("CREATE UNIQUE INDEX u ON t (c)")
		f.catchUp()
		f.expect("DROP INDEX u ON t; CREATE UNIQUE INDEX u ON t (c, e)", "altered t[id e c g h]")
		if indexes := f.versions["t"].Indexes; len(indexes) != 0 {
			t.Errorf("the dropped index is still there: %v", indexes)
		}
	})
}

func TestUnreportedAlterationSurvivesARestart(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY, a int)")
		from := d.now()
		d.exec("ALTER TABLE t RENAME COLUMN a TO b, ADD c char(3) DEFAULT 'x'")
		altered := d.now()
		d.exec("CREATE VIEW later AS SELECT 1")

		f := d.follow(from)
		if event := f.next(); event != "" || d.HasReached(f.position, altered) || !d.HasReached(f.position, f.position) {
			t.Fatalf("got %q, and the position %s", event, f.position)
		}

		d.check(f.Close())
		d.choose(db.Selection{})
		d.follow(f.position).expect("", `altered t[id b<a c="x"]`)
	})
}

func TestNoCommitPassesAnUnreportedNewType(t *testing.T) {
	d := newDatabase(t, &harness.MariaDB(t).MySQLAccess)
	d.exec("CREATE TABLE t (v decimal(5, 2)); CREATE TABLE other (n int)")
	f := d.follow(d.now())
	d.exec("ALTER TABLE t MODIFY v int; INSERT INTO other VALUES (1); INSERT INTO other VALUES (2)")
	for _, want := range []string{"insert other[n] (1)", "insert other (2)", "altered t[v]", ""} {
		if got := f.next(); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

// storeUntil completes each version from the previous one, as a sync does, until an event with a suffix.
func (f *follower) storeUntil(stored *db.Table, suffix string) *db.Table {
	for {
		previous := f.versions["t"]
		event := f.next()
		if version := f.versions["t"]; version != previous {
			stored = db.Diff(stored, version).Completed()
		}

		if strings.HasSuffix(event, suffix) {
			return stored
		}
	}
}

func TestRowsHaveTheIndexesOfTheirTime(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (a int, b varchar(9), c int, UNIQUE u (a), UNIQUE p (b(3)), UNIQUE w (a, c))")
		stored, f := d.tables()[0], d.follow(d.now())
		d.exec(`ALTER TABLE t DROP INDEX u, RENAME COLUMN b TO x, RENAME COLUMN c TO y; INSERT INTO t VALUES (1, 'a', 1), (1, 'b', 2); DELETE FROM t;
			ALTER TABLE t ADD UNIQUE again (a), RENAME COLUMN y TO z`)

		want := []db.Index{
			{Name: "p", IsUnique: true, Native: "(`x`(3))", Rule: "(`x`(3))"},
			{Name: "w", IsUnique: true, Columns: []string{"a", "y"}, Native: "(`a`, `y`)", Rule: "columns"},
		}
		if got := f.storeUntil(stored, " 2)").Indexes; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v", got)
		}
	})
}

var (
	provenFills = []string{
		"int", "int NOT NULL", "bigint unsigned DEFAULT 18446744073709551615", "int DEFAULT '-007' COMMENT 'default 1'", "boolean NOT NULL DEFAULT TRUE",
		"decimal(6,2) DEFAULT -1.5", "decimal(6,2) NOT NULL", "float DEFAULT 1.1", "double DEFAULT 100000000000000000000000", "bit(9) DEFAULT 256", "year DEFAULT 2024",
		"char(5) DEFAULT 'a '", "varchar(9) CHARACTER SET utf8mb4 DEFAULT 'it''s \"ä\"'", "text NOT NULL", "text DEFAULT ('x')", "varbinary(4) DEFAULT 'ab'",
		"enum('b','a') NOT NULL", "enum('b','a') DEFAULT 'a'", "set('b','a') NOT NULL", "date DEFAULT '2024-02-03'", "datetime(2) DEFAULT '2024-02-03'",
		"time(1) DEFAULT '04:05:06'", "timestamp NULL DEFAULT NULL", "json",
	}
	unprovenFills = []string{
		"int DEFAULT 1.5", "int DEFAULT (1 + 1)", "int AS (id + 1)", "decimal(6,2) DEFAULT 1.005", "bit(9) DEFAULT '1'", "year DEFAULT 24", "double DEFAULT 1e3",
		"char(5) DEFAULT 'a' 'b'", `char(5) DEFAULT 'a\n'`, "char(5) DEFAULT 007", "binary(4) DEFAULT 'a'", "enum('b','a') DEFAULT 'A'", "set('b','a') DEFAULT 'a,b'",
		"datetime DEFAULT CURRENT_TIMESTAMP", "timestamp NULL DEFAULT '2024-02-03 04:05:06'", "date DEFAULT '24-2-3'",
	}
)

func TestFillIsWhatTheOldRowsHave(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		definitions := append(provenFills[:len(provenFills):len(provenFills)], unprovenFills...)
		var added []string
		for i, definition := range definitions {
			added = append(added, fmt.Sprintf("c%d %s", i, definition))
		}

		d.exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
		f := d.follow(d.now())
		d.exec("ALTER TABLE t ADD (" + strings.Join(added, ", ") + ")")
		f.catchUp()

		snapshot, compared := d.snapshot(), 0
		d.check(snapshot.Rows(snapshot.Tables()[0], "").Each(t.Context(), func(row db.Row) error {
			for i, column := range f.versions["t"].Columns[1:] {
				fill, value := spellRow(db.Row{column.Fill}), spellRow(row[i+1:i+2])
				if compared++; column.HasFill != (i < len(provenFills)) || column.HasFill && fill != value {
					t.Errorf("%s: the fill is %s (%v), and the row has %s", definitions[i], fill, column.HasFill, value)
				}
			}

			return nil
		}))
		if compared != len(definitions) {
			t.Errorf("%d of %d columns were compared", compared, len(definitions))
		}
	})
}

func TestOnlyWiderTypesKeepTheRows(t *testing.T) {
	changes := map[[2]string]bool{
		{"int", "bigint"}: true, {"varchar(5)", "varchar(9)"}: true, {"varchar(99)", "text"}: true, {"text", "longtext"}: true, {"int NOT NULL", "int"}: true,
		{"enum('a')", "enum('a','b')"}: true, {"char(3) CHARSET latin1", "char(3) CHARSET utf8mb4"}: true, {"decimal(4,1)", "decimal(6,2)"}: true,

		{"int", "int unsigned"}: false, {"longtext", "tinytext"}: false, {"varchar(999)", "tinytext"}: false, {"int", "int NOT NULL"}: false, {"smallint", "year"}: false,
		{"binary(2)", "binary(4)"}: false, {"varchar(3)", "char(3)"}: false, {"set('a','b')", "set('b','a')"}: false, {"double", "double(5,1)"}: false,
		{"char(3) CHARSET utf8mb4", "char(3) CHARSET latin1"}: false, {"text CHARSET latin1", "text CHARSET utf8mb4"}: false, {"datetime(3)", "datetime"}: false,
	}
	onBoth(t, func(t *testing.T, d *database) {
		var order [][2]string
		var before, after []string
		for change := range changes {
			before, after = append(before, fmt.Sprintf("c%d %s", len(order), change[0])), append(after, fmt.Sprintf("c%d %s", len(order), change[1]))
			order = append(order, change)
		}

		d.exec("CREATE TABLE a (" + strings.Join(before, ", ") + "); CREATE TABLE b (" + strings.Join(after, ", ") + ")")
		tables := d.tables()
		for i, change := range order {
			if reason := d.Rewritten(tables[0], &db.Table{Columns: tables[1].Columns[i : i+1]}); (reason == "") != changes[change] {
				t.Errorf("%s to %s: %q", change[0], change[1], reason)
			}
		}
	})
}
