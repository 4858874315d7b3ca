package changes

import (
	"encoding/json"
	"fmt"
	"sort"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// maxNamedKey is the longest key that names a row. That of a table with REPLICA IDENTITY FULL may be the whole row.
const maxNamedKey = 256

// keyedPositions adds the table and the key of each change to the positions of a batch.
type keyedPositions struct {
	message.Positioner
	keys recordname.Keys
}

// noteKey remembers the table and the key of the last message, since steps may remove both.
func (a *Adder) noteKey(batch *message.Batch, change *Change) {
	if batch.Positions == nil {
		return
	}

	positions, ok := batch.Positions.(*keyedPositions)
	if !ok {
		positions = &keyedPositions{Positioner: batch.Positions}
		if a.lastKeys != nil {
			positions.keys.Reserve(a.lastKeys)
		}

		batch.Positions, a.lastKeys = positions, &positions.keys
	}

	columns, key := change.KeyColumns, change.Key
	if len(key) == 0 || len(key) > maxNamedKey {
		columns, key = nil, nil
	}

	positions.keys.Add(batch.Msg(batch.Len()-1).Ordinal, change.Schema, change.Table, columns, key)
}

// NameRecord implements recordname.Namer.
func (p *keyedPositions) NameRecord(m *message.Message) string {
	parts := p.keys.Parts(m.Ordinal)
	if parts == nil {
		return ""
	}

	table := parts[0] + "." + parts[1]
	if parts[3] != "" {
		return nameRow(table, []byte(parts[2]), []byte(parts[3]))
	}

	if unkeyed, ok := p.Positioner.(unkeyedNamer); ok {
		return unkeyed.nameUnkeyed(table, m)
	}

	return table
}

// nameRow takes the columns and the values of a key as JSON arrays.
func nameRow(table string, keyColumns, key []byte) string {
	var columns []string
	var values []json.RawMessage
	if json.Unmarshal(keyColumns, &columns) != nil || json.Unmarshal(key, &values) != nil || len(columns) != len(values) {
		return fmt.Sprintf("%s, key %.200s", table, key)
	}

	return recordname.Row(table, columns, lists.Map(values, func(value json.RawMessage) string { return string(value) }))
}

// unkeyedNamer names a row of a table without a key.
type unkeyedNamer interface {
	nameUnkeyed(table string, m *message.Message) string
}

func (p *RowPositions) nameUnkeyed(table string, m *message.Message) string {
	return recordname.Row(table, p.Columns, recordname.Split(p.keys, p.ends, int(m.Ordinal-p.Number)))
}

// nameUnkeyed prints the transaction, so T should be a fmt.Stringer.
func (p *Positions[T]) nameUnkeyed(table string, m *message.Message) string {
	part := p.parts[sort.Search(len(p.parts), func(i int) bool { return p.parts[i].first > m.Ordinal })-1]
	return fmt.Sprintf("%s in %v, change %d", table, part.transaction, part.before+m.Ordinal-part.first+1)
}
