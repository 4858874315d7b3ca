//go:build servers

package mysqlcdc_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// readChanges reads n changes, described as "operation table key old_key payload", and returns the
// position after them.
func readChanges(t testing.TB, reader connectors.Reader, n int) (changes []string, end message.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(changes) < n {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("after %d changes: %v", len(changes), err)
		}

		for i := range batch.Len() {
			var parts []string
			for _, name := range []string{"operation", "table", "key", "old_key"} {
				if value, ok := batch.Meta(i, "mysql."+name); ok {
					parts = append(parts, string(value))
				}
			}

			changes = append(changes, strings.Join(append(parts, string(batch.Payload(i))), " "))
		}

		end = batch.End
		batch.Release()
	}

	return changes, end
}

func wantChanges(t *testing.T, reader connectors.Reader, want ...string) {
	t.Helper()
	got, _ := readChanges(t, reader, len(want))
	for i, change := range got {
		if i >= len(want) || change != want[i] {
			t.Errorf("change %d is\n%s, want\n%s", i, change, want[min(i, len(want)-1)])
		}
	}
}

func TestEachOperationSaysWhatItDid(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, `CREATE TABLE t (a int, b varchar(20), v int, PRIMARY KEY (a, b)); CREATE TABLE keyless (v int); CREATE TABLE other (v int)`)
		reader := mustOpen(t, db.newSource(t, ", tables: [t, keyless]"), message.Position{})
		db.exec(t, `INSERT INTO t VALUES (1, 'x"y', 1), (2, 'z', 1); UPDATE t SET v = NULL WHERE a = 1; UPDATE t SET a = 3 WHERE a = 1;
			INSERT INTO other VALUES (1); DELETE FROM t WHERE a = 3; INSERT INTO keyless VALUES (1); TRUNCATE TABLE t; TRUNCATE other; INSERT INTO t VALUES (4, '', 4)`)
		wantChanges(t, reader,
			`insert t [1,"x\"y"] {"a":1,"b":"x\"y","v":1}`,
			`insert t [2,"z"] {"a":2,"b":"z","v":1}`,
			`update t [1,"x\"y"] {"a":1,"b":"x\"y","v":null}`,
			`update t [3,"x\"y"] [1,"x\"y"] {"a":3,"b":"x\"y","v":null}`,
			`delete t [3,"x\"y"] {"a":3,"b":"x\"y","v":null}`,
			`insert keyless {"v":1}`,
			`truncate t {}`,
			`insert t [4,""] {"a":4,"b":"","v":4}`)
	})
}

func TestValuesKeepTheirMeaning(t *testing.T) {
	const columns = `id int PRIMARY KEY, d decimal(20, 4), u8 tinyint unsigned, u24 mediumint unsigned, u64 bigint unsigned, i8 tinyint, f float, g double,
		b bit(10), e enum('a', 'it''s', 'ü'), s set('x', 'y', 'z'), l varchar(20) CHARACTER SET latin1, el enum('ä', 'ö') CHARACTER SET latin1, t text CHARACTER SET utf8mb4, c char(5),
		bi binary(6), vb varbinary(9), bl blob, da date, dt datetime(3), ts timestamp(6) NULL, ti time, y year`
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t ("+columns+")")
		reader := mustOpen(t, db.newSource(t, ""), message.Position{})
		db.exec(t, `SET time_zone = '+05:00'; SET sql_mode = ''; INSERT INTO t VALUES (1, -1234567890123456.5, 255, 16777215, 18446744073709551615, -128, 1.1, 2.5e300,
			b'1000000001', 'it''s', 'x,z', 'grün €', 'ö', 'näh 🙂', 'ab', x'0102', x'0300', x'ff00', '2026-02-03', '2026-02-03 04:05:06.789', '2026-02-03 04:05:06.5', '-12:00:01', 2026)`)
		const row = `{"id":1,"d":"-1234567890123456.5000","u8":255,"u24":16777215,"u64":18446744073709551615,"i8":-128,"f":1.1,"g":2.5e+300,` +
			`"b":513,"e":"it's","s":"x,z","l":"grün €","el":"ö","t":"näh 🙂","c":"ab",` +
			`"bi":"AQIAAAAA","vb":"AwA=","bl":"/wA=","da":"2026-02-03","dt":"2026-02-03 04:05:06.789","ts":"2026-02-02 23:05:06.500000","ti":"-12:00:01","y":2026}`
		wantChanges(t, reader, "insert t [1] "+row)

		db.exec(t, "SET GLOBAL binlog_row_metadata = "+map[bool]string{true: "'NO_LOG'", false: "'MINIMAL'"}[t.Name() == "TestValuesKeepTheirMeaning/MariaDB"])
		defer db.exec(t, "SET GLOBAL binlog_row_metadata = 'FULL'")
		db.exec(t, "CREATE TABLE t2 LIKE t; INSERT INTO t2 SELECT * FROM t")
		wantChanges(t, reader, "insert t2 [1] "+row)
		wantChanges(t, mustOpen(t, db.newSource(t, ", tables: t, consume: snapshot"), message.Position{}), "t [1] "+row)
	})
}

// A transaction of 5,000 changes is larger than a batch. A run may end anywhere in it.
func TestResumesInsideAHugeTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE other (n int PRIMARY KEY)")
		source := db.newSource(t, ", tables: t")
		position := startPosition(t, source)
		const rows = 5000
		numbers := make([]string, rows)
		for i := range numbers {
			numbers[i] = fmt.Sprintf("(%d)", i)
		}

		values := strings.Join(numbers, ", ")
		db.exec(t, "BEGIN; INSERT INTO other VALUES "+values+"; INSERT INTO t VALUES "+values+"; COMMIT; INSERT INTO t VALUES (5000)")
		for next := 0; next <= rows; {
			reader := mustOpen(t, source, position)
			batch, err := reader.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			end := min(batch.Len(), 777)
			for i := range end {
				if want := fmt.Sprintf(`{"n":%d}`, next+i); string(batch.Payload(i)) != want {
					t.Fatalf("got %s, want %s", batch.Payload(i), want)
				}
			}

			position = batch.PositionAfter(end - 1)
			if next += end; next < rows && next > 0 {
				other := db.newSource(t, ", tables: [t, other]")
				if _, err := openRun(t, other, position); err == nil || !strings.Contains(err.Error(), "restore tables until") {
					t.Errorf("other tables inside the transaction: %v", err)
				}
			}

			_ = reader.Close()
		}
	})
}

func TestColumnsKeepTheNamesThatTheyHad(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (id int PRIMARY KEY, a int)")
		source := db.newSource(t, "")
		position := startPosition(t, source)
		db.exec(t, `INSERT INTO t VALUES (1, 1); ALTER TABLE t CHANGE a b int; INSERT INTO t VALUES (2, 2); ALTER TABLE t ADD c text FIRST; INSERT INTO t VALUES ('x', 3, 3)`)
		wantChanges(t, mustOpen(t, source, position), `insert t [1] {"id":1,"a":1}`, `insert t [2] {"id":2,"b":2}`, `insert t [3] {"c":"x","id":3,"b":3}`)

		// Without names in the log, a change with other columns must not get wrong ones.
		position = startPosition(t, source)
		db.exec(t, "SET GLOBAL binlog_row_metadata = 'MINIMAL'")
		defer db.exec(t, "SET GLOBAL binlog_row_metadata = 'FULL'")
		db.exec(t, "CREATE TABLE u (id int PRIMARY KEY, a int); INSERT INTO u VALUES (1, 1); ALTER TABLE u ADD c text FIRST")
		_, err := readUntilError(t, mustOpen(t, source, position))
		if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "binlog_row_metadata = 'FULL'") {
			t.Errorf("an altered table without names: %v", err)
		}
	})
}

// readUntilError returns the last position and the error.
func readUntilError(t *testing.T, reader connectors.Reader) (end message.Position, err error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for {
		batch, err := reader.Read(ctx)
		if err != nil {
			return end, err
		}

		end = batch.End
		batch.Release()
	}
}

func TestChangesThatTheLogLacksStopTheRun(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY, a int, b int); INSERT INTO t VALUES (9, 9, 9), (10, 9, 9)")
		source := db.newSource(t, "")
		other := server.NewDatabase(t)
		for statement, said := range map[string]string{
			"USE " + other + "; SET SESSION binlog_format = 'STATEMENT'; DELETE FROM " + db.name + ".t WHERE n = 1; SET SESSION binlog_format = 'ROW'; USE " + db.name: "binlog_format = STATEMENT",
			"SET SESSION binlog_row_image = 'MINIMAL'; UPDATE t SET a = 8 WHERE n = 9; SET SESSION binlog_row_image = 'FULL'":                                          "binlog_row_image isn't FULL",
			"SET SESSION binlog_format = 'STATEMENT'; INSERT INTO t (n) VALUES (1); SET SESSION binlog_format = 'ROW'":                                                 "binlog_format = STATEMENT",
			"XA START 'x'; INSERT INTO t (n) VALUES (2); XA END 'x'; XA PREPARE 'x'; XA ROLLBACK 'x'":                                                                  "XA transaction",
		} {
			position := startPosition(t, source)
			db.exec(t, statement)
			if _, err := readUntilError(t, mustOpen(t, source, position)); err == nil || !strings.Contains(err.Error(), said) || !strings.Contains(err.Error(), "mqbctl checkpoint reset orders") {
				t.Errorf("%s: %v", statement, err)
			}
		}

		reader := mustOpen(t, source, message.Position{})
		db.exec(t, "SET SESSION binlog_row_image = 'MINIMAL'; DELETE FROM t WHERE n = 10; SET SESSION binlog_row_image = 'FULL'")
		wantChanges(t, reader, `delete t [10] {"n":10}`)
	})
}

func TestFormsOfStatementsThatChangeWholeTables(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE `täglich` (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
		reader := mustOpen(t, db.newSource(t, ""), message.Position{})
		db.exec(t, "CREATE TABLE copy (PRIMARY KEY (n)) AS SELECT n FROM t; INSERT INTO t VALUES (2); TRUNCATE /* all */ t; TRUNCATE TABLE täglich; /* now */ TRUNCATE "+db.name+".`t`")
		db.exec(t, "SET sql_mode = 'ANSI_QUOTES'; TRUNCATE \"copy\"; INSERT INTO t VALUES (3)")
		wantChanges(t, reader, `insert copy [1] {"n":1}`, `insert t [2] {"n":2}`, "truncate t {}", "truncate täglich {}", "truncate t {}", "truncate copy {}", `insert t [3] {"n":3}`)
	})
}

// Servers with lower_case_table_names log the names in a different case from the route.
func TestTablesAreFoundInAnyCaseIfTheServerIgnoresIt(t *testing.T) {
	db := newDatabase(t, harness.StartMariaDB(t, "--lower-case-table-names=1"), "CREATE TABLE Orders (n int PRIMARY KEY)")
	source := db.newSource(t, ", tables: Orders")
	if err := source.Check(t.Context()); err != nil {
		t.Fatal(err)
	}

	reader := mustOpen(t, source, message.Position{})
	db.exec(t, "INSERT INTO Orders VALUES (1); TRUNCATE Orders")
	wantChanges(t, reader, `insert orders [1] {"n":1}`, "truncate orders {}")
}

// A copied row and its change must not differ, since consumers see both.
func TestCopiedRowsAndChangesHaveTheSameValues(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, `CREATE TABLE t (id int PRIMARY KEY, d0 date, dm date, dt0 datetime, ts0 timestamp(3) NULL, b64 bit(64), y0 year, small decimal(5, 2), e enum('a', 'b'), s set('x', 'y'),
			big decimal(65, 30), t time(2), j json, kept int AS (id + 2) STORED, computed int AS (id + 1) VIRTUAL)`)
		reader := mustOpen(t, db.newSource(t, ""), message.Position{})
		db.exec(t, `SET sql_mode = ''; INSERT INTO t (id, d0, dm, dt0, ts0, b64, y0, small, e, s, big, t, j) VALUES (1, '0000-00-00', '2026-02-00', '0000-00-00 00:00:00', '0000-00-00 00:00:00', b'`+strings.Repeat("1", 64)+`',
			0, -0.05, 'wrong', '', -12345678901234567890123456789012345.000000000000000000000000000001, '-838:59:59', '{"a": 1, "long": [1.5, true, null, "<ä>"], "n": 12345678901234567890}')`)
		decode := func(reader connectors.Reader) (row map[string]any) {
			changes, _ := readChanges(t, reader, 1)
			decoder := json.NewDecoder(strings.NewReader(changes[0][strings.Index(changes[0], "{"):]))
			decoder.UseNumber()
			if err := decoder.Decode(&row); err != nil {
				t.Fatalf("%s: %v", changes[0], err)
			}

			delete(row, "computed") // the log may lack it
			return row
		}
		changed, copied := decode(reader), decode(mustOpen(t, db.newSource(t, ", consume: snapshot"), message.Position{}))
		for name, value := range copied {
			if fmt.Sprint(changed[name]) != fmt.Sprint(value) {
				t.Errorf("%s: the change has %v, the copy has %v", name, changed[name], value)
			}
		}

		for name, want := range map[string]string{"d0": "0000-00-00", "dm": "2026-02-00", "b64": "18446744073709551615", "small": "-0.05", "e": "", "kept": "3", "y0": "0"} {
			if got := fmt.Sprint(copied[name]); got != want {
				t.Errorf("%s is %s, want %s", name, got, want)
			}
		}
	})
}

// MySQL can compress transactions.
func TestReadsCompressedTransactions(t *testing.T) {
	db := newDatabase(t, harness.MySQL(t), "CREATE TABLE t (n int PRIMARY KEY, at timestamp, v text CHARACTER SET latin1)")
	reader := mustOpen(t, db.newSource(t, ""), message.Position{})
	db.exec(t, "SET SESSION binlog_transaction_compression = ON; SET time_zone = '+00:00'; INSERT INTO t VALUES (1, '2026-02-03 04:05:06', 'ä'), (2, NULL, NULL); DELETE FROM t WHERE n = 1")
	const first = `{"n":1,"at":"2026-02-03 04:05:06","v":"ä"}`
	wantChanges(t, reader, "insert t [1] "+first, `insert t [2] {"n":2,"at":null,"v":null}`, "delete t [1] "+first)
}

func TestLostChangesAreAGapWithInstructions(t *testing.T) {
	for name, start := range map[string]func(t *testing.T) (server server, reset string){
		"MariaDB": func(t *testing.T) (server, string) { return harness.StartMariaDB(t), "RESET MASTER" },
		"MySQL":   func(t *testing.T) (server, string) { return harness.StartMySQL(t), "RESET BINARY LOGS AND GTIDS" },
	} {
		t.Run(name, func(t *testing.T) {
			server, reset := start(t)
			db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY)")
			source := db.newSource(t, "")
			position := startPosition(t, source)
			wantGap := func(what, said string) {
				t.Helper()
				reader, err := openRun(t, source, position)
				if err == nil {
					_, err = readUntilError(t, reader)
				}

				if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), said) || !strings.Contains(err.Error(), "mqbctl checkpoint reset orders") {
					t.Errorf("%s: %v", what, err)
				}
			}

			db.exec(t, "INSERT INTO t VALUES (1); FLUSH BINARY LOGS; INSERT INTO t VALUES (2); FLUSH BINARY LOGS; INSERT INTO t VALUES (3)")
			db.purgeLogs(t)
			wantGap("purged logs", "has deleted changes that were not read yet")

			position = startPosition(t, source)
			db.exec(t, "CREATE TABLE unsafe (v longtext) ENGINE = MyISAM; SET GLOBAL max_binlog_stmt_cache_size = 4096")
			if _, err := server.Connect(t, db.name).ExecContext(t.Context(), "INSERT INTO unsafe VALUES ('a'), (repeat('x', 100000)), (repeat('y', 100000))"); err == nil {
				t.Error("the log took a change that is larger than its cache")
			}

			wantGap("an incident", "changes are missing in its log")

			position = startPosition(t, source)
			db.exec(t, reset+"; INSERT INTO t VALUES (4)")
			wantGap("another history", "it has another history")
		})
	}
}

// purgeLogs deletes all binary logs but the current one. PURGE succeeds without deleting a log that
// the thread of a closed reader still holds, or that MariaDB's checkpoint hasn't passed yet.
func (db *database) purgeLogs(t *testing.T) {
	t.Helper()
	harness.Eventually(t, 20*time.Second, func() error {
		db.exec(t, "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
		logs, err := db.conn.QueryContext(t.Context(), "SHOW BINARY LOGS")
		if err != nil {
			return err
		}
		defer logs.Close()

		kept := 0
		for logs.Next() {
			kept++
		}

		if kept > 1 {
			return fmt.Errorf("the server keeps %d logs", kept)
		}

		return logs.Err()
	})
}

//tier:soak
func TestCheckNamesTheProblemAndItsRemedy(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE keyless (n int)")
		check := func(url, keys string) string {
			if err := (&database{url: url, copyURL: url}).newSource(t, keys).Check(t.Context()); err != nil {
				return err.Error()
			}

			return ""
		}
		if said := check(db.url, ", tables: t"); said != "" {
			t.Errorf("a good endpoint: %s", said)
		}

		weak := server.UserURL(t, db.name, harness.MySQLRights{Database: "SELECT"})
		for said, got := range map[string]string{
			"GRANT REPLICATION SLAVE ON *.*":       check(weak, ""),
			"correct tables":                       check(db.url, ", tables: missing"),
			"has no primary key":                   check(db.url, ", tables: keyless, consume: capture_all"),
			"SET GLOBAL binlog_format = 'ROW'":     db.with(t, "binlog_format", "'MIXED'", "'ROW'", func() string { return check(db.url, "") }),
			"SET GLOBAL binlog_row_image = 'FULL'": db.with(t, "binlog_row_image", "'MINIMAL'", "'FULL'", func() string { return check(db.url, "") }),
		} {
			if !strings.Contains(got, said) {
				t.Errorf("%q is missing in: %s", said, got)
			}
		}
	})

	off := newDatabase(t, harness.StartMySQL(t, "--gtid-mode=OFF"), "CREATE TABLE t (n int PRIMARY KEY)")
	if err := off.newSource(t, "").Check(t.Context()); err == nil || !strings.Contains(err.Error(), "gtid_mode = ON, and restart") {
		t.Errorf("without GTIDs: %v", err)
	}

	silent := newDatabase(t, harness.StartMySQL(t, "--skip-log-bin"), "CREATE TABLE t (n int PRIMARY KEY)")
	if err := silent.newSource(t, "").Check(t.Context()); err == nil || !strings.Contains(err.Error(), "restart the server with the option log_bin") {
		t.Errorf("without a binary log: %v", err)
	}
}

// with runs a function while the server has another setting.
func (db *database) with(t *testing.T, name, value, normal string, run func() string) string {
	t.Helper()
	db.exec(t, "SET GLOBAL "+name+" = "+value)
	defer db.exec(t, "SET GLOBAL "+name+" = "+normal)
	return run()
}

// While only other tables change, the position must follow. Otherwise the server would delete logs
// that it claims to need.
func TestPositionFollowsWhileTheTablesAreIdle(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE other (n int PRIMARY KEY)")
		source := db.newSource(t, ", tables: t, status_interval_ms: 20")
		start := startPosition(t, source)
		reader := mustOpen(t, source, start)
		db.exec(t, "INSERT INTO other VALUES (1)")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		batch, err := reader.Read(ctx)
		if err != nil || batch.Read != 0 || batch.End.Compare(start) <= 0 {
			t.Fatalf("%+v, %v", batch, err)
		}

		db.exec(t, "INSERT INTO t VALUES (1)")
		wantChanges(t, mustOpen(t, source, batch.End), `insert t [1] {"n":1}`)
	})
}

// After a failover, the url leads to a server that was a replica.
//
//tier:soak MySQL
func TestContinuesOnTheServerThatTakesOver(t *testing.T) {
	const account = "_HOST = '127.0.0.1', %[1]s_PORT = %[2]d, %[1]s_USER = 'mqb', %[1]s_PASSWORD = '" + harness.MariaDBPassword + "', "
	for name, c := range map[string]struct {
		start  func(t *testing.T) (primary, replica server, port int)
		follow string // the primary
		wait   string // for all of its transactions
	}{
		"MariaDB": {
			func(t *testing.T) (server, server, int) {
				primary := harness.StartMariaDB(t)
				return primary, harness.StartMariaDB(t, "--server-id=2", "--log-slave-updates"), primary.Port
			},
			"RESET MASTER; CHANGE MASTER TO " + fmt.Sprintf("%[1]s"+account, "MASTER", 0) + "MASTER_SSL = 0, MASTER_USE_GTID = slave_pos; START SLAVE",
			"SELECT MASTER_GTID_WAIT('%s', 20)",
		},
		"MySQL": {
			func(t *testing.T) (server, server, int) {
				primary := harness.StartMySQL(t)
				return primary, harness.StartMySQL(t, "--server-id=2"), primary.MySQLAccess.Port
			},
			"RESET BINARY LOGS AND GTIDS; CHANGE REPLICATION SOURCE TO " + fmt.Sprintf("%[1]s"+account, "SOURCE", 0) + "SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1; START REPLICA",
			"SELECT WAIT_FOR_EXECUTED_GTID_SET('%s', 20)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			primary, replica, port := c.start(t)
			db := newDatabase(t, primary, "CREATE TABLE t (n int PRIMARY KEY)")
			position := startPosition(t, db.newSource(t, ""))
			db.exec(t, "INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)")
			got, position := readChanges(t, mustOpen(t, db.newSource(t, ""), position), 1)
			if got[0] != `insert t [1] {"n":1}` {
				t.Fatal(got)
			}

			other := replica.Connect(t, "mysql")
			harness.MariaDBExec(t, other, strings.Replace(c.follow, "_PORT = 0", fmt.Sprintf("_PORT = %d", port), 1))
			present := harness.MariaDBValue[string](t, db.conn, map[string]string{"MariaDB": "SELECT @@gtid_binlog_pos", "MySQL": "SELECT @@gtid_executed"}[name])
			if late := harness.MariaDBValue[int](t, other, fmt.Sprintf(c.wait, strings.ReplaceAll(present, "\n", ""))); late != 0 {
				t.Fatalf("the replica did not follow to %s: %d", present, late)
			}

			promoted := &database{url: strings.Replace(db.url, fmt.Sprintf(":%d/", port), fmt.Sprintf(":%d/", harness.MariaDBValue[int](t, other, "SELECT @@port")), 1), name: db.name, conn: replica.Connect(t, db.name)}
			promoted.exec(t, "SET GLOBAL binlog_row_metadata = 'FULL'; INSERT INTO t VALUES (3)")
			var want []string
			for n := len(got) + 1; n <= 3; n++ {
				want = append(want, fmt.Sprintf(`insert t [%d] {"n":%[1]d}`, n))
			}

			wantChanges(t, mustOpen(t, promoted.newSource(t, ""), position), want...)
		})
	}
}

//tier:soak
func TestAChangeHasTheGTIDOfItsTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY)")
		reader := mustOpen(t, db.newSource(t, ""), message.Position{})

		var isItsGTID func(gtid string) bool
		if _, isMariaDB := server.(*harness.MariaDBServer); isMariaDB {
			db.exec(t, "INSERT INTO t VALUES (1)")
			isItsGTID = func(gtid string) bool { return gtid == harness.MariaDBValue[string](t, db.conn, "SELECT @@last_gtid") }
		} else {
			before := harness.MariaDBValue[string](t, db.conn, "SELECT @@gtid_executed")
			db.exec(t, "INSERT INTO t VALUES (1)")
			isItsGTID = func(gtid string) bool {
				return gtid != "" && harness.MariaDBValue[bool](t, db.conn, "SELECT gtid_subset(?, gtid_subtract(@@gtid_executed, ?))", gtid, before)
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		batch, err := reader.Read(ctx)
		for err == nil && batch.Len() == 0 {
			batch.Release()
			batch, err = reader.Read(ctx)
		}

		if err != nil {
			t.Fatal(err)
		}
		defer batch.Release()

		if got, _ := batch.Meta(0, "mysql.gtid"); !isItsGTID(string(got)) {
			t.Errorf("got %q", got)
		}
	})
}
