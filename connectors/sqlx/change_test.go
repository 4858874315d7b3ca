//go:build servers

package sqlx_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
)

func applying(settings changes.ApplySettings) sqlx.Config {
	return sqlx.Config{ApplySettings: settings}
}

func TestChangesAreApplied(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, big text NOT NULL, note text)")
		r, f := db.start(sqlx.Config{}, "id"), newFeed("id", "n", "big")
		f.insert(`{"id":1,"n":1,"big":"a"}`).insert(`{"id":2,"n":2,"big":"b'\\\t"}`).insert(`{"id":3,"n":3,"big":"c"}`)
		f.update(`{"id":3,"n":29}`).unchanged("big").update(`{"id":3,"n":30,"big":"default of a mapping"}`).unchanged("big")
		r.apply(t, f.remove(`{"id":1,"n":null,"big":null}`).remove(`{"id":99}`))
		db.expect("id, n, big", "2|2|b'\\\t 3|30|c")

		db.exec("UPDATE t SET note = 'ours'")
		f.update(`{"id":20,"n":5}`).unchanged("big").before("id", "2")
		f.update(`{"id":3,"n":31,"big":"d"}`)
		f.update(`{"id":7,"n":7,"big":"new here"}`).before("id", "6")
		r.apply(t, f)
		db.expect("id, n, big, note", "3|31|d|ours 7|7|new here|- 20|5|b'\\\t|ours")

		r.apply(t, f.update(`{"id":3,"n":8}`).unchanged("big").before("id", "7"))
		db.expect("id, n, big, note", "3|8|new here|- 20|5|b'\\\t|ours")

		r.apply(t, f.insert(`{"id":4,"n":4,"big":"e"}`).truncate().insert(`{"id":5,"n":5,"big":"f"}`))
		db.expect("id", "5")
	})
}

func TestWithoutAKeyEachChangeIsANewRow(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int, n int)")
		db.start(sqlx.Config{}).apply(t, newFeed("id", "n").insert(`{"id":1,"n":1}`).remove(`{"id":2,"n":null}`).truncate())
		db.expect("COALESCE(id,0), n", "0|- 1|1 2|-")
	})
}

func TestDeletesCanBeMarkedOrIgnored(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, gone boolean)")
		const columns = "id, n, CASE WHEN gone THEN 'gone' WHEN NOT gone THEN 'here' END"
		r, f := db.start(applying(changes.ApplySettings{OnDelete: "mark", DeletedColumn: "gone"}), "id"), newFeed("id", "n")
		f.insert(`{"id":1,"n":1}`).insert(`{"id":2,"n":2}`).remove(`{"id":1,"n":null}`).remove(`{"id":2}`).remove(`{"id":9}`)
		r.apply(t, f.insert(`{"id":2,"n":20}`))
		db.expect(columns, "1|1|gone 2|20|here")

		f.table.FullBefore = true // a marked row is not one that swaps its key
		r.apply(t, f.update(`{"id":1,"n":21}`).before("id", "2").remove(`{"id":1,"n":21}`).insert(`{"id":3,"n":3}`))
		db.expect(columns, "1|21|gone 3|3|here")

		r.apply(t, f.truncate())
		db.expect(columns, "1|21|gone 3|3|gone")

		cfg := applying(changes.ApplySettings{OnDelete: "ignore", OnTruncate: "ignore"})
		cfg.URL, cfg.Table, cfg.Columns, cfg.Key = db.url, "t", "auto", []string{"id"}
		start(t, cfg, 2).apply(t, f.remove(`{"id":1}`).remove(`{"id":null}`).truncate())
		db.expect("id", "1 3")
	})
}

func TestAChangeThatCannotBeAppliedIsABadRecord(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (mail varchar(20) PRIMARY KEY, n int CHECK (n < 100), big text)")
		r, f := db.start(sqlx.Config{}, "mail"), newFeed("id", "mail", "n", "big")
		f.insert(`{"id":1,"mail":"a","n":1,"big":"x"}`).insert(`{"id":2,"mail":"b","n":2,"big":"y"}`)
		f.remove(`{"id":1,"mail":null}`)
		f.update(`{"id":3,"mail":"c","n":3}`).unchanged("big")
		f.update(`{"id":2,"mail":"b","n":200}`).unchanged("big")
		f.update(`{"id":1,"mail":"a","n":10}`).unchanged("big")
		r.apply(t, f, "REPLICA IDENTITY FULL", "has no row with its key", "")
		db.expect("mail, n, big", "a|10|x b|2|y")

		f.table = newFeed("id", "n").table // a middleware has computed the mail
		r.apply(t, f.update(`{"id":5,"mail":"e","n":5}`).before("id", "1"), `computed key "mail"`)

		f.table = &message.Table{Schema: "shop", Name: "orders", IsPartition: true}
		r.apply(t, f.truncate(), "one partition")

		f.table = &message.Table{Schema: "shop", Name: "returns"}
		r.apply(t, f.truncate(), "also has rows of shop.orders")
		db.expect("mail", "a b")
	})
}

func TestSwappedKeysKeepTheirRows(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (seat int PRIMARY KEY, id int UNIQUE, note text, price double precision)")
		db.exec("INSERT INTO t VALUES (1, 10, 'it''s', 0.1), (2, 20, 'two', 1e-7), (3, 30, NULL, 3)")
		r, f := db.start(sqlx.Config{}, "seat"), newFeed("id", "seat")
		f.table.FullBefore = true
		move := func(id, from, to int) *feed {
			return f.update(fmt.Sprintf(`{"id":%d,"seat":%d}`, id, to)).before("seat", fmt.Sprint(from))
		}

		move(10, 1, 2)
		f.insert(`{"id":30,"seat":9}`) // a bad row, so that the transaction is written several times
		r.apply(t, move(20, 2, 1), "")
		db.expect("seat, id, note", "1|20|two 2|10|it's 3|30|-")

		f.transaction = "0/2" // one transaction of the source in three of the output
		r.apply(t, move(20, 1, 2))
		r.apply(t, move(10, 2, 3))
		r.apply(t, move(30, 3, 4))
		db.expect("seat, id, note, CASE WHEN price = 0.1 OR price = 1e-7 OR price = 3 THEN 'same' END", "2|20|two|same 3|10|it's|same 4|30|-|same")

		f.transaction = "0/3" // a row that the source doesn't have is replaced, and stays away
		r.apply(t, move(20, 2, 3))
		f.transaction = "0/4"
		move(20, 3, 5)
		r.apply(t, move(20, 5, 6))
		db.expect("seat, id, note", "4|30|- 6|20|two")
	})
}

func TestASwappedRowKeepsValuesOfAllTypes(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		columns, values := "b blob, bits bit(9), f float, j json, at datetime(6)", `x'00ff275c', b'100100111', 0.12345679, '{"a": "\\\\"}', '2024-01-31 12:00:00.000001'`
		same := "CONCAT(HEX(b), bits + 0, f + 0e0, j, at)"
		switch db.system {
		case "PostgreSQL":
			columns, values = `c "char", b bytea, f real, j json, list text[]`, `'x', '\x00ff275c', 0.12345679, '{"a": "\\"}', '{"$1",NULL}'`
			same = "concat(c, b, f, j, list)"
		case "SQLite":
			columns, values, same = "b blob, f real", "x'00ff275c', 0.1 + 0.2", "quote(b) || quote(f)"
		}

		db.exec("CREATE TABLE t (id int PRIMARY KEY, " + columns + ")")
		db.exec("INSERT INTO t VALUES (2, " + values + ")")
		want := db.list(same, "id")

		db.exec("INSERT INTO t (id) VALUES (1)")
		f := newFeed("id")
		f.table.FullBefore = true
		f.update(`{"id":2}`).before("id", "1").update(`{"id":1}`).before("id", "2").remove(`{"id":2}`)
		db.start(sqlx.Config{}, "id").apply(t, f)
		if got := db.list(same, "id"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

func TestChangesThroughABroker(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (tenant int, id int, n int, big text NOT NULL, PRIMARY KEY (tenant, id))")
		r, f := db.start(applying(changes.ApplySettings{Operation: "postgres.operation"}), "id", "tenant"), newFeed()
		f.brokered(`{"tenant":1,"id":1,"n":1,"big":"copied"}`)
		f.brokered(`{"tenant":1,"id":2,"n":2,"big":"b"}`, "operation", "insert")
		f.brokered(`{"tenant":1,"id":2,"n":null}`, "operation", "delete")
		for range 2 { // a broker may deliver it again
			f.brokered(`{"tenant":1,"id":5,"n":5}`, "operation", "update", "key", "[1,5]", "old_key", "[1,1]", "key_columns", `["tenant","id"]`)
		}

		f.brokered(`{"tenant":1,"id":6,"n":6}`, "operation", "update")
		f.brokered(`{"tenant":1,"id":7}`, "operation", "merge")
		r.apply(t, f, `"merge"`, "has no row with its key")
		db.expect("id, n, big", "5|5|copied")

		r.apply(t, f.brokered(`{}`, "operation", "truncate"))
		db.expect("id", "")
	})
}

func TestChangesWithoutTheSettingOperationGetOneWarning(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "SQLite")
	db.exec("CREATE TABLE t (id int PRIMARY KEY)")
	var log bytes.Buffer
	cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto", Key: []string{"id"}}
	r := startClaim(t, cfg, connectors.Claim{Epoch: 1, Log: slog.New(slog.NewTextHandler(&log, nil))})
	for range 3 {
		r.apply(t, newFeed().brokered(`{"id":1}`, "operation", "delete"))
	}

	if n := strings.Count(log.String(), "set operation: postgres.operation"); n != 1 {
		t.Errorf("%d warnings: %s", n, &log)
	}
}

// The model is a map. Long runs of upserts, both formats of COPY and a second unique index take different paths.
//
//tier:soak MySQL
func TestRandomChangesGiveTheTableOfTheSource(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL UNIQUE, big text NOT NULL)")
		r, f := db.start(sqlx.Config{}, "id"), newFeed("id", "n", "big")
		type row struct {
			n   int
			big string
		}

		random, source := rand.New(rand.NewSource(1)), map[int]row{}
		freeNumber := func() int {
			for {
				if n := random.Intn(60); !slices.ContainsFunc(slices.Collect(maps.Values(source)), func(other row) bool { return other.n == n }) {
					return n
				}
			}
		}

		for step := range 2400 {
			id, to := random.Intn(40), random.Intn(40)
			old, exists := source[id]
			_, isTaken := source[to]
			next, choice := row{freeNumber(), fmt.Sprint("v", step)}, random.Intn(4)
			switch {
			case !exists || step%800 < 400 || choice == 0:
				f.add(map[bool]message.Op{false: message.OpInsert, true: message.OpUpdate}[exists], fmt.Sprintf(`{"id":%d,"n":%d,"big":%q}`, id, next.n, next.big))
				source[id] = next
			case choice == 1:
				f.remove(fmt.Sprintf(`{"id":%d}`, id))
				delete(source, id)
			case choice == 2 && !isTaken:
				f.update(fmt.Sprintf(`{"id":%d,"n":%d}`, to, old.n)).unchanged("big").before("id", fmt.Sprint(id))
				delete(source, id)
				source[to] = old
			default:
				f.update(fmt.Sprintf(`{"id":%d,"n":%d}`, id, next.n)).unchanged("big")
				source[id] = row{next.n, old.big}
			}

			if step != 399 && step%800 != 799 {
				continue
			}

			var want []string
			for _, id := range slices.Sorted(maps.Keys(source)) {
				want = append(want, fmt.Sprintf("%d|%d|%s", id, source[id].n, source[id].big))
			}

			r.apply(t, f)
			db.expect("id, n, big", strings.Join(want, " "))
		}
	})
}

//tier:soak MySQL
func TestALoadAppliesChanges(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, big text)")
		db.exec("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
		r := db.start(sqlx.Config{LoadMode: "atomic_append"}, "id")
		f := newFeed("id", "big").remove(`{"id":1}`).update(`{"id":9}`).unchanged("big").update(`{"id":3}`).unchanged("big").before("id", "2")
		if refused, err := r.add(t.Context(), f.Batch); refused != 1 || err != nil {
			t.Fatalf("%d refused, %v", refused, err)
		}

		db.expect("id, big", "1|a 2|b")
		if err := r.endLoad(t.Context()); err != nil {
			t.Fatal(err)
		}

		db.expect("id, big", "3|b")
	})
}

func TestARepeatedDeleteIsCoveredByTheInbox(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY)")
		cfg := applying(changes.ApplySettings{Operation: "op"})
		cfg.URL, cfg.Table, cfg.Columns, cfg.Key = db.url, "t", "auto", []string{"id"}
		r := startClaim(t, cfg, connectors.Claim{Epoch: 1, Inbox: "uid/out"})
		for _, step := range [][2]string{{"first", "delete"}, {"second", "insert"}, {"first", "delete"}} {
			batch := batchOf(1, func(int) string { return `{"id":1}` })
			batch.AddText("mqb.id", step[0])
			batch.AddText("op", step[1])
			if _, err := r.commitNew(t.Context(), batch); err != nil {
				t.Fatal(err)
			}
		}

		db.expect("id", "1")
	})
}

func TestTheFirstChangesCreateTheTable(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		cfg := applying(changes.ApplySettings{OnDelete: "mark", DeletedColumn: "gone"})
		cfg.AutoCreateTable = true
		f := newFeed("id", "big").insert(`{"id":1,"big":"a"}`).remove(`{"id":null}`).insert(`{"id":2,"big":"b"}`)
		db.start(cfg, "id").apply(t, f.update(`{"id":3}`).unchanged("big").before("id", "2").remove(`{"id":1}`), "the delete has no value")
		db.expect("id, big, CASE WHEN gone THEN 'gone' END", "1|a|gone 3|b|-")
	})
}

func TestAnUnchangedFieldIsNotLostFromTheExtraColumn(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "SQLite")
	db.exec("CREATE TABLE t (id int PRIMARY KEY, rest text)")
	f := newFeed("id", "n", "big").insert(`{"id":1,"n":1,"big":"a"}`).update(`{"id":1,"n":2}`).unchanged("big")
	db.start(sqlx.Config{ExtraColumn: "rest"}, "id").apply(t, f, `unchanged field "big"`)
	db.expect("id, rest", `1|{"n":1,"big":"a"}`)
}

// A blank cell is NULL, for which the database would choose the next number.
func TestABlankCellIsNotAKey(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "SQLite")
	db.exec("CREATE TABLE t (id integer PRIMARY KEY, name text)")

	f := newFeed()
	f.table = &message.Table{Rest: fromCell}
	f.add(message.OpRead, `{"id":"","name":"a"}`).add(message.OpRead, `{"id":" ","name":"b"}`).add(message.OpRead, `{"id":" 5","name":"c"}`)
	db.start(sqlx.Config{}, "id").apply(t, f, `key "id" is missing`, `key "id" is missing`)
	db.expect("id, name", "5|c")
}

// Such a row has the same kind as a change.
func TestARowMayOmitAll63ColumnsWithADefault(t *testing.T) {
	t.Parallel()
	columns := "id int"
	for n := range 63 {
		columns += fmt.Sprintf(", c%d int DEFAULT 7", n)
	}

	db := newMirror(t, "SQLite")
	db.exec("CREATE TABLE t (" + columns + ")")
	commitAll(t, db.start(sqlx.Config{}), `{"id":1}`)
	db.expect("id, c62", "1|7")
}

func TestChangesAndCopiesShareATransaction(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "PostgreSQL")
	db.exec("CREATE TABLE t (id numeric PRIMARY KEY, v text, b bytea)") // numeric: rows in text form
	r, f := db.start(sqlx.Config{}, "id"), newFeed("id", "v", "b")
	for round := range 2 {
		for id := range 300 {
			f.insert(fmt.Sprintf(`{"id":%d}`, 300*round+id))
		}

		for id := range 300 {
			f.remove(fmt.Sprintf(`{"id":%d}`, 300*round+id))
		}
	}

	r.apply(t, f.insert(`{"id":1,"v":"\\N\t\n\\","b":"\\"}`).insert(`{"id":2,"v":"","b":null}`))
	db.expect("id, v, b", "1|\\N\t\n\\|\\x5c 2||-")
}

func TestChangesNeedFewRoundTrips(t *testing.T) {
	t.Parallel()
	for _, system := range []string{"PostgreSQL", "MariaDB"} {
		db := newMirror(t, system)
		db.exec("CREATE TABLE t (id int PRIMARY KEY, n int, big text)")
		proxy := newProxy(t, db.url)
		db.url = proxy.url
		r, f := db.start(sqlx.Config{}, "id"), newFeed("id", "n", "big")
		for id := range 300 {
			f.insert(fmt.Sprintf(`{"id":%d,"n":1,"big":"x"}`, id)).update(fmt.Sprintf(`{"id":%d,"n":2}`, id)).unchanged("big")
			f.remove(fmt.Sprintf(`{"id":%d}`, id-1))
		}

		before := proxy.requests.Load()
		r.apply(t, f)
		if n := proxy.requests.Load() - before; n > 50 {
			t.Errorf("%s: %d requests for 900 changes", system, n)
		}

		db.expect("id, n, big", "299|2|x")
	}
}

func TestAnIdentityColumnKeepsTheValueOfTheSource(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "PostgreSQL")
	db.exec("CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, big text)")
	commitAll(t, db.start(sqlx.Config{}), `{"id":7,"big":"a"}`, `{"id":null,"big":"b"}`)

	r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto", Key: []string{"id"}}, 2)
	commitAll(t, r, `{"id":8,"big":"c"}`, `{"id":1,"big":"d"}`)
	f := newFeed("id", "n", "big").update(`{"id":70,"n":1}`).unchanged("big").before("id", "7")
	r.apply(t, f.update(`{"id":8}`).unchanged("n").unchanged("big"))
	db.expect("id, n, big", "1|-|d 8|-|c 70|1|a")
}

// ON DUPLICATE KEY UPDATE would change the row that any unique index finds.
func TestAnUpsertNeverUpdatesTheRowOfAnotherKey(t *testing.T) {
	t.Parallel()
	for _, system := range []string{"MySQL", "MariaDB"} {
		for _, id := range []string{"id int AUTO_INCREMENT PRIMARY KEY", "id int UNIQUE"} {
			db := newMirror(t, system)
			db.exec("CREATE TABLE t (" + id + ", mail varchar(20) UNIQUE, name text)")
			db.exec("INSERT INTO t VALUES (1, 'a', 'Ann')")
			f := newFeed().brokered(`{"id":1,"mail":"b","name":"Bob"}`).brokered(`{"id":2,"mail":"c","name":"Cy"}`).brokered(`{"id":2,"mail":"c","name":"Cyd"}`)
			db.start(sqlx.Config{}, "mail").apply(t, f, "Duplicate entry '1'")
			db.expect("id, mail, name", "1|a|Ann 2|c|Cyd")
		}
	}
}

func TestAKeyMayHaveAnIndexOnItsBeginning(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "MariaDB")
	db.exec("CREATE TABLE t (path text, n int, PRIMARY KEY (path(3)))")
	f := newFeed("path", "n").insert(`{"path":"abcd","n":1}`).update(`{"path":"abcd","n":2}`).insert(`{"path":"abcx","n":3}`)
	db.start(sqlx.Config{}, "path").apply(t, f.remove(`{"path":"abcy"}`), "Duplicate entry")
	db.expect("path, n", "abcd|2")
}

// MariaDB compares '12abc' with a number as 12, and a DELETE only warns about it.
func TestADeleteWithATextAsItsKeyKeepsTheRowsOfOtherKeys(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "MariaDB")
	db.exec("CREATE TABLE t (id int PRIMARY KEY)")
	db.exec("INSERT INTO t VALUES (0), (7), (12)")

	f := newFeed("id").remove(`{"id":"12abc"}`).remove(`{"id":""}`).remove(`{"id":"7"}`)
	refusals, err := db.start(sqlx.Config{}, "id").commitGood(t.Context(), f.Batch)
	if len(refusals) != 2 || err != nil {
		t.Errorf("refused %q: %v", refusals, err)
	}

	db.expect("id", "0 12")
}
