//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	cascades = " ON DELETE CASCADE ON UPDATE CASCADE"

	chainTables = `CREATE TABLE shops (id int PRIMARY KEY, note int);
		CREATE TABLE orders (id int PRIMARY KEY, shop int, CONSTRAINT of_shop FOREIGN KEY (shop) REFERENCES shops (id)` + cascades + `);
		CREATE TABLE items (id int PRIMARY KEY, ord int, FOREIGN KEY (ord) REFERENCES orders (id)` + cascades + `);`
	chainRows = `INSERT IGNORE INTO shops SELECT seq, 0 FROM seq_0_to_9; INSERT IGNORE INTO orders SELECT seq, seq % 10 FROM seq_0_to_19;
		INSERT IGNORE INTO items SELECT seq, seq % 20 FROM seq_0_to_39;`

	// webTables continue the chain with a self reference, a key that cascades on, and a diamond into a table without a key.
	webTables = `CREATE TABLE notes (id int PRIMARY KEY, item int, answers int,
			FOREIGN KEY (item) REFERENCES items (id)` + cascades + `, FOREIGN KEY (answers) REFERENCES notes (id) ON DELETE CASCADE);
		CREATE TABLE shelves (shop int, n int, PRIMARY KEY (shop, n), FOREIGN KEY (shop) REFERENCES shops (id)` + cascades + `);
		CREATE TABLE picks (shop int, n int, ord int, FOREIGN KEY (shop, n) REFERENCES shelves (shop, n)` + cascades + `,
			FOREIGN KEY (ord) REFERENCES orders (id) ON DELETE SET NULL ON UPDATE SET NULL);`
	webRows = `INSERT IGNORE INTO notes SELECT seq, seq, if(seq > 10, seq - 11, NULL) FROM seq_0_to_39;
		INSERT IGNORE INTO shelves SELECT seq % 10, seq DIV 10 FROM seq_0_to_19; INSERT IGNORE INTO picks SELECT seq % 10, seq % 2, seq DIV 2 FROM seq_0_to_39;`
)

// wantCaughtUp drains the sync, and compares all rows.
func (p *verifiedPair) wantCaughtUp() {
	p.t.Helper()
	p.drain()
	if report := p.verify(verify.Options{Patience: time.Millisecond, Values: p.Values}); !report.IsClean() {
		p.t.Fatalf("the sides differ: %+v", report)
	}
}

func (p *verifiedPair) wantNewCopy(want bool) {
	p.t.Helper()
	if got := strings.Contains(p.log.String(), " again, and") || strings.Contains(p.log.String(), "starts again"); got != want {
		p.t.Errorf("a table was copied again: %v, want %v", got, want)
	}
}

func fromMariaDBIntoEach(t *testing.T, test func(*verifiedPair)) {
	t.Parallel()
	for _, target := range []string{"PostgreSQL", "MariaDB", "SQLite"} {
		t.Run(target, func(t *testing.T) { test(newVerifiedPair(t, "MariaDB to "+target)) })
	}
}

//tier:soak SQLite|MariaDB
func TestCascadesArriveInOrderWithoutANewCopy(t *testing.T) {
	fromMariaDBIntoEach(t, func(p *verifiedPair) {
		p.source.exec(chainTables + webTables + chainRows + webRows)
		p.drain()

		p.source.exec(`UPDATE orders SET shop = 1 WHERE id = 9; DELETE FROM shops WHERE id = 1; INSERT INTO shops VALUES (1, 1); INSERT INTO orders VALUES (1, 1);
			DELETE FROM orders WHERE id = 2; DELETE FROM picks WHERE ord IS NULL AND shop = 4;
			DELETE FROM shops WHERE id = 0; SET foreign_key_checks = 0; DELETE FROM orders WHERE id = 3; SET foreign_key_checks = 1; DELETE FROM shops WHERE id = 3;
			UPDATE shops SET id = id + 1 ORDER BY id DESC; UPDATE orders SET id = 50 WHERE id = 5; REPLACE INTO shops VALUES (8, 8)`)
		p.wantCaughtUp()
		p.wantNewCopy(false)
	})
}

//tier:soak
func TestCascadesPassThroughKeysOfEachType(t *testing.T) {
	fromMariaDBIntoEach(t, func(p *verifiedPair) {
		p.source.exec("SET NAMES utf8mb4; CREATE TABLE roots (id int PRIMARY KEY); INSERT INTO roots VALUES (1), (2), (3)")
		for i, c := range []struct{ sqlType, first, second, kept, spellings string }{
			{"bigint unsigned", "18446744073709551615", "0", "18446744073709551614", ""},
			{"decimal(30, 2)", "1.5", "100", "1.51", ""},
			{"binary(3)", "x'00ff'", "x''", "'a'", ""},
			{"datetime(3)", "'2024-01-01 10:00:00.5'", "'2024-01-01'", "'2025-01-01'", ""},
			{"timestamp(3) NULL", "'2024-01-01 10:00:00.5'", "'2024-01-01'", "'2025-01-01'", ""},
			{"date", "'2024-01-01'", "'2024-01-02'", "'2025-01-01'", ""},
			{"enum('2', '1', 'x')", "'1'", "'x'", "'2'", ""},
			{"uuid", "'123e4567-e89b-12d3-a456-426655440000'", "uuid()", "uuid()", ""},
			{"char(5) COLLATE utf8mb4_general_ci", "'a'", "'b'", "'c'", "UNION ALL SELECT 'B'"},
			{"varchar(5) COLLATE utf8mb4_unicode_ci", "'ß'", "'o'", "'s'", "UNION ALL SELECT 'Ö ' UNION ALL SELECT 'SS'"},
			{"varchar(5) COLLATE utf8mb4_bin", "'a'", "'b'", "'A'", "UNION ALL SELECT 'a '"},
		} {
			p.source.exec(fmt.Sprintf(`CREATE TABLE middle%d (id int PRIMARY KEY, code %s UNIQUE, FOREIGN KEY (id) REFERENCES roots (id) ON DELETE CASCADE);
				CREATE TABLE leaf%[1]d (code %[2]s, FOREIGN KEY (code) REFERENCES middle%[1]d (code) ON DELETE CASCADE);
				INSERT INTO middle%[1]d VALUES (1, %[3]s), (2, %s), (3, %s); INSERT INTO leaf%[1]d SELECT code FROM middle%[1]d %[6]s`,
				i, c.sqlType, c.first, c.second, c.kept, c.spellings))
		}

		p.source.exec("DELETE FROM leaf8 WHERE BINARY code = 'B'") // it returns after the sync has seen only lower case
		p.drain()

		p.source.exec("DELETE FROM roots WHERE id = 1; INSERT INTO leaf8 VALUES ('B'); DELETE FROM roots WHERE id = 2")
		p.wantCaughtUp()
		p.wantNewCopy(false)
	})
}

//tier:soak
func TestCascadesAreExactWhereTheTargetHasOtherColumnsOrValues(t *testing.T) {
	t.Parallel()
	const exactText = "varchar(5) COLLATE utf8mb4_bin"
	for name, c := range map[string]struct {
		target, sqlType, gone, kept, usersColumns string
		needsCopy                                 bool
	}{
		"citext":         {"PostgreSQL", exactText, "'a'", "'A'", "code citext, at timestamp", false},
		"NOCASE":         {"SQLite", exactText, "'a'", "'A'", "code text COLLATE NOCASE, at text", false},
		"automatic time": {"MariaDB", exactText, "'a'", "'A'", "code varchar(5), at datetime ON UPDATE current_timestamp", false},
		"rounded":        {"PostgreSQL", "decimal(5, 2)", "1.51", "1.52", "code numeric(5, 1), at timestamp", true},
		"zero date":      {"PostgreSQL", "date", "'0000-00-00'", "'2024-01-01'", "code date, at timestamp", true},
		"NUL":            {"PostgreSQL", exactText, "'ab'", `'a\0b'`, "code text, at timestamp", true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newVerifiedPair(t, "MariaDB to "+c.target)
			if c.needsCopy {
				p.Values.OnInexact, p.Choices = "round", db.Choices{ZeroDates: db.ZeroDatesNull, NULChars: db.NULStrip}
			} else if c.target == "PostgreSQL" {
				p.target.exec("CREATE EXTENSION citext")
			}

			p.source.exec(fmt.Sprintf(`CREATE TABLE roots (id int PRIMARY KEY); INSERT INTO roots VALUES (1), (2);
				CREATE TABLE middle (id int PRIMARY KEY, code %s, KEY (code), FOREIGN KEY (id) REFERENCES roots (id) ON DELETE CASCADE);
				INSERT INTO middle VALUES (1, %s), (2, %s)`, c.sqlType, c.gone, c.kept))
			for table, action := range map[string]string{"deleted": "CASCADE", "cleared": "SET NULL"} {
				p.target.exec("CREATE TABLE " + table + " (id int PRIMARY KEY, " + c.usersColumns + ")")
				p.source.exec(fmt.Sprintf(`CREATE TABLE %s (id int PRIMARY KEY, code %s, at datetime ON UPDATE current_timestamp,
					FOREIGN KEY (code) REFERENCES middle (code) ON DELETE %s); INSERT INTO %[1]s SELECT id, code, NULL FROM middle`, table, c.sqlType, action))
			}

			p.drain()
			p.source.exec("DELETE FROM roots WHERE id = 1")
			p.wantCaughtUp()
			p.wantNewCopy(c.needsCopy)
		})
	}
}

func TestCascadesFromAPrimaryKeyNeedNoCopyIfNULIsStripped(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to PostgreSQL")
	p.Choices.NULChars = db.NULStrip
	p.source.exec(strings.ReplaceAll(chainTables, " int", " varchar(5)") + chainRows)
	p.drain()

	p.source.exec("DELETE FROM shops WHERE id = '1'")
	p.wantCaughtUp()
	p.wantNewCopy(false)
}

//tier:soak .*_for_a_while|.*_left_out|XA_transaction
func TestCascadesFromABacklogAreAppliedOrCopied(t *testing.T) {
	t.Parallel()
	const remove = "DELETE FROM shops WHERE id = 1"
	for name, c := range map[string]struct {
		db.Selection
		sql       string
		needsCopy bool
	}{
		"parent left out": {db.Selection{ExcludedTables: []string{"shops"}}, remove + "; UPDATE shops SET id = 1 WHERE id = 2", false},
		"middle left out": {db.Selection{ExcludedTables: []string{"orders"}}, remove, true},
		"column left out": {db.Selection{ExcludedColumns: []string{"orders.shop"}}, remove, true},
		"key dropped for a while": {needsCopy: true, sql: "ALTER TABLE orders DROP FOREIGN KEY of_shop; " + remove +
			"; INSERT INTO shops VALUES (1, 1); ALTER TABLE orders ADD CONSTRAINT of_shop FOREIGN KEY (shop) REFERENCES shops (id)" + cascades},
		"key added for a while": {needsCopy: true, sql: `CREATE TABLE towns (id int PRIMARY KEY); INSERT INTO towns VALUES (0);
			ALTER TABLE shops ADD CONSTRAINT brief FOREIGN KEY (note) REFERENCES towns (id) ON DELETE CASCADE; DELETE FROM towns; ALTER TABLE shops DROP FOREIGN KEY brief`},
		"key dropped without the log": {needsCopy: true, sql: "SET sql_log_bin = 0; ALTER TABLE orders DROP FOREIGN KEY of_shop; SET sql_log_bin = 1; " + remove},
		"parent renamed for a while":  {needsCopy: true, sql: "RENAME TABLE shops TO stores; DELETE FROM stores WHERE id = 1; RENAME TABLE stores TO shops"},
		"logged as a statement":       {needsCopy: true, sql: "SET binlog_format = STATEMENT; " + remove},
		"XA transaction":              {needsCopy: true, sql: "XA START 'cascade'; " + remove + "; XA END 'cascade'; XA PREPARE 'cascade'; XA COMMIT 'cascade'"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newVerifiedPair(t, "MariaDB to SQLite")
			p.Selection = c.Selection
			p.source.exec(chainTables + chainRows)
			p.drain()

			p.source.exec(c.sql)
			p.wantCaughtUp()
			p.wantNewCopy(c.needsCopy)
		})
	}
}

// drainAmid runs a random statement after each range of a copy. Each has two numbers below ten.
func (p *verifiedPair) drainAmid(random *rand.Rand, statements []string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()

	p.RangeRows, p.Connections = 5, 1
	err := p.run(ctx, replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
		if rows > 0 && position == "" {
			numbers := strings.NewReplacer("$1", fmt.Sprint(random.IntN(10)), "$2", fmt.Sprint(random.IntN(10)))
			p.source.exec(numbers.Replace(statements[random.IntN(len(statements))]))
		}
	}})
	if err != nil {
		p.t.Fatal(err)
	}

	p.wantCaughtUp()
}

var randomDeletes = []string{
	"REPLACE INTO shops VALUES ($1, 0); INSERT IGNORE INTO orders VALUES ($2, $1); INSERT IGNORE INTO items VALUES (5$1, $2)",
	"REPLACE INTO shops VALUES ($1, 0); UPDATE orders SET shop = $1 WHERE id = 1$2",
	"UPDATE IGNORE items SET ord = 1$1 WHERE id = 2$2",
}

func TestCascadingDeletesDoNotRestartTheFirstCopy(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to PostgreSQL")
	p.source.exec(chainTables + chainRows + "ANALYZE TABLE shops, orders, items")
	p.drainAmid(rand.New(rand.NewPCG(1, 0)), randomDeletes)
	p.wantNewCopy(false)
}

//tier:soak
func TestCopiesEndEqualAmidEndlessCascades(t *testing.T) {
	t.Parallel()
	statements := append([]string{
		"UPDATE shops SET id = id + 100; UPDATE shops SET id = (id + $1) % 10", "UPDATE IGNORE orders SET id = $1 WHERE id = 1$2",
		"DELETE FROM notes WHERE id = $1", chainRows + webRows + "DO 0",
	}, randomDeletes...)

	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p, random := newVerifiedPair(t, "MariaDB to "+[]string{"PostgreSQL", "MariaDB", "SQLite"}[seed%3]), rand.New(rand.NewPCG(seed, 0))
			p.source.exec(chainTables + webTables + chainRows + webRows + "ANALYZE TABLE shops, orders, items, notes, shelves")
			p.drainAmid(random, statements)

			if err := p.with(func(s *replica.Sync) error { return s.Recopy(t.Context(), []string{"items", "shelves"}) }); err != nil {
				t.Fatal(err)
			}

			p.drainAmid(random, statements)
		})
	}
}

func TestCascadesArriveInATargetThatEnforcesSomeOfTheKeys(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to PostgreSQL")
	p.TargetURL = newPrintedRole(t, p.TargetURL, "target")
	p.source.exec(chainTables + chainRows)
	p.drain()

	p.target.exec("ALTER TABLE orders ADD FOREIGN KEY (shop) REFERENCES shops" + cascades)
	p.source.exec("DELETE FROM shops WHERE id < 3; UPDATE shops SET id = id + 1 ORDER BY id DESC; REPLACE INTO shops VALUES (5, 5)")
	p.wantCaughtUp()
	p.wantNewCopy(false)

	if !strings.Contains(p.log.String(), "foreign_key_checks = 0") {
		t.Error("no warning says that the target's key acts where that of the source doesn't")
	}
}

func TestRepairLeavesTheRowsThatAStoppedSyncNeedsForCascades(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to SQLite")
	p.source.exec(chainTables + chainRows)
	p.drain()

	p.source.exec("DELETE FROM shops WHERE id = 1; UPDATE shops SET id = 1 WHERE id = 2")
	p.verify(verify.Options{Repairs: true, Patience: time.Millisecond})
	p.wantCaughtUp()
}

func TestCascadesFromAHiddenParentNeedAGrant(t *testing.T) {
	t.Parallel()
	server := &harness.MariaDB(t).MySQLAccess
	p, parent := newMySQLPair(t, server, false), server.NewDatabase(t)+".parent"
	p.change(strings.ReplaceAll(`CREATE TABLE @ (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES @ (id) ON DELETE CASCADE);
		INSERT INTO @ VALUES (1), (2); INSERT INTO child VALUES (1), (2)`, "@", parent))

	refusal, ok := errors.AsType[*check.ProblemsError](p.tryDrain())
	if !ok {
		t.Fatal("the sync doesn't know whether the parent has cascades itself, and isn't refused")
	}

	p.change(refusal.Problems[0].Fix)
	p.drain()
	p.change("DELETE FROM " + parent + " WHERE id = 1")
	p.drain()
	p.wantSame("child", "id")
}

func TestCascadesIntoClickHouseAreRefused(t *testing.T) {
	p := newVerifiedPair(t, "MariaDB to ClickHouse")
	p.source.exec(chainTables + chainRows)
	wantErrorWith(t, p.tryDrain(), "of_shop", "Leave out the table")
}
