package nats

import (
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (r *reader) NameRecord(m *message.Message) string { return r.nameRecord(m.Ordinal) }

func (r *reader) nameRecord(ordinal int64) string {
	if _, isCore := r.feed.(*subscriptionFeed); isCore {
		return recordname.InRun(r.claim.Partition.ID, r.claim.Epoch, ordinal)
	}

	return fmt.Sprintf("%s@%d", r.claim.Partition.ID, ordinal)
}

// NameDelivery names a message by the stream and the sequence, which are part of its reply subject.
func (*queue) NameDelivery(reply string) string {
	info, err := (&nats.Msg{Reply: reply, Sub: &nats.Subscription{}}).Metadata()
	if err != nil {
		return ""
	}

	return fmt.Sprintf("%s@%d", info.Stream, info.Sequence.Stream)
}
