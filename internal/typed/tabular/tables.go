package tabular

import (
	"cmp"
	"io"
	"slices"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// A set with several schemas ends at these limits, since each schema has buffers of its own. Like SampleRecords,
// they decide which records a part takes.
const (
	maxOpenSchemas = 256
	maxSharedBytes = 64 << 20
)

// Tables is a typed.FileEncoder with a schema for each source table. A file has the schema of its first
// record. A new table whose first record goes into the file of another one shares that table's schema.
type Tables struct {
	newEncoder func(state []byte) (*Encoder, error)
	warned     *warnings

	ended  []byte         // the State
	groups []*schemaGroup // from the most recently used one
	byName map[tableName]*schemaGroup

	open  []*schemaGroup
	files []tableFile
	bytes int
}

var _ typed.FileEncoder = (*Tables)(nil)

type tableName struct{ schema, name string }

func nameOf(table *message.Table) tableName {
	if table == nil {
		return tableName{}
	}

	return tableName{table.Schema, table.Name}
}

// schemaGroup is one schema, and the tables that have it.
type schemaGroup struct {
	// tables is empty for the state of a plain Encoder. All tables keep sharing that, as their earlier files do.
	tables  []tableName
	state   []byte
	encoder *Encoder // only in the open set
}

type tableFile struct {
	w      io.Writer
	group  *schemaGroup // nil until the file has a record
	number int          // in the encoder of the group
}

// NewTables continues with the State of an earlier Tables or Encoder, if there is one.
func NewTables(newEncoder func(state []byte) (*Encoder, error), state []byte) (*Tables, error) {
	t := &Tables{newEncoder: newEncoder, warned: new(warnings)}
	if _, err := newEncoder(state); err != nil {
		return nil, err
	}

	return t, t.reset(state)
}

// reset forgets all that isn't in a state.
func (t *Tables) reset(state []byte) (err error) {
	t.ended, t.byName, t.open, t.files, t.bytes = state, map[tableName]*schemaGroup{}, nil, nil, 0
	t.groups, err = unmarshalGroups(state)

	for _, group := range t.groups {
		for _, name := range group.tables {
			t.byName[name] = group
		}
	}

	return err
}

// AddFile implements typed.FileEncoder.
func (t *Tables) AddFile(w io.Writer) int {
	t.files = append(t.files, tableFile{w: w})
	return len(t.files) - 1
}

// Append implements typed.FileEncoder.
func (t *Tables) Append(file int, batch *message.Batch, i, j int) (int, error) {
	for at := i; at < j; at++ {
		if err := t.appendRecord(&t.files[file], batch.Payload(at), batch.Row(at)); err != nil {
			return at - i, err
		}
	}

	return j - i, nil
}

func (t *Tables) appendRecord(file *tableFile, payload []byte, row message.Row) (err error) {
	name := nameOf(row.Table)
	known := t.byName[name]
	if len(t.groups) > 0 && len(t.groups[0].tables) == 0 {
		known = t.groups[0]
	}

	switch {
	case len(t.open) > 1 && t.bytes > maxSharedBytes, len(t.open) > maxOpenSchemas:
		return typed.ErrWiderSchema
	case file.group == nil:
		err = t.beginFile(file, cmp.Or(known, &schemaGroup{}), payload, row)
	default:
		err = file.group.encoder.appendRecord(file.number, payload, row)
	}

	if err != nil {
		return err
	}

	if t.bytes += len(payload); known == nil {
		t.byName[name], file.group.tables = file.group, append(file.group.tables, name)
	}

	return nil
}

// beginFile gives a file to a group, unless that refuses its first record.
func (t *Tables) beginFile(file *tableFile, group *schemaGroup, payload []byte, row message.Row) (err error) {
	encoder := group.encoder
	if encoder == nil {
		if encoder, err = t.newEncoder(group.state); err != nil {
			return err
		}

		encoder.warned, encoder.table = t.warned, nameOf(row.Table)
	}

	if err := encoder.accept(payload, row.Table); err != nil {
		return err
	}

	if group.encoder == nil {
		group.encoder, t.open = encoder, append(t.open, group)
	}

	file.group, file.number = group, encoder.AddFile(file.w)

	return encoder.appendAccepted(file.number, payload, row)
}

// EndFiles implements typed.FileEncoder.
func (t *Tables) EndFiles() error {
	for _, group := range t.open {
		if err := group.encoder.EndFiles(); err != nil {
			return err
		}

		group.state = group.encoder.State()
	}

	unused := slices.DeleteFunc(t.groups, func(group *schemaGroup) bool { return group.encoder != nil })

	return t.reset(marshalGroups(append(t.open, unused...)))
}

// Discard implements typed.FileEncoder.
func (t *Tables) Discard() {
	for _, group := range t.open {
		group.encoder.Discard()
	}

	_ = t.reset(t.ended) // it was read before
}

// State implements typed.FileEncoder.
func (t *Tables) State() []byte { return t.ended }
