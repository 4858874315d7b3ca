package pipeline

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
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
		return r.sequenceItems(ctx, working, stop, line, ready)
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
	pass := func(portion item) error { return r.sendItem(ctx, out, portion) }

	for {
		it, ok := items.next(working)
		if !ok {
			return nil
		}

		var after error
		if it.batch != nil {
			if after = it.batch.AwaitRoom(working); after == nil {
				after = r.out.runMiddlewares(working, chain, &it, pass)
			}

			if after != nil && working.Err() != nil {
				r.Stats.returnBatch(it.batch)
				for it := range in { // the reader also stops, and closes the channel
					r.Stats.returnBatch(it.batch)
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
			r.Stats.returnBatch(it.batch)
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
	queued.err = r.out.runMiddlewares(ctx, chain, &queued.item, nil)
	queued.processed = true
}

// sequenceItems passes items on in the order in which they were read. After an error, it
// returns all later batches to the source, even processed ones. It also stops the workers then, since
// a handler would continue its effects until the writer has finished.
func (r *run) sequenceItems(ctx, working context.Context, stopWorkers func(), line <-chan *queuedItem, out chan<- item) (err error) {
	defer close(out)
	ended := false
	for queued := range line {
		<-queued.done
		switch {
		case !queued.processed: // the worker panicked; Run counts the batch as returned
			ended = true
		case ended || err != nil:
			r.Stats.returnBatch(queued.item.batch)
		case queued.err != nil && working.Err() != nil:
			// A drain or the end of the run, as in stageLoop.
			r.Stats.returnBatch(queued.item.batch)
			ended, err = true, ctx.Err()
		default:
			if queued.err != nil {
				stopWorkers()
			}

			if err = r.sendItem(ctx, out, queued.item); err == nil && queued.err != nil {
				ended, err = true, r.sendItem(ctx, out, item{err: queued.err})
			}
		}
	}

	return err
}
