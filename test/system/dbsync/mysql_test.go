//go:build servers

package dbsync

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/harness"
)

// mysqlPair is a sync from MySQL or MariaDB, between users with the least rights.
type mysqlPair struct {
	*pair
	source, writer *sql.Conn
	// target is nil for PostgreSQL.
	target *sql.Conn
}

// fromMySQL runs a test for each pair of systems.
func fromMySQL(t *testing.T, withPostgres bool, test func(t *testing.T, p *mysqlPair)) {
	run := func(name string, server func(*testing.T) *harness.MySQLAccess, toPostgres bool) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newMySQLPair(t, server(t), toPostgres))
		})
	}
	mysql := func(t *testing.T) *harness.MySQLAccess { return &harness.MySQL(t).MySQLAccess }
	run("MySQL to MySQL", mysql, false)
	run("MariaDB to MariaDB", func(t *testing.T) *harness.MySQLAccess { return &harness.MariaDB(t).MySQLAccess }, false)
	if withPostgres {
		run("MySQL to PostgreSQL", mysql, true)
	}
}

func newMySQLPair(t *testing.T, server *harness.MySQLAccess, toPostgres bool) *mysqlPair {
	database := server.NewDatabase(t)
	p := &mysqlPair{source: server.Connect(t, database), writer: server.Connect(t, database)}
	harness.MariaDBExec(t, p.source, "SET GLOBAL binlog_row_metadata = 'FULL'; SET time_zone = '+00:00'")
	sourceURL := server.UserURL(t, database, printedRights(t, "source"))
	if toPostgres {
		p.pair = newPair(t, sourceURL, harness.Postgres(t).NewDatabase(t))
		return p
	}

	database = server.NewDatabase(t)
	p.pair, p.target = newPair(t, sourceURL, server.UserURL(t, database, printedRights(t, "target"))), server.Connect(t, database)
	return p
}

// printedRights returns the privileges of the how-to. The tests share a server, so each has its own user and database.
func printedRights(t *testing.T, side string) (rights harness.MySQLRights) {
	for _, grant := range regexp.MustCompile(`GRANT (.+) ON (\S+) TO mqb;`).FindAllStringSubmatch(printedGrants(t, "MySQL as the "+side), -1) {
		if grant[2] == "*.*" {
			rights.Server = grant[1]
		} else {
			rights.Database = grant[1]
		}
	}

	return rights
}

func (p *mysqlPair) change(statements string) {
	p.t.Helper()
	harness.MariaDBExec(p.t, p.source, statements)
}

// summary returns some columns of all rows of the source or the target. Both systems spell them alike.
func (p *mysqlPair) summary(conn *sql.Conn, table, columns string) string {
	p.t.Helper()
	row := "concat_ws('|', " + columns + ")"
	if conn == nil {
		return harness.PostgresValue[string](p.t, p.TargetURL, fmt.Sprintf("SELECT coalesce(string_agg(%s, ' ' ORDER BY %s), '') FROM %s", row, columns, table))
	}

	harness.MariaDBExec(p.t, conn, "SET group_concat_max_len = 1000000")
	return harness.MariaDBValue[string](p.t, conn, fmt.Sprintf("SELECT coalesce(group_concat(%s ORDER BY %s SEPARATOR ' '), '') FROM %s", row, columns, table))
}

func (p *mysqlPair) wantSame(table, columns string) {
	p.t.Helper()
	if got, want := p.summary(p.target, table, columns), p.summary(p.source, table, columns); got != want {
		p.t.Errorf("the target's %s has %.500s\nand the source's %.500s", table, got, want)
	}
}

func (p *mysqlPair) newCopies() int { return strings.Count(p.log.String(), "copied again") }

//tier:soak .*_to_(MySQL|MariaDB)
func TestMySQLSchemaChangesAreFollowed(t *testing.T) {
	t.Parallel()
	fromMySQL(t, true, func(t *testing.T, p *mysqlPair) {
		p.change(`CREATE TABLE t (id int PRIMARY KEY, name varchar(9) CHARACTER SET latin1, price decimal(6, 2), mood enum('🙂', 'a') CHARACTER SET utf8mb4, UNIQUE u (name));
			CREATE TABLE keyless (v int); INSERT INTO keyless VALUES (1), (1), (NULL); CREATE TABLE narrow (v int); INSERT INTO narrow VALUES (NULL);
			INSERT INTO t VALUES (1, 'ä', 1.5, 1), (2, NULL, NULL, NULL), (3, '', 0, 2)`)
		p.drain()

		p.change(`UPDATE t SET id = 4 WHERE id = 1; DELETE FROM keyless WHERE v = 1 LIMIT 1; UPDATE keyless SET v = 2 WHERE v IS NULL;
			ALTER TABLE t ADD n int NOT NULL DEFAULT 7, ADD note text; DROP INDEX u ON t; INSERT INTO t VALUES (5, '', 2, 1, 8, 'x');
			ALTER TABLE t CHANGE name title varchar(20) CHARACTER SET latin1; ALTER TABLE t MODIFY n bigint NOT NULL; ALTER TABLE keyless ADD w char(1) DEFAULT 'w'`)
		p.drain()
		p.wantSame("t", "id, title, price, mood, n, note")
		p.wantSame("keyless", "v, w")
		if p.newCopies() > 0 {
			t.Error("a table was copied again")
		}

		p.change(`CREATE TABLE spare LIKE t; INSERT INTO spare (id, n) VALUES (9, 9); RENAME TABLE t TO old, spare TO t;
			TRUNCATE keyless; INSERT INTO keyless VALUES (3, 'x'); ALTER TABLE keyless ADD twice int AS (v * 2);
			SET sql_mode = ''; ALTER TABLE narrow MODIFY v int NOT NULL`)
		p.drain()
		p.wantSame("t", "id, n")
		p.wantSame("narrow", "v")
		p.wantSame("old", "id, title")
		p.wantSame("keyless", "v, w, twice")
	})
}

//tier:soak
func TestMySQLPartitionsAndIndexesAreFollowedFromABacklog(t *testing.T) {
	t.Parallel()
	fromMySQL(t, true, func(t *testing.T, p *mysqlPair) {
		p.change(`CREATE TABLE days (at date PRIMARY KEY) PARTITION BY RANGE COLUMNS (at)
				(PARTITION a VALUES LESS THAN ('2020-01-01'), PARTITION b VALUES LESS THAN ('2021-01-01'), PARTITION c VALUES LESS THAN (MAXVALUE));
			CREATE TABLE shops (n int) PARTITION BY LIST (n) (PARTITION a VALUES IN (NULL, 1), PARTITION b VALUES IN (2));
			CREATE TABLE seats (id int PRIMARY KEY, n int, UNIQUE u (n));
			INSERT INTO days VALUES ('2019-12-31'), ('2020-01-01'); INSERT INTO shops VALUES (NULL), (1), (2); INSERT INTO seats VALUES (1, 1)`)
		p.drain()

		p.change(`INSERT INTO days VALUES ('2021-01-01'); ALTER TABLE days DROP PARTITION a; INSERT INTO days VALUES ('2018-01-01');
			DROP INDEX u ON seats; INSERT INTO seats VALUES (2, 1);
			ALTER TABLE days DROP PARTITION b; ALTER TABLE shops TRUNCATE PARTITION a; INSERT INTO shops VALUES (1);
			DELETE FROM seats WHERE id = 1; CREATE UNIQUE INDEX again ON seats (n)`)
		p.drain()
		p.wantSame("days", "at")
		p.wantSame("shops", "n")
		p.wantSame("seats", "id, n")
		if p.newCopies() > 0 {
			t.Error("a table was copied again")
		}
	})
}

// The log tells the columns of a table only with its next row.
func TestMySQLRenamedColumnIsNotBehindOtherTables(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change("CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 1); CREATE TABLE current (name char(1)); INSERT INTO current VALUES ('a')")
	p.drain()

	p.change("ALTER TABLE t RENAME COLUMN a TO b; UPDATE current SET name = 'b'; UPDATE t SET b = 2")
	p.drainKeeping("SELECT count(*) FROM t, current WHERE name = 'a' OR to_jsonb(t) ? 'b'", "1")
	p.wantInTarget("SELECT b FROM t", "2")
}

func TestMySQLDroppedIndexSparesOneWithASimilarName(t *testing.T) {
	t.Parallel()
	p := newMySQLPair(t, &harness.MariaDB(t).MySQLAccess, true)
	p.change("CREATE TABLE customers (id int PRIMARY KEY, code int UNIQUE)")
	p.drain()
	p.inTarget("CREATE UNIQUE INDEX my_code ON customers (code, id)")

	p.change("ALTER TABLE customers DROP INDEX code; INSERT INTO customers VALUES (1, 7), (2, 7)")
	p.drain()
	p.wantInTarget("SELECT to_regclass('my_code')", "my_code")
}

func TestMySQLTargetShowsOnlyWholeTransactions(t *testing.T) {
	t.Parallel()
	fromMySQL(t, true, func(t *testing.T, p *mysqlPair) {
		p.RangeRows = 10
		p.change("CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL); CREATE TABLE history (amount int)")
		p.change("INSERT INTO accounts WITH RECURSIVE n AS (SELECT 0 AS id UNION ALL SELECT id + 1 FROM n WHERE id < 49) SELECT id, 0 FROM n")

		// The first copy runs under this load.
		stopLoad := testkit.Feed(t, 2*time.Millisecond, func(round int) error {
			const transfer = "BEGIN; UPDATE accounts SET balance = balance + ? WHERE id = ?; INSERT INTO history VALUES (?); COMMIT"
			_, err := p.writer.ExecContext(t.Context(), transfer, round%5+1, rand.IntN(50), round%5+1)
			return err
		})

		stop := p.follow()
		harness.Eventually(t, patience, func() error {
			if tables := p.status().Tables; len(tables) != 2 || tables[0].Phase != replica.PhaseFollowing || tables[1].Phase != replica.PhaseFollowing {
				return fmt.Errorf("the tables are %v", tables)
			}

			return nil
		})

		p.change("ALTER TABLE accounts ADD flag int DEFAULT 1")
		states := map[string]bool{}
		harness.Eventually(t, patience, func() error {
			sums := p.summary(p.target, "(SELECT (SELECT sum(balance) FROM accounts) a, (SELECT coalesce(sum(amount), 0) FROM history) h) sums", "a, h")
			if accounts, history, _ := strings.Cut(sums, "|"); accounts != history {
				t.Fatalf("the sums are %s", sums)
			}

			if states[sums] = true; len(states) < 10 {
				return fmt.Errorf("the target had %d states", len(states))
			}

			return nil
		})

		stopLoad()
		stop()
		p.drain()
		p.wantSame("accounts", "id, balance, flag")
		p.wantSame("history", "amount")
	})
}

//tier:soak
func TestMySQLTargetCanTakeOverAfterTheFinishingSteps(t *testing.T) {
	t.Parallel()
	fromMySQL(t, false, func(t *testing.T, p *mysqlPair) {
		p.change(`CREATE TABLE a (id int AUTO_INCREMENT PRIMARY KEY, n int NOT NULL DEFAULT 5 CHECK (n > 0), twice int AS (n * 2), doc json, KEY (twice));
			CREATE TABLE b (a int, FOREIGN KEY (a) REFERENCES a (id));
			SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO'; INSERT INTO a (id, n) VALUES (0, 1), (70, 2); DELETE FROM a WHERE id = 70; INSERT INTO b VALUES (0)`)
		p.drain()
		if err := p.with(func(s *replica.Sync) error { return runFinishingSteps(t.Context(), s) }); err != nil {
			t.Fatal(err)
		}

		harness.MariaDBExec(t, p.target, "INSERT INTO a () VALUES ()")
		if rows := p.summary(p.target, "a", "id, n, twice"); rows != "0|1|2 71|5|10" {
			t.Errorf("the target has %s", rows)
		}

		for _, refused := range []string{"INSERT INTO b VALUES (3)", "UPDATE a SET n = 0"} {
			if _, err := p.target.ExecContext(t.Context(), refused); err == nil {
				t.Errorf("the target allows %s", refused)
			}
		}
	})
}

// runFinishingSteps also makes sure that no steps are left afterwards.
func runFinishingSteps(ctx context.Context, s *replica.Sync) error {
	placements, err := s.Placements(ctx)
	if err != nil {
		return err
	}

	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	steps, err := s.Source.(db.Finisher).FinishingSteps(ctx, session, db.Handover{Tables: placements})
	for i := 0; err == nil && i < len(steps); i++ {
		err = session.(db.Executor).Execute(ctx, steps[i].Statement)
	}

	if err != nil {
		return err
	}

	if steps, err = s.Source.(db.Finisher).FinishingSteps(ctx, session, db.Handover{Tables: placements}); len(steps) > 0 {
		return fmt.Errorf("these steps are left: %v", steps)
	}

	return err
}

//tier:soak
func TestMySQLCollationsAreFollowed(t *testing.T) {
	t.Parallel()
	fromMySQL(t, true, func(t *testing.T, p *mysqlPair) {
		p.change(`CREATE TABLE t (k varchar(20) COLLATE utf8mb4_general_ci PRIMARY KEY, v int); INSERT INTO t VALUES ('a', 1);
			CREATE TABLE notes (id int PRIMARY KEY, title varchar(9), body text) CHARACTER SET latin1; INSERT INTO notes VALUES (1, 'ä', 'ö')`)
		p.drain()

		p.change("ALTER TABLE t MODIFY k varchar(20) COLLATE utf8mb4_bin NOT NULL; INSERT INTO t VALUES ('A', 2)")
		p.drain()
		p.wantSame("t", "v, k")

		// The catalog is ahead of the log here, and its collation doesn't allow the earlier rows.
		p.change("INSERT INTO t VALUES ('b', 3); DELETE FROM t WHERE k = 'A'; ALTER TABLE t MODIFY k varchar(20) COLLATE utf8mb4_general_ci NOT NULL")
		p.drain()
		p.wantSame("t", "v, k")

		p.change("ALTER TABLE notes CONVERT TO CHARACTER SET utf8mb4; INSERT INTO notes VALUES (2, '🙂', '🙂')")
		p.drain()
		p.wantSame("notes", "id, title, body")
		if p.newCopies() > 0 {
			t.Error("a table was copied again")
		}
	})
}

//tier:soak
func TestMySQLTargetWithAnotherCollationMergesNoKeys(t *testing.T) {
	t.Parallel()
	fromMySQL(t, false, func(t *testing.T, p *mysqlPair) {
		p.change("CREATE TABLE t (k varchar(20) COLLATE utf8mb4_bin PRIMARY KEY, v int); INSERT INTO t VALUES ('a', 1)")
		harness.MariaDBExec(t, p.target, "CREATE TABLE t (k varchar(20) COLLATE utf8mb4_general_ci PRIMARY KEY, v int)")
		p.drain()
		if !strings.Contains(p.log.String(), "takes some different texts for equal") {
			t.Error("the check gave no warning")
		}

		p.change("BEGIN; INSERT INTO t VALUES ('A', 2); DELETE FROM t WHERE v = 2; COMMIT")
		p.drain()
		p.wantSame("t", "k, v")

		p.change("INSERT INTO t VALUES ('A', 2)")
		if err := p.tryDrain(); err == nil {
			t.Error("the sync didn't stop")
		}

		if rows := p.summary(p.target, "t", "k, v"); rows != "a|1" {
			t.Errorf("the target has %s", rows)
		}
	})
}

//tier:soak
func TestMySQLTargetKeepsACollationThatItsOldRowsNeed(t *testing.T) {
	t.Parallel()
	fromMySQL(t, false, func(t *testing.T, p *mysqlPair) {
		p.change(`CREATE TABLE t (k varchar(20) COLLATE utf8mb4_bin PRIMARY KEY); INSERT INTO t VALUES ('a'), ('A');
			CREATE TABLE notes (title varchar(9) CHARACTER SET utf8mb4); INSERT INTO notes VALUES ('🙂')`)
		p.drain()

		p.change(`TRUNCATE t; ALTER TABLE t MODIFY k varchar(20) COLLATE utf8mb4_general_ci NOT NULL; INSERT INTO t VALUES ('b');
			SET sql_mode = ''; ALTER TABLE notes MODIFY title varchar(9) CHARACTER SET latin1`)
		p.drain()
		p.wantSame("t", "k")
		p.wantSame("notes", "title")
	})
}

//tier:soak
func TestMySQLValuesThatAreStoredAsTextGetMoreDigits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ target, from, to, value string }{
		{"SQLite", "datetime", "datetime(3)", "'2024-01-01 10:00:00'"},
		{"SQLite", "decimal(10,2)", "decimal(12,4)", "1.5"},
		{"ClickHouse", "time", "time(3)", "'10:00:00'"},
	} {
		t.Run(c.from+" in "+c.target, func(t *testing.T) {
			p := newVerifiedPair(t, "MariaDB to "+c.target)
			p.source.exec(fmt.Sprintf("CREATE TABLE m (id int, k %s, v int, PRIMARY KEY (id, k)); INSERT INTO m VALUES (1, %s, 1), (2, %[2]s, 1), (3, %[2]s, 1)", c.from, c.value))
			p.drain()

			p.source.exec("ALTER TABLE m MODIFY k " + c.to + " NOT NULL; UPDATE m SET v = 2 WHERE id = 1; DELETE FROM m WHERE id = 2")
			p.copyOnce()
			p.wantClean()
		})
	}
}

func TestVerifyDoesNotWaitForTheWritersOfMySQL(t *testing.T) {
	t.Parallel()
	fromMySQL(t, false, func(t *testing.T, p *mysqlPair) {
		const tables = "CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE keyless (v int); INSERT INTO keyed VALUES (1); INSERT INTO keyless VALUES (1)"
		p.change(tables)
		harness.MariaDBExec(t, p.target, tables)

		p.change("BEGIN; INSERT INTO keyed VALUES (2); INSERT INTO keyless VALUES (2)")
		defer p.change("ROLLBACK")

		(&verifiedPair{pair: p.pair}).wantClean()
	})
}
