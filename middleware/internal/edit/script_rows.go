package edit

import (
	"bytes"
	"slices"

	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// scriptRows describes the results of a script. A column keeps its type if its value is the same. There is no
// key, since any record may become several, and no old value, since it may show what the script hides.
type scriptRows struct {
	keyless  map[*message.Table]*message.Table
	scratch  *message.Batch
	original []byte
}

// describe describes the last message of out, which the script has made of message i.
func (r *scriptRows) describe(out, b *message.Batch, i int) {
	row, last := b.Row(i), out.Len()-1
	if row.Table == nil {
		out.Describe(nil, row.Op)
		return
	}

	r.scratch.Clear()
	r.scratch.Append(nil, 0, 0)
	r.scratch.SetRow(0, row)
	table := r.withoutKey(row.Table)
	r.scratch.Redescribe(table)

	if row.Op == message.OpUpdate {
		r.scratch.NoteLacksBefore()
	}

	if row.HasNotes() {
		r.copyNotes(row, b.Payload(i), out.Payload(last))
	}

	out.SetRow(last, r.scratch.Row(0))
	out.DescribeEdit(last, b.Payload(i), out.Payload(last))
}

func (r *scriptRows) withoutKey(table *message.Table) *message.Table {
	if r.keyless[table] == nil {
		if r.keyless == nil || len(r.keyless) == maxPlans {
			r.keyless = map[*message.Table]*message.Table{}
		}

		r.keyless[table] = table.WithColumns(slices.Clone(table.Columns), nil)
	}

	return r.keyless[table]
}

// copyNotes keeps what is known about the fields that are the same in both payloads.
func (r *scriptRows) copyNotes(row message.Row, before, after []byte) {
	isObject := jsontext.Valid(after) && bytes.HasPrefix(bytes.TrimSpace(after), []byte("{"))
	isSame := func(name string) bool { return isObject && bytes.Equal(memberOf(before, name), memberOf(after, name)) }

	for at := range row.Table.Columns {
		switch name := row.Table.Columns[at].Name; {
		case row.IsUnchanged(at) && isSame(name):
			r.scratch.NoteUnchanged(at)
		case row.IsJSONNull(at) && isSame(name):
			r.scratch.NoteJSONNull(at)
		}
	}

	if document := row.Original(); document != nil {
		r.original = keepOriginal(r.original[:0], document, func(name string) (string, bool) { return name, isSame(name) })
		r.scratch.NoteOriginal(r.original)
	}
}
