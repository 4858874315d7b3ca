package simulation

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/message"
)

// application writes and migrates the source of a sync. The first column of a table is id, and its number
// identifies the table. No migration touches ticks, whose row has the number of the commit, or plain and keyless.
type application struct {
	*rand.Rand
	source     *dbtest.Source
	isSurveyed bool
	logf       func(format string, args ...any)

	tables dbtest.State
	events []db.Event
	serial int
}

var (
	steadyTables   = []string{"plain", "keyless"}
	migratedTables = []string{"a", "b", "c"}
	// Three of these fill more than a chunk.
	hugeNumber = bytes.Repeat([]byte("9"), 3<<20)
)

func (a *application) next() int {
	a.serial++
	return a.serial
}

func (a *application) oneOf(names ...string) string { return names[a.IntN(len(names))] }

func (a *application) newColumn(name string) db.Column {
	return db.Column{Number: a.next(), Column: message.Column{Name: name, Type: message.TypeInt, Size: 32, Native: "int"}}
}

func (a *application) newValue(column db.Column) []byte {
	switch {
	case column.Nullable && a.IntN(3) == 0:
		return nil
	case column.Type == message.TypeText:
		return fmt.Appendf(nil, `"%d"`, a.next())
	}

	return fmt.Append(nil, a.next())
}

func (a *application) install() {
	a.create("ticks", 0)
	a.create("plain", 0)
	a.create("keyless")
	a.create("a", 0)
	a.change("ticks", -1, db.Row{[]byte("0"), []byte("0")})
	for range 12 {
		a.write(a.oneOf("plain", "keyless", "a"))
	}

	a.commit()
}

func (a *application) tick(value []byte) { a.change("ticks", 0, db.Row{[]byte("0"), value}) }

func (a *application) commit() {
	a.tick(fmt.Append(nil, len(a.source.States())))
	a.source.Commit(a.events, a.tables)
	a.events = nil
}

func (a *application) transact(isHuge bool) {
	for range 1 + a.IntN(6) {
		if a.IntN(8) == 0 {
			a.migrate(a.oneOf(migratedTables...))
		} else {
			a.write(a.oneOf(slices.Concat(steadyTables, migratedTables)...))
		}
	}

	for i := 0; isHuge && i < 3; i++ {
		a.tick(hugeNumber)
	}

	a.commit()
}

// write uses few ids, so that they return.
func (a *application) write(name string) {
	table, exists := a.tables[name]
	if !exists {
		return
	}

	row := db.Row{fmt.Append(nil, a.IntN(9))}
	for _, column := range table.Columns[1:] {
		row = append(row, a.newValue(column))
	}

	switch at := slices.IndexFunc(table.Rows, func(other db.Row) bool { return bytes.Equal(other[0], row[0]) }); {
	case a.IntN(40) == 0:
		a.logf("truncate %s", name)
		a.tables[name], a.events = dbtest.Content{Table: table.Table}, append(a.events, db.Event{Table: table.Table, Op: message.OpTruncate})
	case at >= 0 && a.IntN(3) == 0:
		a.change(name, at, nil)
	case at < 0 && len(table.Rows) > 0 && a.IntN(4) == 0:
		a.change(name, 0, row)
	default:
		a.change(name, at, row)
	}
}

// change replaces the row at an index. -1 inserts, and nil deletes.
func (a *application) change(name string, at int, row db.Row) {
	table := a.tables[name]
	event := db.Event{Table: table.Table, Op: message.OpInsert, New: slices.Clone(row)}
	if table.Rows = slices.Clone(table.Rows); at >= 0 {
		event.Op, event.Old = message.OpUpdate, table.Rows[at]
		table.Rows = slices.Delete(table.Rows, at, at+1)
	}

	if at >= 0 && row != nil && name != "ticks" && len(table.Key) > 0 && a.IntN(4) == 0 {
		row[1], event.New[1] = event.Old[1], db.Unchanged()
	}

	if row == nil {
		event.Op = message.OpDelete
	} else {
		table.Rows = append(table.Rows, row)
	}

	a.logf("%s: %.9s becomes %.9s", name, event.Old, row)
	a.tables[name], a.events = table, append(a.events, event)
}

func (a *application) create(name string, key ...int) {
	table := &db.Table{ID: name, Name: db.Name{Table: name}, Key: key, Columns: []db.Column{a.newColumn("id"), a.newColumn("x")}}
	if a.isSurveyed {
		table.ID = fmt.Sprint(a.next())
	}

	a.define(db.EventRewritten, dbtest.Content{Table: table})
}

// define stores a new version of a table.
func (a *application) define(kind db.EventKind, table dbtest.Content) {
	file, _, _ := strings.Cut(table.Storage, "/")
	if kind == db.EventRewritten {
		file = fmt.Sprint(a.next())
	}

	table.Storage = fmt.Sprint(file, "/", a.next())
	a.tables[table.Name.Table], a.events = table, append(a.events, db.Event{Kind: kind, Table: table.Table, Reason: "it was rewritten"})
	a.logf("DEFINE %s (id %s, storage %s) as %s", table.Name, table.ID, table.Storage, spellColumns(table.Table))
}

func spellColumns(table *db.Table) (text string) {
	for _, column := range table.Columns {
		text += fmt.Sprintf("%s#%d %s, ", column.Name, column.Number, column.Native)
	}

	return fmt.Sprint(text, "key ", table.Key)
}

func (a *application) migrate(name string) {
	table, exists := a.tables[name]
	if !exists {
		a.create(name, 0)
		return
	}

	table = table.Edited(func(*db.Table) {})
	switch choice, other := a.IntN(12), a.oneOf(migratedTables...); {
	case choice == 0:
		a.logf("DROP %s", name)
		delete(a.tables, name)
		a.events = append(a.events, db.Event{Kind: db.EventRewritten, Table: table.Table, Reason: "it was dropped"})
	case choice == 1:
		table.Key = make([]int, 1-len(table.Key))
		a.define(db.EventRewritten, table)
	case choice <= 4 && a.isSurveyed && a.tables[other].Table == nil:
		delete(a.tables, name)
		table.Name.Table = other
		a.define(db.EventAltered, table)
	default:
		a.migrateColumn(table, 1+a.IntN(len(table.Columns)-1), a.oneOf("x", "y", "z"))
	}
}

func (a *application) migrateColumn(table dbtest.Content, at int, name string) {
	kind, column := db.EventAltered, &table.Columns[at]
	switch choice, isFree := a.IntN(8), table.Find(name) < 0; {
	case choice <= 1 && isFree:
		added := a.newColumn(name)
		added.Fill, added.HasFill = a.newValue(added), true
		table.Columns = append(table.Columns, added)
		table = table.Mapped(func(row db.Row) db.Row { return append(row, added.Fill) })
	case choice <= 3 && isFree:
		column.Name = name
	case choice <= 4 && len(table.Columns) > 2:
		table.Columns = slices.Delete(table.Columns, at, at+1)
		table = table.Mapped(func(row db.Row) db.Row { return slices.Delete(row, at, at+1) })
	case choice <= 4 && column.Type == message.TypeInt:
		column.Size, column.Native = 64, "bigint"
	case choice <= 5:
		column.Nullable = true
	default:
		if kind, column.Column, column.Fill, column.HasFill = db.EventRewritten, a.newColumn(column.Name).Column, nil, false; choice == 6 {
			column.Type, column.Size, column.Native = message.TypeText, 0, "text"
		}

		table = table.Mapped(func(row db.Row) db.Row { return slices.Replace(row, at, at+1, a.newValue(*column)) })
	}

	a.define(kind, table)
}
