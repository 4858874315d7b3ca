package jsonfield

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// RecordEnd returns the sort key of the position after the record of message i.
func RecordEnd(b *message.Batch, i int) string {
	if b.Positions == nil {
		return b.End.Sort
	}

	return b.Positions.After(b.Msg(i)).Sort
}

// DropRefused removes the refused messages, for a step whose on_error is drop.
func DropRefused(b *message.Batch, refused []connectors.RowError) {
	b.DropRows(lists.Map(refused, func(row connectors.RowError) int { return row.Index }))
}
