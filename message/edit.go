package message

import (
	"bytes"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// editCheck finds the columns of a row that an edit has left as they were. Its memory is reused.
type editCheck struct {
	before, after [][]byte // the value of each column, nil if the payload lacks it
	kept          []byte
	name          []byte
}

// DescribeEdit removes the columns of message i whose value differs in its new payload. A computed
// value need not have the type or the spelling of the one that it replaces. Rewrite and SetPayload call it.
func (b *Batch) DescribeEdit(i int, before, after []byte) {
	row := b.Row(i)
	if row.Table == nil || len(row.Table.Columns) == 0 || bytes.Equal(before, after) {
		return
	}

	if b.edits == nil {
		b.edits = &editCheck{}
	}

	if left := b.edits.unchangedColumns(row, before, after); left != row.Table {
		b.SetTable(i, left)
	}
}

// SetTable replaces the table of message i by a projection of it. The operation and the notes stay.
func (b *Batch) SetTable(i int, table *Table) {
	b.rows.extend(i + 1)
	b.rows.entries[i].table = table
}

func (c *editCheck) unchangedColumns(row Row, before, after []byte) *Table {
	table := row.Table
	c.before, _ = c.findValues(c.before, table, before)
	var isObject bool
	c.after, isObject = c.findValues(c.after, table, after)

	c.kept = c.kept[:0]
	for i := range table.Columns {
		isKept := byte(0)
		// A default in place of a value that the input left out must not overwrite that value.
		if isObject && (bytes.Equal(c.before[i], c.after[i]) || row.IsUnchanged(i)) {
			isKept = 1
		}

		c.kept = append(c.kept, isKept)
	}

	return table.subset(c.kept)
}

// findValues returns the JSON text of each column. It returns false if the payload is not an object.
func (c *editCheck) findValues(values [][]byte, table *Table, payload []byte) ([][]byte, bool) {
	values = slices.Grow(values[:0], len(table.Columns))[:len(table.Columns)]
	clear(values)
	if !jsontext.Valid(payload) {
		return values, false
	}

	members, isObject := jsontext.NewMembers(payload)
	for next := 0; members.Next(); {
		c.name = jsontext.AppendUnescaped(c.name[:0], members.Name)
		// Fields mostly have the order of the columns, so start after the last match.
		for n := range table.Columns {
			if at := (next + n) % len(table.Columns); table.Columns[at].Name == string(c.name) {
				values[at], next = members.Value, at+1
				break
			}
		}
	}

	return values, isObject
}
