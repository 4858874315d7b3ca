package pipeline

import (
	"context"
	"slices"
	"sort"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// passOn gives an item to the next part of the route, which owns it from then on.
type passOn func(it item) error

// passPortions divides a batch that has reached the middleware chain[i], if that sets a pace. Each portion is a batch
// with its own position, so an output gets it at once and can commit it. The last one stays in it. After an error,
// it has what is left to write, or no batch if pass has failed. All later portions have returned to the source.
func (r *refuser) passPortions(ctx context.Context, chain []connectors.Middleware, i int, it *item, pass passOn) error {
	pacer, ok := chain[i].(throttle.Pacer)
	if !ok || pass == nil {
		return nil
	}

	batch, start := it.batch, 0
	for end := portionEnd(batch, start, pacer.Portion()); end < batch.Len(); end = portionEnd(batch, start, pacer.Portion()) {
		portion := it.takePortion(start, end)
		start = end

		if err := r.passPortion(ctx, chain, i, it, portion, pass); err != nil {
			return err
		}
	}

	if filtered := batch.Filtered; start > 0 {
		batch.Keep(func(m int) bool { return m >= start })
		batch.Filtered = filtered
	}

	return nil
}

// passPortion runs a portion of it through the middlewares from chain[from] on, and passes it on.
func (r *refuser) passPortion(ctx context.Context, chain []connectors.Middleware, from int, it *item, portion item, pass passOn) error {
	err := r.runChain(ctx, chain, from, &portion, pass, heldTurn{})
	if err == nil {
		err, portion = pass(portion), item{}
	}

	if err != nil {
		r.Stats.returnBatch(it.batch)
		*it = portion
	}

	return err
}

// portionEnd returns the end of at least size messages from start on.
func portionEnd(batch *message.Batch, start, size int) int {
	end := min(start+size, batch.Len())
	for end < batch.Len() && !canEndPortion(batch, end) {
		end++
	}

	return end
}

// canEndPortion reports whether reading can resume before message end without a loss or a repeat. It never
// can inside a record, or among messages that a middleware has held.
func canEndPortion(batch *message.Batch, end int) bool {
	if batch.Positions == nil || batch.Limit != nil || continuesRecord(batch, end) {
		return false
	}

	after := batch.PositionAfter(end - 1)

	return after.Compare(batch.From) > 0 && after.Compare(positionAfter(batch, end)) < 0 && after.Compare(batch.End) < 0
}

// canEndGrown is canEndPortion for a batch that has grown. Changes stay together: an output may commit a portion
// alone, and a part of a transaction may break a deferred constraint.
func canEndGrown(batch *message.Batch, end int) bool {
	return batch.Row(end-1).Op == message.OpRead && batch.Row(end).Op == message.OpRead && canEndPortion(batch, end)
}

// minPortion is the fewest messages in a large portion, and in the rest of its batch.
const minPortion = 16

// canEndLarge is canEndGrown before a service. If that refuses a record, the other records of its batch show whether
// the record or the service is at fault. So portions must not leave a record alone.
func canEndLarge(batch *message.Batch, end int) bool {
	return end >= minPortion && batch.Len()-end >= minPortion && canEndGrown(batch, end)
}

// takesSmallPortions reports whether the output gathers records by its own rules, as tables and files do. Others make
// a request of each batch, and pack makes a message of it.
func (cfg *Config) takesSmallPortions() bool {
	switch cfg.Writer.(type) {
	case connectors.TxWriter, connectors.PartWriter, connectors.StatefulWriter:
		steps := slices.Concat(cfg.Claim.Spec.Input.Middlewares, cfg.Claim.Spec.Output.Middlewares)
		return !slices.ContainsFunc(steps, func(step route.Middleware) bool { return step.Capabilities().Packs })
	}

	return false
}

// takePortion copies messages [start, end), and takes their dead letters and counts. The batch keeps the messages,
// because removing them each time would take quadratic time. The last portion counts what was filtered before.
func (it *item) takePortion(start, end int) item {
	batch, part := it.batch, message.NewBatch()
	for m := start; m < end; m++ {
		part.AppendFrom(batch, m)
	}

	return it.divide(part, growth.Cut{LastOrdinal: batch.Msg(end - 1).Ordinal, End: batch.PositionAfter(end - 1)})
}

// takeGrown takes the results before a cut out of the batch, with the memory that holds them. Only the rest is copied.
// The batch keeps its lease, which so covers one portion after the other.
func (it *item) takeGrown(cut growth.Cut) item {
	batch, part := it.batch, message.NewBatch()
	end := sort.Search(batch.Len(), func(m int) bool { return batch.Msg(m).Ordinal > cut.LastOrdinal })
	for m := end; m < batch.Len(); m++ {
		part.AppendFrom(batch, m)
	}

	batch.Truncate(end)
	batch.Exchange(part)

	return it.divide(part, cut)
}

// divide makes a portion of part, with the positions, dead letters and counts before a cut.
func (it *item) divide(part *message.Batch, cut growth.Cut) item {
	batch, portion := it.batch, item{batch: part}
	it.letters = slices.DeleteFunc(it.letters, func(letter deadLetter) bool {
		isPassed := letter.Ordinal <= cut.LastOrdinal
		if isPassed {
			portion.letters = append(portion.letters, letter)
		}

		return isPassed
	})

	part.ChargeCopy(batch)
	part.From, part.End, part.Positions, part.Limit = batch.From, cut.End, batch.Positions, batch.Limit
	part.Read, part.Dropped = part.Len()+len(portion.letters), len(portion.letters)
	batch.From, batch.Read, batch.Dropped = part.End, batch.Read-part.Read, batch.Dropped-part.Dropped

	return portion
}
