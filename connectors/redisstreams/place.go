package redisstreams

import (
	"github.com/mqbridge/mqb/message"
)

// NameDelivery names an entry by its id.
func (f *feed) NameDelivery(id string) string { return f.stream + "@" + id }

// NameRecord implements recordname.Namer.
func (r *logReader) NameRecord(m *message.Message) string {
	return r.stream + "@" + idBefore(m.Ordinal+1)
}
