package dbtest

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// sourceSystem is not the system of any target, so each has to convert the rows. They are spelled as JSON.
const sourceSystem message.System = "Test"

// fixture is a target whose first term has been claimed.
type fixture struct {
	*testing.T
	ctx    context.Context
	target db.Target
	traits db.Traits
	// writer is a session of term 1, and reader one of term 0.
	writer, reader db.Session
}

func newFixture(t *testing.T, target db.Target) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)

	f := &fixture{T: t, ctx: ctx, target: target, traits: target.Traits()}
	t.Cleanup(func() { f.must(target.Close()) })

	f.writer, f.reader = f.connect(1), f.connect(0)
	f.wantState(0, nil)
	f.must(f.writer.Commit(ctx, db.Update{IsClaim: true}))
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) connect(term uint64) db.Session {
	f.Helper()
	session, err := f.target.Connect(f.ctx, term)
	f.must(err)

	f.Cleanup(func() { _ = session.Close() })
	return session
}

func (f *fixture) commit() {
	f.Helper()
	f.must(f.writer.Commit(f.ctx, db.Update{Term: 1}))
}

// apply writes sets and commits them.
func (f *fixture) apply(sets ...*db.Set) {
	f.Helper()
	f.must(f.writer.Apply(f.ctx, sets))
	f.commit()
}

func intColumn(name string, bits int) db.Column {
	return db.Column{Column: message.Column{Name: name, Type: message.TypeInt, Size: bits}}
}

func textColumn(name string) db.Column {
	return db.Column{Column: message.Column{Name: name, Type: message.TypeText, Nullable: true}}
}

func required(column db.Column) db.Column {
	column.Nullable = false
	return column
}

func newTable(name string, key []int, columns ...db.Column) db.Placement {
	from := &db.Table{ID: name, Name: db.Name{Schema: "source", Table: name}, System: sourceSystem, Columns: columns, Key: key}
	return db.Placement{From: from, Name: db.Name{Table: name}}
}

// usualTable has the columns id, name and note.
func usualTable(name string) db.Placement {
	return newTable(name, []int{0}, intColumn("id", 64), textColumn("name"), textColumn("note"))
}

// nextVersion returns a table after an edit.
func nextVersion(table db.Placement, edit func(*db.Table)) db.Placement {
	next := *table.From
	next.Columns = slices.Clone(next.Columns)
	edit(&next)

	return db.Placement{From: &next, Name: table.Name}
}

// unchanged stands for db.Unchanged in the arguments of row.
type unchanged struct{}

func row(values ...any) db.Row {
	out := make(db.Row, len(values))
	for i, value := range values {
		switch value.(type) {
		case nil:
		case unchanged:
			out[i] = db.Unchanged()
		default:
			out[i], _ = json.Marshal(value)
		}
	}

	return out
}

func rows(list ...db.Row) []db.Row { return list }

// rowList is a db.Rows. Like a real source, it overwrites each row after the call.
type rowList []db.Row

func (l rowList) Each(_ context.Context, each func(db.Row) error) error {
	for _, original := range l {
		lent := make(db.Row, len(original))
		for i, value := range original {
			lent[i] = slices.Clone(value)
		}

		if err := each(lent); err != nil {
			return err
		}

		for _, value := range lent {
			clear(value)
		}
	}

	return nil
}

func stagingOf(table db.Placement) db.Staged {
	return db.Staged{Placement: table, Staging: db.Name{Schema: table.Name.Schema, Table: db.OwnPrefix + "copy_" + table.Name.Table}}
}

// stage creates, loads and indexes the staging table of a table.
func (f *fixture) stage(table db.Placement, list ...db.Row) db.Staged {
	f.Helper()
	staged := stagingOf(table)
	f.must(f.writer.Stage(f.ctx, staged))
	f.commit()

	f.load(f.writer, staged, list...)
	f.must(f.writer.Index(f.ctx, staged))
	f.commit()
	return staged
}

func (f *fixture) load(session db.Session, staged db.Staged, list ...db.Row) {
	f.Helper()
	count, err := session.Load(f.ctx, staged, rowList(list))
	f.must(err)
	if count != int64(len(list)) {
		f.Fatalf("Load counted %d rows, want %d", count, len(list))
	}

	f.must(session.Commit(f.ctx, db.Update{Term: 1}))
}

// create copies a table as the engine does.
func (f *fixture) create(table db.Placement, list ...db.Row) db.Placement {
	f.Helper()
	f.must(f.writer.Reveal(f.ctx, f.stage(table, list...)))
	f.commit()
	return table
}

func (f *fixture) describe(name db.Name) *db.Table {
	f.Helper()
	table, err := f.reader.Describe(f.ctx, name)
	f.must(err)
	return table
}

// wantRows compares the committed rows of a table, in any order.
func (f *fixture) wantRows(table db.Placement, want ...db.Row) {
	f.Helper()
	f.wantScan(table, nil, want...)
}

func (f *fixture) wantScan(table db.Placement, keys []db.Row, want ...db.Row) {
	f.Helper()
	existing := f.describe(table.Name)
	if existing == nil {
		f.Fatalf("table %s doesn't exist", table.Name)
	}

	var gotLines, wantLines []string
	f.must(f.reader.Scan(f.ctx, existing, table.From, keys, func(row db.Row) error {
		gotLines = append(gotLines, f.format(existing, row, table.From))
		return nil
	}))

	for _, row := range want {
		wantLines = append(wantLines, f.format(table.From, row, table.From))
	}

	slices.Sort(gotLines)
	slices.Sort(wantLines)
	if !slices.Equal(gotLines, wantLines) {
		f.Fatalf("table %s has %d rows:\n%.2000s\nwant %d:\n%.2000s", table.Name,
			len(gotLines), strings.Join(gotLines, "\n"), len(wantLines), strings.Join(wantLines, "\n"))
	}
}

// format returns the values of a row in the types of the source's columns.
func (f *fixture) format(table *db.Table, row db.Row, source *db.Table) string {
	f.Helper()
	converter := db.NewConverter(sourceSystem, colconv.Settings{})

	var line strings.Builder
	for _, column := range source.Columns {
		i := table.Find(column.Name)
		if i < 0 {
			f.Fatalf("table %s has no column %s", table.Name, column.Name)
		}

		value, err := converter.ValueFor(table, i, row[i], &column.Column)
		f.must(err)
		line.WriteString(formatValue(value) + " ")
	}

	return line.String()
}

func formatValue(value colconv.Value) string {
	text := string(value.Text)
	switch {
	case value.IsNull():
		return "NULL"
	case value.Type == message.TypeFloat:
		number, _ := strconv.ParseFloat(text, 64)
		return strconv.FormatFloat(number, 'g', -1, 64)
	case value.Type == message.TypeDecimal && strings.Contains(text, "."):
		return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}

	return strconv.Quote(text)
}
