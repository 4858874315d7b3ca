//go:build servers

package mysqlsource_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

// awaitBlocked waits until a statement waits for the lock of a table.
func (d *database) awaitBlocked(verb string) {
	d.t.Helper()
	watcher := d.server.Connect(d.t, d.name)
	harness.Eventually(d.t, 30*time.Second, func() error {
		if harness.MariaDBValue[int](d.t, watcher, "SELECT count(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%' AND info LIKE ?", verb+"%") == 0 {
			return fmt.Errorf("no %s waits", verb)
		}

		return nil
	})
}

func TestRowsWithoutAKeyHaveExactlyTheTransactionsOfTheirView(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (v int); CREATE TABLE a LIKE t")
		f, snapshot := d.follow(d.now()), d.snapshot()
		d.exec("INSERT INTO t VALUES (0); BEGIN; INSERT INTO t VALUES (1)")

		rows, copied := snapshot.Rows(snapshot.Tables()[1], "").(db.ViewedRows), map[string]bool{}
		var reader sync.WaitGroup
		reader.Go(func() {
			for _, row := range d.read(rows) {
				copied[row] = true
			}
		})

		// Only MySQL needs a lock. Writers pass it while it waits.
		if d.isMariaDB {
			reader.Wait()
		} else {
			d.awaitBlocked("LOCK")
		}

		harness.MariaDBExec(t, d.server.Connect(t, d.name), "INSERT INTO t VALUES (2); DELETE FROM a")
		d.exec("DELETE FROM a; COMMIT")
		reader.Wait()
		d.exec("INSERT INTO t VALUES (3)")
		for range 4 {
			event := f.next()
			if want := copied[event[len(event)-3:]]; f.IsIn(rows.View()) != want || f.next() != "" || !copied["(0)"] {
				t.Fatalf("%s: the view doesn't match the rows %v", event, copied)
			}
		}
	})
}

func TestSnapshotHasTheVersionsOfItsView(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b LIKE a; CREATE TABLE c LIKE a")
		d.exec("LOCK TABLES c WRITE")
		var snapshot db.Snapshot
		var reader sync.WaitGroup
		reader.Go(func() { snapshot = d.snapshot() })
		d.awaitBlocked("SELECT")

		harness.MariaDBExec(t, d.server.Connect(t, d.name), "SET lock_wait_timeout = 30; ALTER TABLE a ADD v int; DROP TABLE b")
		d.exec("UNLOCK TABLES")
		reader.Wait()
		if tables := snapshot.Tables(); len(tables) != 2 || spellColumns(tables[0]) != "[id v]" {
			t.Errorf("%d tables, the first with %s", len(tables), spellColumns(tables[0]))
		}
	})
}

func TestSnapshotDoesNotWaitForTheWritersOfATableWithAKey(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY)")
		f := d.follow(d.now())
		d.exec("INSERT INTO t VALUES (1); BEGIN; INSERT INTO t VALUES (2)")

		snapshot := d.snapshot()
		if rows := d.read(snapshot.Rows(snapshot.Tables()[0], "")); !slices.Equal(rows, []string{"(1)"}) {
			t.Errorf("the rows are %v", rows)
		}

		d.exec("COMMIT")
		for _, want := range []bool{true, false} {
			if event := f.next(); f.IsIn(snapshot.View()) != want || f.next() != "" {
				t.Errorf("%s: in the view is not %v", event, want)
			}
		}
	})
}

// keys has types with values that are easy to compare in a wrong way.
var keys = [][2]string{
	{"bigint unsigned", "0|9223372036854775808|18446744073709551614|18446744073709551615"},
	{"decimal(30,10)", "0|10000000000000000000.0000000001|10000000000000000000.0000000002"},
	{"float", "-1.1|1.1|1.1000001"},
	{"bit(64)", "0|48|9223372036854775808"},
	{"year", "0|1901|2000"},
	{"date", "'0000-00-00'|'2024-00-00'|'2024-02-31'|'2024-03-01'"},
	{"timestamp(3)", "0|'1970-01-02'|'2024-10-27 00:30:00.001'"},
	{"time(2)", "'-100:00:00'|'-00:00:00.01'|'99:00:00'|'100:00:00'"},
	{"enum('z','1','a')", "1|2|3"},
	{"varbinary(4)", "''|x'00'|x'20'|x'ff'"},
	{"varchar(4) CHARACTER SET utf8mb4", "''|'a'|'B'|'a\\t'|'\\\\'''|'🙂'"},
	{"varchar(4) CHARACTER SET latin1 COLLATE latin1_german2_ci", "'ad'|'ä'|'af'"},
}

//tier:soak MySQL
func TestRangesAndLookupsFindEachKeyOnce(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		for i, key := range keys {
			values := strings.Split(key[1], "|")
			d.exec(fmt.Sprintf("CREATE TABLE t%02d (n int, k %s, PRIMARY KEY (k %s, n)); INSERT INTO t%02[1]d VALUES (1, %[4]s), (2, %[5]s)",
				i, key[0], []string{"ASC", "DESC"}[i%2], strings.Join(values, "), (1, "), strings.Join(values, "), (2, ")))
		}

		first, later := d.snapshot(), d.snapshot()
		for i, table := range first.Tables() {
			all := d.read(first.Rows(table, ""))
			ranges, err := first.Split(t.Context(), table, 1)
			d.check(err)

			var divided, found []string
			for _, part := range ranges {
				divided = append(divided, d.read(later.Rows(table, part))...)
			}

			d.check(first.Rows(table, "").Each(t.Context(), func(row db.Row) error {
				return d.Lookup(t.Context(), table, []db.Row{row}, func(row db.Row) error {
					found = append(found, spellRow(row))
					return nil
				})
			}))

			isSplit := len(ranges) == len(all)+1 || strings.HasPrefix(keys[i][0], "enum")
			if !isSplit || !slices.Equal(divided, all) || !slices.Equal(found, all) {
				t.Errorf("%s has %q\n%d ranges have %q\nlookups find %q", keys[i][0], all, len(ranges), divided, found)
			}
		}
	})
}

func TestCatalogAndLogDescribeTheSameTableAndRows(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		columns := [][2]string{
			{"int(7) zerofill", "7"}, {"tinyint(1)", "2"}, {"float(7,2)", "1.14"}, {"year", "2000"}, {"bit(3)", "5"}, {"point NOT NULL", "POINT(1, 2)"},
			{"varchar(9) CHARACTER SET latin1 COLLATE latin1_bin", "'ä'"}, {"enum('🙂','a') CHARACTER SET utf8mb4", "1"}, {"text", "''"},
			{"json", "'null'"}, {"binary(16)", "'a'"}, {"timestamp(2) NULL", "NULL"}, {"int AS (id + 1)", "DEFAULT"},
			{"set('a') COLLATE utf8mb4_bin", "1"}, {"char(2) CHARACTER SET utf8mb3", "''"}, {"enum('a') CHARACTER SET binary", "1"},
		}
		if d.isMariaDB {
			columns = append(columns, [][2]string{{"uuid", "UUID()"}, {"inet6", "'::1'"}, {"varchar(99) COMPRESSED", "'a'"}, {"blob UNIQUE", "'a'"}}...)
		}

		var definitions, values string
		for i, column := range columns {
			definitions, values = definitions+fmt.Sprintf(", c%d %s", i, column[0]), values+", "+column[1]
		}

		d.exec("CREATE TABLE t (id int NOT NULL" + definitions + ", UNIQUE k (id), KEY a (c0, c1 DESC), UNIQUE b (c8(3)), FULLTEXT c (c8), SPATIAL d (c5))")
		f := d.follow(d.now())
		d.exec("INSERT INTO t VALUES (1" + values + ")")
		events, snapshot := f.catchUp(), d.snapshot()
		table := d.tables()[0]
		if rows := d.read(snapshot.Rows(table, "")); len(events) != 1 || !strings.HasSuffix(events[0], rows[0]) {
			t.Errorf("the log has %s, and the copy %s", events, rows)
		}

		if !reflect.DeepEqual(db.Diff(table, f.versions["t"]).Completed(), table) {
			t.Errorf("the log has\n%+v\nand the catalog\n%+v", f.versions["t"], table)
		}

		got := fmt.Sprint(table.Key, table.Columns[7].Details, table.Indexes[:3], table.Indexes[len(table.Indexes)-1])
		want := "[0]CHARACTER SET latin1 COLLATE latin1_bin[{a false [c0 c1] (`c0`, `c1` DESC) columns } {b true [] (`c8`(3)) (`c8`(3)) }" +
			" {c false [] FULLTEXT (`c8`) FULLTEXT (`c8`) }] {d false [] SPATIAL (`c5`) SPATIAL (`c5`) }"
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

func TestDroppedUUIDIsNotTakenForBytes(t *testing.T) {
	d := newDatabase(t, &harness.MariaDB(t).MySQLAccess)
	d.exec("CREATE TABLE t (id int PRIMARY KEY, u uuid)")
	d.follow(d.now()).expect("INSERT INTO t VALUES (1, UUID()); ALTER TABLE t DROP u", "rewritten t", "altered t[id]")
}

func BenchmarkSnapshot(b *testing.B) {
	d := newDatabase(b, &harness.MariaDB(b).MySQLAccess)
	d.check(fill(d, b.N).Close())
	snapshot := d.snapshot()
	table := snapshot.Tables()[0]
	b.ReportAllocs()
	b.ResetTimer()
	ranges, err := snapshot.Split(b.Context(), table, 100_000)
	d.check(err)
	for _, part := range ranges {
		d.check(snapshot.Rows(table, part).Each(b.Context(), func(db.Row) error { return nil }))
	}
}

func BenchmarkThousandTables(b *testing.B) {
	for name, server := range map[string]*harness.MySQLAccess{"MariaDB": &harness.MariaDB(b).MySQLAccess, "MySQL": &harness.MySQL(b).MySQLAccess} {
		d := newDatabase(b, server)
		for i := range 1000 {
			d.exec(fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, name varchar(40), amount decimal(10, 2), at datetime, KEY (at))", i))
		}

		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				d.tables()
			}
		})
	}
}

func TestSnapshotOfOneTableReadsNothingAboutTheOthers(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY)")
		tables := d.tables()
		sentBytes := func() (bytes int) {
			d.check(d.conn.QueryRowContext(t.Context(), "SHOW GLOBAL STATUS LIKE 'Bytes_sent'").Scan(new(string), &bytes))
			return bytes
		}
		measure := func() int {
			before := sentBytes()
			snapshot, err := d.Snapshot(t.Context(), tables)
			d.check(err)
			defer snapshot.Close()

			return sentBytes() - before
		}

		// The counter also has other connections, so the smallest of some results counts.
		const others, nameBytes = 30, 60
		alone := min(measure(), measure(), measure())
		for i := range others {
			d.exec(fmt.Sprintf("CREATE TABLE t%0*d (id int)", nameBytes, i))
		}

		if among := min(measure(), measure(), measure()); among-alone >= others*nameBytes {
			t.Errorf("the server sent %d bytes for the table alone, and %d among others", alone, among)
		}
	})
}
