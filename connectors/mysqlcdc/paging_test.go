//go:build servers

package mysqlcdc_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// keySample is a type with values that are easy to compare in a wrong way.
type keySample struct{ sqlType, prefix, values string }

var keySamples = []keySample{
	{"bigint unsigned", "", "0|9223372036854775807|9223372036854775808|18446744073709551614|18446744073709551615"},
	{"decimal(30,10) zerofill", "", "0|10000000000000000000.0000000001|10000000000000000000.0000000002|9"},
	{"float", "", "-1.1|0|1.1|1.1000001|3e38"},
	{"double(10,2)", "", "1.14|1.15|-0.07"},
	{"bit(64)", "", "0|48|256|9223372036854775808|18446744073709551615"},
	{"year", "", "0|1901|2000|2155"},
	{"date", "", "'0000-00-00'|'2024-00-00'|'2024-02-00'|'2024-02-31'|'2024-03-01'"},
	{"datetime(6)", "", "'0000-00-00'|'2024-00-01 01:00:00'|'2024-01-01'|'2024-01-01 00:00:00.000001'"},
	{"timestamp(3)", "", "0|'1970-01-02'|'2024-10-27 00:30:00.001'"},
	{"time(2)", "", "'-100:00:00'|'-00:00:00.01'|0|'99:00:00'|'100:00:00'"},
	{"enum('z','10','a','')", "", "'wrong'|1|2|3|4"},
	{"set(" + labels(64) + ")", "", "''|'l2'|'l10'|'l63'|'l0,l63'"},
	{"varbinary(4)", "", "''|x'00'|x'20'|x'0000'|x'ff'"},
	{"binary(2)", "", "''|x'0001'|x'20'|x'ff'"},
	{"varchar(4) CHARACTER SET utf8mb4", "", "''|'a'|'B'|'a\\t'|'\\\\'''|'?'|'🙂'"},
	{"char(4) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", "", "''|'a'|'B'|'a\\t'"},
	{"char(4) CHARACTER SET utf8mb4", "", "''|'a'|'B'|'a\\t'|'\\t'"},
	{"varchar(4) CHARACTER SET latin1 COLLATE latin1_german2_ci", "", "'ad'|'ä'|'af'|_latin1 x'9d'"},
	{"varchar(4) CHARACTER SET cp1250 COLLATE cp1250_bin", "", "'?'|'a'|x'81'|x'83'"}, // Unicode lacks the last two
	{"varchar(4) CHARACTER SET utf16", "", "''|'a'|'B'|'🙂'"},
	{"text CHARACTER SET latin1", "(1200)", "concat(repeat('x', 1100), 'b')|concat(repeat('x', 1100), 'a')|concat(repeat('x', 1100), 'c')|repeat('y', 2000)"},
}

var mariaDBKeySamples = []keySample{
	{"uuid", "", "'ffffffff-0000-1000-8000-000000000000'|'00000000-0000-1000-8000-ffffffffffff'|'0fffffff-0000-7000-8000-000000000000'"},
	{"char(4) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_nopad_ci", "", "''|'a'|'B'|'a\\t'|'\\t'"},
	{"inet6", "", "'::'|'::1.2.3.4'|'9::'|'10::'"},
}

// createKeyed creates a table whose key has the sample and a number, and returns its rows.
func (db *database) createKeyed(t *testing.T, table string, sample keySample, direction string) (rows int) {
	t.Helper()
	var values []string
	for value := range strings.SplitSeq(sample.values, "|") {
		values = append(values, "(1, "+value+", 0)", "(2, "+value+", 0)")
	}

	db.exec(t, fmt.Sprintf("CREATE TABLE %s (n int, k %s, v int, PRIMARY KEY (k%s %s, n)); INSERT INTO %[1]s VALUES %[5]s", table, sample.sqlType, sample.prefix, direction, strings.Join(values, ", ")))
	return len(values)
}

// copyRest returns the rows after a position, and the position after each.
func copyRest(t *testing.T, source connectors.Source, from message.Position) (rows []string, after []message.Position) {
	t.Helper()
	reader := mustOpen(t, source, from)
	defer reader.Close()

	for {
		batch, err := reader.Read(t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			return rows, after
		} else if err != nil {
			t.Fatal(err)
		}

		for i := range batch.Len() {
			rows, after = append(rows, string(batch.Payload(i))), append(after, batch.PositionAfter(i))
		}

		batch.Release()
	}
}

func forEachKey(t *testing.T, test func(t *testing.T, db *database, table string, rows int)) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
		samples := keySamples
		if isMariaDB(server) {
			samples = slices.Concat(keySamples, mariaDBKeySamples)
		}

		for i, sample := range samples {
			table, direction := fmt.Sprint("t", i), []string{"ASC", "DESC"}[i%2]
			rows := db.createKeyed(t, table, sample, direction)
			t.Run(fmt.Sprintf("%.30s %s", sample.sqlType, direction), func(t *testing.T) { test(t, db, table, rows) })
		}
	})
}

// A run resumes with the query of a next page.
//
//tier:soak MySQL
func TestCopyResumesAfterEachValueOfEachKey(t *testing.T) {
	forEachKey(t, func(t *testing.T, db *database, table string, rows int) {
		source := db.newSource(t, ", consume: snapshot, tables: "+table)
		all, after := copyRest(t, source, message.Position{})
		if len(all) != rows {
			t.Fatalf("%d of %d rows", len(all), rows)
		}

		for i := 0; i < rows; i += 2 { // between two rows with the same value
			if rest, _ := copyRest(t, source, after[i]); !slices.Equal(rest, all[i+1:]) {
				t.Errorf("after %.80s come %.80q, want %.80q", all[i], rest, all[i+1:])
			}
		}
	})
}

// All rows change while a copy is interrupted. The second run copies the later ones with that change, so
// only the earlier ones may arrive as updates.
//
//tier:soak
func TestInterruptedCopyOrdersChangesAsItsKey(t *testing.T) {
	forEachKey(t, func(t *testing.T, db *database, table string, rows int) {
		source := db.newSource(t, ", consume: capture_all, tables: "+table)
		first, cut := mustOpen(t, source, message.Position{}), rows/2|1
		var want []string
		var position message.Position
		readBatches(t, first, rows, func(batch *message.Batch, i int) {
			if want = append(want, strings.Replace(string(batch.Payload(i)), `"v":0`, `"v":1`, 1)); len(want) == cut {
				position = batch.PositionAfter(i)
			}
		})

		_ = first.Close()
		db.exec(t, "UPDATE "+table+" SET v = 1")
		second := mustOpen(t, source, position)
		var got []string
		note := func(batch *message.Batch, i int) { got = append(got, string(batch.Payload(i))) }
		readBatches(t, second, rows, note)
		db.exec(t, "TRUNCATE "+table)
		readBatches(t, second, 1, note)
		if want = append(want, "{}"); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("got %.80q, want %.80q", got, want)
		}
	})
}

//tier:soak MySQL
func TestCopyReadsEachRowOnce(t *testing.T) {
	const rows = 25_000
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE digits (d int); INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)")
		numbers := fmt.Sprintf("(SELECT a.d + 10 * b.d + 100 * c.d + 1000 * d.d + 10000 * e.d n FROM digits a, digits b, digits c, digits d, digits e) s WHERE n < %d", rows)
		reads := func() int {
			var name string
			var total int
			for _, counter := range []string{"Handler_read_next", "Handler_read_prev", "Handler_read_rnd_next"} {
				var count int
				if err := db.conn.QueryRowContext(t.Context(), "SHOW GLOBAL STATUS LIKE '"+counter+"'").Scan(&name, &count); err != nil {
					t.Fatal(err)
				}

				total += count
			}

			return total
		}

		for table, definition := range map[string]string{
			"other_order": "(b int, a int, PRIMARY KEY (a DESC, b)) SELECT n b, -n a",
			"zero_dates":  "(d date, n int, PRIMARY KEY (d, n)) SELECT if(n < 20001, '0000-00-00', '2024-01-01') d, n",
			"labels":      "(e enum('b', 'a'), n int, PRIMARY KEY (e, n)) SELECT 'a' e, n",
			"prefix":      "(k varchar(20), PRIMARY KEY (k(9))) SELECT n k",
		} {
			db.exec(t, "SET sql_mode = ''; CREATE TABLE "+table+" "+definition+" FROM "+numbers)
			before := reads()
			reader := mustOpen(t, db.newSource(t, ", consume: snapshot, tables: "+table), message.Position{})
			readBatches(t, reader, rows, func(*message.Batch, int) {})
			if read := reads() - before; read > rows*3/2 {
				t.Errorf("%s: the server read %d rows for %d", table, read, rows)
			}
		}
	})
}

// Earlier versions copied in the order of the table's columns, and their positions don't name an order.
func TestCopyOfAnEarlierVersionKeepsItsOrder(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), "CREATE TABLE t (b int, a int, PRIMARY KEY (a, b)); INSERT INTO t VALUES (1, 3), (2, 2), (3, 1), (4, 0)")
	gtids := harness.MariaDBValue[string](t, db.conn, "SELECT @@gtid_binlog_pos")
	token := fmt.Sprintf(`{"server":"mariadb","gtids":%q,"backfill":{"table":"`+"`%s`.`t`"+`","key":{"a":"3","b":"1"},"views":[{"snapshot":%[1]q}]}}`, gtids, db.name)
	source := db.newSource(t, ", consume: snapshot")
	rows, after := copyRest(t, source, message.Position{Token: []byte(token), Sort: message.SortKey(7)})
	if want := []string{`{"b":2,"a":2}`, `{"b":3,"a":1}`, `{"b":4,"a":0}`}; !slices.Equal(rows, want) {
		t.Fatalf("got %s, want %s", rows, want)
	}

	if rest, _ := copyRest(t, source, after[0]); !slices.Equal(rest, rows[1:]) {
		t.Errorf("resumed again: %s", rest)
	}
}

func TestTableThatIsCreatedWhileTheCopyWaitsForItsLockArrives(t *testing.T) {
	server := harness.MySQL(t)
	db := newDatabase(t, server, "CREATE TABLE a (n int PRIMARY KEY)")
	source := db.newSource(t, ", consume: capture_all")
	reader := mustOpen(t, source, startPosition(t, source))
	writer := server.Connect(t, db.name)
	harness.MariaDBExec(t, writer, "BEGIN; INSERT INTO a VALUES (1)")

	first := make(chan error, 1)
	go func() {
		batch, err := reader.Read(t.Context())
		if err == nil {
			batch.Release()
		}

		first <- err
	}()
	harness.Eventually(t, time.Minute, func() error {
		if harness.MariaDBValue[int](t, db.conn, "SELECT count(*) FROM information_schema.processlist WHERE db = database() AND info LIKE 'LOCK TABLES%'") == 0 {
			return errors.New("the copy doesn't wait yet")
		}

		return nil
	})
	db.exec(t, "CREATE TABLE b (n int PRIMARY KEY); INSERT INTO b VALUES (2)")
	harness.MariaDBExec(t, writer, "COMMIT")
	if err := <-first; err != nil {
		t.Fatal(err)
	}

	db.exec(t, "INSERT INTO b VALUES (3)")
	wantChanges(t, reader, `insert b [2] {"n":2}`, `insert b [3] {"n":3}`)
}

func TestKeyThatLosesAColumnDuringAnInterruptedCopyIsAGap(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), "CREATE TABLE t (tenant int, id int, PRIMARY KEY (tenant, id)); INSERT INTO t VALUES (1, 9), (2, 1)")
	source := db.newSource(t, ", consume: snapshot")
	_, after := copyRest(t, source, message.Position{})
	db.exec(t, "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id)")
	if err := wantError(t, source, after[0], "was altered while"); !errors.Is(err, connectors.ErrGap) {
		t.Error(err)
	}
}

func TestSelectLimitOfTheServerCutsNothing(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), `CREATE TABLE t (e enum('a'), n int, s char(1) CHARACTER SET latin1, PRIMARY KEY (e, n));
		INSERT INTO t SELECT 'a', seq, 'ü' FROM seq_1_to_30`)
	got := db.with(t, "sql_select_limit", "20", "DEFAULT", func() string {
		rows, _ := copyRest(t, db.newSource(t, ", consume: snapshot"), message.Position{})
		return rows[len(rows)-1]
	})
	if got != `{"e":"a","n":30,"s":"ü"}` {
		t.Errorf("the last row is %s", got)
	}
}

// Otherwise the next run would take the changes since then for existing rows.
func TestEndOfTheCopyIsStored(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
		source := db.newSource(t, ", consume: capture_all")
		end := finishCopy(t, source, 1)
		db.exec(t, "INSERT INTO t VALUES (2); TRUNCATE t")
		wantChanges(t, mustOpen(t, source, end), `insert t [2] {"n":2}`, "truncate t {}")
	})
}

// finishCopy reads some rows, and returns the position that follows them.
func finishCopy(t *testing.T, source connectors.Source, rows int) message.Position {
	t.Helper()
	reader := mustOpen(t, source, message.Position{})
	defer reader.Close()

	_, end := readChanges(t, reader, rows)
	return end
}
