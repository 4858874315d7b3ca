package edit

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// plan is what a step makes of the rows of one table.
type plan struct {
	layout
	table                   *message.Table // nil if neither the source nor the step knows a column
	sourceIndex, tableIndex map[string]int
	editsKey                bool

	optional []int            // the columns that some rows don't get, see forRow
	variants map[string]*plan // by which of them a row gets
}

// noTable is the source of messages without a table.
var noTable = &message.Table{}

// maxPlans bounds the memory for tables that are altered again and again.
const maxPlans = 1024

func newPlan(l layout) *plan {
	columns := lists.Map(l.columns, func(c column) message.Column { return c.Column })
	p := &plan{layout: l, sourceIndex: indexByName(l.source.Columns), tableIndex: indexByName(columns), variants: map[string]*plan{}}

	var key []int
	for _, from := range l.source.Key {
		at := slices.IndexFunc(l.columns, func(c column) bool { return c.from == from && c.change != altered })
		key, p.editsKey = append(key, at), p.editsKey || at < 0 || l.columns[at].change != intact
	}

	if l.repeatsKey || slices.Contains(key, -1) {
		key = nil
	}

	if l.source != noTable || len(columns) > 0 {
		p.table = l.source.WithColumns(columns, key)
	}

	for at := range l.columns {
		if l.columns[at].isUntraced && l.source.System != "" || l.columns[at].isIn != nil {
			p.optional = append(p.optional, at)
		}
	}

	return p
}

func indexByName(columns []message.Column) map[string]int {
	index := make(map[string]int, len(columns))
	for i := range columns {
		index[columns[i].Name] = i
	}

	return index
}

// rowEditor describes the results of an operation as rows.
type rowEditor struct {
	operation operation
	plans     map[*message.Table]*plan
	last      *plan
	keys      keyEditor

	scratch              *message.Batch
	old                  record
	oldResult            []byte
	newValues, oldValues [][]byte // by column
	buffer, name         []byte
}

func newRowEditor(w worker, op operation, fields int) rowEditor {
	return rowEditor{
		operation: op, plans: map[*message.Table]*plan{}, keys: keyEditor{worker: w},
		scratch: message.NewBatch(), old: record{found: make([]bool, fields)},
	}
}

func (e *rowEditor) planFor(source *message.Table) *plan {
	if source = cmp.Or(source, noTable); e.last != nil && e.last.source == source {
		return e.last
	}

	if e.last = e.plans[source]; e.last == nil {
		if len(e.plans) == maxPlans {
			clear(e.plans)
		}

		l := newLayout(source)
		e.operation.describe(l)
		e.last = newPlan(*l)
		e.plans[source] = e.last
	}

	return e.last
}

// forRow leaves out the new columns that would mislead an output. A table without the field must not get
// its column. And in an update with old values, a column without one counts as unchanged, so an output
// with that key would miss that the row has moved.
func (e *rowEditor) forRow(p *plan, payload []byte, found []bool, hasOldValues bool) *plan {
	e.buffer = e.buffer[:0]
	for _, at := range p.optional {
		isKept, c := byte(0), &p.columns[at]
		if !hasOldValues && (c.needsField == noRule || found != nil && found[c.needsField] && (c.isIn == nil || c.isIn(payload))) {
			isKept = 1
		}

		e.buffer = append(e.buffer, isKept)
	}

	if !slices.Contains(e.buffer, 0) {
		return p
	}

	if known := p.variants[string(e.buffer)]; known != nil {
		return known
	}

	l := p.layout
	l.columns = slices.Clone(l.columns)
	for k, at := range slices.Backward(p.optional) {
		if e.buffer[k] == 0 {
			l.columns = slices.Delete(l.columns, at, at+1)
		}
	}

	if len(p.variants) == maxPlans {
		clear(p.variants)
	}

	variant := newPlan(l)
	p.variants[string(e.buffer)] = variant

	return variant
}

// describeEmpty describes a message without fields.
func (e *rowEditor) describeEmpty(b *message.Batch, i int, p *plan) {
	if row := b.Row(i); row.Table != nil {
		b.SetRow(i, message.Row{Table: e.forRow(p, nil, nil, false).table, Op: row.Op})
	}
}

// describe describes a record that is about to become result. It reports whether it has replaced the key.
func (e *rowEditor) describe(r *record, result []byte) (hasNewKey bool) {
	if r.plan.table == nil {
		return false
	}

	row, p := e.rowAfter(r, result)
	r.batch.SetRow(r.index, row)

	return p.editsKey && e.keys.replace(r.batch, r.index, result)
}

// rowAfter returns the description of a result, which is valid until the next call. All notes are made
// again, so that none keeps a value that the step hides.
func (e *rowEditor) rowAfter(r *record, result []byte) (message.Row, *plan) {
	row := r.batch.Row(r.index)
	hasOld := row.HasNotes() && row.Op == message.OpUpdate && (hasOldValues(row) || row.KeyChanged())
	p := e.forRow(r.plan, r.payload, r.found, hasOld)
	if !row.HasNotes() {
		return message.Row{Table: p.table, Op: row.Op}, p
	}

	e.scratch.Clear()
	e.scratch.Append(nil, 0, 0)
	if hasOld {
		e.editOldRow(r, row)
	}

	e.scratch.SetRow(0, row)
	if at := slices.IndexFunc(p.reads, row.IsUnchanged); at >= 0 {
		e.scratch.NoteComputedWithout(0, p.reads[at])
	}

	e.scratch.Redescribe(p.table)
	for at := range p.columns {
		switch c := &p.columns[at]; {
		case c.from < 0:
		case row.IsUnchanged(c.from):
			e.scratch.NoteUnchanged(at)
		case c.Type == message.TypeJSON && row.IsJSONNull(c.from):
			e.scratch.NoteJSONNull(at)
		}
	}

	if hasOld {
		e.noteOldValues(p, result)
	}

	e.noteOriginal(row.Original(), r.editedInside)

	return e.scratch.Row(0), p
}

func hasOldValues(row message.Row) bool {
	for at := range row.Table.Columns {
		if _, ok := row.Before(at); ok {
			return true
		}
	}

	return false
}

// editOldRow applies the operation to the row as it was before an update.
func (e *rowEditor) editOldRow(r *record, row message.Row) {
	e.buffer = e.buffer[:0]
	for members, _ := jsontext.NewMembers(r.payload); members.Next(); {
		value := members.Value
		if at, ok := r.plan.sourceIndex[string(unescape(&e.name, members.Name))]; ok {
			if old, _ := row.Before(at); len(old) > 0 {
				value = old
			}
		}

		e.buffer = append(append(append(append(e.buffer, `,"`...), members.Name...), `":`...), value...)
	}

	e.buffer, e.oldResult = jsontext.CloseObject(e.buffer, 0), e.oldResult[:0]
	e.scratch.SetPayload(0, e.buffer)
	if e.old.load(e.scratch, 0) != nil {
		return
	}

	e.old.plan, e.old.isLenient = r.plan, true
	if result, err := e.old.build(e.operation, e.oldResult, math.MaxInt); err == nil {
		e.oldResult = result
	}
}

// noteOldValues notes the columns in which the edited old row differs from the result.
func (e *rowEditor) noteOldValues(p *plan, result []byte) {
	e.oldValues, e.newValues = e.findValues(e.oldValues, p, e.oldResult), e.findValues(e.newValues, p, result)
	for at, old := range e.oldValues {
		if p.columns[at].from < 0 || bytes.Equal(old, e.newValues[at]) {
			continue
		}

		if old == nil {
			old = null
		}

		// If the step refuses the old key, no output has got that row.
		if !isNull(old) || !p.editsKey || !slices.Contains(p.table.Key, at) {
			e.scratch.NoteBefore(at, old)
		}
	}
}

func (e *rowEditor) findValues(values [][]byte, p *plan, payload []byte) [][]byte {
	values = slices.Grow(values[:0], len(p.columns))[:len(p.columns)]
	clear(values)

	for members, _ := jsontext.NewMembers(payload); members.Next(); {
		if at, ok := p.tableIndex[string(unescape(&e.name, members.Name))]; ok {
			values[at] = members.Value
		}
	}

	return values
}

// noteOriginal keeps the BSON of the fields whose values the step leaves alone.
func (e *rowEditor) noteOriginal(document []byte, editedInside map[string]bool) {
	if len(document) > 0 {
		e.buffer = keepOriginal(e.buffer[:0], document, func(before string) (string, bool) {
			name, isIntact := e.operation.nameAfter(before)
			return name, isIntact && !editedInside[before]
		})
		e.scratch.NoteOriginal(e.buffer)
	}
}

// keepOriginal appends a document with the fields for which nameAfter returns true.
func keepOriginal(dst, document []byte, nameAfter func(name string) (string, bool)) []byte {
	_, rest, ok := bsoncore.ReadLength(document)
	start, dst := bsoncore.AppendDocumentStart(dst)

	for ok {
		var element bsoncore.Element
		if element, rest, ok = bsoncore.ReadElement(rest); !ok {
			break
		}

		if name, isIntact := nameAfter(view(element.KeyBytes())); isIntact && !strings.Contains(name, "\x00") {
			dst = bsoncore.AppendValueElement(dst, name, element.Value())
		}
	}

	dst, _ = bsoncore.AppendDocumentEnd(dst, start)

	return dst
}

// isUnchanged reports whether an update has left out the column with which a path begins.
func isUnchanged(row message.Row, field string) bool {
	for at := range row.Table.Columns {
		rest, ok := strings.CutPrefix(strings.TrimPrefix(field, "$."), row.Table.Columns[at].Name)
		if !ok && strings.HasPrefix(field, "/") {
			rest, ok = strings.CutPrefix(field[1:], row.Table.Columns[at].Name)
		}

		if ok && (rest == "" || rest[0] == '.' || rest[0] == '[' || rest[0] == '/' && field[0] == '/') && row.IsUnchanged(at) {
			return true
		}
	}

	return false
}
