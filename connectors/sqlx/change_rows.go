package sqlx

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
)

// changeRow is the kind of rows that a plain upsert can't write, such as deletes. Each is an encoded change.
const changeRow = ^rowKind(0)

// change is a row that needs statements of its own. It is encoded as its action, its flags and then parameters
// (see appendParameters): transaction, columns and cells.
type change struct {
	action changes.Action
	flags  changeFlags
	// transaction identifies the transaction of the source.
	transaction []byte
	// columns has two bytes for the index of each column that is written.
	columns []byte
	// cells are the values of these columns, then those of the key, then those of the old key. They are
	// parameters for PostgreSQL, and literals for the others.
	cells [][]byte
}

type changeFlags uint8

const (
	flagMoves       changeFlags = 1 << iota // the key has changed
	flagMaySwap                             // see changes.Edit
	flagNeedsOldRow                         // see changes.Edit
	flagNeedsRow                            // the change has too few columns for a new row
	flagTwoSteps                            // see target.needsTwoSteps
)

// decode reads an encoded change. The result shares the memory of row. It returns scratch for the next call.
func (c *change) decode(row []byte, scratch [][]byte) [][]byte {
	scratch = appendParameters(scratch[:0], row[2:])
	*c = change{action: changes.Action(row[0]), flags: changeFlags(row[1]), transaction: scratch[0], columns: scratch[1], cells: scratch[2:]}
	return scratch
}

func (c *change) has(flag changeFlags) bool { return c.flags&flag != 0 }

func (c *change) columnCount() int { return len(c.columns) / 2 }

func (c *change) columnIndexes() (columns []int) {
	for pair := range slices.Chunk(c.columns, 2) {
		columns = append(columns, int(binary.BigEndian.Uint16(pair)))
	}

	return columns
}

// appendEdit appends message i as the row that applies it. After an error, it returns dst unchanged.
func (e *objectEncoder) appendEdit(dst []byte, batch *message.Batch, i int) ([]byte, rowKind, error) {
	edit, err := e.edits.Read(batch, i)
	if err != nil {
		return dst, 0, err
	}

	payload := batch.Payload(i)
	switch edit.Action {
	case changes.ActionWrite:
		if !edit.KeepsMissing {
			return e.appendObject(dst, payload)
		}

		return e.appendUpdate(dst, payload, edit, e.edits.Transaction(batch, i))
	case changes.ActionDelete, changes.ActionMark:
		if err := e.readObject(payload); err != nil {
			return dst, 0, err
		}

		if k := e.missingKey(payload); k >= 0 {
			return dst, 0, changes.KeylessDeleteError(e.target.columns[k].name)
		}

		return e.appendChange(dst, payload, change{action: edit.Action, transaction: e.edits.Transaction(batch, i)}, nil)
	}

	return appendChangeHead(dst, change{action: edit.Action}), changeRow, nil
}

// appendUpdate appends an update that leaves the columns without a field as they are.
func (e *objectEncoder) appendUpdate(dst, payload []byte, edit *changes.Edit, transaction []byte) ([]byte, rowKind, error) {
	if err := e.readObject(payload); err != nil {
		return dst, 0, err
	}

	if err := e.checkFields(payload); err != nil {
		return dst, 0, err
	}

	flags, err := e.updateFlags(payload, edit)
	if err != nil {
		return dst, 0, err
	}

	isWhole := true // an upsert keeps only the columns with a default
	e.written = e.written[:0]
	for c := range e.target.columns {
		if e.found[c].to != 0 {
			e.written = binary.BigEndian.AppendUint16(e.written, uint16(c))
		} else if e.target.columns[c].noDefault {
			isWhole = false
			if edit.MayLackFields && c != e.target.extra {
				flags |= flagNeedsRow
			}
		}
	}

	if isWhole && flags == 0 {
		return e.appendFound(dst, payload)
	}

	return e.appendChange(dst, payload, change{flags: flags, transaction: transaction, columns: e.written}, edit.OldKey)
}

func (e *objectEncoder) updateFlags(payload []byte, edit *changes.Edit) (flags changeFlags, err error) {
	for _, name := range edit.Unchanged {
		switch c, _ := e.target.findColumn(name); {
		case c >= 0:
			e.found[c] = valueRange{} // a mapping may have filled it with null or a default
			flags |= flagNeedsRow
		case len(e.extra) > 0:
			return 0, fmt.Errorf("the update lacks the unchanged field %q, which would be lost from the extra_column "+
				"(add a column for it, or set REPLICA IDENTITY FULL on the source table)", name)
		case e.target.extra >= 0:
			flags |= flagNeedsRow
		}
	}

	if k := e.missingKey(payload); k >= 0 {
		return 0, fmt.Errorf("the update lacks the unchanged key %q (set REPLICA IDENTITY FULL on the source table)", e.target.columns[k].name)
	}

	if edit.OldKey != nil {
		flags |= flagMoves
	}

	if edit.MaySwap {
		flags |= flagMaySwap
	}

	if edit.NeedsOldRow {
		flags |= flagNeedsOldRow
	}

	if e.needsTwoSteps(payload) {
		flags |= flagTwoSteps
	}

	return flags, nil
}

// needsTwoSteps reports whether the found fields may collide in another unique index of MySQL. An upsert
// would then update the row that it collides with, since ON DUPLICATE KEY can't name a key.
func (e *objectEncoder) needsTwoSteps(payload []byte) bool {
	return e.target.hasOtherKey || slices.ContainsFunc(e.target.counters, func(c int) bool { return !e.isNull(payload, c) })
}

// appendUpsert appends the found fields as a change that does what an upsert of this kind does.
func (e *objectEncoder) appendUpsert(dst, payload []byte, kind rowKind) ([]byte, rowKind, error) {
	e.written = e.written[:0]
	for c := range e.target.columns {
		if !e.target.omits(kind, c) {
			e.written = binary.BigEndian.AppendUint16(e.written, uint16(c))
		}
	}

	upsert := change{columns: e.written}
	if e.needsTwoSteps(payload) {
		upsert.flags = flagTwoSteps
	}

	return e.appendChange(dst, payload, upsert, nil)
}

func appendChangeHead(dst []byte, c change) []byte {
	dst = append(dst, byte(c.action), byte(c.flags))
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(c.transaction))), c.transaction...)
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(c.columns))), c.columns...)
}

// appendChange appends a change with the cells of the found fields. After an error, it returns dst unchanged.
func (e *objectEncoder) appendChange(dst, payload []byte, c change, oldKey []changes.OldValue) ([]byte, rowKind, error) {
	start := len(dst)
	dst = appendChangeHead(dst, c)

	var err error
	for n := range c.columnCount() {
		column := int(binary.BigEndian.Uint16(c.columns[2*n:]))
		if dst, err = e.appendCell(dst, e.valueOf(payload, column), column); err != nil {
			return dst[:start], 0, err
		}
	}

	for _, column := range e.target.namedKey {
		if dst, err = e.appendCell(dst, e.valueOf(payload, column), column); err != nil {
			return dst[:start], 0, err
		}
	}

	for k, old := range oldKey {
		column := e.target.namedKey[k]
		value := e.valueOf(payload, column)
		if old.JSON != nil {
			// A key is never NULL, so its null is the JSON value.
			value = fieldValue{raw: old.JSON, from: old.Column, isJSONNull: old.Column != nil && old.Column.Type == message.TypeJSON && old.JSON[0] == 'n'}
		}

		if dst, err = e.appendCell(dst, value, column); err != nil {
			return dst[:start], 0, fmt.Errorf("the old value of %w", err)
		}
	}

	return dst, changeRow, nil
}

// appendCell appends a value with its length.
func (e *objectEncoder) appendCell(dst []byte, value fieldValue, column int) (out []byte, err error) {
	typ := &e.target.columns[column].typ
	if e.literals == nil {
		e.copy = false
		out, err = e.appendField(dst, value, typ)
		e.copy = true
	} else if out, err = e.appendField(append(dst, 0, 0, 0, 0), value, typ); err == nil {
		out = e.castFirstKey(out, len(dst)+4, typ)
		binary.BigEndian.PutUint32(out[len(dst):], uint32(len(out)-len(dst)-4))
	}

	if err != nil {
		return dst, e.target.fieldError(column, err)
	}

	return out, nil
}
