package format

import (
	"bytes"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// csvVersion says how an encoder spells cells. Older ones are for checking parts that they promised.
type csvVersion uint8

const (
	// csvCurrent writes null as nothing, an empty text as "", and JSON columns as JSON.
	csvCurrent csvVersion = iota
	// csvFirstRelease writes null as a word, and an empty text as nothing.
	csvFirstRelease
	// csvPreview is that of builds before the first release. It writes both as nothing.
	csvPreview
)

// tableCells is what a table means for the cells of its rows.
type tableCells struct {
	// jsonColumns has the index of each column whose payload is the JSON value itself.
	jsonColumns map[string]int
	// emptyIsBare: the rows come from a file that doesn't tell an empty text from null.
	emptyIsBare bool
}

// maxTables bounds the tables that an encoder remembers.
const maxTables = 64

// setRow describes the next record.
func (e *csvEncoder) setRow(row message.Row) {
	if e.version != csvCurrent {
		return
	}

	if row.Table != e.row.Table {
		e.cells = e.cellsOf(row.Table)
	}

	e.row = row
}

func (e *csvEncoder) cellsOf(table *message.Table) tableCells {
	cells, isKnown := e.tables[table]
	if isKnown || table == nil {
		return cells
	}

	cells.emptyIsBare = table.Rest != nil && table.Rest.Spelling == message.SpellingCell && !table.Rest.Nullable
	for i, column := range table.Columns {
		if column.Type == message.TypeJSON && column.Spelling == message.SpellingPlain {
			if cells.jsonColumns == nil {
				cells.jsonColumns = map[string]int{}
			}

			cells.jsonColumns[column.Name] = i
		}
	}

	if e.tables == nil || len(e.tables) == maxTables {
		e.tables = map[*message.Table]tableCells{}
	}

	e.tables[table] = cells
	return cells
}

// jsonColumn returns the index of a field in the record's table, if it is a JSON column.
func (e *csvEncoder) jsonColumn(name []byte) (index int, ok bool) {
	if e.cells.jsonColumns == nil || len(e.path) > 0 {
		return 0, false
	}

	index, ok = e.cells.jsonColumns[string(name)]
	return index, ok
}

// appendValue appends a valid JSON value as a cell. Strings lose their escapes, and null is an empty
// cell. The value of a JSON column stays JSON, so that the string "1" differs from the number.
func (e *csvEncoder) appendValue(dst, name, v []byte) []byte {
	if column, ok := e.jsonColumn(name); ok && (v[0] != 'n' || e.row.IsJSONNull(column)) {
		return e.appendField(dst, v)
	}

	switch {
	case v[0] == '"' && !e.needsLook[v[1]]:
		return e.appendString(dst, v[1:len(v)-1])
	case v[0] == '"':
		e.scratch = jsontext.AppendUnescaped(e.scratch[:0], v[1:len(v)-1])
		return e.appendText(dst, e.scratch)
	case v[0] == 'n' && e.version != csvFirstRelease:
		e.wroteNull = e.version == csvCurrent
		return dst
	case e.version == csvPreview:
		e.scratch = jsontext.AppendCompact(e.scratch[:0], v)
		return e.appendField(dst, e.scratch)
	}

	return e.appendField(dst, v)
}

// markFirstBytes sets needsLook for the first bytes of the JSON strings that appendText must see.
func (e *csvEncoder) markFirstBytes() {
	for _, c := range []byte(formulaSigns + "\" \\\xef") { // empty, blank, any escape, a byte order mark
		e.needsLook[c] = true
	}

	for c := range e.needsLook {
		e.needsLook[c] = e.needsLook[c] || e.customEnd
	}
}

// appendText appends a text as a cell. It may change text.
func (e *csvEncoder) appendText(dst, text []byte) []byte {
	if isFormula(text) {
		if e.escapesFormulas {
			e.scratch = append(text, 0)
			copy(e.scratch[1:], e.scratch)
			e.scratch[0] = '\''
			return e.appendField(dst, e.scratch)
		}

		e.noteFormula()
	}

	// Without quotes, a reader would take the cell for null, or its row for an empty one.
	if e.quotesBlanks() && IsBlank(text) && (len(text) > 0 || !e.cells.emptyIsBare) {
		return e.appendQuoted(dst, text)
	}

	return e.appendField(dst, text)
}

// appendName appends the name of a column. Readers drop the spaces around a name without quotes.
func (e *csvEncoder) appendName(dst []byte, name string) []byte {
	e.scratch = append(e.scratch[:0], name...)
	switch {
	case isFormula(e.scratch):
		return e.appendText(dst, e.scratch)
	case e.quotesBlanks() && strings.TrimSpace(name) != name:
		return e.appendQuoted(dst, e.scratch)
	}

	return e.appendField(dst, e.scratch)
}

// formulaSigns are the characters with which a formula can begin.
const formulaSigns = "=+-@"

// isFormula reports whether a spreadsheet would calculate a cell. Numbers with a sign are not formulas.
func isFormula(text []byte) bool {
	text = bytes.TrimLeft(text, " \t\r\n") // some spreadsheets ignore these
	if len(text) < 2 || strings.IndexByte(formulaSigns, text[0]) < 0 {
		return false
	}

	return text[0] == '=' || text[0] == '@' || !isDigits(text[1:])
}

// isDigits reports whether text is a number without a sign, in any notation: 1.5, 1.234,5 or 1e-9.
func isDigits(text []byte) bool {
	const digits = "0123456789"
	exponent := bytes.TrimLeft(text, digits+".,")
	if len(exponent) == 0 || len(exponent) == len(text) {
		return len(exponent) == 0
	}

	power := bytes.TrimLeft(exponent[1:], "+-")
	return exponent[0]|0x20 == 'e' && len(power) > 0 && len(bytes.TrimLeft(power, digits)) == 0
}

func (e *csvEncoder) noteFormula() {
	if !e.notedFormula && e.log != nil {
		e.log.Warn("a csv cell begins with =, +, - or @, so a spreadsheet would run it as a formula (csv.escape_formulas: true keeps it as text)", logging.Surprise)
	}

	e.notedFormula = true
}
