package tabular

import (
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// sourceColumn returns how the field reads a column. A field that has had INT96 without a zone keeps its type,
// instead of becoming text.
func (f *field) sourceColumn(from *message.Column) *message.Column {
	if colconv.IsZonedInt96(from) && f.shape.kinds() == kindTimestamp && f.shape.scale == nanoseconds {
		return anyTimestamp
	}

	return from
}
