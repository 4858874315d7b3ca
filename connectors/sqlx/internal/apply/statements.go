package apply

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// Statement is SQL with places for the cells of a change.
type Statement struct {
	Around []string // the text before each place, and after the last one
	Places []Place
	// IsShared means that many changes use the statement, so it is worth preparing.
	IsShared bool
	// Prepared is set if PostgreSQL prepares it.
	Prepared *postgres.Statement
}

// Place is where a statement takes the value of a column from.
type Place struct{ Cell, Column int }

// statementForm says what a Statement does.
type statementForm byte

const (
	formUpsert statementForm = iota
	formUpdate
	formInsertMissing // the second step after formUpdate
	formTryInsert     // formInsertMissing, but it does nothing after any collision
	formMove          // an update of the row with the old key
	formUpdateUnmarked
	formMoveUnmarked
	formDelete
	formDeleteGuarded
	formDeleteOld
	formDeleteOccupant // of the new key, if the row with the old key is another one
	formMark
	formDeleteAll
	formMarkAll
	formSelect // all columns as literals, unless the row is marked as deleted
	formSelectOld
	formSelectOccupant
)

// statementBuilder writes the statements for changes with these columns.
type statementBuilder struct {
	target  *encode.Target
	dialect dialect.Dialect
	columns []int
	// guard applies to the row that a change removes or moves. Its values begin at guardCell.
	guard     []encode.GuardTest
	guardCell int

	text strings.Builder
	out  Statement
}

func (b *statementBuilder) write(texts ...string) {
	for _, text := range texts {
		b.text.WriteString(text)
	}
}

func (b *statementBuilder) place(cell, column int) {
	b.out.Around, b.out.Places = append(b.out.Around, b.text.String()), append(b.out.Places, Place{cell, column})
	b.text.Reset()
}

func (b *statementBuilder) finish() *Statement {
	b.out.Around = append(b.out.Around, b.text.String())
	return &b.out
}

func (b *statementBuilder) name(column int) string {
	return b.dialect.QuoteNames(b.target.Columns[column].Name)
}

// build returns the statement of a form.
func (b *statementBuilder) build(form statementForm) *Statement {
	table := b.target.Table.Name
	key, oldKey := len(b.columns), len(b.columns)+len(b.target.Key) // their first cells

	switch form {
	case formUpsert:
		b.write(b.target.InsertInto(b.columns, b.dialect), "VALUES (")
		b.writeValues()
		b.write(")", b.target.OnConflict(b.columns, b.dialect))
	case formInsertMissing, formTryInsert:
		b.write(b.target.InsertInto(b.columns, b.dialect), "SELECT ")
		b.writeValues()
		b.write(" FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM ", table)
		b.writeKey(" WHERE ", key)
		if b.write(")"); form == formTryInsert {
			b.write(b.dialect.OnConflict(b.target.ColumnNames(b.target.Key), nil))
		}
	case formUpdate, formUpdateUnmarked:
		b.writeUpdate(false)
		b.writeKey(" WHERE ", key)
		b.writeVersionTest()
	case formMove, formMoveUnmarked:
		b.writeUpdate(true)
		b.writeGuardedKey(" WHERE ", oldKey)
	case formDelete:
		b.writeKey("DELETE FROM "+table+" WHERE ", key)
	case formDeleteGuarded:
		b.writeGuardedKey("DELETE FROM "+table+" WHERE ", key)
	case formDeleteOld:
		b.writeGuardedKey("DELETE FROM "+table+" WHERE ", oldKey)
	case formDeleteOccupant:
		b.write("DELETE FROM ", table)
		b.writeOccupant(key, oldKey)
	case formMark:
		b.writeGuardedKey(b.markAll()+" WHERE ", key)
	case formDeleteAll:
		b.write("DELETE FROM ", table)
		b.writeGuard(" WHERE ")
	case formMarkAll:
		b.write(b.markAll(), " WHERE ", b.isUnmarked())
		b.writeGuard(" AND ")
	case formSelect:
		b.writeKey(b.selectLiterals()+" WHERE ", key)
		b.write(" AND ", b.isUnmarked())
	case formSelectOld:
		b.writeGuardedKey(b.selectLiterals()+" WHERE ", oldKey)
	case formSelectOccupant:
		b.write(b.selectLiterals())
		b.writeOccupant(key, oldKey)
		b.write(" AND ", b.isUnmarked())
	}

	if form == formUpdateUnmarked || form == formMoveUnmarked {
		b.write(" AND ", b.isUnmarked())
	}

	b.out.IsShared = true
	return b.finish()
}

// buildRestore returns the INSERT of a row that was selected as literals, under the key of the change.
func (b *statementBuilder) buildRestore(literals []string) *Statement {
	b.write(b.target.InsertInto(b.target.ColumnsOf(0), b.dialect), "VALUES ")
	for len(literals) < len(b.target.Columns) { // the table has got columns since the row was taken out
		literals = append(slices.Clip(literals), "NULL")
	}

	separator := "("
	for column, literal := range literals {
		b.write(separator)
		separator = ", "
		if cell := slices.Index(b.columns, column); cell >= 0 {
			b.place(cell, column)
		} else {
			b.write(literal)
		}
	}

	b.write(")")
	return b.finish()
}

func (b *statementBuilder) writeValues() {
	for cell, column := range b.columns {
		if cell > 0 {
			b.write(", ")
		}

		b.place(cell, column)
	}
}

// writeUpdate writes an UPDATE without its condition. If there is nothing to set, the statement only counts the row.
func (b *statementBuilder) writeUpdate(setsKey bool) {
	head := "UPDATE " + b.target.Table.Name + " SET "
	separator := head
	for cell, column := range b.columns {
		if !b.target.Columns[column].IsIdentity && (setsKey || !slices.Contains(b.target.Key, column)) {
			b.write(separator, b.name(column), " = ")
			b.place(cell, column)
			separator = ", "
		}
	}

	switch name := b.name(b.target.Key[0]); {
	case separator != head:
	case b.dialect == dialect.Postgres:
		b.write("SELECT FROM ", b.target.Table.Name)
	default:
		b.write(head, name, " = ", name)
	}
}

// writeKey writes the condition that a row has the key that begins at a cell.
func (b *statementBuilder) writeKey(before string, cell int) {
	for k, column := range b.target.NamedKey {
		b.write(before, b.name(column), " = ")
		b.place(cell+k, column)
		before = " AND "
	}
}

// writeVersionTest spares a row with a higher version, if the output has one.
func (b *statementBuilder) writeVersionTest() {
	if version := b.target.Version; version >= 0 {
		b.write(" AND (", b.name(version), " > ")
		b.place(slices.Index(b.columns, version), version)
		b.write(") IS NOT TRUE")
	}
}

// writeOccupant writes the condition for a row that is in the way of a move. Both keys may mean the same row,
// for example 'a' and 'A' in MySQL. If the old key is missing, the move is a repeated one and has made that row.
func (b *statementBuilder) writeOccupant(key, oldKey int) {
	b.writeKey(" WHERE ", key)
	b.writeKey(" AND (", oldKey)
	// MySQL can read the table of a DELETE only through a derived table that it can't merge.
	b.writeGuardedKey(") IS NOT TRUE AND EXISTS (SELECT 1 FROM (SELECT 1 AS one FROM "+b.target.Table.Name+" WHERE ", oldKey)
	b.write(" LIMIT 1) moved)")
}

func (b *statementBuilder) markAll() string {
	return "UPDATE " + b.target.Table.Name + " SET " + b.name(b.target.Deleted) + " = " + string(b.target.MarkValue(true))
}

// isUnmarked returns the condition that a row isn't marked as deleted.
func (b *statementBuilder) isUnmarked() string {
	if b.target.Deleted < 0 {
		return "1 = 1"
	}

	name := b.name(b.target.Deleted)
	return "(" + name + " IS NULL OR " + name + " = " + string(b.target.MarkValue(false)) + ")"
}

// selectLiterals returns a SELECT of each column as a literal that gives the same value again.
func (b *statementBuilder) selectLiterals() string {
	var list []string
	for c, column := range b.target.Columns {
		list = append(list, b.dialect.SelectLiteral(b.name(c), column.Type.Column.Type))
	}

	return "SELECT " + strings.Join(list, ", ") + " FROM " + b.target.Table.Name
}

// UpsertStatement returns the statement for one row of a kind.
func UpsertStatement(to *encode.Target, d dialect.Dialect, kind encode.RowKind) *Statement {
	builder := statementBuilder{target: to, dialect: d, columns: to.ColumnsOf(kind)}
	return builder.build(formUpsert)
}
