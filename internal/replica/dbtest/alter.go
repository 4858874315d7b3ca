package dbtest

import (
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

func (f *fixture) alter(table db.Placement, change db.Alteration) {
	f.Helper()
	if change.Kind != db.DropIndex && f.writer.Explain(table, change) == "" {
		f.Errorf("Explain says nothing about %+v", change)
	}

	f.repeat(func() error { return f.writer.Alter(f.ctx, table, change) })
}

func columnsAreAltered(f *fixture) {
	table := newTable("people", []int{0}, intColumn("id", 32), intColumn("age", 32), required(textColumn("name")))
	table.From.Indexes = []db.Index{{Name: "by_age", Columns: []string{"age"}}}
	f.create(table, row(1, 30, "a"))
	f.apply(&db.Set{Placement: table, Inserts: rows(row(2, 40, "b"))})

	const fill = `it's \ 🙂`
	for _, added := range []struct {
		column db.Column
		fill   any
	}{{required(textColumn("note")), fill}, {intColumn("level", 32), -5}, {textColumn("empty"), nil}} {
		added.column.Fill, added.column.HasFill = row(added.fill)[0], true
		table = nextVersion(table, func(t *db.Table) { t.Columns = append(t.Columns, added.column) })
		f.alter(table, db.Alteration{Kind: db.AddColumn, Column: len(table.From.Columns) - 1})
	}

	table = nextVersion(table, func(t *db.Table) { t.Columns[2].Name = "title" })
	f.alter(table, db.Alteration{Kind: db.RenameColumn, Column: 2, Name: "name"})

	table = nextVersion(table, func(t *db.Table) { t.Columns[1].Type, t.Columns[1].Size = message.TypeDecimal, 30 })
	if f.reader.Holds(table.From, 1, &f.describe(table.Name).Columns[1]) {
		f.Error("Holds takes an integer for a decimal of 30 digits")
	}

	f.alter(table, db.Alteration{Kind: db.ChangeType, Column: 1})
	if age := &f.describe(table.Name).Columns[1]; age.Nullable || !f.reader.Holds(table.From, 1, age) {
		f.Errorf("after ChangeType the column is %+v", age)
	}

	table = nextVersion(table, func(t *db.Table) { t.Columns[2].Nullable = true })
	f.alter(table, db.Alteration{Kind: db.AllowNull, Name: "title"})

	latest := row(3, "123456789012345678901234567890", nil, "n", 1, "e")
	f.apply(&db.Set{Placement: table, Inserts: rows(latest)})
	f.wantRows(table, row(1, 30, "a", fill, -5, nil), row(2, 40, "b", fill, -5, nil), latest)
}

func indexesAndTablesAreAltered(f *fixture) {
	table := newTable("seats", []int{0}, intColumn("id", 32), intColumn("seat", 32))
	table.From.Indexes = []db.Index{{Name: "one_seat", IsUnique: true, Columns: []string{"seat"}}}
	first := f.create(table, row(1, 10))

	table = nextVersion(table, func(t *db.Table) { t.Name.Table = "chairs" })
	table.Name.Table = "chairs"
	f.alter(table, db.Alteration{Kind: db.RenameTable, Name: "seats"})
	if f.describe(first.Name) != nil {
		f.Fatal("the old name exists after RenameTable")
	}

	table = nextVersion(table, func(t *db.Table) { t.Indexes = nil })
	f.alter(table, db.Alteration{Kind: db.DropIndex, Name: "one_seat"})
	f.alter(table, db.Alteration{Kind: db.DropIndex, Name: "never_created"})
	f.apply(&db.Set{Placement: table, Inserts: rows(row(2, 10))})
	f.wantRows(table, row(1, 10), row(2, 10))

	f.create(first, row(7, 70))
	f.wantRows(first, row(7, 70))
}

func alterDoesNotCommit(f *fixture) {
	people, pets := f.create(usualTable("people")), f.create(usualTable("pets"), row(1, "a", nil))
	wider := nextVersion(pets, func(t *db.Table) { t.Columns = append(t.Columns, textColumn("added")) })
	write := func() {
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: people, Inserts: rows(row(1, "a", nil))}}))

		// Looking at a table doesn't count as touching it.
		_, err := f.writer.Describe(f.ctx, pets.Name)
		f.must(err)
		f.must(f.writer.Alter(f.ctx, wider, db.Alteration{Kind: db.AddColumn, Column: 3}))
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: wider, Updates: rows(row(1, "a", nil, "x"))}}))
	}

	write()
	f.must(f.writer.Rollback(f.ctx))
	if f.traits.IsAtomic {
		f.wantRows(people)
	}

	if f.traits.AltersInTransaction && f.describe(pets.Name).Find("added") >= 0 {
		f.Fatal("Rollback has left the added column")
	}

	write()
	f.commit()
	f.wantRows(people, row(1, "a", nil))
	f.wantRows(wider, row(1, "a", nil, "x"))
}

func otherColumnsAreLeftAlone(f *fixture) {
	whole := f.create(usualTable("people"), row(1, "a", "kept"), row(2, "b", "deleted"))

	// The source has dropped a column, and has the others in another order.
	fewer := nextVersion(whole, func(t *db.Table) {
		t.Columns, t.Key = t.Columns[:2], []int{1}
		slices.Reverse(t.Columns)
	})
	f.apply(&db.Set{Placement: fewer, Deletes: rows(row(nil, 2)), Updates: rows(row("A", 1)), Inserts: rows(row("c", 3))})
	f.wantRows(whole, row(1, "A", "kept"), row(3, "c", nil))

	f.must(f.writer.Replace(f.ctx, []db.Staged{f.stage(fewer, row("again", 1), row("d", 4))}))
	f.commit()
	f.wantRows(whole, row(1, "again", "kept"), row(4, "d", nil))
}
