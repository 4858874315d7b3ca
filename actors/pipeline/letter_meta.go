package pipeline

import (
	"strconv"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Metadata that a dead letter has in addition to that of its record. Its mqb.id is the
// identity of the record (message.Identity).
const (
	metaLetterError     = "mqb.dlq.error"
	metaLetterRoute     = "mqb.dlq.route"
	metaLetterPartition = "mqb.dlq.partition"
	metaLetterOrdinal   = "mqb.dlq.ordinal"
	metaLetterPlace     = "mqb.dlq.place"
	metaLetterID        = "mqb.dlq.message_id" // the record's own mqb.id, if it has one

	// Templates and programs that were written for mq-bridge read these.
	metaDialectError = "mq_bridge.dlq.error"
	metaDialectRoute = "mq_bridge.dlq.route"
	metaDialectTime  = "mq_bridge.dlq.timestamp_ms"
)

// buildMessages converts letters to messages for the dlq. The batch is valid until the
// next call.
func (d *DeadLetters) buildMessages(claim *connectors.Claim, letters []deadLetter) *message.Batch {
	if d.batch == nil {
		d.batch = message.NewBatch()
	}

	batch := d.batch
	batch.Clear()
	identity := claim.Identity()
	now := strconv.AppendInt(nil, time.Now().UnixMilli(), 10)
	for i := range letters {
		letter := &letters[i]
		batch.AppendFrom(letter.record, 0)
		at := batch.Len() - 1
		batch.SetRow(at, message.Row{Table: batch.Row(at).Table}) // a refused delete must not delete in the dlq
		if own, ok := batch.Meta(at, route.IDKey); ok {
			batch.PutMeta(at, metaLetterID, own)
		}

		id := identity.AppendRecord(nil, letter.Ordinal)
		if part, ok := batch.Meta(at, route.PartKey); ok {
			id = append(append(id, '/'), part...)
		}

		batch.PutMeta(at, route.IDKey, id)
		batch.PutMeta(at, metaLetterError, []byte(letter.cause))
		batch.PutMeta(at, metaLetterRoute, []byte(claim.Route))
		batch.PutMeta(at, metaLetterPartition, []byte(claim.Partition.ID))
		batch.PutMeta(at, metaLetterOrdinal, strconv.AppendInt(nil, letter.Ordinal, 10))
		batch.PutMeta(at, metaLetterPlace, []byte(letter.place))
		batch.PutMeta(at, metaDialectError, []byte(letter.cause))
		batch.PutMeta(at, metaDialectRoute, []byte(claim.Route))
		batch.PutMeta(at, metaDialectTime, now)
	}

	return batch
}
