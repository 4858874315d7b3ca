package letter

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// rowDetails is a message.Row as a letter stores it.
type rowDetails struct {
	Operation       string          `json:"operation"`
	Table           json.RawMessage `json:"table,omitempty"`
	Notes           []columnNote    `json:"notes,omitempty"`
	KeyChanged      bool            `json:"key_changed,omitempty"`
	LacksBefore     bool            `json:"lacks_before,omitempty"`
	Original        []byte          `json:"original,omitempty"`
	ComputedWithout string          `json:"computed_without,omitempty"`
}

type columnNote struct {
	Column    int   `json:"column"`
	Unchanged bool  `json:"unchanged,omitempty"`
	JSONNull  bool  `json:"json_null,omitempty"`
	Before    *text `json:"before,omitempty"`
}

type storedTable struct {
	System      message.System `json:"system,omitempty"`
	Schema      string         `json:"schema,omitempty"`
	Name        string         `json:"name,omitempty"`
	Columns     []storedColumn `json:"columns,omitempty"`
	Key         []int          `json:"key,omitempty"`
	Rest        *storedColumn  `json:"rest,omitempty"`
	FullBefore  bool           `json:"full_before,omitempty"`
	IsPartition bool           `json:"is_partition,omitempty"`
}

// storedColumn stores type and spelling as numbers, so package message may only add new ones at the end.
type storedColumn struct {
	Name     string            `json:"name,omitempty"`
	Type     message.Type      `json:"type,omitempty"`
	Size     int               `json:"size,omitempty"`
	Scale    int               `json:"scale,omitempty"`
	Unsigned bool              `json:"unsigned,omitempty"`
	Padded   bool              `json:"padded,omitempty"`
	Nullable bool              `json:"nullable,omitempty"`
	Labels   []string          `json:"labels,omitempty"`
	Element  *storedColumn     `json:"element,omitempty"`
	Native   string            `json:"native,omitempty"`
	Spelling message.Spelling  `json:"spelling,omitempty"`
	Notation *message.Notation `json:"notation,omitempty"`
	Nested   *storedNested     `json:"nested,omitempty"`
	Unit     message.Unit      `json:"unit,omitzero"`
	InUTC    bool              `json:"in_utc,omitempty"`
}

type storedNested struct {
	Kind    message.NestedKind `json:"kind"`
	Fields  []storedColumn     `json:"fields,omitempty"`
	Key     *storedColumn      `json:"key,omitempty"`
	Element *storedColumn      `json:"element,omitempty"`
}

func storeNested(n *message.Nested) *storedNested {
	if n == nil {
		return nil
	}

	fields := lists.Map(n.Fields, func(c message.Column) storedColumn { return *storeColumn(&c) })
	return &storedNested{n.Kind, fields, storeColumn(n.Key), storeColumn(n.Element)}
}

// restore returns nil, which means any JSON, for a description that somebody has damaged.
func (n *storedNested) restore() *message.Nested {
	if n == nil || n.Kind > message.NestedMap || n.Kind != message.NestedStruct && n.Element == nil || n.Kind == message.NestedMap && n.Key == nil {
		return nil
	}

	nested := &message.Nested{Kind: n.Kind, Key: n.Key.restore(), Element: n.Element.restore()}
	for _, field := range n.Fields {
		nested.Fields = append(nested.Fields, *field.restore())
	}

	return nested
}

func storeColumn(c *message.Column) *storedColumn {
	if c == nil {
		return nil
	}

	return &storedColumn{
		c.Name, c.Type, c.Size, c.Scale, c.Unsigned, c.Padded, c.Nullable, c.Labels, storeColumn(c.Element), c.Native, c.Spelling, c.Notation,
		storeNested(c.Nested), c.Unit, c.InUTC,
	}
}

func (c *storedColumn) restore() *message.Column {
	if c == nil {
		return nil
	}

	return &message.Column{
		Name: c.Name, Type: c.Type, Size: c.Size, Scale: c.Scale, Unsigned: c.Unsigned, Padded: c.Padded, Nullable: c.Nullable,
		Labels: c.Labels, Element: c.Element.restore(), Native: c.Native, Spelling: c.Spelling, Notation: c.Notation, Nested: c.Nested.restore(),
		Unit: c.Unit, InUTC: c.InUTC,
	}
}

func (d *Describer) describeRow(row message.Row) *rowDetails {
	t := row.Table
	if t == nil && row.Op == message.OpRead {
		return nil
	}

	out := &rowDetails{Operation: row.Op.String()}
	if t == nil {
		return out
	}

	if t != d.table {
		columns := lists.Map(t.Columns, func(c message.Column) storedColumn { return *storeColumn(&c) })
		d.table = t
		d.tableJSON, _ = json.Marshal(storedTable{t.System, t.Schema, t.Name, columns, t.Key, storeColumn(t.Rest), t.FullBefore, t.IsPartition})
	}

	out.LacksBefore = row.LacksBefore()
	for i := range t.Columns {
		note := columnNote{Column: i, Unchanged: row.IsUnchanged(i), JSONNull: row.IsJSONNull(i)}
		if before, ok := row.Before(i); len(before) > message.MaxBefore && !slices.Contains(t.Key, i) {
			out.LacksBefore = true
		} else if ok {
			note.Before = (*text)(&before)
		}

		if note != (columnNote{Column: i}) {
			out.Notes = append(out.Notes, note)
		}
	}

	without, _ := row.ComputedWithout()
	out.Table, out.KeyChanged, out.Original, out.ComputedWithout = d.tableJSON, row.KeyChanged(), row.Original(), string(without)

	return out
}

// restoredTable is the table of some letters.
type restoredTable struct {
	*message.Table
	// noted has one more column, which is part of its key. Notes about columns that a middleware has
	// removed refer to that one.
	noted *message.Table
}

// maxTables bounds the tables that a Restorer keeps.
const maxTables = 256

func (r *Restorer) findTable(raw json.RawMessage, removedColumn string) (*restoredTable, error) {
	name := string(raw) + removedColumn
	if known := r.tables[name]; known != nil {
		return known, nil
	}

	var stored storedTable
	if err := json.Unmarshal(raw, &stored); err != nil {
		return nil, err
	}

	if slices.ContainsFunc(stored.Key, func(i int) bool { return i < 0 || i >= len(stored.Columns) }) {
		return nil, errors.New("the key has a column that the table lacks")
	}

	columns := lists.Map(stored.Columns, func(c storedColumn) message.Column { return *c.restore() })
	t := &restoredTable{
		Table: &message.Table{
			System: stored.System, Schema: stored.Schema, Name: stored.Name, Columns: columns, Key: stored.Key,
			Rest: stored.Rest.restore(), FullBefore: stored.FullBefore, IsPartition: stored.IsPartition,
		},
		noted: &message.Table{
			Columns: append(slices.Clip(columns), message.Column{Name: removedColumn}), Key: append(slices.Clip(stored.Key), len(columns)),
		},
	}

	if r.tables == nil || len(r.tables) == maxTables {
		r.tables = map[string]*restoredTable{}
	}

	r.tables[name] = t
	return t, nil
}

// restoreRow describes the last message of a batch. row may be nil.
func (r *Restorer) restoreRow(batch *message.Batch, row *rowDetails) error {
	if row == nil {
		return nil
	}

	op := message.OpRead
	for ; op.String() != row.Operation; op++ {
		if op == message.OpTruncate {
			return fmt.Errorf("unknown operation %.40q", row.Operation)
		}
	}

	if row.Table == nil {
		batch.Describe(nil, op)
		return nil
	}

	table, err := r.findTable(row.Table, row.ComputedWithout)
	if err != nil {
		return err
	}

	last, removed := batch.Len()-1, len(table.Columns)
	batch.Describe(table.noted, op)
	for _, note := range row.Notes {
		if note.Column < 0 || note.Column >= removed {
			return errors.New("a note has a column that the table lacks")
		}

		note.restore(batch)
	}

	if row.KeyChanged {
		batch.NoteBefore(removed, nil)
	}

	if row.LacksBefore {
		batch.NoteLacksBefore()
	}

	if row.Original != nil {
		batch.NoteOriginal(row.Original)
	}

	if row.ComputedWithout != "" {
		batch.NoteComputedWithout(last, removed)
	}

	batch.SetTable(last, table.Table)
	return nil
}

func (n columnNote) restore(batch *message.Batch) {
	if n.Unchanged {
		batch.NoteUnchanged(n.Column)
	}

	if n.JSONNull {
		batch.NoteJSONNull(n.Column)
	}

	if n.Before != nil {
		batch.NoteBefore(n.Column, *n.Before)
	}
}
