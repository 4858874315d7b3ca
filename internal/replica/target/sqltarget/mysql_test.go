//go:build servers

package sqltarget_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/target/mysqltarget"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func (f *fixture) definition(name string) string {
	type definer interface {
		Definition(context.Context, db.Name) (string, error)
	}

	return must(f.session.(definer).Definition(f.ctx, db.Name{Table: name}))(f)
}

func TestMySQLCheckNamesAllProblemsWithTheirFixes(t *testing.T) {
	onServers(t, func(t *testing.T, server *harness.MySQLAccess) {
		f := newMySQLFixture(t, server)
		database := f.value("SELECT DATABASE()")
		f.exec(`CREATE TABLE flat (id int PRIMARY KEY) ENGINE = MyISAM; CREATE TABLE loose (id int); CREATE VIEW seen AS SELECT 1 AS id;
			CREATE TABLE words (id varchar(9) COLLATE utf8mb4_general_ci PRIMARY KEY)`)

		elsewhere := postgresTable("orders", 1, "id int")
		elsewhere.Name.Schema = database + "_sales"
		tables := []db.Placement{
			postgresTable("flat", 1, "id int"), postgresTable("loose", 1, "id int"), postgresTable("seen", 1, "id int"),
			postgresTable("words", 1, "id text"), postgresTable("log", 0, "line text"), elsewhere,
		}

		f.open(t, mysqltarget.New, server.UserURL(t, database, harness.MySQLRights{Database: "SELECT"}))
		f.fixAll(tables, "lacks INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, CREATE TEMPORARY TABLES on",
			"lacks SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER on the target's database "+elsewhere.Name.Schema,
			"flat has the engine MyISAM", "loose has no unique index", "seen is a view", "words takes some different texts for equal")

		f.session = f.connect(1)
		f.create(elsewhere, row("7"))
		f.want("SELECT id FROM "+elsewhere.Name.String(), "7")

		for _, url := range []string{server.URL(database + "_missing"), server.UserURL(t, database+"_denied", harness.MySQLRights{})} {
			f.target = must(mysqltarget.New(db.Options{URL: url}))(t)
			f.fixAll(tables[:1], "database "+database)
			f.must(f.target.Close())
		}
	})
}

func TestMySQLCommitHoldsTheFence(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.must(f.session.Commit(f.ctx, db.Update{IsClaim: true}))
		f.must(f.session.(sqltarget.Internals).WriteState(f.ctx, db.Update{Term: 1})) // frozen before its COMMIT
		f.must(f.connect(1).Commit(f.ctx, db.Update{Term: 1}))

		short, cancel := context.WithTimeout(f.ctx, 200*time.Millisecond)
		defer cancel()
		if err := f.connect(2).Commit(short, db.Update{Term: 1, IsClaim: true}); !errors.Is(err, context.DeadlineExceeded) {
			f.Fatalf("the claim returned %v, want it to wait", err)
		}

		// Another process ends the sessions of this sync only.
		otherOptions := f.options
		otherOptions.Sync = "other"
		next, other := must(mysqltarget.New(f.options))(f), must(mysqltarget.New(otherOptions))(f)
		defer next.Close()
		defer other.Close()

		bystander := must(other.Connect(f.ctx, 1))(f)
		defer bystander.Close()

		f.must(next.EndSessions(f.ctx, 2))
		f.must(f.connect(2).Commit(f.ctx, db.Update{Term: 1, IsClaim: true}))
		f.must(bystander.Commit(f.ctx, db.Update{IsClaim: true}))
		if err := f.session.Commit(f.ctx, db.Update{}); fault.Classify(err) != fault.ClassConnection {
			f.Errorf("the ended session returned %v", err)
		}

		if err := f.connect(1).(db.Executor).Execute(f.ctx, "CREATE TABLE late (id int)"); !errors.Is(err, checkpoint.ErrFenced) {
			f.Errorf("a late session of the old term returned %v", err)
		}
	})
}

func TestMySQLKeepsNativeTypesAndIndexes(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		table := sourceTable(message.SystemMySQL, "items", 1, "code varchar(1000) CHARACTER SET latin1 COLLATE latin1_swedish_ci",
			"body text CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci", "odd varchar(5) CHARACTER SET utf8mb4 COLLATE utf8mb4_unknown",
			"tags set('a','b') CHARACTER SET utf8 COLLATE utf8_bin", "seen timestamp(3)", "count int(5) unsigned zerofill", "address inet6", "data json")
		table.From.Indexes = []db.Index{
			{Name: "by_body", Native: "(`body`(10) DESC, `count`)"}, {Name: "words", Native: "FULLTEXT (`body`)"},
			{Name: "one_odd", IsUnique: true, Columns: []string{"odd"}, Native: "(`odd`)"}, {Name: "of_excluded", Native: "(`secret`)"},
		}

		f.wantParts(fmt.Sprint(must(f.target.Check(f.ctx, []db.Placement{table}))(f)), "no collation utf8mb4_unknown")
		f.create(table, row(`"ä"`, `"text"`, `"x"`, `"a,b"`, `"2024-01-31 12:00:00.5"`, "7", `"::1"`, `{"a": 1}`))
		f.wantParts(f.definition("items"), "varchar(1000) CHARACTER SET latin1", "utf8mb4_unicode_ci", "set('a','b')", "zerofill",
			"KEY `by_body` (`body`(10) DESC,`count`)", "FULLTEXT KEY `words`", "UNIQUE KEY `one_odd`")
		f.wantParts(f.log.String(), "index=of_excluded")

		// The source takes these keys for equal, too.
		f.apply(db.Set{Placement: table, Updates: []db.Row{row(`"Ä"`, "null", "null", `""`, "null", "0", "null", "null")}})
		f.want("SELECT GROUP_CONCAT(code, COALESCE(seen, 'never')) FROM items", "Änever")

		existing := must(f.session.Describe(f.ctx, table.Name))(f)
		for i := range existing.Columns {
			if !f.session.Holds(table.From, i, &existing.Columns[i]) {
				f.Errorf("Holds denies %+v", existing.Columns[i])
			}
		}
	})
}

func TestMySQLFindsRowsByEachTypeOfKey(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		for i, key := range []struct{ typ, first, second string }{
			{"bit(64)", `"ffffffffffffffff"`, `"0000000000000031"`},
			{"bigint unsigned", "18446744073709551615", "18446744073709551614"},
			{"decimal(40,20)", `"1.00000000000000000001"`, `"1.00000000000000000002"`},
			{"float", "0.1", "1.0000001"},
			{"year", "0", "2000"},
			{"enum('2','1')", `"1"`, `"2"`},
			{"blob", `"ff27"`, `"ff2700"`},
			{"time(6)", `"-838:59:59"`, `"00:00:00.000001"`},
			{"timestamp(6)", `"2024-10-27 00:30:00"`, `"2024-10-27 00:30:00.000001"`},
			{"uuid", `"0b5e2a1c-0000-4000-8000-00000000000f"`, `"0b5e2a1c-0000-4000-8000-000000000010"`},
		} {
			for keyColumns := range 2 {
				table := sourceTable(message.SystemMySQL, fmt.Sprint("t", i, "_", keyColumns), keyColumns, "id "+key.typ)
				both := []db.Row{row(key.first), row(key.second)}
				f.create(table, both...)
				if keyColumns > 0 {
					f.apply(db.Set{Placement: table, Updates: both})
				}

				f.apply(db.Set{Placement: table, Deletes: both[:1]})
				var left []string
				f.must(f.session.Scan(f.ctx, must(f.session.Describe(f.ctx, table.Name))(f), table.From, nil, func(row db.Row) error {
					left = append(left, string(row[0]))
					return nil
				}))
				if len(left) != 1 || left[0] != key.second {
					f.Errorf("%s, %d key columns: %v is left, want %s", key.typ, keyColumns, left, key.second)
				}
			}
		}
	})
}

func TestMySQLNeverUpdatesARowWithAnotherKey(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.exec("CREATE TABLE words (word varchar(9) COLLATE utf8mb4_general_ci PRIMARY KEY, number int UNIQUE); INSERT INTO words VALUES ('a', 1)")
		table := postgresTable("words", 1, "word text", "number int")
		for _, other := range []db.Row{row(`"A"`, "2"), row(`"b"`, "1")} {
			if err := f.refusal(db.Set{Placement: table, Inserts: []db.Row{other}}); !errors.Is(err, db.ErrOrder) {
				f.Errorf("%s: Apply returned %v, want ErrOrder", other, err)
			}
		}
	})
}

func TestMySQLNamesValuesThatItCannotHold(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.exec("CREATE TABLE items (id int PRIMARY KEY, day date, ratio double, short tinytext CHARACTER SET utf8mb4, western text CHARACTER SET latin1, serial int AUTO_INCREMENT UNIQUE, body longtext)")
		table := postgresTable("items", 1, "id int", "day date", "ratio double", "short text", "western text", "serial int", "body text")
		f.session.(sqltarget.Internals).LimitStatements(2000)

		for _, bad := range []struct {
			column       int
			value, shown string
		}{
			{1, `"infinity"`, "infinity"}, {1, `"0044-03-15 BC"`, "0044-03-15"}, {1, `"10000-01-01"`, "10000-01-01"}, {2, `"NaN"`, "NaN"},
			{3, `"` + strings.Repeat("ü", 128) + `"`, "üüü"}, {4, `"🙂"`, `\xF0`}, {5, "null", "NULL"}, {6, `"` + strings.Repeat("x", 2000) + `"`, "xxx"},
		} {
			values := []string{"1", "null", "null", "null", "null", "0", "null"}
			values[bad.column] = bad.value

			err := f.refusal(db.Set{Placement: table, Inserts: []db.Row{row(values...)}})
			if !errors.Is(err, db.ErrValue) || fault.Classify(err) != fault.ClassPermanent {
				f.Fatalf("%.20s: Apply returned %v, want a permanent ErrValue", bad.value, err)
			}

			f.wantParts(err.Error(), "items", table.From.Columns[bad.column].Name, bad.shown)
		}
	})
}

func TestMySQLCreatesWhatItsLimitsAllow(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		table := postgresTable("wide", 3, "id int", "a text", "b blob", "c varchar(9000)", "d varchar(9000)", "data json")
		table.From.Indexes = []db.Index{{Name: "PRIMARY", IsUnique: true, Columns: []string{"c"}}, {Name: "by_data", Columns: []string{"data"}}}
		long := `"` + strings.Repeat("x", 8000)
		f.create(table, row("1", `"a"`, `"00"`, long+`1"`, "null", "null"), row("2", `"a"`, `"00"`, long+`2"`, "null", "null"))
		f.wantParts(f.definition("wide"), "`a` varchar(383)", "`b` varbinary(1534)", "`c` longtext", "(`c`(255))")
		f.wantParts(f.log.String(), "not unique", "index=by_data")
	})
}

func TestMySQLAltersOnlyWhatItMust(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.exec(`CREATE TABLE people (id int AUTO_INCREMENT PRIMARY KEY, name varchar(9) COLLATE utf8mb4_general_ci NOT NULL DEFAULT 'nobody' COMMENT 'is NOT NULL', KEY by_name (name));
			CREATE TABLE pets (id int PRIMARY KEY, owner int, FOREIGN KEY (owner) REFERENCES people (id) ON DELETE CASCADE); INSERT INTO people VALUES (1, 'a')`)
		people := postgresTable("people", 1, "id int", "name text", "data json", "photo blob")
		people.From.Indexes = []db.Index{{Name: "by_name", Columns: []string{"name"}}}
		for i, fill := range map[int]string{2: `{"it's": "\\ü"}`, 3: `"00ff27"`} {
			people.From.Columns[i].Fill, people.From.Columns[i].HasFill = []byte(fill), true
		}

		// The open transaction has a table with a foreign key to the altered one.
		f.must(f.session.Apply(f.ctx, []*db.Set{{Placement: postgresTable("pets", 1, "id int", "owner int"), Inserts: []db.Row{row("1", "99")}}}))
		if err := f.session.Alter(f.ctx, people, db.Alteration{Kind: db.AddColumn, Column: 2}); !errors.Is(err, db.ErrTouched) {
			f.Fatalf("Alter returned %v, want ErrTouched", err)
		}

		f.commit()
		f.alter(people, db.Alteration{Kind: db.AddColumn, Column: 2})
		f.alter(people, db.Alteration{Kind: db.AddColumn, Column: 3})
		f.want("SELECT CONCAT(data, HEX(photo)) FROM people", `{"it's": "\\ü"}00FF27`)

		f.alter(people, db.Alteration{Kind: db.ChangeType, Column: 1})
		f.alter(people, db.Alteration{Kind: db.AllowNull, Name: "name"})
		f.wantParts(f.definition("people"), "`name` longtext", "nobody", "COMMENT 'is NOT NULL'", "(`name`(255))")
		f.want("SELECT CONCAT(collation_name, is_nullable) FROM information_schema.columns WHERE table_schema = DATABASE() AND column_name = 'name'", "utf8mb4_general_ciYES")
	})
}

// The setting is for the whole server, so this test doesn't run beside others.
func TestMySQLMayRequireAKeyInEachTable(t *testing.T) {
	for setting, server := range map[string]*harness.MySQLAccess{"innodb_force_primary_key": &harness.MariaDB(t).MySQLAccess, "sql_require_primary_key": &harness.MySQL(t).MySQLAccess} {
		t.Run(setting, func(t *testing.T) {
			f := newMySQLFixture(t, server)
			f.exec("SET GLOBAL " + setting + " = ON")
			defer f.exec("SET GLOBAL " + setting + " = OFF")
			f.session = f.connect(1)

			log := postgresTable("log", 0, "line text")
			f.create(log, row(`"a"`), row(`"a"`))
			f.apply(db.Set{Placement: log, Deletes: []db.Row{row(`"a"`)}})
			f.want("SELECT COUNT(__mqb_row) FROM log", "1")
			if described := must(f.session.Describe(f.ctx, log.Name))(f); len(described.Columns) != 1 || described.Key != nil {
				f.Errorf("the table is described as %+v", described)
			}

			f.must(f.rebuild(postgresTable("log", 1, "line text"), row(`"a"`)))
			f.must(f.rebuild(log, row("null"), row("null")))
			f.want("SELECT COUNT(__mqb_row) FROM log", "2")
		})
	}
}

func TestMySQLFinishesAnInterruptedRebuildAtTheNextClaim(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.must(f.session.Commit(f.ctx, db.Update{IsClaim: true}))
		f.create(postgresTable("people", 1, "id int", "age text"), row("1", `"old"`))

		// The trigger ends the rebuild between its two swaps.
		f.exec("CREATE TABLE seen (id int PRIMARY KEY); INSERT INTO seen VALUES (1); CREATE TRIGGER note AFTER INSERT ON people FOR EACH ROW INSERT INTO seen VALUES (new.id)")
		f.wantParts(fmt.Sprint(f.rebuild(postgresTable("people", 1, "id int", "age int"), row("1", "30"))), "triggers")
		f.want("SELECT age FROM people", "30")

		f.exec("DELETE FROM seen")
		f.must(f.connect(2).Commit(f.ctx, db.Update{Term: 1, IsClaim: true}))
		f.exec("INSERT INTO people VALUES (2, 40)")
		f.want("SELECT SUM(age) FROM people JOIN seen USING (id)", "70")
		f.want("SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name LIKE '%rebuild%'", "0")
	})
}

func TestMySQLRebuildWeakensOnlyItsOwnIndexes(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		before, after := postgresTable("people", 1, "id int", "code int"), postgresTable("people", 1, "id int", "code text")
		before.From.Indexes = []db.Index{{Name: "one_code", IsUnique: true, Columns: []string{"code"}}}
		after.From.Indexes = before.From.Indexes
		f.create(before)

		f.exec("CREATE UNIQUE INDEX mine ON people (code, id)")
		f.wantParts(fmt.Sprint(f.rebuild(after)), "index mine")

		f.exec("DROP INDEX mine ON people")
		f.must(f.rebuild(after))
		f.wantParts(f.definition("people"), "  KEY `one_code` (`code`(255))")
	})
}

func TestMySQLLeavesATypeToARebuildIfAnIndexNeedsAPrefix(t *testing.T) {
	onMySQL(t, func(f *fixture) {
		f.create(postgresTable("people", 1, "id int", "name varchar(9)"))
		f.exec("CREATE INDEX mine ON people (name, id)")

		wider := postgresTable("people", 1, "id int", "name text")
		if err := f.session.Alter(f.ctx, wider, db.Alteration{Kind: db.ChangeType, Column: 1}); !errors.Is(err, errors.ErrUnsupported) {
			f.Fatalf("Alter returned %v, want ErrUnsupported", err)
		}

		f.must(f.rebuild(wider))
		f.wantParts(f.definition("people"), "KEY `mine` (`name`(255),`id`)")
	})
}
