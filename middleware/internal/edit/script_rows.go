package edit

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/internal/script"
)

// scriptRows describes the results of a script. A column keeps its type if its value is the same, and so does its copy.
// Results have no key, since any record may become several, and no old values, since these may show what the script hides.
type scriptRows struct {
	tables          map[resultTable]*message.Table
	scratch         *message.Batch
	original, moved []byte
}

type resultTable struct {
	input, unchanged *message.Table
	moved            string // has addresses of columns, which input keeps alive
}

// describe describes the last message of out, which the script has made of message i.
func (r *scriptRows) describe(out, b *message.Batch, i int, typed []script.TypedField) {
	row, last := b.Row(i), out.Len()-1
	if row.Table == nil {
		out.Describe(nil, row.Op)
		return
	}

	r.scratch.Clear()
	r.scratch.Append(nil, 0, 0)
	r.scratch.SetRow(0, row)
	r.scratch.DescribeEdit(0, b.Payload(i), out.Payload(last))
	table := r.tableOf(row.Table, r.scratch.Row(0).Table, typed)
	r.scratch.Redescribe(table)

	if row.Op == message.OpUpdate {
		r.scratch.NoteLacksBefore()
	}

	if row.HasNotes() {
		r.copyNotes(row, table, b.Payload(i), out.Payload(last))
	}

	out.SetRow(last, r.scratch.Row(0))
}

// tableOf returns the unchanged columns of the input, and those whose values have moved to another field.
func (r *scriptRows) tableOf(input, unchanged *message.Table, typed []script.TypedField) *message.Table {
	isMoved := func(f script.TypedField) bool { return f.Column != input.Rest && unchanged.Index(f.Name) < 0 }
	r.moved = r.moved[:0]
	for _, field := range typed {
		if isMoved(field) {
			r.moved = fmt.Appendf(r.moved, "%q%p", field.Name, field.Column)
		}
	}

	if known := r.tables[resultTable{input, unchanged, view(r.moved)}]; known != nil {
		return known
	}

	columns := slices.Clone(unchanged.Columns)
	for _, field := range typed {
		if isMoved(field) {
			columns = append(columns, *field.Column)
			columns[len(columns)-1].Name = strings.Clone(field.Name)
		}
	}

	if r.tables == nil || len(r.tables) == maxPlans {
		r.tables = map[resultTable]*message.Table{}
	}

	table := input.WithColumns(columns, nil)
	r.tables[resultTable{input, unchanged, string(r.moved)}] = table

	return table
}

// checkPoints refuses a text such as 1.125 that a script has made for a file with decimal commas. An output would read it as 1125.
func checkPoints(b *message.Batch, i int, result script.Message) error {
	if !jsonfield.HasDecimalComma(b.Row(i).Table) || bytes.Equal(result.Payload, b.Payload(i)) {
		return nil
	}

	for members, _ := jsontext.NewMembers(result.Payload); members.Next(); {
		if members.Value[0] != '"' || !colconv.MayGroupThousands(members.Value[1:len(members.Value)-1], '.') {
			continue
		}

		name := string(jsontext.AppendUnescaped(nil, members.Name))
		if !slices.ContainsFunc(result.Typed, func(f script.TypedField) bool { return f.Name == name }) {
			return fmt.Errorf("field %q: the point in the text %s would separate thousands, as csv.decimal_comma says (return a number, with number())", name, members.Value)
		}
	}

	return nil
}

// copyNotes keeps what is known about the fields that are the same in both payloads.
func (r *scriptRows) copyNotes(row message.Row, table *message.Table, before, after []byte) {
	isObject := jsontext.Valid(after) && bytes.HasPrefix(bytes.TrimSpace(after), []byte("{"))
	isSame := func(name string) bool { return isObject && bytes.Equal(memberOf(before, name), memberOf(after, name)) }

	for at, column := range table.Columns {
		switch from := row.Table.Index(column.Name); {
		case from < 0:
		case row.IsUnchanged(from) && isSame(column.Name):
			r.scratch.NoteUnchanged(at)
		case row.IsJSONNull(from) && isSame(column.Name):
			r.scratch.NoteJSONNull(at)
		}
	}

	if document := row.Original(); document != nil {
		r.original = keepOriginal(r.original[:0], document, func(name string) (string, bool) { return name, isSame(name) })
		r.scratch.NoteOriginal(r.original)
	}
}
