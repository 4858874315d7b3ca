//go:build servers

package mysqlsource_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/test/harness"
)

func TestChangesHaveTheSelectedColumns(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (secret int, id int PRIMARY KEY, v text); CREATE TABLE keyless (v int); CREATE TABLE other (v int)")
		d.choose(db.Selection{ExcludedTables: []string{"other"}, ExcludedColumns: []string{"t.secret"}})
		f := d.follow(d.now())
		f.expect("INSERT INTO t VALUES (9, 1, 'null'), (9, 2, NULL); INSERT INTO other VALUES (1)", `insert t[id v] (1 "null")`, "insert t (2 NULL)")
		f.expect("FLUSH TABLES; UPDATE t SET v = '' WHERE id = 1", `update t (1 "")`)
		f.expect("UPDATE t SET id = 3 WHERE id = 2; DELETE FROM t WHERE id = 3", "update t (2 NULL) (3 NULL)", "delete t (3 NULL)")
		f.expect("TRUNCATE keyless; INSERT INTO keyless VALUES (1); UPDATE keyless SET v = 2", "truncate keyless[v]", "insert keyless (1)", "update keyless (1) (2)")
		if !d.isMariaDB {
			f.expect("SET binlog_transaction_compression = ON; DELETE FROM t; SET binlog_transaction_compression = OFF", `delete t (1 "")`)
		}
	})
}

func TestOtherDatabasesNeedAPatternWithTheirName(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		other := d.server.NewDatabase(t)
		d.url = d.server.URL(d.name)
		d.exec(fmt.Sprintf("CREATE TABLE a (v int); CREATE TABLE %[1]s.a (v int); CREATE TABLE %[1]s.b (v int); CREATE VIEW b AS SELECT 1", other))
		d.choose(db.Selection{Tables: []string{"*", other + ".b"}})
		if tables := d.tables(); len(tables) != 2 || tables[0].ID+tables[1].ID != d.name+".a"+other+".b" && tables[1].ID+tables[0].ID != d.name+".a"+other+".b" {
			t.Errorf("the tables are %v", tables)
		}

		d.follow(d.now()).expect(fmt.Sprintf("INSERT INTO %[1]s.a VALUES (1); INSERT INTO %[1]s.b VALUES (2)", other), "insert b[v] (2)")
	})
}

func TestRowsThatChangeWithoutEventsAreRewritten(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec(`CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE spare LIKE t; CREATE VIEW w AS SELECT * FROM t; CREATE TABLE log (v int) ENGINE = MyISAM;
			CREATE TABLE p (id int) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (5), PARTITION b VALUES LESS THAN (9))`)
		d.choose(db.Selection{Tables: []string{"t", "p"}})
		f := d.follow(d.now())
		f.expect("CREATE TABLE IF NOT EXISTS t (id int)")
		f.expect("RENAME TABLE t TO old, spare TO t", "rewritten t")
		f.expect("DROP TABLE t; CREATE TABLE IF NOT EXISTS t LIKE old", "rewritten t")
		f.expect("ALTER TABLE p TRUNCATE PARTITION ALL", "rewritten p")
		f.expect("ALTER TABLE t MODIFY id int AUTO_INCREMENT", "rewritten t")
		f.expect("SET binlog_format = 'STATEMENT'; INSERT INTO t VALUES (1, 1)", "rewritten t")
		f.expect("UPDATE w SET v = 2; SET binlog_format = 'ROW'", "rewritten p", "rewritten t")
		f.expect("SET binlog_row_image = 'MINIMAL'; UPDATE t SET id = 2; DELETE FROM t; SET binlog_row_image = 'FULL'", "rewritten t", "delete t[id v] (2 NULL)")
		f.expect("SET GLOBAL binlog_row_metadata = 'MINIMAL'; INSERT INTO t VALUES (3, 3); SET GLOBAL binlog_row_metadata = 'FULL'", "rewritten t")
		if d.isMariaDB { // MySQL refuses it
			f.expect("BEGIN; DELETE FROM t; SAVEPOINT s; INSERT INTO t VALUES (4, 4); INSERT INTO log VALUES (1); ROLLBACK TO s; COMMIT",
				"delete t[id v] (3 3)", "insert t (4 4)", "rewritten t")
		}

		f.expect("XA START 'a'; INSERT INTO t VALUES (5, 5); XA END 'a'; XA PREPARE 'a'; XA ROLLBACK 'a'")
		f.expect("XA START 'b'; INSERT INTO t VALUES (5, 5); XA END 'b'; XA PREPARE 'b'")
		prepared := f.position
		f.expect("XA COMMIT 'b'", "rewritten t")
		d.check(f.Close())
		f = d.follow(prepared)
		f.expect("", "rewritten p", "rewritten t")
		if !d.isMariaDB { // MariaDB logs it as a plain transaction
			f.expect("XA START 'c'; DELETE FROM t; XA END 'c'; XA COMMIT 'c' ONE PHASE", "rewritten t")
		}

		d.exec("DROP DATABASE " + d.name)
		if events := f.catchUp(); len(events) != 2 {
			t.Errorf("after DROP DATABASE: %q", events)
		}
	})
}

func TestSettingThatHidesEachChangeStopsTheStream(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (v int)")
		f := d.follow(d.now())
		d.exec("SET GLOBAL binlog_row_metadata = 'MINIMAL'; INSERT INTO t VALUES (1)")
		if _, err := f.Next(f.ctx); fault.Classify(err) != fault.ClassPermanent || !strings.Contains(err.Error(), "binlog_row_metadata = 'FULL'") {
			t.Errorf("got %v", err)
		}
	})
}

func TestDeletedLogIsAGap(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		from := d.now()
		d.exec("CREATE TABLE t (v int); FLUSH BINARY LOGS")
		harness.Eventually(t, 30*time.Second, func() error {
			d.exec("PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
			stream, err := d.Follow(t.Context(), d.name, from)
			if err == nil {
				defer stream.Close()
				_, err = stream.Next(t.Context())
			}

			if !errors.Is(err, fault.ErrGap) {
				return errors.Join(errors.New("no gap"), err)
			}

			return nil
		})

		if _, err := d.Follow(t.Context(), d.name, "0/16B3748"); fault.Classify(err) != fault.ClassForeign {
			t.Errorf("with a position of PostgreSQL: %v", err)
		}
	})
}

// fill adds rows to a table with the columns of a benchmark, in one transaction.
func fill(d *database, rows int) *follower {
	d.exec("CREATE TABLE t (id int PRIMARY KEY, name varchar(40), amount decimal(10, 2), at datetime)")
	from := d.now()
	d.exec(fmt.Sprintf("INSERT INTO t SELECT seq, concat('name ', seq), seq / 100, '2026-02-03 04:05:06' FROM seq_1_to_%d", rows))
	return d.follow(from)
}

func TestRowsOfAStreamAllocateNothing(t *testing.T) {
	d := newDatabase(t, &harness.MariaDB(t).MySQLAccess)
	f := fill(d, 10_001)
	f.next()
	view := db.View(f.position)
	allocations := testing.AllocsPerRun(9_999, func() { // rounded down, since the library allocates for each 8 KiB
		if event, err := f.Next(f.ctx); err != nil || event.Kind != db.EventChange || f.IsIn(view) {
			t.Fatal(event, err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for each row", allocations)
	}
}

func BenchmarkStream(b *testing.B) {
	f := fill(newDatabase(b, &harness.MariaDB(b).MySQLAccess), b.N)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		_, err := f.Next(f.ctx)
		f.d.check(err)
	}
}

func TestXATransactionOfOtherTablesIsRememberedByThePosition(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (v int); CREATE TABLE other (v int)")
		d.choose(db.Selection{Tables: []string{"t"}})
		f := d.follow(d.now())
		f.expect("XA START 'a |'; INSERT INTO other VALUES (1); XA END 'a |'; XA PREPARE 'a |'")
		prepared := f.position
		d.check(f.Close())

		f = d.follow(prepared)
		f.expect("XA COMMIT 'a |'")
		d.check(f.Close())

		// With another selection, it may have changed a synced table.
		d.choose(db.Selection{})
		d.follow(prepared).expect("", "rewritten other", "rewritten t")
	})
}
