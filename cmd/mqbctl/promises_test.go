package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/test/harness"
)

func (c *composedRoute) exec(statements string) {
	c.Helper()
	harness.SQLiteExec(c.T, filepath.Join(c.dir, "a.db"), statements)
}

func (c *composedRoute) wantValue(query, want string) {
	c.Helper()
	if got := harness.SQLiteValue[string](c.T, filepath.Join(c.dir, "a.db"), query); got != want {
		c.Errorf("%s: got %s, want %s", query, got, want)
	}
}

func toColumns(table string) string {
	return `sqlx: {url: "sqlite://DIR/a.db", columns: auto, table: ` + table + "}"
}

// countsByRest counts the records for each value of n % 3.
const countsByRest = `{aggregate: {store: "sqlite://DIR/state.db", key: "${payload:rest}", into: seen, fields: {count: count}}}, {transform: {expression: "{n: n, rest: n % 3}"}}`

const refusesFrom2 = "CREATE TRIGGER refuse BEFORE INSERT ON a WHEN new.n >= 2 BEGIN SELECT raise(abort, 'no room'); END"

func TestARouteIntoOneTableGetsASecondOutputAndLosesItAgain(t *testing.T) {
	c := newComposedRoute(t)
	for _, output := range []string{toTable("a", ""), "fanout: [" + toTable("a", "") + ", " + toFile("b") + "]", toTable("a", ""), "fanout: [" + toTable("a", "") + "]"} {
		c.run(2, output)
	}

	c.wantRows("a", 8)
	c.wantFile("b", numbered(2, 4))
}

func TestAFilterOnAnAggregateKeepsTheSameRecordsAfterAFailure(t *testing.T) {
	c := newComposedRoute(t)
	c.input += ", middlewares: [{filter: seen.count == 1}, " + countsByRest + "]"
	c.setting = "required_delivery: exactly-once"
	c.exec("CREATE TABLE a (n INTEGER, rest INTEGER, seen TEXT); " + refusesFrom2)
	c.wantError(9, toColumns("a"), "no room")

	c.exec("DROP TRIGGER refuse")
	c.run(0, toColumns("a"))
	c.wantValue("SELECT group_concat(n) FROM a", "0,1,2")
}

func TestASwitchOnAnAggregateLosesNoRecordAfterAFailure(t *testing.T) {
	c := newComposedRoute(t)
	c.input += ", middlewares: [" + countsByRest + "]"
	c.setting = "required_delivery: exactly-once"
	c.exec("CREATE TABLE a (n INTEGER, rest INTEGER, seen TEXT); CREATE TABLE b (n INTEGER, rest INTEGER, seen TEXT); " + refusesFrom2)
	output := "switch: {when: [{if: seen.count == 1, to: {" + toColumns("a") + "}}], default: {" + toColumns("b") + "}}"
	c.wantError(7, output, "no room")

	c.exec("DROP TRIGGER refuse")
	c.run(0, output)
	c.wantValue("SELECT group_concat(n || ':' || (seen ->> 'count')) FROM a", "0:1,1:1,2:1")
	c.wantValue("SELECT group_concat(n || ':' || (seen ->> 'count')) FROM b", "3:2,4:2,5:2,6:3")
}

func TestEachOutputKeepsItsOwnAggregateWhenOthersComeAndGo(t *testing.T) {
	c := newComposedRoute(t)
	counts := func(name string) string {
		return toFile(name) + `, middlewares: [{transform: {expression: "{n: seen.count}"}}, {aggregate: {store: "sqlite://DIR/state.db", key: all, into: seen, fields: {count: count}}}]`
	}

	c.run(2, counts("a"))
	c.run(2, "fanout: [{"+counts("b")+"}, {"+counts("a")+"}]")
	c.run(4, "switch: {when: [{if: n % 2 == 0, to: {name: even, "+counts("a")+"}}], default: {"+counts("b")+"}}")
	c.run(2, counts("b"))
	c.wantFile("a", numbered(1, 7))
	c.wantFile("b", numbered(1, 7))
}

func TestNamedOutputsOfOneTableKeepTheirAggregatesInAnotherOrder(t *testing.T) {
	c := newComposedRoute(t)
	when := func(name, condition string) string {
		return "{if: " + condition + ", to: {name: " + name + ", " + toColumns("a") + `, middlewares: [{aggregate: {store: "sqlite://DIR/state.db", key: all, into: seen, fields: {count: count}}}]}}`
	}

	c.exec("CREATE TABLE a (n INTEGER, seen TEXT)")
	c.run(5, "switch: {when: ["+when("small", "n < 1")+", "+when("big", "n >= 1")+"]}")
	c.run(1, "switch: {when: ["+when("big", "n >= 1")+", "+when("small", "n < 1")+"]}")
	c.wantValue("SELECT seen ->> 'count' FROM a WHERE n = 5", "5")
}

func TestTheMessagesOfOneRecordAreNotPromisedAnOrderAcrossOutputs(t *testing.T) {
	c := newComposedRoute(t)
	c.input, c.setting = c.input+", middlewares: [unpack: {}]", "required_delivery: exactly-once"
	c.wantError(0, "switch: {when: [{if: n > 0, to: {"+toTable("a", ", columns: auto, key: n")+"}}], default: {"+toTable("a", "")+"}}", "a single output for the table")
}

// The first release kept the states of all outputs under the keys that an aggregate of the input has.
func TestOutputsThatSharedAnAggregateContinueFromIt(t *testing.T) {
	c := newComposedRoute(t)
	const counts = `, middlewares: [{transform: {expression: "{n: seen.count}"}}, {aggregate: {store: "sqlite://DIR/state.db", key: all, into: seen, fields: {count: count}}}]`
	c.input = toFile("in") + counts
	c.run(2, pair(""))

	c.input = toFile("in")
	c.run(2, "fanout: [{"+toFile("a")+counts+"}, {"+toFile("b")+counts+"}]")
	c.wantFile("a", numbered(1, 5))
	c.wantFile("b", numbered(1, 5))
}

func TestTwoDeduplicationsMayNotShareTheirStore(t *testing.T) {
	c := newComposedRoute(t)
	byKey := func(store, key string) string {
		return `{deduplication: {store: "sqlite://DIR/` + store + `", key: "` + key + `${payload:n}", ttl_seconds: 60}}`
	}
	c.input = toFile("in") + ", middlewares: [" + byKey("keys.db", "x") + ", " + byKey("keys.db", "y") + "]"
	c.wantError(1, toFile("a"), "give one of them another store")

	c.input = toFile("in") + ", middlewares: [" + byKey("keys.db", "x") + ", " + byKey("other.db", "y") + "]"
	c.run(0, toFile("a"))
	c.wantFile("a", numbered(0, 1))
}

func TestDuplicatesAreCountedAsDeduplicated(t *testing.T) {
	for name, route := range map[string]struct{ store, output string }{
		"in a store":      {"sqlite://DIR/keys.db", toFile("a")},
		"in the output":   {"output", toTable("a", "")},
		"before a fanout": {"sqlite://DIR/keys.db", pair("")},
	} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.input += `, middlewares: [{deduplication: {store: "` + route.store + `", key: "${payload:n}", ttl_seconds: 60}}, {transform: {expression: "{n: n % 2}"}}, {filter: n > 0}]`
			if got := c.run(6, route.output).Counters; got.Deduplicated != 3 || got.Filtered != 1 || got.Written != 2 || got.InFlight() != 0 {
				t.Errorf("counted %+v", got)
			}
		})
	}
}

// Each output commits by itself, so without turns the deletes would all come before or after the upserts.
func TestOutputsThatChangeOneTableKeepTheOrderOfTheInput(t *testing.T) {
	const deletes = `sqlx: {url: "sqlite://DIR/a.db", insert_query: "DELETE FROM a WHERE id = ${payload:id}"}`
	const upserts = `sqlx: {url: "sqlite://DIR/a.db", table: a, columns: auto, key: id}`
	for name, output := range map[string]string{
		"switch": `switch: {when: [{if: v == "gone", to: {` + deletes + `}}], default: {` + upserts + `}}`,
		"fanout": `fanout: [{` + deletes + `, middlewares: [filter: v == "gone"]}, {` + upserts + `, middlewares: [filter: v != "gone"]}]`,
	} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.input, c.setting = "file: {path: DIR/changes.csv, format: csv}", "required_delivery: exactly-once"
			if err := os.WriteFile(filepath.Join(c.dir, "changes.csv"), []byte("id,v\n1,new\n2,new\n1,gone\n2,gone\n2,back\n"), 0o600); err != nil {
				t.Fatal(err)
			}

			c.exec("CREATE TABLE a (id INTEGER PRIMARY KEY, v TEXT)")
			c.run(0, output)
			c.wantValue("SELECT coalesce(group_concat(id || ' ' || v), 'none') FROM a", "2 back")
		})
	}
}

func TestSettingThePositionAcceptsAFileThatWasReplaced(t *testing.T) {
	for name, output := range map[string]string{"single": toFile("a"), "fanout": pair("")} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.run(4, output)
			if err := os.Truncate(filepath.Join(c.dir, "a"), 0); err != nil {
				t.Fatal(err)
			}

			c.wantError(2, output, "to continue at the position")
			c.setPosition("4")
			c.run(0, output)
			c.wantFile("a", numbered(4, 6))
		})
	}
}

func (c *composedRoute) setPosition(value string) {
	c.Helper()
	routes, closeState, err := datadir.Open(filepath.Join(c.dir, "state"))
	if err != nil {
		c.Fatal(err)
	}

	records, _, err := routes.Checkpoints(c.Context(), "r")
	if err == nil {
		_, _, err = routes.SetPosition(c.Context(), "r", records[0].Partition, value, false)
	}

	if closeState(); err != nil {
		c.Fatal(err)
	}
}
