package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// startStages starts the middlewares between read and ready: one loop, or several
// workers and a sequencer. Either closes ready at its end.
func (r *run) startStages(ctx context.Context, g *errgroup.Group, read <-chan item, ready chan<- item) {
	if len(r.Middlewares) < 2 {
		var chain []connectors.Middleware
		if len(r.Middlewares) == 1 {
			chain = r.Middlewares[0]
		}

		g.Go(r.recoverPanic(func() error { return r.stageLoop(ctx, chain, read, ready) }))
		return
	}

	// An item is queued before a worker gets it. The queue has one slot per worker, so that a slow batch
	// or a slow writer stops the reader (invariant 8).
	line, work := make(chan *queuedItem, len(r.Middlewares)), make(chan *queuedItem)
	working, stop := r.stopOnDrain(ctx)
	g.Go(r.recoverPanic(func() error { return r.dispatchItems(ctx, read, line, work) }))
	for _, chain := range r.Middlewares {
		g.Go(r.recoverPanic(func() error {
			for queued := range work {
				r.processQueued(working, chain, queued)
			}

			return nil
		}))
	}

	g.Go(r.recoverPanic(func() error {
		defer stop()
		return r.sequenceItems(ctx, working, line, ready)
	}))
}

// stageLoop runs the middlewares of one chain. When a drain begins, a batch that waits in
// a middleware, such as a rate limiter, returns to the source with all later ones. A
// hand-off must not wait for a slow rate.
func (r *run) stageLoop(ctx context.Context, chain []connectors.Middleware, in <-chan item, out chan<- item) error {
	defer close(out)
	working, stop := r.stopOnDrain(ctx)
	defer stop()
	items := newHeldItems(chain, in, r.Claim.Spec.ExitOnEmpty)
	for {
		it, ok := items.next(working)
		if !ok {
			return nil
		}

		var after error
		if it.batch != nil {
			after = r.runMiddlewares(working, chain, &it)
			if after != nil && working.Err() != nil {
				r.returnBatch(it.batch)
				for it := range in { // the reader also stops, and closes the channel
					r.returnBatch(it.batch)
				}

				return ctx.Err() // nil for a drain
			}
		}

		if err := r.sendItem(ctx, out, it); err != nil {
			return err
		}

		if after != nil {
			return r.sendItem(ctx, out, item{err: after})
		}
	}
}

// queuedItem is an item in the sequencer's queue.
type queuedItem struct {
	item      item
	err       error // of runMiddlewares
	processed bool  // false if the worker panicked, which loses the batch
	done      chan struct{}
}

// dispatchItems queues each item, then passes it to a worker.
func (r *run) dispatchItems(ctx context.Context, in <-chan item, line, work chan<- *queuedItem) error {
	defer close(line)
	defer close(work)
	for it := range in {
		queued := &queuedItem{item: it, done: make(chan struct{})}
		if err := wait.Send(ctx, line, queued); err != nil {
			r.returnBatch(it.batch)
			return err
		}

		if it.batch == nil {
			queued.processed = true
			close(queued.done)
			continue
		}

		if err := wait.Send(ctx, work, queued); err != nil {
			// sequenceItems waits for this item and returns the batch to the source.
			queued.processed, queued.err = true, err
			close(queued.done)
			return err
		}
	}

	return nil
}

func (r *run) processQueued(ctx context.Context, chain []connectors.Middleware, queued *queuedItem) {
	defer close(queued.done)
	queued.err = r.runMiddlewares(ctx, chain, &queued.item)
	queued.processed = true
}

// sequenceItems passes items on in the order in which they were read. After an error, it
// returns all later batches to the source, even processed ones.
func (r *run) sequenceItems(ctx, working context.Context, line <-chan *queuedItem, out chan<- item) (err error) {
	defer close(out)
	ended := false
	for queued := range line {
		<-queued.done
		switch {
		case !queued.processed: // the worker panicked; Run counts the batch as returned
			ended = true
		case ended || err != nil:
			r.returnBatch(queued.item.batch)
		case queued.err != nil && working.Err() != nil:
			// A drain or the end of the run, as in stageLoop.
			r.returnBatch(queued.item.batch)
			ended, err = true, ctx.Err()
		default:
			if err = r.sendItem(ctx, out, queued.item); err == nil && queued.err != nil {
				ended, err = true, r.sendItem(ctx, out, item{err: queued.err})
			}
		}
	}

	return err
}

// runMiddlewares runs a chain over the item's batch, in place. After an error, the batch holds only
// the messages before the one that failed. They are written, so they pass through the rest of the
// chain, too.
func (r *run) runMiddlewares(ctx context.Context, chain []connectors.Middleware, it *item) (stop error) {
	for _, middleware := range chain {
		err := middleware.Process(ctx, it.batch)
		rows, isRefusal := errors.AsType[*connectors.RowsError](err)
		if err == nil || isRefusal {
			r.countParts(it.batch)
		}

		if isRefusal {
			err = r.handleRefused(it.batch, rows.Rows, &it.letters, false)
		} else if err != nil {
			// None of the batch is passed on, so its dead letters aren't written either.
			n := len(it.letters)
			it.letters = nil
			it.batch.Read -= n
			it.batch.Dropped -= n
			r.Stats.Returned.Add(int64(n + it.batch.CutBefore(0)))
		}

		if stop = cmp.Or(err, stop); err != nil && !isRefusal {
			break
		}
	}

	return stop
}

// countParts counts each message of a split record as one record, so that the counters add up.
func (r *run) countParts(batch *message.Batch) {
	if more := batch.Len() + batch.Dropped + batch.Filtered - batch.Read; more > 0 {
		batch.Read += more
		r.Stats.Read.Add(int64(more))
	}
}

// handleRefused applies on_error to the refused rows of batch. They become dead letters, are
// dropped and counted, or end the batch: then it is cut before the first of them.
// needsVerdict means that another run might accept them.
func (r *run) handleRefused(batch *message.Batch, rows []connectors.RowError, letters *[]deadLetter, verdict bool) error {
	var drop []int
	for _, row := range rows {
		if r.DeadLetters != nil {
			*letters = append(*letters, r.copyDeadLetter(batch, row.Index, row.Err, verdict))
		} else if err := r.rejectRecord(batch.Msg(row.Index).Ordinal, batch.Payload(row.Index), row.Err); err != nil {
			batch.DropRows(drop)
			r.Stats.Returned.Add(int64(batch.CutBefore(row.Index - len(drop))))
			return err
		}

		drop = append(drop, row.Index)
	}

	batch.DropRows(drop)
	return nil
}

// rejectRecord applies on_error to one record. nil means that it was dropped and counted.
// A caller that waits for an answer decides itself what to do about its record.
func (r *run) rejectRecord(ordinal int64, payload []byte, err error) error {
	if r.caller != nil {
		r.caller.Refuse(ordinal, err)
		if r.Claim.Spec.OnError == route.OnErrorStop {
			r.ledger.noteRefused(ordinal, false)
			return nil
		}
	}

	stop := r.Claim.Reject(context.Background(), connectors.BadRecord{
		Ordinal: ordinal,
		Place:   r.recordPlace(ordinal),
		Err:     err,
		Payload: payload,
	})
	if stop == nil {
		r.ledger.noteRefused(ordinal, false)
	}

	return stop
}

// recordPlace describes where to find a record, given only its number.
func (r *run) recordPlace(ordinal int64) string {
	if first, end, _ := message.RunNumbers(r.Claim.Epoch); r.Prompt && first > 0 && first <= ordinal && ordinal < end {
		return fmt.Sprintf("%s message %d of this run", r.Claim.Partition.ID, ordinal-first+1) // a queue has no numbers
	}

	return fmt.Sprintf("%s record %d (the first is 0)", r.Claim.Partition.ID, ordinal)
}
