//go:build servers

package mysqlcdc_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// blockedCopy has read the first of several batches of table a, and nothing of b.
type blockedCopy struct {
	*database
	t        *testing.T
	source   connectors.Source
	reader   connectors.Reader
	rows     replica
	position message.Position
	hasEnded bool
}

func newBlockedCopy(t *testing.T, server server, keys string) *blockedCopy {
	c := &blockedCopy{t: t, rows: replica{}, database: newDatabase(t, server, numbersView+`SET lock_wait_timeout = 30;
		CREATE TABLE a (n int PRIMARY KEY, v int, d decimal(5, 2)) SELECT n, 0 v FROM numbers WHERE n <= 2500;
		CREATE TABLE b LIKE a; INSERT INTO b (n, v) VALUES (1, 0), (2, 0)`)}
	c.source = c.newSource(t, keys)
	c.reader = mustOpen(t, c.source, startPosition(t, c.source))
	if err := c.read(); err != nil {
		t.Fatal(err)
	}

	return c
}

func (c *blockedCopy) read() error {
	batch, err := c.reader.Read(c.t.Context())
	if err != nil {
		return err
	}
	defer batch.Release()

	for i := range batch.Len() {
		table, _ := batch.Meta(i, "mysql.table")
		switch operation, _ := batch.Meta(i, "mysql.operation"); {
		case string(table) == "_end":
			c.hasEnded = true
		case string(operation) == "truncate":
			maps.DeleteFunc(c.rows, func(key, _ string) bool { return strings.HasPrefix(key, string(table)) })
		default:
			c.rows.change(c.t, batch, i)
		}
	}

	c.position = batch.End
	return nil
}

func (c *blockedCopy) restart() {
	_ = c.reader.Close()
	c.reader = mustOpen(c.t, c.source, c.position)
}

// finish reads the rest, and compares column v.
func (c *blockedCopy) finish(restarts bool) error {
	c.exec(c.t, "CREATE TABLE _end (n int PRIMARY KEY); INSERT INTO _end VALUES (1)")
	for !c.hasEnded {
		if restarts {
			c.restart()
		}

		if err := c.read(); errors.Is(err, connectors.ErrEndOfInput) {
			break
		} else if err != nil {
			return err
		}
	}

	var key, value string
	want := map[string]string{}
	const query = "SELECT concat('a[', n, ']'), v FROM a UNION ALL SELECT concat('b[', n, ']'), v FROM b"
	err := sqlrows.Query(c.t.Context(), c.conn, query).Each([]any{&key, &value}, func() { want[key] = value })
	if !maps.EqualFunc(c.rows, want, func(row, value string) bool { return gjson.Get(row, "v").Raw == value }) {
		c.t.Errorf("the %d rows that arrived differ from the %d of the tables", len(c.rows), len(want))
	}

	return err
}

//tier:soak MySQL
func TestMigrationsPassWhileTheOutputIsBlocked(t *testing.T) {
	const (
		all     = "capture_all"
		changes = `UPDATE a SET v = v + 1 WHERE n % 500 = 0; DELETE FROM a WHERE n IN (7, 2007); UPDATE a SET n = 2007 WHERE n = 8;
			UPDATE a SET n = 7 WHERE n = 2008; INSERT INTO a (n, v) VALUES (0, 1), (3000, 1); DELETE FROM b;`
		swap = "CREATE TABLE c LIKE a; INSERT INTO c SELECT * FROM a; RENAME TABLE a TO old, c TO a"
	)

	onBoth(t, func(t *testing.T, server server) {
		for name, test := range map[string]struct {
			consume, migration, gap string
			restarts                bool
		}{
			"columns":            {consume: all, migration: changes + "ALTER TABLE a ADD w int FIRST, RENAME COLUMN d TO e, MODIFY n bigint"},
			"truncate":           {consume: all, migration: "TRUNCATE a; TRUNCATE b;" + changes},
			"truncate, restarts": {consume: all, migration: "TRUNCATE a; TRUNCATE b;" + changes, restarts: true},
			"rounding of unread": {consume: all, migration: "ALTER TABLE b MODIFY d int"},
			"rounding":           {consume: all, migration: "ALTER TABLE a MODIFY d int", gap: "on_rewrite"},
			"swap":               {consume: all, migration: swap, gap: "on_rewrite"},
			"order":              {consume: all + ", on_rewrite: warn", migration: "ALTER TABLE a MODIFY n char(9)", gap: "the key of"},
			"snapshot, swap":     {consume: "snapshot", migration: swap},
			"snapshot, rounding": {consume: "snapshot", migration: "ALTER TABLE a MODIFY d int", gap: "on_rewrite"},
			"snapshot, renaming": {consume: "snapshot", migration: "RENAME TABLE b TO c", gap: "on_rewrite"},
		} {
			t.Run(name, func(t *testing.T) {
				c := newBlockedCopy(t, server, ", consume: "+test.consume)
				c.exec(t, test.migration)
				err := c.finish(test.restarts)
				if (err == nil) != (test.gap == "") || err != nil && (!errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), test.gap)) {
					t.Errorf("got %v, want %q", err, test.gap)
				}
			})
		}
	})
}

func TestCopyEndsItsSnapshotWhenTheOutputStalls(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		c := newBlockedCopy(t, server, ", consume: capture_all")
		harness.Eventually(t, 30*time.Second, func() error {
			// The server renews this list only if nobody has read it for 0.1 s.
			c.exec(t, "DO SLEEP(0.15)")
			const open = "SELECT count(*) FROM information_schema.innodb_trx JOIN information_schema.processlist ON id = trx_mysql_thread_id WHERE db = database()"
			if harness.MariaDBValue[int](t, c.conn, open) > 0 {
				return errors.New("a transaction is open")
			}

			return nil
		})

		c.exec(t, "UPDATE a SET v = n; DELETE FROM a WHERE n % 3 = 0")
		if err := c.finish(false); err != nil {
			t.Error(err)
		}
	})
}

func TestPositionKeepsTheViewsOfManyTables(t *testing.T) {
	const tables = 20
	db := newDatabase(t, harness.MariaDB(t), numbersView+"CREATE TABLE a (n int PRIMARY KEY) SELECT n FROM numbers WHERE n <= 1025")
	for i := range tables {
		db.exec(t, fmt.Sprintf("CREATE TABLE t%d LIKE a", i))
	}

	source := db.newSource(t, ", consume: capture_all")
	reader := mustOpen(t, source, message.Position{})
	first, _ := readChanges(t, reader, 1)
	for i := range tables {
		db.exec(t, fmt.Sprintf("INSERT INTO t%d VALUES (1)", i))
	}

	_, end := readChanges(t, reader, 1025-len(first)+tables)
	if strings.Count(string(end.Token), "snapshot") != 1 {
		t.Errorf("the views aren't packed: %s", end.Token)
	}

	db.exec(t, "INSERT INTO t9 VALUES (2)")
	wantChanges(t, mustOpen(t, source, end), `insert t9 [2] {"n":2}`)
}

func TestMaxRateHoldsTheCopyBack(t *testing.T) {
	db := newDatabase(t, harness.MariaDB(t), "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	db.insertRows(t, 0, 1200)
	start := time.Now()
	rows, _ := copyRest(t, db.newSource(t, ", consume: snapshot, max_rate: 250KB"), message.Position{})
	if took := time.Since(start); len(rows) != 1200 || took < time.Second {
		t.Errorf("%d rows took %v", len(rows), took)
	}
}
