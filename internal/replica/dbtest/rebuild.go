package dbtest

import (
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// rebuild copies a table again, with the types and the key of the source.
func (f *fixture) rebuild(table db.Placement, list ...db.Row) {
	f.Helper()
	staged := stagingOf(table)
	staged.Lenders = make([]string, len(table.From.Columns))
	f.must(f.writer.Stage(f.ctx, staged))
	f.commit()

	f.load(f.writer, staged, list...)
	f.must(f.writer.Index(f.ctx, staged))
	f.commit()

	f.must(f.writer.(db.Rebuilder).Rebuild(f.ctx, staged))
	f.commit()
	f.must(f.writer.Drop(f.ctx, staged.Staging))
	f.commit()

	f.wantRows(table, list...)
	f.wantShape(table.Name, table.From)
}

// wantShape checks that a table has the types and the key for a table of the source.
func (f *fixture) wantShape(name db.Name, from *db.Table) {
	f.Helper()
	existing := f.describe(name)
	for i, column := range from.Columns {
		if got := &existing.Columns[existing.Find(column.Name)]; !f.reader.Holds(from, i, got) {
			f.Errorf("column %s is described as %+v", column.Name, got)
		}
	}

	if !slices.EqualFunc(existing.Key, from.Key, func(got, want int) bool { return existing.Columns[got].Name == from.Columns[want].Name }) {
		f.Errorf("the key has the columns %v of %+v", existing.Key, existing.Columns)
	}
}

func stageBorrowsTypes(f *fixture) {
	f.create(newTable("people", []int{0}, intColumn("id", 32), required(textColumn("former")), textColumn("own")))

	staged := stagingOf(newTable("people", []int{2}, intColumn("id", 32), intColumn("renamed", 32), intColumn("own", 32), intColumn("added", 32)))
	staged.From.Columns[1].Nullable, staged.Lenders = true, []string{"id", "former", "", "missing"}
	f.must(f.writer.Stage(f.ctx, staged))
	f.commit()

	f.load(f.writer, staged, row(1, nil, 1, 1), row(1, 5, 2, 1))
	f.must(f.writer.Index(f.ctx, staged))
	f.commit()
	f.wantShape(staged.Staging, nextVersion(staged.Placement, func(t *db.Table) { t.Columns[1] = textColumn("renamed") }).From)
}

func aRebuildChangesTypes(f *fixture) {
	whole := f.create(newTable("people", []int{0}, intColumn("id", 32), textColumn("note")), row(1, "kept"), row(2, "deleted"))
	age := textColumn("age")
	age.Fill, age.HasFill = row("unknown")[0], true
	whole = nextVersion(whole, func(t *db.Table) { t.Columns = append(t.Columns, age) })
	f.alter(whole, db.Alteration{Kind: db.AddColumn, Column: 2})

	table := newTable("people", []int{0}, intColumn("id", 64), intColumn("age", 32))
	f.rebuild(table, row(1, 30), row(3, 40))
	f.apply(&db.Set{Placement: table, Updates: rows(row(3, 41))})
	f.wantRows(whole, row(1, "kept", "30"), row(3, nil, "41"))

	f.rebuild(newTable("people", []int{0}, required(textColumn("id")), intColumn("age", 32)), row("1", 30), row("01", 31), row("x", 32))
	f.wantRows(newTable("people", []int{0}, textColumn("id"), textColumn("note")), row("1", "kept"), row("01", nil), row("x", nil))
}

func aRebuildChangesTheKey(f *fixture) {
	f.create(usualTable("people"), row(1, nil, nil), row(2, "a", nil), row(3, "a", nil))

	// The source has dropped the column of the former key.
	table := newTable("people", []int{0}, required(textColumn("name")), textColumn("note"))
	f.rebuild(table, row("a", "x"), row("b", "x"))
	f.apply(&db.Set{Placement: table, Updates: rows(row("a", "y")), Inserts: rows(row("c", nil))})
	f.wantRows(table, row("a", "y"), row("b", "x"), row("c", nil))

	table = newTable("people", []int{1, 0}, required(textColumn("name")), required(textColumn("note")))
	f.rebuild(table, row("a", "x"), row("a", "y"))

	if keyless := newTable("people", nil, textColumn("name"), textColumn("note")); !f.isRefused(keyless) {
		f.rebuild(keyless, row(nil, nil), row("a", "x"), row("a", "x"))
		f.rebuild(table, row("a", "x"))
	}
}

func indexesSurviveARebuild(f *fixture) {
	table := newTable("seats", []int{0}, intColumn("id", 32), intColumn("seat", 32), intColumn("price", 32), textColumn("hall"))
	table.From.Indexes = []db.Index{{Name: "one_seat", IsUnique: true, Columns: []string{"seat"}}, {Name: "by_price", Columns: []string{"price", "hall"}}}
	created := len(f.describe(f.create(table, row(1, 10, 5, "a")).Name).Indexes)

	table = nextVersion(table, func(t *db.Table) {
		t.Columns[1].Type, t.Columns[2], t.Columns[3] = message.TypeText, textColumn("price"), intColumn("hall", 32)
	})
	f.rebuild(table, row(1, "10a", "free", 1))
	if kept := f.describe(table.Name).Indexes; len(kept) != created {
		f.Fatalf("%+v are left of %d indexes", kept, created)
	}

	for _, index := range table.From.Indexes {
		f.alter(table, db.Alteration{Kind: db.DropIndex, Name: index.Name})
	}

	if left := f.describe(table.Name).Indexes; len(left) > 0 {
		f.Errorf("DropIndex has left %+v", left)
	}
}

func purgeDeletesListsAndRanges(f *fixture) {
	moment := db.Column{Column: message.Column{Name: "moment", Type: message.TypeInstant, Scale: 6, Nullable: true}}
	const january, february = "2024-01-01T00:00:00+00:00", "2024-02-01T00:00:00+00:00"
	left := rows(
		row(1, "x", january), row(2, "x", "2024-01-01T00:00:00.5+00:00"), row(3, "x", "2024-01-31T23:59:59.999999+00:00"),
		row(4, "eu", nil), row(5, nil, february),
		row(6, "EU", "2023-12-31T23:59:59.999999+00:00"),
		row(9, "eu ", "2024-02-01T00:00:00.5+00:00"), row(10, "eu", nil))
	table := f.create(newTable("events", []int{0}, intColumn("id", 32), textColumn("region"), moment), left...)

	for _, step := range []struct {
		conditions []db.Condition
		count      int64
	}{
		{[]db.Condition{{Column: 2, From: row(january)[0], To: row(february)[0]}}, 3},
		{[]db.Condition{{Column: 1, Values: row("eu", nil)}, {Column: 0, To: row(10)[0]}}, 2},
		{[]db.Condition{{Column: 2, To: row(february)[0]}}, 1},
		{[]db.Condition{{Column: 2}}, 1},
	} {
		count, err := f.writer.(db.Purger).Purge(f.ctx, table, step.conditions)
		f.must(err)
		f.commit()
		if count != step.count {
			f.Errorf("Purge counted %d rows, want %d", count, step.count)
		}

		left = left[step.count:]
		f.wantRows(table, left...)
	}
}
