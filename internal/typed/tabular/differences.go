package tabular

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/message"
)

// swapSchema stores the schema of a table's last file, and returns that of the file before it, or nil.
func (h *History) swapSchema(table tableName, root *field) *field {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.schemas == nil || len(h.schemas) > maxOpenSchemas {
		h.schemas = map[tableName]*field{}
	}

	before := h.schemas[table]
	h.schemas[table] = root

	return before
}

// Expect makes the next file warn if its schema differs from a state.
func (h *History) Expect(settings Settings, state []byte) {
	if earlier, err := NewEncoder(nil, settings, state); err == nil {
		h.swapSchema(tableName{}, earlier.current.root)
	}
}

// warnOfDifferences compares the open set with this encoder's last one, and with the last one of any partition.
func (e *Encoder) warnOfDifferences() {
	if e.hasEarlierFiles {
		e.compareSchemas(e.ended.root, e.current.root)
	}

	if before := e.History.swapSchema(e.table, e.current.root); before != nil {
		e.compareSchemas(before, e.current.root)
	}
}

func (e *Encoder) compareSchemas(a, b *field) {
	if a.hasSameType(b) {
		return
	}

	first, second := e.settings.fileSchema(a), e.settings.fileSchema(b)
	for _, column := range e.settings.fileSchema(merged(a, b)).withoutNullTypes().children {
		types := []string{first.memberType(column.name), second.memberType(column.name)}
		if slices.Sort(types); types[0] != types[1] {
			e.warn("column %q is %s in some parts and %s in others, which readers may refuse or misread (%s)",
				column.name, shorten(types[0]), shorten(types[1]), adviseSchema(column))
		}
	}
}

func (f *field) memberType(name string) string {
	if at, ok := f.indexes[name]; ok {
		return f.children[at].describe().Native
	}

	return "missing"
}

func adviseSchema(column *field) string {
	return fmt.Sprintf("to avoid that, give the output schema: {%q:%q}", column.name, column.describe().Native)
}

// Respellings has a warning for each column of the last set that became text or JSON after earlier sets had
// stored other types. Their values have lost their spelling: the cell 5 of a decimal is now "5.00".
func (e *Encoder) Respellings() []string { return e.respellings }

func describeRespellings(earlier, now *field) (warnings []string) {
	for i, before := range earlier.children {
		if after := now.children[i]; after.respells(before) {
			warnings = append(warnings, fmt.Sprintf("column %q changed from %s to %s, and earlier records have the spelling of the old type (%s)",
				after.name, shorten(before.describe().Native), shorten(after.describe().Native), adviseSchema(after.withoutNullTypes())))
		}
	}

	return warnings
}

// checkSpellings applies KeepsSpellings to a wider schema. The sample still has its texts.
func (e *Encoder) checkSpellings(wider *field, table *message.Table) error {
	if !e.KeepsSpellings {
		return nil
	}

	written := e.ended.root
	if e.hasBegun {
		written = e.current.root
	}

	var notation message.Notation
	if cell := tableSource(table).rest; cell != nil && cell.Notation != nil {
		notation = *cell.Notation
	}

	for i, before := range written.children {
		if after := wider.children[i]; before.shape.has(fromCell) && after.respells(before) && before.mayLoseSpellings(notation) {
			return inField(before.name, &fieldError{problem: fmt.Sprintf("doesn't fit %s, and the spelling of earlier cells is lost (%s, and write a new file)",
				before.column.Native, adviseSchema(after))})
		}
	}

	return nil
}

// mayLoseSpellings is false if the values of a column are known to print like its cells.
func (f *field) mayLoseSpellings(notation message.Notation) bool {
	switch f.column.Type {
	case message.TypeBool, message.TypeText:
		return false
	case message.TypeDate:
		return notation.DateOrder != ""
	case message.TypeInt, message.TypeDecimal:
		return notation.DecimalComma || f.column.Scale > 0 && f.shape.has(hasWholeCell)
	case message.TypeFloat:
		return notation.DecimalComma || f.shape.has(hasWholeCell|hasTinyCell|needsFloat) || f.shape.whole > doubleDigits
	}

	return true
}

func (f *field) respells(earlier *field) bool {
	if typ := f.column.Type; f.nesting() == 0 {
		return earlier.shape.kinds() != 0 && !f.hasSameType(earlier) && (typ == message.TypeText || typ == message.TypeJSON)
	}

	for i, child := range earlier.children {
		if f.children[i].respells(child) {
			return true
		}
	}

	return false
}
