//go:build servers

package advice

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

// dbFirstProbe is the id of the first row that only shows how far a route has come. Probes sort after all other rows.
const dbFirstProbe = 1_000_000

// dbSource is a table or a collection t of rows with a number id.
type dbSource struct {
	t *testing.T
	// endpoint is the input of a route, with %s for more keys.
	endpoint string
	write    func(ids []int)
	sent     []int
	probes   int
}

func (in *dbSource) input(keys ...string) string {
	return "input: {" + fmt.Sprintf(in.endpoint, strings.Join(keys, ", ")) + "}"
}

// next returns the next ids, and counts them as sent.
func (in *dbSource) next(count int) []int {
	ids := numbers(len(in.sent), len(in.sent)+count-1)
	in.sent = append(in.sent, ids...)
	return ids
}

// send inserts rows with the next ids, and returns the last one.
func (in *dbSource) send(count int) int {
	in.write(in.next(count))
	return slices.Max(in.sent)
}

// catchUp inserts probes until read returns one, since a route that starts at the end misses the first. It returns the other rows.
func (in *dbSource) catchUp(read func() []int) (got []int) {
	in.t.Helper()
	first := dbFirstProbe + in.probes
	harness.Eventually(in.t, patience, func() error {
		if got = read(); slices.ContainsFunc(got, func(id int) bool { return id >= first }) {
			return nil
		}

		in.write([]int{dbFirstProbe + in.probes})
		in.probes++
		return fmt.Errorf("no new row is among the %d of the output", len(got))
	})

	return slices.DeleteFunc(got, func(id int) bool { return id >= dbFirstProbe })
}

// start applies the route, and lets it deliver 100 rows.
func (in *dbSource) start(l *lab, out table, keys ...string) {
	in.t.Helper()
	l.apply(in.input(keys...), out.output())
	in.catchUp(out.ids)
	out.await(in.send(100))
}

func (in *dbSource) costIn(out table) tally {
	in.t.Helper()
	return compare(in.sent, in.catchUp(out.ids))
}

// dbInsert returns a statement for a table with the columns id and n, which get the same value.
func dbInsert(table string, ids []int) string {
	rows := make([]string, len(ids))
	for i, id := range ids {
		rows[i] = fmt.Sprintf("(%d, %[1]d)", id)
	}

	return "INSERT INTO " + table + " (id, n) VALUES " + strings.Join(rows, ", ")
}

// newDBMirror returns a table with a key, and its output with %s for more keys.
func newDBMirror(l *lab) (out table, output string) {
	out = l.newTable()
	harness.SQLiteExec(l.t, out.path, "DROP TABLE t; CREATE TABLE t (id integer PRIMARY KEY, n integer)")
	return out, fmt.Sprintf("output: {sqlx: {url: %q, table: t, columns: auto, key: id, %%s}}", "sqlite://"+out.path)
}

// dbWhilePaused changes something while the route doesn't run.
func dbWhilePaused(l *lab, change func()) {
	l.t.Helper()
	l.must("mqbctl pause r")
	change()
	l.must("mqbctl resume r")
}

// dbRefuse makes the output refuse some rows, so that a route stops in the middle of its work.
func dbRefuse(out table, condition string) (allow func()) {
	harness.SQLiteExec(out.l.t, out.path, "CREATE TRIGGER refuse BEFORE INSERT ON t WHEN "+condition+" BEGIN SELECT RAISE(ABORT, 'not yet'); END")
	return func() { harness.SQLiteExec(out.l.t, out.path, "DROP TRIGGER refuse") }
}

// dbQuote returns the first group of a pattern in the advice, such as a statement.
func dbQuote(t *testing.T, a advice, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(a.text)
	if match == nil {
		t.Fatalf("no %s in: %s", pattern, a.text)
	}

	return match[1]
}

// dbSetting returns the first setting that the advice names.
func dbSetting(t *testing.T, a advice) string {
	t.Helper()
	return dbQuote(t, a, `set (\w+: \w+)`)
}

// dbAwaitError waits until the route has an error with these words. The next step of a bad record lacks its hint.
func dbAwaitError(l *lab, words string) (said string) {
	l.t.Helper()
	harness.Eventually(l.t, patience, func() error {
		out, _ := l.Get(l.t.Context(), "/v1/routes")
		for _, text := range regexp.MustCompile(`"(?:[^"\\]|\\.)*"`).FindAll(out, -1) {
			if json.Unmarshal(text, &said) == nil && strings.Contains(said, words) {
				return nil
			}
		}

		return fmt.Errorf("no error has %q: %s", words, out)
	})

	// The advice for any bad record follows that of the output.
	said, general, _ := strings.Cut(said, ") (")
	if strings.Contains(said, "`mqbctl apply") && strings.Contains(general, "on_error: drop") {
		l.t.Errorf("the record is not at fault, but the advice is to drop it: %s", general)
	}

	return said
}

// dbAwaitWarning returns the line of the node's log that has these words.
func dbAwaitWarning(l *lab, words string) (said string) {
	l.t.Helper()
	harness.Eventually(l.t, patience, func() error {
		log, err := os.ReadFile(l.LogPath("n1"))
		for said = range strings.Lines(string(log)) {
			if strings.Contains(said, words) {
				return nil
			}
		}

		return errors.Join(err, fmt.Errorf("the log lacks %q", words))
	})
	return said
}

// dbAwaitEnd waits until a route that ends has delivered a row, and has ended.
func dbAwaitEnd(out table, id int) []int {
	out.l.t.Helper()
	out.await(id)
	harness.Eventually(out.l.t, patience, func() error {
		if routes, _ := out.l.try("mqbctl routes", ""); !strings.Contains(routes, " done ") {
			return errors.New(routes)
		}

		return nil
	})
	return out.ids()
}

// dbTryLostChanges follows each remedy for a route that has delivered 100 rows. lose adds 20 rows, and breaks the log.
// skipped is how many of them a route misses that continues without a copy. repair does what the advice asks for first.
func dbTryLostChanges(t *testing.T, skipped int, newSource func(*testing.T) (in *dbSource, lose func(), repair func(said string))) {
	cause := func(t *testing.T, consume string) (*lab, *dbSource, table, string) {
		t.Parallel()
		in, lose, repair := newSource(t)
		l := newCluster(t)
		out := l.newTable()
		in.start(l, out, "consume: "+consume)
		dbWhilePaused(l, lose)

		said := l.awaitAdvice("mqbctl checkpoint")
		if repair != nil {
			repair(said)
		}

		return l, in, out, said
	}

	t.Run("copy", func(t *testing.T) {
		l, in, out, said := cause(t, "capture_all")
		advised := newAdvice(said).between(t, "copy the present rows", "")
		l.follow(advised)
		advised.check(t, in.costIn(out), tally{twice: 100})
	})

	t.Run("begin to copy", func(t *testing.T) {
		l, in, out, said := cause(t, "capture_new")
		advised := newAdvice(said).between(t, "copy the present rows", ". Or,")
		l.writeRoute(in.input(dbSetting(t, advised)), out.output())
		l.follow(advised)
		advised.check(t, in.costIn(out), tally{twice: 100})
	})

	t.Run("skip", func(t *testing.T) {
		l, in, out, said := cause(t, "capture_new")
		if !strings.Contains(said, "pg_drop_replication_slot") {
			take(t, remedy.ChangesLost, said)
		}

		advised := newAdvice(said).between(t, ". Or,", "")
		l.follow(advised)
		advised.check(t, in.costIn(out), tally{lost: skipped})
	})
}

// dbTryUnloggedRows follows each remedy for a route that has delivered 100 rows. rewrite adds 10 rows without logging them.
func dbTryUnloggedRows(t *testing.T, newSource func(*testing.T) (in *dbSource, rewrite func())) {
	for name, test := range map[string]struct {
		from, to string
		want     tally
	}{
		"copy": {"copy the present rows", ". Or,", tally{twice: 100}},
		"skip": {". Or,", "", tally{lost: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, rewrite := newSource(t)
			l := newCluster(t)
			out := l.newTable()
			in.start(l, out, "consume: capture_all")
			dbWhilePaused(l, func() {
				rewrite()
				in.send(5)
			})

			advised := take(t, remedy.RowsUnlogged, l.awaitAdvice("on_rewrite")).between(t, test.from, test.to)
			if name == "skip" {
				l.writeRoute(in.input("consume: capture_all", dbSetting(t, advised)), out.output())
			}

			l.follow(advised)
			advised.check(t, in.costIn(out), test.want)
		})
	}
}

// dbTryBrokenCopy lets alterKey change the primary key in the middle of a copy.
func dbTryBrokenCopy(t *testing.T, in *dbSource, alterKey func()) {
	l := newCluster(t)
	out := l.newTable()
	in.send(100)
	allow := dbRefuse(out, "NEW.id = 50")
	l.apply(in.input("consume: snapshot"), out.output(), "batch_size: 10")
	dbAwaitError(l, "not yet")
	dbWhilePaused(l, func() {
		alterKey()
		allow()
	})

	advised := take(t, remedy.CopyBroken, l.awaitAdvice("mqbctl checkpoint"))
	copied := len(out.await(0))
	l.follow(advised)
	advised.check(t, compare(in.sent, dbAwaitEnd(out, 99)), tally{twice: copied})
}
