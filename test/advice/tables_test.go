//go:build servers

package advice

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// newPGCursor is a pgSource that is read by its column id.
func newPGCursor(t *testing.T) pgSource {
	in := newPGSource(t, harness.Postgres(t))
	in.endpoint = fmt.Sprintf("sqlx: {url: %q, table: t, cursor_column: id, %%s}", in.url)
	return in
}

// The old table has 10 unread rows. The new one has 50 rows that were delivered, and 20 others.
//
//tier:soak ClickHouse
func TestTableIsCreatedAgain(t *testing.T) {
	t.Parallel()
	for name, newSource := range map[string]func(t *testing.T) (in *dbSource, recreate func()){
		"PostgreSQL": func(t *testing.T) (*dbSource, func()) {
			in := newPGCursor(t)
			return in.dbSource, func() { in.exec("DROP TABLE t; " + pgCreateTable) }
		},
		"ClickHouse": func(t *testing.T) (*dbSource, func()) {
			const definition = "(id Int32, n Int32) ENGINE = MergeTree ORDER BY id"
			server := harness.ClickHouse(t)
			name := server.NewTable(t, definition)
			in := &dbSource{t: t, endpoint: fmt.Sprintf("clickhouse: {url: %q, table: %s, cursor_column: id, %%s}", server.URL(), name)}
			in.write = func(ids []int) { server.Query(t, dbInsert(name, ids)) }
			return in, func() {
				server.Query(t, "DROP TABLE "+name)
				server.Query(t, "CREATE TABLE "+name+" "+definition)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, recreate := newSource(t)
			l := newCluster(t)
			out := l.newTable()
			l.apply(in.input(), out.output())
			out.await(in.send(100))
			dbWhilePaused(l, func() {
				in.send(10)
				recreate()
				in.write(in.sent[:50])
				in.send(20)
			})

			advised := take(t, remedy.TableReplaced, l.awaitAdvice("mqbctl checkpoint"))
			l.follow(advised)
			advised.check(t, in.costIn(out), tally{lost: 10, twice: 50})
		})
	}
}

//tier:soak
func TestTableCursorGetsAnotherType(t *testing.T) {
	t.Parallel()
	in, l := newMySQLSource(t), newCluster(t)
	out := l.newTable()
	in.exec("ALTER TABLE t MODIFY n varchar(10) NOT NULL")
	in.send(100)
	in.exec("UPDATE t SET n = 'last' WHERE id = 99")
	l.apply(fmt.Sprintf("input: {sqlx: {url: %q, table: t, cursor_column: n}}", in.url), out.output())
	out.await(99)
	dbWhilePaused(l, func() { in.exec("UPDATE t SET n = id; ALTER TABLE t MODIFY n int NOT NULL") })

	advised := take(t, remedy.PositionUnusable, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{twice: 100})
}

//tier:soak undo
func TestTableKeyChangesAfterTheSplit(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"undo", "new ranges"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
			out := l.newTable()
			last := in.send(12_000)
			in.exec("ANALYZE t")
			allow := dbRefuse(out, "NEW.id IN (2000, 11000)")
			l.apply(in.input("consume: snapshot", "partitions: 2"), out.output())
			dbAwaitError(l, "not yet")
			dbWhilePaused(l, func() {
				in.exec("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)")
				allow()
			})

			advised, want := take(t, remedy.RangesOutdated, l.awaitAdvice("new ranges")), tally{}
			if name == "undo" {
				advised = advised.between(t, "", ". Or,")
				dbWhilePaused(l, func() { in.exec("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)") })
			} else {
				want.twice = len(out.ids())
				l.writeRoute(in.input("consume: snapshot", "partitions: 3"), out.output())
				l.follow(advised)
			}

			advised.check(t, compare(in.sent, dbAwaitEnd(out, last)), want)
		})
	}
}

func TestQueryResultChanges(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
	out := l.newTable()
	in.send(100)
	allow := dbRefuse(out, "NEW.id = 50")
	l.apply(fmt.Sprintf("input: {sqlx: {url: %q, query: SELECT * FROM t ORDER BY id}}", in.url), out.output(), "batch_size: 10")
	dbAwaitError(l, "not yet")
	dbWhilePaused(l, func() {
		in.exec("UPDATE t SET n = -n")
		allow()
	})

	advised := take(t, remedy.QueryInterrupted, l.awaitAdvice("mqbctl checkpoint"))
	delivered := len(out.await(0))
	l.follow(advised)
	advised.check(t, compare(in.sent, dbAwaitEnd(out, 99)), tally{twice: delivered})
}

// After the first load, the source loses 30 rows and gets 20.
func TestLoadWouldKeepOnlyNewRows(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"append", "replace"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, l := newPGCursor(t), newCluster(t)
			out := l.newTable()
			output := func(mode string) string { return strings.Replace(out.output(), "table: t", "table: t, "+mode, 1) }
			last := in.send(100)
			l.apply(in.input(), output("load_mode: replace"), "exit_on_empty: true")
			dbAwaitEnd(out, last)

			in.exec("DELETE FROM t WHERE id < 30")
			last = in.send(20)
			l.apply(in.input(), output("load_mode: replace"), "exit_on_empty: true", "batch_size: 500")
			advised, want := take(t, remedy.LoadRepeated, l.awaitAdvice("mqbctl checkpoint")), tally{}
			if name == "append" {
				advised = advised.between(t, "add only", ". Or,")
				l.writeRoute(in.input(), output(dbSetting(t, advised)), "exit_on_empty: true")
			} else {
				advised, want = advised.between(t, ". Or,", ""), tally{deleted: 30}
			}

			l.follow(advised)
			counted := compare(in.sent, dbAwaitEnd(out, last))
			advised.check(t, tally{twice: counted.twice, deleted: counted.lost}, want)
		})
	}
}

// dbKeyedOutput has the rows of the table t by their id.
type dbKeyedOutput struct {
	// endpoint has %s for more keys.
	endpoint  string
	ids       func() []int
	removeAll func()
}

// newKeyedRedis has a server of its own, which a trial may flush.
func newKeyedRedis(t *testing.T) dbKeyedOutput {
	const prefix = "row:"
	server := harness.StartRedis(t)
	keys := func() []string {
		names, err := server.Must(t, "KEYS", prefix+"*").AsStrSlice()
		fleettest.Must(t, err)
		return names
	}

	return dbKeyedOutput{
		endpoint: fmt.Sprintf(`redis_keys: {url: %q, key: "%s${payload:id}", %%s}`, server.URL(), prefix),
		ids: func() []int {
			return lists.Map(keys(), func(key string) int {
				id, err := strconv.Atoi(strings.TrimPrefix(key, prefix))
				fleettest.Must(t, err)
				return id
			})
		},
		removeAll: func() { server.Must(t, "FLUSHALL") },
	}
}

func newKeyedClickHouse(t *testing.T) dbKeyedOutput {
	server := harness.ClickHouse(t)
	name := server.NewTable(t, "(id Int32, n Int32, version UInt64, is_deleted UInt8) ENGINE = ReplacingMergeTree(version, is_deleted) ORDER BY id")
	return dbKeyedOutput{
		endpoint: fmt.Sprintf("clickhouse: {url: %q, table: %s, %%s}", server.URL(), name),
		ids: func() (ids []int) {
			fleettest.Must(t, json.Unmarshal([]byte(server.Query(t, "SELECT groupArray(id) FROM "+name+" FINAL")), &ids))
			return ids
		},
		removeAll: func() { server.Query(t, "TRUNCATE TABLE "+name) },
	}
}

// The source is truncated after 100 rows, and then gets 20.
//
//tier:soak ClickHouse.*
func TestSourceIsTruncated(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		newOutput func(*testing.T) dbKeyedOutput
		setting   string
		more      []string
	}{
		"Redis":              {newKeyedRedis, "on_truncate: ignore", nil},
		"ClickHouse ignores": {newKeyedClickHouse, "on_truncate: ignore", []string{"required_delivery: effectively-once"}},
		"ClickHouse deletes": {newKeyedClickHouse, "on_truncate: delete", []string{"required_delivery: effectively-once"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, out, l := newPGSource(t, harness.Postgres(t)), test.newOutput(t), newCluster(t)
			keys := func(setting string) []string {
				return append([]string{in.input("consume: capture_all"), "output: {" + fmt.Sprintf(out.endpoint, setting) + "}"}, test.more...)
			}
			l.apply(keys("")...)
			in.send(100)
			in.catchUp(out.ids)
			in.exec("TRUNCATE t")
			in.send(20)

			advised := take(t, remedy.SourceTruncated, dbAwaitError(l, "Then run"))
			dbQuote(t, advised, "set ("+test.setting+")")
			if test.setting == "on_truncate: ignore" {
				out.removeAll()
			}

			l.writeRoute(keys(test.setting)...)
			l.follow(advised)
			advised.check(t, compare(in.sent[100:], in.catchUp(out.ids)), tally{})
		})
	}
}

func TestOneOfTwoTablesIsTruncated(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
	out, output := newDBMirror(l)
	in.exec("CREATE TABLE a (LIKE t INCLUDING ALL); ALTER PUBLICATION p ADD TABLE a")
	input := in.input("consume: capture_all")
	l.apply(input, fmt.Sprintf(output, ""))
	in.catchUp(out.ids)
	in.exec(dbInsert("a", in.next(10)))
	out.await(in.send(100))
	in.exec("TRUNCATE a; " + dbInsert("a", in.next(20)))

	advised := take(t, remedy.SourceTruncated, dbAwaitError(l, "Then run"))
	harness.SQLiteExec(t, out.path, "DELETE FROM t WHERE id < 10")
	l.writeRoute(input, fmt.Sprintf(output, dbSetting(t, advised)))
	l.follow(advised)
	advised.check(t, compare(in.sent[10:], in.catchUp(out.ids)), tally{})
}

// A reset alone would refill nothing, since the route reads only changes.
//
//tier:soak
func TestRedisLosesItsKeys(t *testing.T) {
	t.Parallel()
	in, out, l := newPGSource(t, harness.Postgres(t)), newKeyedRedis(t), newCluster(t)
	output := "output: {" + fmt.Sprintf(out.endpoint, "") + "}"
	l.apply(in.input(), output)
	in.catchUp(out.ids)
	in.send(100)
	in.catchUp(out.ids)
	out.removeAll()
	in.catchUp(out.ids)

	advised := take(t, remedy.RowsMissing, dbAwaitWarning(l, "the fence is gone"))
	l.writeRoute(in.input(dbSetting(t, advised)), output)
	l.follow(advised)
	advised.check(t, compare(in.sent, in.catchUp(out.ids)), tally{})
}
