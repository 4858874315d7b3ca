//go:build servers

package mysqlsource_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/test/harness"
)

// numbers is a table whose column n counts from 0.
func numbers(count int) string {
	return fmt.Sprintf("(WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 199)"+
		" SELECT 200 * a.n + b.n n FROM s a, s b WHERE 200 * a.n + b.n < %d) numbers", count)
}

// readBlocked counts the rows of the first table. The target does something else at the first one.
func (d *database) readBlocked(ctx context.Context, meanwhile func()) (rows int, err error) {
	snapshot := d.snapshot()
	err = snapshot.Rows(snapshot.Tables()[0], "").Each(ctx, func(db.Row) error {
		if rows++; rows == 1 {
			meanwhile()
		}

		return nil
	})

	return rows, err
}

func (d *database) awaitNoTransaction() {
	harness.Eventually(d.t, time.Minute, func() error {
		// The server renews this list only if nobody has read it for 0.1 s.
		d.exec("DO SLEEP(0.15)")
		const open = "SELECT count(*) FROM information_schema.innodb_trx JOIN information_schema.processlist ON id = trx_mysql_thread_id WHERE db = database()"
		if harness.MariaDBValue[int](d.t, d.conn, open) > 0 {
			return errors.New("a transaction is open")
		}

		return nil
	})
}

//tier:soak MySQL
func TestMigrationsPassWhileTheTargetIsBlocked(t *testing.T) {
	const rows = 1500
	onBoth(t, func(t *testing.T, d *database) {
		for _, test := range []struct {
			key, migration string
			want           error
		}{
			{"PRIMARY KEY", "ALTER TABLE t ADD w int FIRST", nil},
			{"PRIMARY KEY", "ALTER TABLE t FORCE", nil},
			{"PRIMARY KEY", "ALTER TABLE t RENAME COLUMN v TO w", db.ErrInterrupted},
			{"PRIMARY KEY", "ALTER TABLE t MODIFY v blob", db.ErrInterrupted},
			{"PRIMARY KEY", "DROP TABLE t", db.ErrInterrupted},
			{"", "DROP TABLE t", nil},
		} {
			d.exec("DROP TABLE IF EXISTS t; CREATE TABLE t (n int " + test.key + ", v text) SELECT n, repeat(char(1), 700) v FROM " + numbers(rows))
			got, err := d.readBlocked(t.Context(), func() {
				d.awaitNoTransaction()
				d.exec("SET lock_wait_timeout = 30; " + test.migration)
			})
			if !errors.Is(err, test.want) || err == nil && got != rows {
				t.Errorf("%s: %d rows, %v", test.migration, got, err)
			}
		}
	})
}

// At this rate, the rows would take hours.
func TestThrottledTableWithoutAKeyGivesWay(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t SELECT * FROM " + numbers(1000))
		_, err := d.readBlocked(relay.WithThrottle(t.Context(), relay.NewThrottle(1)), func() {
			d.exec("SET lock_wait_timeout = 20; ALTER TABLE t ADD w int")
		})
		if !errors.Is(err, db.ErrInterrupted) {
			t.Error(err)
		}
	})
}

func TestViewsAreExactAndNoWriterFailsUnderLoad(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE a (n int); CREATE TABLE b LIKE a")
		f, snapshot := d.follow(d.now()), d.snapshot()

		var writers sync.WaitGroup
		var isOver atomic.Bool
		for _, order := range [][]any{{"a", "b"}, {"b", "a"}} {
			conn := d.server.Connect(t, d.name)
			writers.Go(func() {
				for i := 0; i < 2000 && !isOver.Load(); i++ {
					harness.MariaDBExec(t, conn, fmt.Sprintf("BEGIN; INSERT INTO %s VALUES (1); INSERT INTO %s VALUES (1); COMMIT", order...))
				}
			})
		}

		unexplained := map[db.View]int{}
		for range 15 {
			rows := snapshot.Rows(snapshot.Tables()[0], "").(db.ViewedRows)
			count := len(d.read(rows))
			unexplained[rows.View()] = count
		}

		isOver.Store(true)
		writers.Wait()
		for goal := d.now(); !d.HasReached(f.position, goal); {
			isInsert := strings.HasPrefix(f.next(), "insert a")
			for view := range unexplained {
				if isInsert && f.IsIn(view) {
					unexplained[view]--
				}
			}
		}

		for view, rows := range unexplained {
			if rows != 0 {
				t.Errorf("%d more rows than in the view %s", rows, view)
			}
		}
	})
}

func TestTableWithoutAKeyIsNotReadInALaterVersion(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (n int)")
		snapshot := d.snapshot()
		d.exec("ALTER TABLE t ADD w int")
		if err := snapshot.Rows(snapshot.Tables()[0], "").Each(t.Context(), nil); !errors.Is(err, db.ErrInterrupted) {
			t.Error(err)
		}
	})
}

//tier:soak MySQL
func TestSplitAndCopyReadEachRowAboutOnce(t *testing.T) {
	const rows, rangeRows = 30_000, 5000
	onBoth(t, func(t *testing.T, d *database) {
		reads := func() (total int) {
			for _, counter := range []string{"Handler_read_next", "Handler_read_prev", "Handler_read_rnd_next"} {
				var count int
				d.check(d.conn.QueryRowContext(t.Context(), "SHOW GLOBAL STATUS LIKE '"+counter+"'").Scan(new(string), &count))
				total += count
			}

			return total
		}

		keys := [][3]string{
			{"bigint", "k", "if(n = 0, 1e18, n)"}, {"binary(16)", "k DESC", "unhex(left(sha2(n, 256), 32))"},
			{"char(32) CHARACTER SET utf8mb4", "k", "left(sha2(n, 256), 32)"}, {"date", "k, n", "'2024-01-01' + INTERVAL n % 2 DAY"},
		}
		if d.isMariaDB {
			keys = append(keys, [3]string{"uuid", "k", "insert(insert(md5(n), 13, 1, '4'), 17, 1, '8')"})
		}

		for _, key := range keys {
			d.exec(fmt.Sprintf("DROP TABLE IF EXISTS t; CREATE TABLE t (n int, k %s, PRIMARY KEY (%s)) SELECT n, %s k FROM %s; ANALYZE TABLE t", key[0], key[1], key[2], numbers(rows)))
			snapshot, before := d.snapshot(), reads()
			ranges, err := snapshot.Split(t.Context(), snapshot.Tables()[0], rangeRows)
			d.check(err)

			var sizes []int
			total := 0
			for _, part := range ranges {
				size := len(d.read(snapshot.Rows(snapshot.Tables()[0], part)))
				sizes, total = append(sizes, size), total+size
			}

			read := reads() - before
			t.Logf("%s: the server read %d rows for ranges of %v", key[0], read, sizes)
			if total != rows || read > rows*3/2 || slices.Max(sizes) > 3*rangeRows || len(sizes) > 4*rows/rangeRows {
				t.Fail()
			}
		}
	})
}

func TestLimitsOfTheServerDoNotApply(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (n int PRIMARY KEY) SELECT * FROM " + numbers(1000))
		timeouts := []string{"wait_timeout", "net_read_timeout", "net_write_timeout", "lock_wait_timeout", "max_execution_time"}
		if d.isMariaDB {
			timeouts = append(timeouts[:4], "max_statement_time", "idle_transaction_timeout", "idle_readonly_transaction_timeout", "idle_write_transaction_timeout")
		}

		for _, name := range append([]string{"sql_select_limit", "max_join_size"}, timeouts...) {
			d.exec("SET GLOBAL " + name + " = 7")
			defer d.exec("SET GLOBAL " + name + " = DEFAULT")
		}

		if rows, err := d.readBlocked(t.Context(), func() {}); rows != 1000 || err != nil {
			t.Errorf("%d rows, %v", rows, err)
		}

		config, err := dial.Parse(d.url, dial.Options{})
		d.check(err)
		target, err := config.ForSync().Pool()
		d.check(err)
		defer target.Close()

		// The driver's first query comes before the settings, and may take more than 7 ms.
		harness.Eventually(t, time.Minute, func() error { return target.PingContext(t.Context()) })
		for _, name := range timeouts {
			var value float64
			if d.check(target.QueryRowContext(t.Context(), "SELECT @@"+name).Scan(&value)); value == 7 {
				t.Errorf("%s applies", name)
			}
		}
	})
}
