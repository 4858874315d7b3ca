package encode

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// ChangeRow is the kind of rows that a plain upsert can't write, such as deletes. Each is an encoded change.
const ChangeRow = ^RowKind(0)

// Change is a row that needs statements of its own. It is encoded as its action, its flags and then parameters
// (see AppendParameters): transaction, columns, guard and cells.
type Change struct {
	Action changes.Action
	flags  ChangeFlags
	// Transaction identifies the transaction of the source.
	Transaction []byte
	// Columns has two bytes for the index of each column that is written.
	Columns []byte
	// Guard has the encoded GuardTests.
	Guard []byte
	// Cells are the values of these columns, then those of the key, of the old key and of the guard. They are
	// parameters for PostgreSQL, and literals for the others.
	Cells [][]byte
}

// ChangeFlags say which statements a Change needs.
type ChangeFlags uint8

const (
	FlagMoves         ChangeFlags = 1 << iota // the key has changed
	FlagMaySwap                               // see changes.Edit
	FlagNeedsOldRow                           // see changes.Edit
	FlagNeedsRow                              // the change has too few columns for a new row
	FlagTwoSteps                              // see objectEncoder.needsTwoSteps
	FlagNeedsUnmarked                         // a row that was marked when it left a filter has missed the updates since
	FlagOnlyUpdates                           // see changes.Edit
)

// Decode reads an encoded change. The result shares the memory of row. It returns scratch for the next call.
func (c *Change) Decode(row []byte, scratch [][]byte) [][]byte {
	scratch = AppendParameters(scratch[:0], row[2:])
	*c = Change{Action: changes.Action(row[0]), flags: ChangeFlags(row[1]), Transaction: scratch[0], Columns: scratch[1], Guard: scratch[2], Cells: scratch[3:]}
	return scratch
}

// Has reports whether a flag is set.
func (c *Change) Has(flag ChangeFlags) bool { return c.flags&flag != 0 }

// ColumnCount returns how many columns are written.
func (c *Change) ColumnCount() int { return len(c.Columns) / 2 }

// ColumnIndexes returns the written columns of the Target.
func (c *Change) ColumnIndexes() (columns []int) {
	for pair := range slices.Chunk(c.Columns, 2) {
		columns = append(columns, int(binary.BigEndian.Uint16(pair)))
	}

	return columns
}

// appendEdit appends message i as the row that applies it. After an error, it returns dst unchanged.
func (e *objectEncoder) appendEdit(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	edit, err := e.edits.Read(batch, i)
	if err != nil {
		return dst, 0, err
	}

	if edit.Action != changes.ActionWrite && edit.Action != changes.ActionSkip && !e.guard().isWhole && e.edits.NeedsWholeGuard(batch, i) {
		edit.Action = changes.ActionSkip
	}

	if e.target.Version >= 0 && edit.Action != changes.ActionWrite && edit.Action != changes.ActionSkip {
		return dst, 0, errVersionedDelete
	}

	payload := batch.Payload(i)
	switch edit.Action {
	case changes.ActionDeleteAll, changes.ActionMarkAll:
		guard := e.guard()
		return append(appendChangeHead(dst, Change{Action: edit.Action, Guard: guard.tests}), guard.cells...), ChangeRow, nil
	case changes.ActionWrite:
		if !edit.KeepsMissing && !edit.OnlyUpdates {
			return e.appendObject(dst, payload)
		}

		if len(edit.Omitted) > 0 && e.edits.MayBeRepeat(batch, i) {
			edit.Omitted = nil // so a deleted row is no error
		}

		return e.appendUpdate(dst, payload, edit, e.edits.Transaction(batch, i))
	case changes.ActionDelete, changes.ActionMark:
		if err := e.readObject(payload); err != nil {
			return dst, 0, err
		}

		if k := e.missingKey(payload); k >= 0 {
			return dst, 0, changes.KeylessDeleteError(e.target.Columns[k].Name)
		}

		return e.appendChange(dst, payload, Change{Action: edit.Action, Transaction: e.edits.Transaction(batch, i)}, nil)
	}

	return appendChangeHead(dst, Change{Action: edit.Action}), ChangeRow, nil
}

// appendUpdate appends an update that leaves the columns without a field as they are.
func (e *objectEncoder) appendUpdate(dst, payload []byte, edit *changes.Edit, transaction []byte) ([]byte, RowKind, error) {
	if err := e.readObject(payload); err != nil {
		return dst, 0, err
	}

	if err := e.checkFields(payload); err != nil {
		return dst, 0, err
	}

	e.keepDefaults(payload, edit.Cleared)
	flags, err := e.updateFlags(payload, edit)
	if err != nil {
		return dst, 0, err
	}

	isWhole := true // an upsert keeps only the columns with a default
	e.written = e.written[:0]
	for c := range e.target.Columns {
		if e.found[c].to != 0 {
			e.written = binary.BigEndian.AppendUint16(e.written, uint16(c))
		} else if e.target.Columns[c].NoDefault {
			isWhole = false
			if edit.MayLackFields && c != e.target.extra {
				flags |= FlagNeedsRow
			}
		}
	}

	if flags&FlagNeedsRow != 0 && len(edit.Omitted) > 0 && e.target.Deleted >= 0 {
		flags |= FlagNeedsUnmarked
	}

	if e.target.Version >= 0 && flags&^FlagTwoSteps != 0 {
		return dst, 0, errVersionedUpdate
	}

	if isWhole && flags == 0 {
		return e.appendFound(dst, payload)
	}

	return e.appendChange(dst, payload, Change{flags: flags, Transaction: transaction, Columns: e.written}, edit.OldKey)
}

// keepDefaults leaves out the cleared fields whose columns have a default, since an insert doesn't make those null.
func (e *objectEncoder) keepDefaults(payload, cleared []byte) {
	for members, _ := jsontext.NewMembers(cleared); members.Next(); {
		if c, _ := e.target.findColumn(string(members.Name)); c >= 0 && !e.target.Columns[c].NoDefault && e.isNull(payload, c) {
			e.found[c] = valueRange{}
		}
	}
}

func (e *objectEncoder) updateFlags(payload []byte, edit *changes.Edit) (flags ChangeFlags, err error) {
	for _, name := range edit.Unchanged {
		switch c, _ := e.target.findColumn(name); {
		case c >= 0:
			e.found[c] = valueRange{} // a mapping may have filled it with null or a default
			flags |= FlagNeedsRow
		case len(e.extra) > 0:
			return 0, fmt.Errorf("the update lacks the unchanged field %q, which would be lost from the extra_column "+
				"(add a column for it, or set REPLICA IDENTITY FULL on the source table)", name)
		case e.target.extra >= 0:
			flags |= FlagNeedsRow
		}
	}

	for _, name := range edit.Omitted {
		if c, _ := e.target.findColumn(name); c >= 0 && e.found[c].to == 0 {
			flags |= FlagNeedsRow // after a broker too, and also if the column has a default
		}
	}

	if k := e.missingKey(payload); k >= 0 {
		return 0, fmt.Errorf("the update lacks the unchanged key %q (set REPLICA IDENTITY FULL on the source table)", e.target.Columns[k].Name)
	}

	if edit.OldKey != nil {
		flags |= FlagMoves
	}

	if edit.OnlyUpdates {
		flags |= FlagOnlyUpdates
	}

	if edit.MaySwap {
		flags |= FlagMaySwap
	}

	if edit.NeedsOldRow {
		flags |= FlagNeedsOldRow
	}

	if e.needsTwoSteps(payload) {
		flags |= FlagTwoSteps
	}

	return flags, nil
}

// needsTwoSteps reports whether the found fields may collide in another unique index of MySQL. An upsert
// would then update the row that it collides with, since ON DUPLICATE KEY can't name a key.
func (e *objectEncoder) needsTwoSteps(payload []byte) bool {
	return e.target.hasOtherKey || slices.ContainsFunc(e.target.counters, func(c int) bool { return !e.isNull(payload, c) })
}

// appendUpsert appends the found fields as a change that does what an upsert of this kind does.
func (e *objectEncoder) appendUpsert(dst, payload []byte, kind RowKind) ([]byte, RowKind, error) {
	e.written = e.written[:0]
	for c := range e.target.Columns {
		if !e.target.omits(kind, c) {
			e.written = binary.BigEndian.AppendUint16(e.written, uint16(c))
		}
	}

	upsert := Change{Columns: e.written}
	if e.needsTwoSteps(payload) {
		upsert.flags = FlagTwoSteps
	}

	return e.appendChange(dst, payload, upsert, nil)
}

func appendChangeHead(dst []byte, c Change) []byte {
	dst = append(dst, byte(c.Action), byte(c.flags))
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(c.Transaction))), c.Transaction...)
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(c.Columns))), c.Columns...)

	return append(binary.BigEndian.AppendUint32(dst, uint32(len(c.Guard))), c.Guard...)
}

// appendChange appends a change with the cells of the found fields. After an error, it returns dst unchanged.
func (e *objectEncoder) appendChange(dst, payload []byte, c Change, oldKey []changes.OldValue) ([]byte, RowKind, error) {
	var guard encodedGuard
	if c.Action != changes.ActionWrite || oldKey != nil {
		guard = *e.guard()
	}

	start := len(dst)
	c.Guard = guard.tests
	dst = appendChangeHead(dst, c)

	var err error
	for n := range c.ColumnCount() {
		column := int(binary.BigEndian.Uint16(c.Columns[2*n:]))
		if dst, err = e.appendCell(dst, e.valueOf(payload, column), column); err != nil {
			return dst[:start], 0, err
		}
	}

	for _, column := range e.target.NamedKey {
		if dst, err = e.appendCell(dst, e.valueOf(payload, column), column); err != nil {
			return dst[:start], 0, err
		}
	}

	for k, old := range oldKey {
		column := e.target.NamedKey[k]
		value := e.valueOf(payload, column)
		if old.JSON != nil {
			// A key is never NULL, so its null is the JSON value.
			value = fieldValue{raw: old.JSON, from: old.Column, isJSONNull: old.Column != nil && old.Column.Type == message.TypeJSON && old.JSON[0] == 'n'}
		}

		if dst, err = e.appendCell(dst, value, column); err != nil {
			return dst[:start], 0, fmt.Errorf("the old value of %w", err)
		}
	}

	return append(dst, guard.cells...), ChangeRow, nil
}

// appendCell appends a value with its length.
func (e *objectEncoder) appendCell(dst []byte, value fieldValue, column int) (out []byte, err error) {
	typ := &e.target.Columns[column].Type
	if e.literals == 0 {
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

// castFirstKey wraps the literal dst[from:] in a cast, if it is a time in a key that MySQL or MariaDB
// would round. Without the cast, a condition wouldn't find the row that the same literal has inserted.
func (e *values) castFirstKey(dst []byte, from int, to *tableinfo.ColumnType) []byte {
	if !e.converter.HasFirstRounding || e.literals != sqltext.MySQL || !to.Field.IsKey || bytes.IndexByte(dst[from:], '.') < 0 {
		return dst
	}

	before, typ := "(CAST(", " AS DATETIME("
	switch {
	case to.Is(message.TypeDate):
		before = "DATE(CAST("
	case to.Is(message.TypeTime):
		typ = " AS TIME("
	case !to.Is(message.TypeTimestamp) && !to.Is(message.TypeInstant):
		return dst
	}

	dst = append(slices.Insert(dst, from, []byte(before)...), typ...)
	return append(strconv.AppendInt(dst, int64(to.Column.Scale), 10), ")))"...)
}
