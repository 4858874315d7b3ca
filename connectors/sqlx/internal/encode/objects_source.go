package encode

import (
	"slices"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// sourceColumns has, for each column of a target, the index of a column in an input's table, or -1.
type sourceColumns struct {
	exact   []int // with the same name
	similar []int // with a name that differs in letter case or spaces

	rest *message.Column // describes the other fields
}

// maxSourceTables bounds the memory for the tables of inputs, of which each version is another one.
const maxSourceTables = 64

// useRow sets the description of the next payload.
func (e *objectEncoder) useRow(row message.Row) {
	if row.Table != e.row.Table {
		e.sources = e.findSources(row.Table)
	}

	e.row = row
}

func (e *objectEncoder) findSources(table *message.Table) *sourceColumns {
	sources := e.knownSources[table]
	if sources != nil || table == nil {
		return sources
	}

	none := slices.Repeat([]int{-1}, len(e.target.Columns))
	sources = &sourceColumns{exact: none, similar: slices.Clone(none), rest: colconv.RestFor(table, e.takesAsText)}
	for i := range table.Columns {
		if c, isExact := e.target.findColumn(table.Columns[i].Name); isExact {
			sources.exact[c] = i
		} else if c >= 0 {
			sources.similar[c] = i
		}
	}

	if e.knownSources == nil || len(e.knownSources) == maxSourceTables {
		e.knownSources = map[*message.Table]*sourceColumns{}
	}

	e.knownSources[table] = sources
	return sources
}

func (e *objectEncoder) takesAsText(field string) bool {
	c, _ := e.target.findColumn(field)
	return c >= 0 && e.target.Columns[c].Type.IsText()
}

// describe adds what the input knows about the value of column c.
func (e *objectEncoder) describe(value *fieldValue, c int) {
	table, at := e.row.Table, e.sources.exact[c]
	if similar := e.sources.similar[c]; similar >= 0 && slices.ContainsFunc(e.similar, func(field similarField) bool { return field.column == c }) {
		at = similar
	}

	if at < 0 {
		value.from = e.sources.rest
		return
	}

	value.from = &table.Columns[at]
	value.isJSONNull = e.row.HasNotes() && len(value.raw) > 0 && value.raw[0] == 'n' && e.row.IsJSONNull(at)
}

// isEmptyCell reports an empty cell, unless its file writes NULL in another way.
func (v fieldValue) isEmptyCell() bool {
	return string(v.raw) == `""` && v.from != nil && v.from.Spelling == message.SpellingCell && !v.from.Nullable
}
