package delivery

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// deliveryNamer is a Queue whose tags tell where a message is, such as its sequence in a stream.
type deliveryNamer[Tag any] interface{ NameDelivery(tag Tag) string }

// namedPositions is the message.Positioner of a Reader.
type namedPositions[Tag any] struct{ *Reader[Tag] }

// NameRecord implements recordname.Namer.
func (p namedPositions[Tag]) NameRecord(m *message.Message) string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if i := m.Ordinal - p.first; i >= 0 && i < int64(len(p.pending)) {
		return p.nameMessage(m.Ordinal, p.pending[i], p.ids[i])
	}

	return ""
}

func (r *Reader[Tag]) nameMessage(ordinal int64, tag Tag, id string) string {
	if namer, ok := r.queue.(deliveryNamer[Tag]); ok {
		return namer.NameDelivery(tag)
	}

	if id != "" {
		return fmt.Sprintf("%s, message id %.100q", r.claim.Partition.ID, id)
	}

	return recordname.InRun(r.claim.Partition.ID, r.claim.Epoch, ordinal)
}
