//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/db/loop"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// startTables opens an output for the tables that the metadata names.
func (db mirror) startTables(cfg sqlx.Config, epoch uint64) *run {
	db.t.Helper()
	cfg.URL, cfg.Table, cfg.Columns, cfg.Key = db.url, "${metadata:postgres.table}", "auto", []string{"auto"}
	return start(db.t, cfg, epoch)
}

// change adds a change of a table with the integer columns v and NAME_id, which is its key.
func (f *feed) change(name string, op message.Op, id, v int) *feed {
	f.table = &message.Table{System: message.SystemPostgres, Name: name, Key: []int{0}}
	for _, column := range []string{name + "_id", "v"} {
		f.table.Columns = append(f.table.Columns, message.Column{Name: column, Type: message.TypeInt, Native: "integer"})
	}

	f.add(op, fmt.Sprintf(`{%q:%d,"v":%d}`, name+"_id", id, v))
	f.AddText("postgres.table", name)
	return f
}

// viewTotals makes t a view with the number of rows and the sum of v for each table.
func (db mirror) viewTotals(names ...string) {
	var selects []string
	for _, name := range names {
		selects = append(selects, fmt.Sprintf("SELECT '%s' AS name, count(*) AS n, sum(v) AS total FROM %[1]s", name))
	}

	db.exec("CREATE VIEW t AS " + strings.Join(selects, " UNION ALL "))
}

//tier:soak MySQL
func TestATemplateWritesAllTablesOrNone(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE b (b_id int PRIMARY KEY, v int CHECK (v >= 0))")
		cfg, f := sqlx.Config{AutoCreateTable: true}, newFeed()
		stale := db.startTables(cfg, 1)

		// The tables alternate, so their rows are grouped. The error must still name the right one.
		for id := range 300 {
			f.change("a", message.OpInsert, id, 1).change("b", message.OpInsert, id, 2)
		}

		f.change("b", message.OpInsert, 300, -1).change("a", message.OpDelete, 0, 0).change("c", message.OpInsert, 1, 3)
		err := stale.commit(t.Context(), f.Batch)
		if bad, ok := errors.AsType[*connectors.RowsError](err); !ok || len(bad.Rows) != 1 || bad.Rows[0].Index != 600 {
			t.Fatalf("want row 600: %v", err)
		}

		db.viewTotals("a", "b", "c")
		db.expect("name, n", "a|0 b|0 c|0")
		stale.apply(t, f, "table b")
		db.expect("name, n, total", "a|299|299 b|300|600 c|1|3")

		// In MySQL, creating d would commit the rows before it.
		owner := db.startTables(cfg, 2)
		f.change("a", message.OpTruncate, 0, 0).change("d", message.OpInsert, 1, 1).change("b", message.OpUpdate, 1, 5)
		if err := stale.commit(t.Context(), f.Batch); !errors.Is(err, checkpoint.ErrFenced) {
			t.Fatalf("a stale owner: %v", err)
		}

		db.expect("name, n, total", "a|299|299 b|300|600 c|1|3")
		owner.apply(t, f)
		db.expect("name, n, total", "a|0|- b|300|603 c|1|3")

		db.exec("ALTER TABLE b ADD COLUMN w int")
		f.change("a", message.OpInsert, 1, 1).change("b", message.OpUpdate, 1, 6)
		if err := owner.commit(t.Context(), f.Batch); !strings.Contains(fmt.Sprint(err), "was altered") {
			t.Errorf("an altered second table: %v", err)
		}
	})
}

//tier:soak MySQL
func TestATemplateSatisfiesForeignKeys(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE a (a_id int PRIMARY KEY, v int)")
		db.exec("CREATE TABLE b (b_id int PRIMARY KEY, v int, FOREIGN KEY (v) REFERENCES a (a_id))")
		db.viewTotals("a", "b")

		r, f := db.startTables(sqlx.Config{}, 1), newFeed()
		for id := 1; id <= 40; id++ {
			f.change("a", message.OpInsert, id, 0).change("b", message.OpUpdate, 1, id).change("a", message.OpDelete, id-1, 0)
		}

		r.apply(t, f)
		db.expect("name, n, total", "a|1|0 b|1|40")
		r.apply(t, f.change("a", message.OpTruncate, 0, 0).change("b", message.OpTruncate, 0, 0))
		r.apply(t, f.change("b", message.OpRead, 1, 1), "after the copy")
		db.expect("name, n", "a|0 b|0")
	})
}

func TestATemplateGivesOnlySafeNames(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (t_id int PRIMARY KEY, v int)")
		r, f := db.startTables(sqlx.Config{MaxDestinations: 1}, 1), newFeed()
		r.apply(t, f.brokered(`{"t_id":1}`), "is missing")

		refusals := map[string]string{
			"": "is empty", "main.t": "must not contain", `"t"`: "must not contain", "t ": "space", "t\x00": "control", "\xff": "UTF-8",
			"MQB_checkpoints": "reserved", "__mqb_inbox": "reserved", "t; DROP TABLE t": "does not exist", "T": "does not exist",
		}
		switch db.system {
		case "PostgreSQL":
			refusals["pg_class"], refusals[strings.Repeat("t", 64)] = "reserved", "limit is 63"
		case "SQLite":
			refusals["SQLite_master"], refusals["T"] = "reserved", "letter case"
		default:
			refusals["#mysql50#t"], refusals["🙂"], refusals[strings.Repeat("t", 65)] = "reserved", "can't store", "limit is 64"
		}

		for name, want := range refusals {
			r.apply(t, f.change(name, message.OpInsert, 1, 1), want)
		}

		// After a broker, the key is that of the table. No refused name counts for the limit.
		f.brokered(`{"t_id":1,"v":1}`, "table", "t").brokered(`{"t_id":1,"v":2}`, "table", "t")
		r.apply(t, f.change("u", message.OpInsert, 1, 1), "max_destinations")
		db.expect("t_id, v", "1|2")
	})
}

func TestNewTablesNeverMerge(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "SQLite")
	r, f := db.startTables(sqlx.Config{AutoCreateTable: true}, 1), newFeed()
	r.apply(t, f.change("t", message.OpInsert, 1, 1).change("T", message.OpInsert, 1, 2), "letter case")

	f.change("t", message.OpInsert, 1, 3).table.Key = []int{1}
	r.apply(t, f.brokered(`{"v":1}`, "table", "u"), "earlier rows", "finds no key")

	f.change("t", message.OpInsert, 1, 4).table.Schema = "archive"
	r.apply(t, f, "would replace each other")
	db.expect("t_id, v", "1|1")
}

// A session of PostgreSQL has temporary tables for only a few targets.
//
//tier:soak MySQL
func TestATemplateFillsManyTablesAtOnce(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		names := strings.Fields("a b c d e f g h i")
		r, f := db.startTables(sqlx.Config{AutoCreateTable: true}, 1), newFeed()
		for v := range 2 {
			for _, name := range names {
				for id := range 257 {
					f.change(name, message.OpInsert, id%256, v)
				}
			}

			r.apply(t, f)
			slices.Reverse(names)
		}

		db.viewTotals(names...)
		db.expect("total", strings.TrimSpace(strings.Repeat("256 ", len(names))))
	})
}

//tier:soak MySQL
func TestATemplateEvolvesEachTable(t *testing.T) {
	eachMirror(t, func(t *testing.T, db mirror) {
		cfg := sqlx.Config{URL: db.ownerURL, Table: "${metadata:postgres.table}", Columns: "auto", Key: []string{"id"}, AutoCreateTable: true, OnSchemaChange: "evolve"}
		r, f := start(t, cfg, 1), newFeed()
		r.apply(t, f.brokered(`{"id":1}`, "table", "a").brokered(`{"id":1}`, "table", "b"))
		r.apply(t, f.brokered(`{"id":2,"v":3}`, "table", "a").brokered(`{"id":1,"v":4}`, "table", "b"))
		db.viewTotals("a", "b")
		db.expect("name, n, total", "a|2|3 b|1|4")
	})
}

// capturesAll is an input that captures whatever an output writes.
type capturesAll struct{}

func (capturesAll) FindLoop(context.Context, loop.Output) (loop.Finding, error) {
	return loop.Finding{IsCertain: true}, nil
}

func TestATemplateNeverWritesACapturedTable(t *testing.T) {
	t.Parallel()
	r := newMirror(t, "SQLite").startTables(sqlx.Config{AutoCreateTable: true}, 1)
	if _, err := (loop.Checker{Spec: r.claim.Spec, Leg: route.OutputLeg{Endpoint: &route.Endpoint{}}, Input: capturesAll{}}).Check(t.Context(), r.sink); err != nil {
		t.Fatal(err)
	}

	if err := r.commit(t.Context(), newFeed().change("a", message.OpInsert, 1, 1).Batch); !strings.Contains(fmt.Sprint(err), "loop forever") {
		t.Errorf("got %v", err)
	}
}
