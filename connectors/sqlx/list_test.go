//go:build servers

package sqlx_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
)

// listConfig returns an output whose insert_query is a list.
func (db mirror) listConfig(statements ...string) sqlx.Config {
	return sqlx.Config{URL: db.ownerURL, InsertQuery: strings.Join(statements, syntax.ListSeparator)}
}

func TestAListRunsRecordByRecord(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE counter (n int)")
		db.exec("INSERT INTO counter VALUES (0)")
		db.exec("CREATE TABLE t (id int PRIMARY KEY, seen int)")
		db.exec("CREATE TABLE checked (a int CHECK (a > 0), b text)")
		output := start(t, db.listConfig(
			"UPDATE counter SET n = n + 1 -- no token",
			"INSERT INTO t SELECT ${payload:id}, n FROM counter;",
			"SELECT n FROM counter",
			"INSERT INTO checked VALUES (${payload:a}, ${payload:b}) -- the last one",
		), 1)

		output.apply(t, records(`{"id":1,"a":1}`, `{"id":2,"a":1e999}`, `{"id":3,"a":0}`, `{"id":3,"a":1,"b":"x'; --"}`, `{"id":1,"a":1}`, `{"id":4,"a":1}`, `{"id":5,"a":-1}`),
			"statement 4: ", "statement 4: ", "statement 2: ", "statement 4: ")
		db.expect("id, seen", "1|1 3|2 4|3")

		// These need more than one round trip.
		db.exec("DELETE FROM t")
		db.exec("UPDATE counter SET n = 0")
		output.apply(t, &feed{Batch: batchOf(200, func(i int) string {
			return fmt.Sprintf(`{"id":%d,"a":%d,"b":%q}`, i+1, 199-i, strings.Repeat("b", 10000))
		})}, "statement 4: ")

		if got, want := db.list("CONCAT(id - seen)", "id"), strings.TrimSpace(strings.Repeat("0 ", 199)); got != want {
			t.Errorf("got %s, want 199 zeros", got)
		}
	})
}

func TestAListObeysForeignKeys(t *testing.T) {
	const child, parent = "INSERT INTO t VALUES (${payload:id}, ${payload:parent})", "INSERT INTO parents VALUES (${payload:id})"

	t.Parallel()
	for _, test := range []struct{ system, mode, refusal string }{
		{"PostgreSQL", "", "statement 2: "},
		{"MySQL", "", "statement 2: "},
		{"SQLite", "", "statement 2: "},
		{"PostgreSQL", "DEFERRABLE INITIALLY DEFERRED", "foreign key"},
		{"SQLite", "DEFERRABLE INITIALLY DEFERRED", "FOREIGN KEY"},
	} {
		t.Run(test.system+" "+test.mode, func(t *testing.T) {
			t.Parallel()
			db := newMirror(t, test.system)
			db.exec("CREATE TABLE parents (id int PRIMARY KEY)")
			db.exec("CREATE TABLE t (id int, parent int, FOREIGN KEY (parent) REFERENCES parents (id) " + test.mode + ")")

			// A deferred key lets a child come before its parent, also before that of a later record.
			cfg, early, want := db.listConfig(parent, child), `{"id":1,"parent":1}`, "1|1 3|3 4|3"
			if test.mode != "" {
				cfg, early, want = db.listConfig(child, parent), `{"id":1,"parent":4}`, "1|4 3|3 4|3"
			}

			output := start(t, cfg, 1)
			output.apply(t, records(early, `{"id":2,"parent":99}`, `{"id":3,"parent":3}`, `{"id":4,"parent":3}`), test.refusal)
			db.expect("id, parent", want)

			output.apply(t, records(`{"id":2,"parent":2}`)) // its parent didn't stay
		})
	}
}

func TestAListIsCheckedBeforeTheFirstRecord(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int)")
		wrong := []string{"INSERT INTO missing VALUES (${payload:id})", "INSERT INTO t (missing) VALUES (${payload:id})", "DELETE FROM missing"}
		if strings.HasPrefix(db.system, "M") {
			db.exec("CREATE TABLE plain (id int) ENGINE = MyISAM")
			wrong = append(wrong, "DELETE FROM plain", "INSERT INTO plain VALUES (1)")
		}

		for _, statement := range wrong {
			if err := newSink(t, db.listConfig(keyed, statement)).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "statement 2 of") {
				t.Errorf("%s: %v", statement, err)
			}
		}
	})
}

func TestAListNoticesThatALaterTableWasAltered(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int)")
		db.exec("CREATE TABLE later (id int)")
		output := start(t, db.listConfig(keyed, "INSERT INTO later (id) VALUES (${payload:id})"), 1)

		db.exec("ALTER TABLE later ADD other int")
		if err := output.commit(t.Context(), batchOf(2, ids(1))); err == nil || !strings.Contains(err.Error(), "was altered") {
			t.Errorf("got %v", err)
		}

		db.expect("id", "")
	})
}

func TestAListWritesDeadLetters(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int)")
		sink := newSink(t, db.listConfig(keyed, "INSERT INTO t VALUES (${payload:id} + 10)"))
		writer := openLetters(t, sink)
		defer writer.Close()

		if err := writer.Write(t.Context(), batchOf(2, ids(1)), 0, 2); err != nil {
			t.Fatal(err)
		}

		db.expect("id", "1 2 11 12")
	})
}
