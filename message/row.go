package message

import (
	"encoding/binary"
	"slices"
	"unsafe"
)

// Op is what happened to a row.
type Op uint8

const (
	// OpRead is a row that was copied or queried, and any message that isn't a row.
	OpRead Op = iota
	// OpInsert is a new row.
	OpInsert
	// OpUpdate is the row after a change.
	OpUpdate
	// OpDelete is a deleted row. Only its key is certain to be in the payload.
	OpDelete
	// OpTruncate says that all rows of the table were deleted. Its payload has no fields.
	OpTruncate
)

var opNames = [...]string{"read", "insert", "update", "delete", "truncate"}

func (o Op) String() string { return opNames[o] }

// Row describes a message as a row of a table. The zero value describes all other messages. A Row is
// valid until its batch is changed or released. Its methods take indexes of Table.Columns.
type Row struct {
	// Table is nil if the input knows no types.
	Table *Table
	Op    Op

	notes []byte
}

// A note says something about one column of one row. It consists of its kind, the column's index in
// the input's table, and a value with its length. Most rows have none.
const (
	noteUnchanged byte = iota
	noteJSONNull
	noteBefore
	noteKeyBefore
	noteOriginal
	noteComputedWithout
	noteLacksBefore
	noteCleared
	noteOldDocument
)

// MaxBefore is the longest old value that a dead letter or an outbox keeps for a column outside the table's key.
// Outputs need old values only to find a row by their own key, and indexes take no longer values.
const MaxBefore = 8 << 10

// maxNotedBefore is the longest such value that a batch keeps.
const maxNotedBefore = 16 << 20

// HasNotes reports whether any of the following methods has something to report.
func (r Row) HasNotes() bool { return len(r.notes) > 0 }

// IsUnchanged reports whether the input left a column out of an update because it kept its value.
func (r Row) IsUnchanged(column int) bool {
	_, ok := r.findNote(r.Table.origin(column), noteUnchanged, noteUnchanged)
	return ok
}

// IsJSONNull reports whether the null in a column of TypeJSON is the JSON value, and not SQL's NULL.
func (r Row) IsJSONNull(column int) bool {
	_, ok := r.findNote(r.Table.origin(column), noteJSONNull, noteJSONNull)
	return ok
}

// Before returns the value that a column had before an update changed it, spelled as in the payload.
// Without Table.FullBefore, only columns of the key have one.
func (r Row) Before(column int) (value []byte, ok bool) {
	return r.findNote(r.Table.origin(column), noteBefore, noteKeyBefore)
}

// LacksBefore reports whether an old value is missing despite Table.FullBefore, for example a long one.
func (r Row) LacksBefore() bool {
	_, ok := r.findNote(anyColumn, noteLacksBefore, noteLacksBefore)
	return ok
}

// OldDocument returns a document as it was before an update or a delete, as JSON, or nil if the input doesn't know it.
func (r Row) OldDocument() []byte {
	document, _ := r.findNote(anyColumn, noteOldDocument, noteOldDocument)
	return document
}

// KeyChanged reports whether an update changed the key of the input's table, even if a middleware has
// removed its columns.
func (r Row) KeyChanged() bool {
	_, ok := r.findNote(anyColumn, noteKeyBefore, noteKeyBefore)
	return ok
}

// Original returns the fields whose payload spelling loses something, in the encoding of Table.System, or
// nil. A middleware may have changed them since, so compare them with the payload first.
func (r Row) Original() []byte {
	fields, _ := r.findNote(anyColumn, noteOriginal, noteOriginal)
	return fields
}

// ComputedWithout returns the name of an unchanged column from which a middleware has computed a field.
// The input left its value out, so that field is wrong.
func (r Row) ComputedWithout() (column []byte, ok bool) {
	return r.findNote(anyColumn, noteComputedWithout, noteComputedWithout)
}

// Cleared returns a JSON object with the fields of an update that a middleware made null because they were missing.
// An insert would lack them. The result is nil if there are none.
func (r Row) Cleared() []byte {
	fields, _ := r.findNote(anyColumn, noteCleared, noteCleared)
	return fields
}

const anyColumn = -1

// noteHeader is the size of a note without its value.
const noteHeader = 1 + 4 + 4

// findNote returns the value of the first note of a column whose kind is in [first, last].
func (r Row) findNote(column int, first, last byte) (value []byte, ok bool) {
	for rest := r.notes; len(rest) > 0; {
		kind, at := rest[0], int(binary.LittleEndian.Uint32(rest[1:]))
		end := noteHeader + int(binary.LittleEndian.Uint32(rest[5:]))
		if first <= kind && kind <= last && (at == column || column == anyColumn) {
			return rest[noteHeader:end:end], true
		}

		rest = rest[end:]
	}

	return nil, false
}

// rowSet describes the messages of a batch. A batch without rows, or with one table and no changes,
// has no entries, so it costs nothing per message.
type rowSet struct {
	entries []rowEntry // of the first messages
	table   *Table     // of all later ones, which have OpRead
	notes   []byte
}

type rowEntry struct {
	table             *Table
	noteOff, noteSize uint32
	op                Op
}

// Row describes message i.
func (b *Batch) Row(i int) Row {
	if i >= len(b.rows.entries) {
		return Row{Table: b.rows.table}
	}

	entry := &b.rows.entries[i]
	return Row{Table: entry.table, Op: entry.op, notes: b.rows.notes[entry.noteOff : entry.noteOff+entry.noteSize]}
}

// HasRows reports whether any message may have a table or an operation.
func (b *Batch) HasRows() bool { return b.rows.table != nil || len(b.rows.entries) > 0 }

// DescribeAll says that all messages of the batch, also later ones, are rows of a table with OpRead.
func (b *Batch) DescribeAll(table *Table) {
	b.rows = rowSet{b.rows.entries[:0], table, b.rows.notes[:0]}
}

// Describe says that the last message is a row of a table. Calls of NoteUnchanged, NoteJSONNull and
// NoteBefore may follow.
func (b *Batch) Describe(table *Table, op Op) { b.SetRow(len(b.msgs)-1, Row{Table: table, Op: op}) }

// Redescribe is Describe for a middleware that makes the notes of a row again, for a result of
// Table.WithColumns. Only the operation, ComputedWithout, Cleared and LacksBefore stay, and KeyChanged if the key is gone.
func (b *Batch) Redescribe(table *Table) {
	old := b.Row(len(b.msgs) - 1)
	b.Describe(table, old.Op)

	if name, ok := old.ComputedWithout(); ok {
		b.addNote(noteComputedWithout, 0, name)
	}

	if fields := old.Cleared(); fields != nil {
		b.addNote(noteCleared, 0, fields)
	}

	if old.LacksBefore() {
		b.NoteLacksBefore()
	}

	if table.Key == nil && old.KeyChanged() {
		b.addNote(noteKeyBefore, len(table.Columns), nil)
	}
}

// SetRow replaces the description of message i. The row may come from any batch, and its Table may be
// a projection of the one that it came with.
func (b *Batch) SetRow(i int, row Row) {
	if i >= len(b.rows.entries) && row.Table == b.rows.table && row.Op == OpRead && !row.HasNotes() {
		return
	}

	b.rows.extend(i + 1)
	b.rows.entries[i] = rowEntry{table: row.Table, op: row.Op, noteOff: uint32(len(b.rows.notes)), noteSize: uint32(len(row.notes))}
	b.rows.notes = append(b.rows.notes, row.notes...)
}

// NoteUnchanged says that the last message, an update, lacks a column because it kept its value.
func (b *Batch) NoteUnchanged(column int) { b.addNote(noteUnchanged, column, nil) }

// NoteJSONNull says that the null in a column of the last message is the JSON value.
func (b *Batch) NoteJSONNull(column int) { b.addNote(noteJSONNull, column, nil) }

// NoteBefore says that the last message, an update, changed a column. value is the old value, spelled as
// in the payload.
func (b *Batch) NoteBefore(column int, value []byte) {
	switch {
	case slices.Contains(b.Row(len(b.msgs)-1).Table.Key, column):
		b.addNote(noteKeyBefore, column, value)
	case len(value) <= maxNotedBefore:
		b.addNote(noteBefore, column, value)
	default:
		b.NoteLacksBefore()
	}
}

// NoteLacksBefore says that an old value of the last message is missing.
func (b *Batch) NoteLacksBefore() { b.addNote(noteLacksBefore, 0, nil) }

// NoteOldDocument sets Row.OldDocument of the last message.
func (b *Batch) NoteOldDocument(document []byte) { b.addNote(noteOldDocument, 0, document) }

// NoteOriginal keeps fields of the last message in the source's own encoding. See Row.Original.
func (b *Batch) NoteOriginal(fields []byte) { b.addNote(noteOriginal, 0, fields) }

// NoteComputedWithout says that a field of message i was computed from a column for which
// Row.IsUnchanged is true.
func (b *Batch) NoteComputedWithout(i, column int) {
	name := b.Row(i).Table.Columns[column].Name
	b.rows.addNote(i, noteComputedWithout, 0, unsafe.Slice(unsafe.StringData(name), len(name)))
}

// NoteCleared sets Row.Cleared of message i.
func (b *Batch) NoteCleared(i int, fields []byte) { b.rows.addNote(i, noteCleared, 0, fields) }

func (b *Batch) addNote(kind byte, column int, value []byte) {
	b.rows.addNote(len(b.msgs)-1, kind, column, value)
}

func (s *rowSet) addNote(i int, kind byte, column int, value []byte) {
	s.extend(i + 1)
	entry := &s.entries[i]
	if end := uint32(len(s.notes)); entry.noteOff+entry.noteSize != end {
		// The notes of a row must be contiguous: move them to the end.
		s.notes = append(s.notes, s.notes[entry.noteOff:entry.noteOff+entry.noteSize]...)
		entry.noteOff = end
	}

	s.notes = append(s.notes, kind)
	s.notes = binary.LittleEndian.AppendUint32(s.notes, uint32(column))
	s.notes = binary.LittleEndian.AppendUint32(s.notes, uint32(len(value)))
	s.notes = append(s.notes, value...)
	entry.noteSize += uint32(noteHeader + len(value))
}

// extend gives the first n messages an entry.
func (s *rowSet) extend(n int) {
	for len(s.entries) < n {
		s.entries = append(s.entries, rowEntry{table: s.table})
	}
}

// truncate removes the entries from n on.
func (s *rowSet) truncate(n int) { s.entries = s.entries[:min(n, len(s.entries))] }

// join appends the descriptions of other. own is the number of messages that s describes.
func (s *rowSet) join(own int, other *rowSet) {
	if len(other.entries) == 0 && other.table == s.table {
		return
	}

	s.extend(own)
	base := uint32(len(s.notes))
	for _, entry := range other.entries {
		entry.noteOff += base
		s.entries = append(s.entries, entry)
	}

	s.table, s.notes = other.table, append(s.notes, other.notes...)
}
