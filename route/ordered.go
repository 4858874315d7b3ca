package route

import (
	"reflect"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// Ordered is a field of a config that takes a mapping of anything and keeps the
// order in which it was written.
type Ordered []OrderedEntry

// OrderedEntry is one key of an Ordered. A mapping in Value is an Ordered again, a
// list an []any; scalars are string, bool, int64, json.Number or nil.
type OrderedEntry struct {
	Key   string
	Value any
}

var orderedType = reflect.TypeFor[Ordered]()

func (n *node) orderedValue() any {
	switch n.kind {
	case mappingNode:
		o := make(Ordered, len(n.entries))
		for i := range n.entries {
			o[i] = OrderedEntry{n.entries[i].key, n.entries[i].value.orderedValue()}
		}

		return o
	case sequenceNode:
		return lists.Map(n.items, (*node).orderedValue)
	}

	return n.plainValue()
}
