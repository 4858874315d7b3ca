package pipeline

import (
	"strconv"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Entries names the steps of one part of a route, so that a letter can say which of them has refused its record.
type Entries struct {
	// Middlewares has a name for each middleware of the chain.
	Middlewares []string
	// End names the step after them: the write, the choice of a switch, or a request.
	End string
	// Peers has the value of steppath.MetaPeers for each name, or "".
	Peers map[string]string
	// IDSuffix ends the ids of the letters. It keeps them apart from those that other branches make of
	// the same record.
	IDSuffix string
	Counts   StepCounts
}

// at returns entries that end at middleware i.
func (e Entries) at(i int) Entries {
	if i < len(e.Middlewares) {
		e.Middlewares, e.End = e.Middlewares[:i], e.Middlewares[i]
	}

	e.Counts.End = e.Counts.ofMiddleware(i)
	return e
}

// routeEntries returns RouteEntries. d may be nil.
func (d *DeadLetters) routeEntries() Entries {
	if d == nil {
		return Entries{}
	}

	return d.RouteEntries
}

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
		dead := &letters[i]
		batch.AppendFrom(dead.record, 0)
		at := batch.Len() - 1
		batch.SetRow(at, message.Row{Table: batch.Row(at).Table}) // a refused delete must not delete in the dlq
		if own, ok := batch.Meta(at, route.IDKey); ok {
			batch.PutMeta(at, letter.MetaMessageID, own)
		}

		id := identity.AppendRecord(nil, dead.Ordinal)
		if part, ok := batch.Meta(at, route.PartKey); ok {
			id = append(append(id, '/'), part...)
		}

		batch.PutMeta(at, route.IDKey, append(id, dead.idSuffix...))
		batch.PutMeta(at, letter.MetaError, []byte(dead.cause))
		batch.PutMeta(at, letter.MetaRoute, []byte(claim.Route))
		batch.PutMeta(at, letter.MetaPartition, []byte(claim.Partition.ID))
		batch.PutMeta(at, letter.MetaOrdinal, strconv.AppendInt(nil, dead.Ordinal, 10))
		batch.PutMeta(at, letter.MetaPlace, []byte(dead.place))
		batch.PutMeta(at, letter.MetaDialectError, []byte(dead.cause))
		batch.PutMeta(at, letter.MetaDialectRoute, []byte(claim.Route))
		batch.PutMeta(at, letter.MetaDialectTime, now)
		letter.KeepOrigin(batch, at)
		if !d.Replayable {
			continue
		}

		batch.PutMeta(at, letter.MetaEntry, []byte(dead.entry))
		if dead.peers != "" {
			batch.PutMeta(at, steppath.MetaPeers, []byte(dead.peers))
		}

		if details := d.describer.Describe(dead.record, 0); details != nil {
			batch.PutMeta(at, letter.MetaDetails, details)
		}
	}

	return batch
}
