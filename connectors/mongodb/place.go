package mongodb

import (
	"strings"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (b *batchPositions) NameRecord(m *message.Message) string {
	if id := b.ids.Parts(m.Ordinal); id != nil {
		return nameDocument(b.collection, strings.Join(id, ""))
	}

	return ""
}

// NameDelivery names a document by its _id.
func (q *queue) NameDelivery(document tag) string {
	return nameDocument(q.coll.Name(), string(idText(document.id)))
}

func nameDocument(collection, id string) string {
	return recordname.Row(collection, []string{"_id"}, []string{id})
}
