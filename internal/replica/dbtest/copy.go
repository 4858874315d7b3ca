package dbtest

import (
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

func (f *fixture) wantHasRows(name db.Name, want bool) {
	f.Helper()
	got, err := f.reader.HasRows(f.ctx, name)
	f.must(err)

	if got != want {
		f.Fatalf("HasRows(%s) = %v", name, got)
	}
}

// isRefused reports whether Check finds a problem that stops the sync of a table.
func (f *fixture) isRefused(table db.Placement) bool {
	f.Helper()
	problems, err := f.target.Check(f.ctx, []db.Placement{table})
	f.must(err)

	return slices.ContainsFunc(problems, func(problem db.Problem) bool {
		f.Logf("Check found %+v", problem)
		return !problem.IsWarning
	})
}

func aCopyAppearsWhenRevealed(f *fixture) {
	table := newTable("lines", []int{2, 0}, intColumn("line", 32), textColumn("note"), intColumn("invoice", 64))
	table.From.Indexes = []db.Index{{Name: "by_note", Columns: []string{"note"}}, {Name: "foreign", Native: "USING unknown (lower(note))"}}
	if f.isRefused(table) {
		f.Fatal("Check refuses a new table")
	}

	all := rows(row(1, "a", 1), row(2, nil, 1), row(1, "", 2))
	staged := stagingOf(table)
	f.must(f.writer.Stage(f.ctx, staged))
	f.commit()
	f.load(f.writer, staged, all...)
	f.load(f.writer, staged, all[1], all[2], all[2]) // these rows have moved while the table was read
	if f.describe(table.Name) != nil {
		f.Fatal("the table exists before Reveal")
	}

	f.repeat(func() error { return f.writer.Index(f.ctx, staged) })
	f.repeat(func() error { return f.writer.Reveal(f.ctx, staged) })
	if f.describe(staged.Staging) != nil {
		f.Fatal("the staging table exists after Reveal")
	}

	existing := f.describe(table.Name)
	if existing == nil || len(existing.Columns) != 3 || !slices.Equal(existing.Key, table.From.Key) || existing.System != f.traits.System {
		f.Fatalf("the table is described as %+v", existing)
	}

	for i, column := range table.From.Columns {
		if got := &existing.Columns[i]; got.Name != column.Name || got.Nullable != column.Nullable || !f.reader.Holds(table.From, i, got) {
			f.Errorf("column %s is described as %+v", column.Name, got)
		}
	}

	if f.isRefused(table) {
		f.Fatal("Check refuses the table that the target has created")
	}

	f.wantHasRows(table.Name, true)
	f.wantRows(table, all...)
	f.wantScan(table, rows(row(2, nil, 1), row(1, "only the key counts", 2), row(2, nil, 2)), all[1], all[2])
	f.wantScan(table, []db.Row{})

	stop := errors.New("stop")
	if err := f.reader.Scan(f.ctx, existing, table.From, nil, func(db.Row) error { return stop }); !errors.Is(err, stop) {
		f.Fatalf("Scan returned %v, want the error of its function", err)
	}
}

// repeat runs a step twice, as after a crash before its commit.
func (f *fixture) repeat(step func() error) {
	f.Helper()
	f.must(step())
	f.must(f.writer.Rollback(f.ctx))
	f.must(step())
	f.commit()
}

func stageReplacesAnEarlierCopy(f *fixture) {
	table := usualTable("people")
	f.stage(newTable("people", []int{0}, intColumn("other", 32)), row(1))
	f.create(table)
	f.wantRows(table)
	f.wantHasRows(table.Name, false)

	staged := f.stage(table, row(1, "dropped", nil))
	f.repeat(func() error { return f.writer.Drop(f.ctx, staged.Staging) })
	if f.describe(staged.Staging) != nil {
		f.Fatal("the staging table exists after Drop")
	}

	f.must(f.writer.Drop(f.ctx, staged.Staging))
	f.commit()
}

func replaceMakesRowsEqual(f *fixture) {
	people := usualTable("people")
	people.From.Columns[1].Size = 20
	people.From.Indexes = []db.Index{{Name: "one_name", IsUnique: true, Columns: []string{"name"}}}
	old := rows(row(1, "a", nil), row(2, "b", nil), row(3, "extra", nil), row(4, "same", "x"))
	f.create(people, old...)
	pets := f.create(usualTable("pets"), row(1, "extra", nil))

	current := rows(row(1, "b", nil), row(2, "a", "swapped"), row(4, "same", "x"), row(5, "missing", nil))
	staged := []db.Staged{f.stage(people, current...), f.stage(pets)}
	f.wantRows(people, old...)

	f.must(f.writer.Replace(f.ctx, staged))
	if f.traits.IsAtomic {
		f.wantRows(people, old...)
	}

	f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: pets, Inserts: rows(row(2, "later", nil))}}))
	f.commit()
	for _, table := range staged {
		f.must(f.writer.Drop(f.ctx, table.Staging))
		f.commit()
	}

	f.wantRows(people, current...)
	f.wantRows(pets, row(2, "later", nil))
}

func aStagingTableTakesChangesToo(f *fixture) {
	table := usualTable("people")
	staged := f.stage(table, row(1, "a", nil), row(2, "b", nil))
	f.apply(&db.Set{
		Placement: db.Placement{From: table.From, Name: staged.Staging},
		Deletes:   rows(row(1, nil, nil)), Updates: rows(row(2, "changed", nil)), Inserts: rows(row(3, "c", nil)),
	})

	f.must(f.writer.Reveal(f.ctx, staged))
	f.commit()
	f.wantRows(table, row(2, "changed", nil), row(3, "c", nil))
}

// typedTable has a column of each type that all targets hold, and rows with their limits.
func typedTable(name string, key []int) (db.Placement, []db.Row) {
	table := newTable(name, key, intColumn("id", 32))
	for _, column := range []message.Column{
		{Name: "flag", Type: message.TypeBool},
		{Name: "big", Type: message.TypeInt, Size: 64},
		{Name: "huge", Type: message.TypeInt, Size: 64, Unsigned: true},
		{Name: "money", Type: message.TypeDecimal, Size: 30, Scale: 4},
		{Name: "ratio", Type: message.TypeFloat, Size: 64},
		{Name: "words", Type: message.TypeText},
		{Name: "data", Type: message.TypeBytes, Spelling: message.SpellingBase64},
		{Name: "day", Type: message.TypeDate},
		{Name: "local", Type: message.TypeTimestamp, Scale: 6},
		{Name: "moment", Type: message.TypeInstant, Scale: 6},
		{Name: "token", Type: message.TypeUUID},
	} {
		column.Nullable = true
		table.From.Columns = append(table.From.Columns, db.Column{Column: column})
	}

	return table, rows(
		row(1, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil),
		row(2, true, int64(math.MaxInt64), uint64(math.MaxUint64), "12345678901234567890123456.7891", math.MaxFloat64, "it's \\N \"🙂\"\t\r\n ? $1 ",
			[]byte{0, '\'', '\\', 0xff, '\n'}, "2100-12-31", "2100-12-31 23:59:59.999999", "2040-02-29 01:30:00.5+02:00", "0b5e2a1c-0000-4000-8000-00000000000f"),
		row(3, false, int64(math.MinInt64), 0, "-0.0001", 0.1+0.2, "", []byte{}, "1970-01-01", "1969-12-31 23:59:59", "1970-01-01 00:00:00+00:00", nil),
		row(4, nil, nil, nil, nil, -2.2250738585072014e-308, "007", []byte("NULL"), nil, nil, nil, nil),
	)
}

func valuesArriveExactly(f *fixture) {
	table, all := typedTable("typed", []int{0})
	f.create(table, all...)
	f.wantRows(table, all...)

	existing := f.describe(table.Name)
	for i := range table.From.Columns {
		if !f.reader.Holds(table.From, i, &existing.Columns[i]) {
			f.Errorf("Holds denies the created column %+v", existing.Columns[i])
		}
	}

	f.apply(&db.Set{Placement: table, Truncate: true, Inserts: all})
	f.wantRows(table, all...)

	// Each row gets the values of the next one.
	var rotated []db.Row
	for i := range all {
		rotated = append(rotated, append(db.Row{all[i][0]}, all[(i+1)%len(all)][1:]...))
	}

	f.apply(&db.Set{Placement: table, Updates: rotated})
	f.wantRows(table, rotated...)
}

func aValueThatDoesNotFitIsNamed(f *fixture) {
	narrow := f.create(newTable("counts", []int{0}, intColumn("id", 32), intColumn("amount", 32)))
	wide := nextVersion(narrow, func(t *db.Table) { t.Columns[1].Type, t.Columns[1].Size = message.TypeDecimal, 0 })
	const value = "123456789012345678901234567890"

	err := f.writer.Apply(f.ctx, []*db.Set{{Placement: wide, Inserts: rows(row(1, value))}})
	if err == nil {
		err = f.writer.Commit(f.ctx, db.Update{Term: 1})
	}

	if !errors.Is(err, db.ErrValue) || fault.Classify(err) != fault.ClassPermanent {
		f.Fatalf("the write returned %v, want a permanent ErrValue", err)
	}

	for _, part := range []string{"counts", "amount", value} {
		if !strings.Contains(err.Error(), part) {
			f.Errorf("the error %q doesn't name %s", err, part)
		}
	}

	f.must(f.writer.Rollback(f.ctx))
	f.wantRows(narrow)
}

func similarKeysStayApart(f *fixture) {
	table := newTable("words", []int{0}, required(textColumn("word")), intColumn("number", 32))
	var all []db.Row
	for i, word := range []string{"a", "A", "a ", "ä", "", " ", "1", "01", "1.0", "🙂", "🙃", `'\`} {
		all = append(all, row(word, i))
	}

	f.create(table, all[:6]...)
	f.apply(&db.Set{Placement: table, Inserts: all[6:]})
	f.wantRows(table, all...)
	f.wantScan(table, all[:1], all[0])

	f.apply(&db.Set{Placement: table, Deletes: rows(all[0], all[11]), Updates: rows(row("a ", 100))})
	f.wantRows(table, slices.Concat(rows(all[1], row("a ", 100)), all[3:11])...)
}

func namesMayHaveQuotesAndSpaces(f *fixture) {
	table := newTable("Odd `\"' ?.ü", []int{0}, intColumn("select", 32), textColumn("a `\"' ?.ü"))
	table.From.Indexes = []db.Index{{Name: "by `\"' ?", Columns: []string{"a `\"' ?.ü"}}}
	f.create(table, row(1, "a"), row(2, "b"))

	f.apply(&db.Set{Placement: table, Deletes: rows(row(1, nil)), Updates: rows(row(2, "c"))})
	f.wantRows(table, row(2, "c"))
}
