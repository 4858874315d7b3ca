package sqlx

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// changeStatement is SQL with places for the cells of a change.
type changeStatement struct {
	around []string // the text before each place, and after the last one
	places []place
	// isShared means that many changes use the statement, so it is worth preparing.
	isShared bool
	// prepared is set if PostgreSQL prepares it.
	prepared *postgres.Statement
}

// place is where a statement takes the value of a column from.
type place struct{ cell, column int }

// statementForm says what a changeStatement does.
type statementForm byte

const (
	formUpsert statementForm = iota
	formUpdate
	formInsertMissing // the second step after formUpdate
	formMove          // an update of the row with the old key
	formDelete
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
	target  *target
	dialect dialect
	columns []int

	text strings.Builder
	out  changeStatement
}

func (b *statementBuilder) write(texts ...string) {
	for _, text := range texts {
		b.text.WriteString(text)
	}
}

func (b *statementBuilder) place(cell, column int) {
	b.out.around, b.out.places = append(b.out.around, b.text.String()), append(b.out.places, place{cell, column})
	b.text.Reset()
}

func (b *statementBuilder) finish() *changeStatement {
	b.out.around = append(b.out.around, b.text.String())
	return &b.out
}

func (b *statementBuilder) name(column int) string {
	return b.dialect.quoteNames(b.target.columns[column].name)
}

// build returns the statement of a form.
func (b *statementBuilder) build(form statementForm) *changeStatement {
	table := b.target.table.name
	key, oldKey := len(b.columns), len(b.columns)+len(b.target.key) // their first cells

	switch form {
	case formUpsert:
		b.write(b.target.insertInto(b.columns, b.dialect), "VALUES (")
		b.writeValues()
		b.write(")", b.target.onConflict(b.columns, b.dialect))
	case formInsertMissing:
		b.write(b.target.insertInto(b.columns, b.dialect), "SELECT ")
		b.writeValues()
		b.write(" FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM ", table)
		b.writeKey(" WHERE ", key)
		b.write(")")
	case formUpdate:
		b.writeUpdate(false)
		b.writeKey(" WHERE ", key)
	case formMove:
		b.writeUpdate(true)
		b.writeKey(" WHERE ", oldKey)
	case formDelete:
		b.writeKey("DELETE FROM "+table+" WHERE ", key)
	case formDeleteOld:
		b.writeKey("DELETE FROM "+table+" WHERE ", oldKey)
	case formDeleteOccupant:
		b.write("DELETE FROM ", table)
		b.writeOccupant(key, oldKey)
	case formMark:
		b.writeKey(b.markAll()+" WHERE ", key)
	case formDeleteAll:
		b.write("DELETE FROM ", table)
	case formMarkAll:
		b.write(b.markAll(), " WHERE ", b.isUnmarked())
	case formSelect:
		b.writeKey(b.selectLiterals()+" WHERE ", key)
		b.write(" AND ", b.isUnmarked())
	case formSelectOld:
		b.writeKey(b.selectLiterals()+" WHERE ", oldKey)
	case formSelectOccupant:
		b.write(b.selectLiterals())
		b.writeOccupant(key, oldKey)
		b.write(" AND ", b.isUnmarked())
	}

	b.out.isShared = true
	return b.finish()
}

// buildRestore returns the INSERT of a row that was selected as literals, under the key of the change.
func (b *statementBuilder) buildRestore(literals []string) *changeStatement {
	b.write(b.target.insertInto(b.target.columnsOf(0), b.dialect), "VALUES ")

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
	head := "UPDATE " + b.target.table.name + " SET "
	separator := head
	for cell, column := range b.columns {
		if !b.target.columns[column].isIdentity && (setsKey || !slices.Contains(b.target.key, column)) {
			b.write(separator, b.name(column), " = ")
			b.place(cell, column)
			separator = ", "
		}
	}

	switch name := b.name(b.target.key[0]); {
	case separator != head:
	case b.dialect == dialectPostgres:
		b.write("SELECT FROM ", b.target.table.name)
	default:
		b.write(head, name, " = ", name)
	}
}

// writeKey writes the condition that a row has the key that begins at a cell.
func (b *statementBuilder) writeKey(before string, cell int) {
	for k, column := range b.target.namedKey {
		b.write(before, b.name(column), " = ")
		b.place(cell+k, column)
		before = " AND "
	}
}

// writeOccupant writes the condition for a row that is in the way of a move. Both keys may mean the same row,
// for example 'a' and 'A' in MySQL. If the old key is missing, the move is a repeated one and has made that row.
func (b *statementBuilder) writeOccupant(key, oldKey int) {
	b.writeKey(" WHERE ", key)
	b.writeKey(" AND (", oldKey)
	// MySQL can read the table of a DELETE only through a derived table that it can't merge.
	b.writeKey(") IS NOT TRUE AND EXISTS (SELECT 1 FROM (SELECT 1 AS one FROM "+b.target.table.name+" WHERE ", oldKey)
	b.write(" LIMIT 1) moved)")
}

func (b *statementBuilder) markAll() string {
	return "UPDATE " + b.target.table.name + " SET " + b.name(b.target.deleted) + " = " + string(b.target.markValue(true))
}

// isUnmarked returns the condition that a row isn't marked as deleted.
func (b *statementBuilder) isUnmarked() string {
	if b.target.deleted < 0 {
		return "1 = 1"
	}

	name := b.name(b.target.deleted)
	return "(" + name + " IS NULL OR " + name + " = " + string(b.target.markValue(false)) + ")"
}

// selectLiterals returns a SELECT of each column as a literal that gives the same value again.
func (b *statementBuilder) selectLiterals() string {
	var list []string
	for c, column := range b.target.columns {
		list = append(list, b.dialect.selectLiteral(b.name(c), column.typ.column.Type))
	}

	return "SELECT " + strings.Join(list, ", ") + " FROM " + b.target.table.name
}

// upsertStatement returns the statement for one row of a kind.
func upsertStatement(to *target, d dialect, kind rowKind) *changeStatement {
	builder := statementBuilder{target: to, dialect: d, columns: to.columnsOf(kind)}
	return builder.build(formUpsert)
}
