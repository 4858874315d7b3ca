package pipeline

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
)

// startStages starts the loop that runs the middlewares between read and ready. It closes ready at its end.
func (r *run) startStages(ctx context.Context, g *errgroup.Group, read <-chan item, ready chan<- item) {
	if workers := newWorkerPool(&r.Config); workers != nil {
		s := &sequencer{run: r, group: g, workers: workers}
		g.Go(r.recoverPanic(func() error { return s.sequenceItems(ctx, read, ready) }))

		return
	}

	var chain []connectors.Middleware
	if len(r.Middlewares) == 1 {
		chain = r.Middlewares[0]
	}

	g.Go(r.recoverPanic(func() error { return r.stageLoop(ctx, chain, read, ready) }))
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

		r.Stats.waits.NoteQueues()

		var after error
		if it.batch != nil {
			if after = r.runSteps(working, chain, &it, pass); after != nil && working.Err() != nil {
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

// runSteps runs the middlewares over a batch, once it has room to grow.
func (r *run) runSteps(ctx context.Context, chain []connectors.Middleware, it *item, pass passOn) error {
	if len(chain) > 0 {
		defer bottleneck.BeginWork(ctx).End()
	}

	turn, err := r.out.awaitRoom(ctx, chain, it.batch)
	if err != nil {
		return err
	}

	return r.out.runChain(ctx, chain, 0, it, pass, turn)
}
