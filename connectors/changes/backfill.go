package changes

import (
	"bytes"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/message"
)

// Backfill is the state of the first copy of the tables. It is part of a position and immutable.
//
// Each run reads its rows in one transaction, and remembers its snapshot. Changes are read from a
// point before the first snapshot. A change is left out if the run that read its row saw it already.
// So the copy can resume at any row, and joins the changes without a gap or a repeat.
type Backfill struct {
	// Table and Key are those of the last row that was read.
	Table string `json:"table,omitempty"`
	Key   RowKey `json:"key,omitempty"`
	Done  bool   `json:"done,omitempty"`
	Views []View `json:"views,omitempty"`
	// Until is where the log ended when the last view began. No view sees later transactions.
	Until string `json:"until,omitempty"`

	// Stamp is that of Table when Key was read, if it is known.
	Stamp KeyStamp `json:"stamp,omitzero"`
	// Names has the names by which renamed and new tables are sorted, by the server's number of the table.
	Names map[uint32]string `json:"names,omitempty"`
	// Truncated has the tables whose copied rows a truncate has removed. None of their changes is left out.
	Truncated []uint32 `json:"truncated,omitempty"`
}

// KeyStamp has hashes of what decides the order of a table's rows.
type KeyStamp struct {
	// Order changes with the table's identity, and with the types and collations of its key.
	Order uint32 `json:"order"`
	// If Columns and Files both change, a migration may have given the rows other keys.
	Columns uint32 `json:"columns"`
	Files   uint32 `json:"files"`
}

// RowKey has the columns of a key as text.
type RowKey map[string]string

// View is what the transaction of one run could see. It covers the rows after Table and Key, up
// to the next view.
type View struct {
	Table    string `json:"table,omitempty"`
	Key      RowKey `json:"key,omitempty"`
	Snapshot string `json:"snapshot"` // in the server's format
	// Version is that of its rows, if later changes need it to get higher ones.
	Version int64 `json:"version,omitempty"`
	// Order is the KeyStamp.Order of Table, if it is known.
	Order uint32 `json:"order,omitempty"`
}

// IsCopying reports whether rows have to be copied before changes are read.
func (b *Backfill) IsCopying() bool { return b != nil && !b.Done }

// Resume returns the state of a run that sees a snapshot.
func (b *Backfill) Resume(snapshot, until string) *Backfill {
	state := *b
	next := View{Table: state.Table, Key: state.Key, Snapshot: snapshot}
	if last := len(state.Views) - 1; last >= 0 && state.Views[last].Table == next.Table && maps.Equal(state.Views[last].Key, next.Key) {
		state.Views = state.Views[:last] // it has no rows
	}

	state.Views, state.Until = append(slices.Clip(state.Views), next), until
	return &state
}

// Finish returns the state after the last row.
func (b *Backfill) Finish() *Backfill {
	state := *b
	state.Done, state.Table, state.Key = true, "", nil
	return &state
}

// Covering returns the view that read a row. isAfter reports whether the row comes after the
// beginning of a view.
func (b *Backfill) Covering(isAfter func(view *View) (bool, error)) (*View, error) {
	for i := len(b.Views) - 1; i > 0; i-- {
		if covers, err := isAfter(&b.Views[i]); err != nil || covers {
			return &b.Views[i], err
		}
	}

	return &b.Views[0], nil
}

// Remaining returns what is new in a change, or "" if the copied rows have all of it. An update
// of the key may move a row between two views. Then only one side of it is new.
func Remaining(operation string, hasOld, hasNew bool) string {
	switch {
	case hasOld && hasNew:
		return ""
	case hasNew:
		return "delete"
	case hasOld:
		return "insert"
	}

	return operation
}

// FirstNumber returns the lowest possible number for the next copied row. Rows may have changed since
// an earlier run. That run's verdicts must not be applied to different rows.
func FirstNumber(record checkpoint.Record, number int64) int64 {
	refused, err := record.Verdicts.Decode()
	if err != nil || len(refused) == 0 {
		return number
	}

	return max(number, refused[len(refused)-1]+1)
}

// RowPositions makes the positions of a batch of copied rows.
type RowPositions struct {
	// At returns the position of a state. number is that of the next row.
	At func(state *Backfill, number int64) message.Position

	Start   *Backfill
	Number  int64 // of the first row
	Table   string
	Columns []string // of the key

	keys   []byte // values of the keys, each followed by a zero
	ends   []int  // of each row's part of keys
	isLast bool   // no rows follow this batch
}

// AddValue adds a value of the next row's key. EndRow follows the last one.
func (p *RowPositions) AddValue(value []byte) { p.keys = append(append(p.keys, value...), 0) }

// EndRow ends the key of a row.
func (p *RowPositions) EndRow() { p.ends = append(p.ends, len(p.keys)) }

// Next returns the number of the next row.
func (p *RowPositions) Next() int64 { return p.Number + int64(len(p.ends)) }

// After implements message.Positioner.
func (p *RowPositions) After(m *message.Message) message.Position {
	return p.At(p.state(int(m.Ordinal-p.Number)), m.Ordinal+1)
}

// End returns the state after the last row.
func (p *RowPositions) End() *Backfill { return p.state(len(p.ends) - 1) }

// state returns the state after row i.
func (p *RowPositions) state(i int) *Backfill {
	if p.isLast && i == len(p.ends)-1 {
		return p.Start.Finish()
	}

	from := 0
	if i > 0 {
		from = p.ends[i-1]
	}

	state := *p.Start
	state.Table, state.Key = p.Table, RowKey{}
	for column, text := range bytes.Split(p.keys[from:p.ends[i]-1], []byte{0}) {
		state.Key[p.Columns[column]] = string(text)
	}

	return &state
}
