//go:build servers

package sqlx_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
)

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
