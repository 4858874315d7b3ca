package changes

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// buildOldRow makes the only message of e.old: the removal of the loaded change. An update gets the old values
// that it has, and keeps the new ones elsewhere. hasKey is false if a part of the output's old key is lost.
func (e *evidence) buildOldRow() (hasKey bool) {
	e.old.Clear()
	e.old.Append(e.batch.Payload(e.index), e.batch.Msg(e.index).Ordinal, e.batch.Msg(e.index).Next)
	e.old.CopyTime(e.batch, e.index)
	copyDescription(e.old, 0, e.batch, e.index)
	if e.isRemoval {
		return true
	}

	if e.old.AddText(route.RemovalKey, e.op.String()); e.op != message.OpUpdate {
		return true
	}

	if e.row.Table == nil {
		hasKey = e.restoreKeyAfterBroker()
	} else {
		hasKey = e.restoreColumns()
	}

	if e.row.Op == message.OpUpdate {
		e.describeAsDelete()
	}

	if oldKey := e.meta(e.names.oldKey); oldKey != nil {
		if e.old.PutMeta(0, e.names.key, oldKey); bytes.Equal(e.old.Key(0), e.meta(e.names.key)) {
			e.old.SetKey(oldKey)
		}

		e.old.RemoveMeta(0, func(name []byte) bool { return string(name) == e.names.oldKey })
	}

	return hasKey
}

func (e *evidence) describeAsDelete() {
	e.old.Describe(e.row.Table, message.OpDelete)
	if original := e.row.Original(); original != nil {
		e.old.NoteOriginal(original)
	}

	if !e.keepsKey { // fields that were computed from the key still have their new values
		e.old.NoteLacksBefore()
	}
}

func (e *evidence) restoreColumns() (hasKey bool) {
	if !e.row.HasNotes() {
		return true
	}

	hasKey = !e.row.KeyChanged() || e.row.Table.Key != nil || e.path.Key.Fields != nil || e.path.HasUnknownKey || e.path.Key.IsOpen
	e.editFields(e.old, 0, func(field string, value []byte) []byte {
		at := e.row.Table.Index(field)
		if at < 0 {
			hasKey = hasKey && !(e.row.KeyChanged() && e.isKeyField(field) && !e.isIndependent(fieldPart(field)))
		} else if old, _ := e.row.Before(at); len(old) > 0 {
			return old
		}

		return value
	})

	return hasKey
}

// restoreKeyAfterBroker finds each changed column of the key by its name, or by its value if it was renamed.
func (e *evidence) restoreKeyAfterBroker() (hasKey bool) {
	if e.meta(e.names.oldKey) == nil {
		return true
	}

	var oldKey, newKey []json.RawMessage
	var columns []string
	if json.Unmarshal(e.meta(e.names.oldKey), &oldKey) != nil || json.Unmarshal(e.meta(e.names.key), &newKey) != nil ||
		json.Unmarshal(e.meta(e.names.keyColumns), &columns) != nil || len(oldKey) != len(newKey) || len(columns) != len(newKey) {
		return false
	}

	renamed := slices.Clone(newKey) // the values of the columns that got another name before the broker
	unused := slices.Clone(columns) // by the output's key
	e.editFields(e.old, 0, func(field string, value []byte) []byte {
		if at := e.findCopied(columns, field); at >= 0 {
			renamed[at] = nil
			unused = slices.DeleteFunc(unused, func(column string) bool { return column == columns[at] && e.isKeyField(field) })
		}

		return value
	})

	hasKey = true
	e.editFields(e.old, 0, func(field string, value []byte) []byte {
		at, isKey := e.findCopied(columns, field), e.isKeyField(field) && !e.isIndependent(fieldPart(field))
		if at < 0 && len(unused) == 0 && !e.mayRead(field, columns) {
			return value // the output's key is longer than that of the source
		}

		if at < 0 && isKey && len(columns) == 1 {
			at = 0
		} else if at < 0 && !e.isIndependent(fieldPart(field)) { // the step may compute the key from it
			at = slices.IndexFunc(renamed, func(other json.RawMessage) bool { return bytes.Equal(other, value) })
			if slices.ContainsFunc(renamed[at+1:], func(other json.RawMessage) bool { return bytes.Equal(other, value) }) {
				at = -1 // a guess could delete another row
			}
		}

		if at >= 0 && bytes.Equal(value, newKey[at]) {
			return oldKey[at]
		}

		hasKey = hasKey && !isKey

		return value
	})

	return hasKey
}

// mayRead reports whether a step may have made a field of one of the columns.
func (e *evidence) mayRead(field string, columns []string) bool {
	source := e.sourceOf(fieldPart(field))
	return source.IsOpen || slices.ContainsFunc(columns, func(column string) bool { return slices.Contains(source.Fields, column) })
}

// findCopied returns the column that a field is a copy of, or -1.
func (e *evidence) findCopied(columns []string, field string) int {
	at := slices.Index(columns, field)
	if source := e.sourceOf(fieldPart(field)); at < 0 && !source.IsComputed {
		at = slices.IndexFunc(columns, func(column string) bool { return slices.Contains(source.Fields, column) })
	}

	return at
}

// clearValues leaves the old row only what a delete needs. The row may never have matched, and some outputs
// store the values of a delete.
func (e *evidence) clearValues() {
	table := e.row.Table
	hasSourceKey := table != nil && table.Key != nil
	if e.path.Key.IsOpen || !hasSourceKey && e.path.Key.Fields == nil || e.path.HasUnknownKey && (!hasSourceKey || table.FullBefore) {
		return // any field may be a part of the key
	}

	e.editFields(e.old, 0, func(field string, value []byte) []byte {
		if part := fieldPart(field); e.isKeyField(field) || e.isIndependent(part) ||
			table != nil && (slices.Contains(table.Key, table.Index(field)) || e.isMadeOfKey(part, true)) {
			return value
		}

		return jsonNull
	})

	if table != nil && table.FullBefore {
		e.old.NoteLacksBefore()
	}
}

// setOperation sets the operation in the metadata of the old row, as a letter if it was one.
func (e *evidence) setOperation(op message.Op) {
	for i := range e.systems {
		if text := e.meta(e.systems[i].operation); text != nil {
			if e.buffer = append(e.buffer[:0], op.String()...); len(text) == 1 {
				e.buffer = e.buffer[:1]
			}

			e.old.PutMeta(0, e.systems[i].operation, e.buffer)
		}
	}
}

// editFields replaces the values of message i, if it is an object.
func (e *evidence) editFields(batch *message.Batch, i int, edit func(field string, value []byte) []byte) {
	if !jsontext.Valid(batch.Payload(i)) {
		return
	}

	members, isObject := jsontext.NewMembers(batch.Payload(i))
	for e.buffer = e.buffer[:0]; members.Next(); {
		e.buffer = append(append(append(e.buffer, `,"`...), members.Name...), `":`...)
		e.buffer = append(e.buffer, edit(e.fieldName(members.Name), members.Value)...)
	}

	if e.buffer = jsontext.CloseObject(e.buffer, 0); isObject {
		replacePayload(batch, i, e.buffer)
	}
}

// replacePayload is message.Batch.SetPayload for values that keep their columns.
func replacePayload(batch *message.Batch, i int, payload []byte) {
	row := batch.Row(i)
	batch.SetRow(i, message.Row{})
	batch.SetPayload(i, payload)
	batch.SetRow(i, row)
}

// copyDescription gives message i the row, the key and the metadata of message j in another batch.
func copyDescription(to *message.Batch, i int, from *message.Batch, j int) {
	to.SetRow(i, from.Row(j))
	to.PutKey(i, from.Key(j))
	to.RemoveMeta(i, func([]byte) bool { return true })

	for k := range from.MetaLen(j) {
		name, value := from.MetaAt(j, k)
		to.PutMeta(i, string(name), value)
	}
}

func (e *evidence) lostKeyError() error { return lostKeyError(strings.Join(e.path.Key.Fields, ", ")) }
