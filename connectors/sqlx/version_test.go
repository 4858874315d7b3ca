//go:build servers

package sqlx_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
)

// records returns a feed of messages that are not changes.
func records(payloads ...string) *feed {
	return &feed{Batch: batchOf(len(payloads), func(i int) string { return payloads[i] })}
}

// versionedTables are written with different statements. In MySQL, a second unique index rules out an upsert.
// Records with and without a value for a default need different ones too.
var versionedTables = map[string]string{
	"one index":   "CREATE TABLE t (id int PRIMARY KEY, a text, n bigint, z text, other int)",
	"a default":   "CREATE TABLE t (id int PRIMARY KEY, a text, n bigint, z text, other int DEFAULT 0)",
	"two indexes": "CREATE TABLE t (id int PRIMARY KEY, a text, n bigint, z text, other int UNIQUE)",
}

func eachVersionedTable(t *testing.T, test func(t *testing.T, db mirror)) {
	t.Parallel()
	for name, definition := range versionedTables {
		t.Run(name, func(t *testing.T) {
			eachMirror(t, func(t *testing.T, db mirror) {
				db.exec(definition)
				test(t, db)
			})
		})
	}
}

func TestVersionKeepsTheHigherRow(t *testing.T) {
	eachVersionedTable(t, func(t *testing.T, db mirror) {
		row := func(id int, n, text string) string {
			return fmt.Sprintf(`{"id":%d,"a":%q,"n":%s,"z":%[2]q}`, id, text, n)
		}
		db.exec("INSERT INTO t (id, a, z) VALUES (4, 'old', 'old')")
		output := db.start(sqlx.Config{Version: "n"}, "id")

		output.apply(t, records(row(1, `"10"`, "ten"), row(1, `"9"`, "nine"), `{"id":2,"a":"first","n":5,"other":1}`, row(2, "5", "second"), row(2, "4", "four"), row(3, "1", "one")))
		db.expect("id, a, n, z", "1|ten|10|ten 2|second|5|second 3|one|1|one 4|old|-|old")

		output.apply(t, records(row(1, "9", "nine"), row(2, "5", "third"), row(3, "2", "two"), row(4, "-1", "new")))
		db.expect("id, a, n, z", "1|ten|10|ten 2|third|5|third 3|two|2|two 4|new|-1|new")

		output.apply(t, records(`{"id":1,"a":"x"}`, row(5, "null", "x"), row(5, `"many"`, "x"), row(5, "[1]", "x"), row(3, "3", "three")),
			`version "n" is missing`, `version "n" is missing`, `"n"`, `"n"`)
		db.expect("id, a, n", "1|ten|10 2|third|5 3|three|3 4|new|-1")
	})
}

func TestVersionLeavesOtherIndexesInForce(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec(versionedTables["two indexes"])
		db.start(sqlx.Config{Version: "n"}, "id").apply(t, records(`{"id":1,"n":1,"other":7}`, `{"id":2,"n":2,"other":7}`, `{"id":3,"n":3,"other":8}`), "other")
		db.expect("id, n, other", "1|1|7 3|3|8")
	})
}

func TestVersionIsAFiniteNumber(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n double precision)")
		db.start(sqlx.Config{Version: "n"}, "id").apply(t, records(`{"id":1,"n":"NaN"}`, `{"id":1,"n":"nan"}`, `{"id":1,"n":1.5}`, `{"id":1,"n":"1e-3"}`), "NaN", "nan")
		db.expect("id, n", "1|1.5")
	})
}

func TestVersionComparesTimesByValue(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, a text, at " + map[string]string{"PostgreSQL": "timestamptz", "MySQL": "timestamp(6) NULL", "MariaDB": "timestamp(6) NULL", "SQLite": "datetime"}[db.system] + ")")
		output := db.start(sqlx.Config{Version: "at"}, "id")

		for id, pair := range [][2]string{
			{"2026-01-01T11:00:00+02:00", "2026-01-01T10:00:00Z"},
			{"2026-01-01T09:00:00Z", "2026-01-01 10:00:00Z"},
			{"2026-01-01T10:00:00Z", "2026-01-01T10:00:00.000001Z"},
			{"2026-01-01T10:00:00.999999Z", "2026-01-01T10:00:01Z"},
			{"2026-01-01T10:00:00.999601Z", "2026-01-01T10:00:00.999602Z"},
			{"2026-01-01T10:00:00.999999Z", "2026-01-01T10:00:01.000001Z"},
		} {
			older, newer := fmt.Sprintf(`{"id":%d,"a":"old","at":%q}`, id, pair[0]), fmt.Sprintf(`{"id":%d,"a":"new","at":%q}`, id, pair[1])
			output.apply(t, records(older, newer))
			output.apply(t, records(older))
		}

		output.apply(t, records(`{"id":0,"a":"bad","at":"2026-13-01T10:00:00Z"}`), "")
		db.expect("id, a", "0|new 1|new 2|new 3|new 4|new 5|new")
	})
}

func TestVersionIsNeverRounded(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ system, column, exact, inexact, advice string }{
		{"PostgreSQL", "timestamp", `"2026-10-25T01:10:00Z"`, `"2026-10-25T02:50:00+02:00"`, "timezone: UTC"},
		{"PostgreSQL", "timestamptz", `"2026-10-25T01:10:00Z"`, `"2026-10-25T01:09:59.999999999Z"`, "unix_ns"},
		{"MariaDB", "datetime", `"2026-10-25T01:10:00Z"`, `"2026-10-25T01:09:59.9Z"`, "widen the column"},
		{"MariaDB", "decimal(5, 1)", "2", "1.96", "widen the column"},
	} {
		for _, onInexact := range []string{"", "round"} {
			db := newMirror(t, c.system)
			db.exec("CREATE TABLE t (id int PRIMARY KEY, n " + c.column + ", price decimal(5, 1))")
			cfg, price := sqlx.Config{Version: "n"}, "1.3"
			if cfg.OnInexact = onInexact; onInexact == "round" {
				price = "1.26"
			}

			db.start(cfg, "id").apply(t, records(`{"id":1,"n":`+c.exact+`,"price":`+price+`}`, `{"id":1,"n":`+c.inexact+`,"price":9}`), c.advice)
			db.expect("id, price", "1|1.3")
		}
	}
}

// MySQL has no condition for an upsert, so each value passes through IF.
func TestVersionChangesNoValueInMySQL(t *testing.T) {
	t.Parallel()
	for _, system := range []string{"MySQL", "MariaDB"} {
		db := newMirror(t, system)
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n int, b bit(10), e enum('2', '1'), s set('x', 'y'), f float, u bigint unsigned, y year, j json, d decimal(40, 20), c time(6))")
		output := db.start(sqlx.Config{Version: "n"}, "id")
		output.apply(t, records(`{"id":1,"n":1}`))

		const values = `"b":513,"e":"1","s":"x,y","f":0.1,"u":18446744073709551615,"y":2026,"j":[1],"d":12345678901234567890.12345678901234567891,"c":"-838:00:00.5"}`
		for _, record := range []string{`{"id":1,"n":2,` + values, `{"id":1,"n":1}`} {
			output.apply(t, records(record))
			db.expect("b + 0, e, s, f, u, y, j, d, c", "513|1|x,y|0.1|18446744073709551615|2026|[1]|12345678901234567890.12345678901234567891|-838:00:00.500000")
		}
	}
}

func TestVersionRefusesATextColumn(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		cfg := sqlx.Config{URL: db.ownerURL, Table: "t", Columns: "auto", Key: []string{"id"}, Version: "n", AutoCreateTable: true}
		output := start(t, cfg, 1)
		if err := output.commit(t.Context(), records(`{"id":1,"n":"10"}`).Batch); err == nil || !strings.Contains(err.Error(), "would get a text column") || !strings.Contains(err.Error(), "timestamptz with the step cast") {
			t.Errorf("created a table with a text for the version: %v", err)
		}

		db.exec("CREATE TABLE t (id int PRIMARY KEY, n varchar(20))")
		if err := newSink(t, cfg).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot be the version") {
			t.Errorf("accepted a text for the version: %v", err)
		}
	})
}

func TestVersionStaysANumberInAnInferredTable(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		output := start(t, sqlx.Config{URL: db.ownerURL, Table: "t", Columns: "auto", Key: []string{"id"}, Version: "n", AutoCreateTable: true, ColumnTypes: "infer"}, 1)
		output.apply(t, records(`{"id":1,"n":10}`, `{"id":1,"n":8}`))
		output.apply(t, records(`{"id":1,"n":"many"}`, `{"id":1,"n":9}`), "it is the version")
		db.expect("id, n", "1|10")
	})
}

func TestVersionRefusesChangesThatAreNotWholeRows(t *testing.T) {
	eachVersionedTable(t, func(t *testing.T, db mirror) {
		changes := newFeed("id", "a", "n")
		changes.insert(`{"id":1,"a":"one","n":1}`).update(`{"id":1,"a":"three","n":3}`).update(`{"id":1,"a":"two","n":2}`)
		changes.update(`{"id":1,"a":null,"n":4}`).unchanged("a").update(`{"id":2,"a":"moved","n":5}`).before("id", "1").remove(`{"id":1}`).truncate()

		db.start(sqlx.Config{Version: "n"}, "id").apply(t, changes, "only whole rows", "only whole rows", "has none to compare", "has none to compare")
		db.expect("id, a, n", "1|three|3")
	})
}

// Each round has new keys, which all partitions write at once in different orders.
func TestVersionHoldsBetweenPartitions(t *testing.T) {
	const partitions, rounds, keys = 4, 10, 8

	eachVersionedTable(t, func(t *testing.T, db mirror) {
		cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto", Key: []string{"id"}, Version: "n"}
		var outputs []*run
		for p := range partitions {
			outputs = append(outputs, startClaim(t, cfg, connectors.Claim{Epoch: 1, Key: fmt.Sprintf("c/uid/1/%d/out", p)}))
		}

		for round := range rounds {
			var writers sync.WaitGroup
			for p, output := range outputs {
				order := rand.Perm(keys)
				batch := batchOf(keys, func(i int) string {
					return fmt.Sprintf(`{"id":%d,"n":%d,"a":"%[2]d"%s}`, round*keys+order[i], (p+order[i])%partitions, strings.Repeat(`,"other":null`, i%2))
				})
				writers.Go(func() { commitDespiteDeadlocks(t, output, batch) })
			}

			writers.Wait()
		}

		if got, want := db.list("CONCAT(n, a)", "id"), strings.TrimSpace(strings.Repeat("33 ", rounds*keys)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

// commitDespiteDeadlocks tries again like a route. It must refuse no record. Only MySQL, which notices a deadlock at once,
// may have one. TestADeadlockEndsTheLoad pins that its error is retryable.
func commitDespiteDeadlocks(t *testing.T, output *run, batch *message.Batch) {
	for {
		err := output.commit(t.Context(), batch)
		if err == nil {
			return
		}

		if t.Log(err); !strings.Contains(err.Error(), "Error 1213") {
			t.Error("not a deadlock of MySQL")
			return
		}
	}
}
