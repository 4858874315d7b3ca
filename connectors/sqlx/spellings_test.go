//go:build servers

package sqlx_test

import (
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/message"
)

func TestAQueryHasTheCommentsAndQuotesOfItsDatabase(t *testing.T) {
	t.Parallel()
	for system, query := range map[string]string{
		"MariaDB": "INSERT INTO t (note, `it's`) VALUES ('it\\'s new', 0--1 + ${payload:a}) # the customer's rows",
		"SQLite":  "INSERT INTO t (note, [it's]) /* a /* b */ VALUES ('it''s new', 1 + ${payload:a})",
	} {
		db := databases[system](t)
		db.exec(t, "CREATE TABLE t (note text, `it's` int)")
		commitAll(t, start(t, sqlx.Config{URL: db.url, InsertQuery: query}, 1), `{"a":1}`, `{"a":2}`)
		db.expect(t, "SELECT sum(`it's`) FROM t WHERE note = 'it''s new'", "5")
	}
}

func TestAQueryReadsEachSpellingOfAPath(t *testing.T) {
	t.Parallel()
	for _, spelling := range testkit.PathSpellings {
		db := databases["SQLite"](t)
		db.exec(t, "CREATE TABLE t (a text)")
		commitAll(t, start(t, sqlx.Config{URL: db.url, InsertQuery: "INSERT INTO t VALUES (${payload:" + spelling.Path + "})"}, 1), spelling.Payload)
		db.expect(t, "SELECT a FROM t", "HIT")
	}
}

func TestAFieldKeepsItsTypeInEachSpelling(t *testing.T) {
	t.Parallel()
	db := databases["SQLite"](t)
	db.exec(t, "CREATE TABLE t (a blob, b blob)")

	rows := batchOf(1, func(int) string { return `{"c":"Af8="}` })
	rows.DescribeAll(&message.Table{System: message.SystemPostgres, Columns: []message.Column{{Name: "c", Type: message.TypeBytes, Spelling: message.SpellingBase64}}})
	if err := start(t, sqlx.Config{URL: db.url, InsertQuery: "INSERT INTO t VALUES (${payload:/c}, ${payload:$.c})"}, 1).commit(t.Context(), rows); err != nil {
		t.Fatal(err)
	}

	db.expect(t, "SELECT hex(a) || hex(b) FROM t", "01FF01FF")
}
