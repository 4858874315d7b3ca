package sqltarget_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

func onAllSystems(t *testing.T, test func(f *fixture)) {
	onMySQL(t, test)
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		f, _ := newSQLiteFixture(t)
		test(f)
	})
}

func TestReplaceKeepsOwnColumnsWhenUniqueValuesAreSwapped(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	onAllSystems(t, func(f *fixture) {
		f.exec(`CREATE TABLE seats (id int PRIMARY KEY, seat int UNIQUE, price int, note varchar(9));
			INSERT INTO seats VALUES (1, 10, 0, 'a'), (2, 20, 0, 'b'), (3, 30, 0, 'kept'), (4, 40, 0, 'extra')`)
		staged := f.stage(postgresTable("seats", 1, "id int", "seat int", "price int"), row("1", "20", "0"), row("2", "10", "0"), row("3", "30", "5"))
		f.must(f.session.Replace(f.ctx, []db.Staged{staged}))
		f.commit()

		f.want("SELECT SUM(id * seat + price) FROM seats", "135")
		f.want("SELECT note FROM seats WHERE id = 3", "kept")
	})
}

// manyEqualRows makes the target for MySQL delete with LIMIT.
const manyEqualRows = 100

func TestDeletesWithoutAKeyKeepOwnColumns(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	onAllSystems(t, func(f *fixture) {
		table := postgresTable("log", 0, "line int")
		f.create(table, slices.Concat(slices.Repeat([]db.Row{row("1")}, 2*manyEqualRows), slices.Repeat([]db.Row{row("2")}, 3))...)
		f.exec("ALTER TABLE log ADD COLUMN mark int; UPDATE log SET mark = line; CREATE INDEX by_line ON log (line)")

		f.apply(db.Set{Placement: table, Deletes: []db.Row{row("1"), row("2"), row("1")}})
		f.want("SELECT SUM(mark) FROM log", strconv.Itoa(2*manyEqualRows-2+2*2))
	})
}

func orderRows(count int) (rows []db.Row) {
	for i := range count {
		id := strconv.Itoa(i)
		rows = append(rows, row(id, `"customer `+id+`"`, `"`+id+`.50"`, "0.25", `"2024-01-31 12:00:00.5"`))
	}

	return rows
}

func orderTable(keyColumns int) db.Placement {
	return postgresTable("orders", keyColumns, "id bigint", "name text", "total decimal(12,2)", "ratio double", "placed timestamp(6)")
}

func TestRowsAreWrittenWithoutAllocations(t *testing.T) {
	f, _ := newSQLiteFixture(t)
	set := db.Set{Placement: orderTable(1), Updates: orderRows(2000)}
	f.create(set.Placement)

	if allocations := testing.AllocsPerRun(2, func() { f.apply(set) }); allocations > 200 {
		t.Errorf("%d rows took %v allocations", len(set.Updates), allocations)
	}
}
