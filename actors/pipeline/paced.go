package pipeline

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/throttle"
	"github.com/mqbridge/mqb/message"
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

		if err := r.runChain(ctx, chain, i, &portion, pass); err != nil {
			r.Stats.returnBatch(batch)
			*it = portion

			return err
		}

		if err := pass(portion); err != nil {
			r.Stats.returnBatch(batch)
			*it = item{}

			return err
		}
	}

	if filtered := batch.Filtered; start > 0 {
		batch.Keep(func(m int) bool { return m >= start })
		batch.Filtered = filtered
	}

	return nil
}

// portionEnd returns the end of at least size messages from start on. A portion ends only where reading can resume
// without a loss or a repeat, so never inside a record, or among messages that a middleware has held.
func portionEnd(batch *message.Batch, start, size int) int {
	for end := start + size; end < batch.Len() && batch.Positions != nil && batch.Limit == nil; end++ {
		if continuesRecord(batch, end) {
			continue
		}

		if after := batch.PositionAfter(end - 1); after.Compare(batch.From) > 0 && after.Compare(positionAfter(batch, end)) < 0 && after.Compare(batch.End) < 0 {
			return end
		}
	}

	return batch.Len()
}

// takePortion copies messages [start, end), and takes their dead letters and counts. The batch keeps the messages,
// because removing them each time would take quadratic time. The last portion counts what was filtered before.
func (it *item) takePortion(start, end int) item {
	batch, portion := it.batch, item{batch: message.NewBatch()}
	for m := start; m < end; m++ {
		portion.batch.AppendFrom(batch, m)
	}

	it.letters = slices.DeleteFunc(it.letters, func(letter deadLetter) bool {
		isPassed := letter.Ordinal <= batch.Msg(end-1).Ordinal
		if isPassed {
			portion.letters = append(portion.letters, letter)
		}

		return isPassed
	})

	part := portion.batch
	part.From, part.End, part.Positions, part.Limit = batch.From, batch.PositionAfter(end-1), batch.Positions, batch.Limit
	part.Read, part.Dropped = part.Len()+len(portion.letters), len(portion.letters)
	batch.From, batch.Read, batch.Dropped = part.End, batch.Read-part.Read, batch.Dropped-part.Dropped

	return portion
}
