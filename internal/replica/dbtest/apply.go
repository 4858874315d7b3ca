package dbtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

func (f *fixture) wantMissing(set *db.Set, want int) {
	f.Helper()
	if set.Missing != want {
		f.Fatalf("Missing is %d, want %d", set.Missing, want)
	}
}

func aSetIsAppliedInOrder(f *fixture) {
	people := f.create(usualTable("people"), row(1, "deleted", nil), row(2, "updated", "x"), row(3, "inserted again", "x"), row(4, "kept", nil))
	pets := f.create(usualTable("pets"), row(1, "truncated", nil), row(2, "truncated", "x"))

	set := &db.Set{
		Placement: people,
		Deletes:   rows(row(1, nil, nil), row(99, nil, nil)),
		Updates:   rows(row(2, "two", nil), row(5, "wasn't there", nil)),
		Inserts:   rows(row(3, "three", nil), row(6, "new", "y")),
	}
	f.apply(set, &db.Set{Placement: pets, Truncate: true, Inserts: rows(row(2, "after", nil))})
	f.wantMissing(set, 0)
	f.wantRows(people, row(2, "two", nil), row(3, "three", nil), row(4, "kept", nil), row(5, "wasn't there", nil), row(6, "new", "y"))
	f.wantRows(pets, row(2, "after", nil))

	// Later calls of a transaction see the earlier ones.
	for _, set := range []*db.Set{
		{Placement: pets, Inserts: rows(row(7, "first", nil), row(8, "first", nil))},
		{Placement: pets, Deletes: rows(row(2, nil, nil), row(7, nil, nil)), Updates: rows(row(8, "second", nil))},
		{Placement: pets, Inserts: rows(row(2, "third", nil))},
		{Placement: pets},
	} {
		f.must(f.writer.Apply(f.ctx, []*db.Set{set}))
	}

	f.commit()
	f.wantRows(pets, row(2, "third", nil), row(8, "second", nil))

	f.apply(&db.Set{Placement: pets, Truncate: true})
	f.wantHasRows(pets.Name, false)
}

func patchesKeepValues(f *fixture) {
	table := f.create(usualTable("people"), row(1, "a", "x"), row(2, "b", "y"), row(3, "c", "z"), row(4, "d", "w"))
	f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: table, Inserts: rows(row(5, "e", "not committed"))}}))

	set := &db.Set{Placement: table, Patches: rows(
		row(1, "A", unchanged{}), row(2, unchanged{}, nil), row(3, unchanged{}, unchanged{}), row(4, "d", unchanged{}), row(5, "E", unchanged{}),
		row(98, "missing", unchanged{}), row(99, unchanged{}, unchanged{}),
	)}
	f.apply(set)
	f.wantMissing(set, 2)
	f.wantRows(table, row(1, "A", "x"), row(2, "b", nil), row(3, "c", "z"), row(4, "d", "w"), row(5, "E", "not committed"))
}

func movesChangeKeys(f *fixture) {
	table := f.create(usualTable("people"), row(1, "a", "x"), row(2, "b", "y"), row(3, "overwritten", nil))
	for _, move := range []db.Move{
		{Old: row(1, nil, nil), New: row(11, "A", unchanged{})},
		{Old: row(2, nil, nil), New: row(1, "B", nil)},
		{Old: row(97, nil, nil), New: row(12, "inserted", nil)},
		{Old: row(98, nil, nil), New: row(3, "updated", nil)},
		{Old: row(99, nil, nil), New: row(13, "not whole", unchanged{})},
	} {
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: table, Moves: []db.Move{move}}}))
	}

	f.commit()
	f.wantRows(table, row(11, "A", "x"), row(1, "B", nil), row(12, "inserted", nil), row(3, "updated", nil))
}

func largeSetsAreApplied(f *fixture) {
	const count = 1000
	table := newTable("lines", []int{0, 1}, intColumn("invoice", 32), required(textColumn("line")), textColumn("name"), textColumn("note"))
	long := strings.Repeat("long ", 200)

	set := &db.Set{Placement: table}
	var loaded, want []db.Row
	for i := range count {
		loaded = append(loaded, row(i, "deleted", nil, nil), row(i, "patched", nil, "kept"), row(i, "updated", nil, nil))
		set.Deletes = append(set.Deletes, row(i, "deleted", nil, nil))
		set.Patches = append(set.Patches, row(i, "patched", fmt.Sprint(i), unchanged{}))
		set.Updates = append(set.Updates, row(i, "updated", fmt.Sprint(i), long))
		want = append(want, row(i, "patched", fmt.Sprint(i), "kept"))
	}

	set.Inserts = rows(row(0, "inserted", nil, strings.Repeat(long, 2000)))
	f.create(table, loaded...)
	f.apply(set)
	f.wantMissing(set, 0)
	f.wantRows(table, slices.Concat(want, set.Updates, set.Inserts)...)
	f.wantScan(table, slices.Concat(set.Deletes, want), want...)
}

func aTableMayHaveOnlyAKey(f *fixture) {
	table := f.create(newTable("links", []int{0, 1}, intColumn("a", 32), intColumn("b", 32)), row(1, 1), row(1, 2), row(2, 1))
	f.apply(&db.Set{Placement: table, Deletes: rows(row(1, 2)), Updates: rows(row(1, 1)), Inserts: rows(row(2, 1), row(2, 2))})
	f.wantRows(table, row(1, 1), row(2, 1), row(2, 2))
}

func equalRowsAreDeletedOneByOne(f *fixture) {
	table := newTable("log", nil, textColumn("line"), textColumn("note"))
	if !f.traits.IsAtomic && f.isRefused(table) {
		return // without transactions, a repeated insert would add a row
	}

	f.create(table, row("a", nil), row("a", nil), row("a", nil), row("A", nil), row("a ", nil), row("a", ""), row("b", "x"))
	set := &db.Set{
		Placement: table,
		Deletes:   rows(row("a", nil), row("b", "x"), row("a", nil), row("b", "x"), row("c", nil)),
		Inserts:   rows(row("c", nil), row("c", nil)),
	}
	f.apply(set)
	f.wantMissing(set, 2)
	f.wantRows(table, row("a", nil), row("A", nil), row("a ", nil), row("a", ""), row("c", nil), row("c", nil))

	// Somebody removes the duplicates of many rows.
	var distinct []db.Row
	for i := range 1200 {
		distinct = append(distinct, row(fmt.Sprint(i), nil))
	}

	f.must(f.writer.Replace(f.ctx, []db.Staged{f.stage(table, slices.Concat(distinct, distinct, distinct[:1])...)}))
	f.commit()
	f.apply(&db.Set{Placement: table, Deletes: distinct})
	f.wantRows(table, append(distinct, distinct[0])...)

	typed, all := typedTable("typed", nil)
	f.create(typed, slices.Concat(all, all)...)
	set = &db.Set{Placement: typed, Deletes: all}
	f.apply(set)
	f.wantMissing(set, 0)
	f.wantRows(typed, all...)
}

func aUniqueIndexNeverLosesARow(f *fixture) {
	table := newTable("seats", []int{0}, intColumn("id", 32), intColumn("seat", 32))
	table.From.Indexes = []db.Index{{Name: "one_seat", IsUnique: true, Columns: []string{"seat"}}}
	f.create(table, row(1, 10), row(2, 20), row(3, 30))
	other := f.create(usualTable("people"))
	f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: other, Inserts: rows(row(1, "earlier", nil))}}))

	// Each set is a valid state that was reached by the steps. The target may refuse the set, but only as a whole.
	wantOther := rows(row(1, "earlier", nil))
	for i, change := range []struct{ set, steps []db.Row }{
		{set: rows(row(1, 20), row(2, 10)), steps: rows(row(1, 0), row(2, 10), row(1, 20))},
		{set: rows(row(4, 30), row(3, 31)), steps: rows(row(3, 31), row(4, 30))},
	} {
		companion := row(i+2, "with the set", nil)
		err := f.writer.Apply(f.ctx, []*db.Set{{Placement: other, Inserts: rows(companion)}, {Placement: table, Updates: change.set}})
		if !errors.Is(err, db.ErrOrder) {
			f.must(err)
			wantOther = append(wantOther, companion)
			continue
		}

		for _, step := range change.steps {
			f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: table, Updates: rows(step)}}))
		}
	}

	f.commit()
	f.wantRows(table, row(1, 20), row(2, 10), row(3, 31), row(4, 30))
	f.wantRows(other, wantOther...)
}
