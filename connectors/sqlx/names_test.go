//go:build servers

package sqlx_test

import (
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
)

func TestNamesMayDifferInCaseAndSpaces(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, first_name text)")
		f := newFeed().brokered(`{"ID":1,"First Name":"Ann"}`).brokered(`{"id":2," first_name":"Bob"}`)
		f.brokered(`{"id":3,"FIRST_NAME":"similar","first_name":"exact"}`).brokered(`{"id":4,"First_Name":"a","first name":"b"}`)
		f.brokered(`{"id;first_name":"5;Eve"}`)
		db.start(sqlx.Config{}, "id").apply(t, f, `both match column "first_name"`, `the record has "id;first_name", and the table has "id", "first_name"`)
		db.expect("id, first_name", "1|Ann 2|Bob 3|exact")
	})
}

func TestRecordsWithoutAColumnReplaceNothing(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int, name text)")
		db.exec("INSERT INTO t VALUES (1, 'old')")
		r := db.start(sqlx.Config{LoadMode: "replace"})
		r.apply(t, newFeed().brokered(`{"Sales in March":"id"}`), "no field has a column")
		db.expect("id, name", "1|old")
	})
}

func TestASimilarNameMatchesNeitherOfTwoColumns(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "PostgreSQL")
	db.exec(`CREATE TABLE t (name text, "Name" text)`)
	db.start(sqlx.Config{}).apply(t, newFeed().brokered(`{"NAME":"a"}`).brokered(`{"Name":"b"}`), "no field has a column")
	db.expect(`name, "Name"`, "-|b")
}
