package pipeline

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// runDirect supervises a writer that moves the rows by itself. A drain just stops it: the next run continues
// after its last commit.
func (r *run) runDirect(ctx context.Context, writer connectors.DirectWriter) error {
	record, err := r.out.newCheckpointState()
	if err != nil {
		return err
	}

	defer r.Stats.timeRun()()

	var position atomic.Pointer[string]
	committed := func(rows int64, reached string) {
		r.Stats.Read.Add(rows)
		r.InputCount.addIn(int(rows))
		r.InputCount.addOut(int(rows))
		r.Counts.End.addIn(int(rows))
		r.Stats.countDurable(tally{read: rows, rows: rows})
		if reached != "" {
			position.Store(&reached)
		}

		if rows > 0 { // only then has a failing run made progress
			r.Stats.Commits.Add(1)
		}
	}

	running, stop := r.stopOnDrain(ctx)
	defer stop()
	group, running := errgroup.WithContext(running)
	group.Go(r.recoverPanic(func() error {
		defer stop()
		return writer.Run(cause.WithWatch(running, &r.Stats.watches.output), committed)
	}))
	group.Go(r.recoverPanic(func() error {
		for range wait.Ticks(running, r.Claim.Spec.CheckpointInterval) {
			// The copy is only for display, so the writer may continue without it.
			if err := record.showPosition(ctx, position.Load()); err != nil && !errors.Is(err, connectors.ErrGateClosed) {
				return err
			}
		}

		return nil
	}))

	switch err = group.Wait(); {
	case ctx.Err() != nil:
		return r.endCause(ctx, ctx.Err())
	case err != nil && (!wait.IsClosed(r.Drain) || r.panicked.Load() != nil):
		return err
	case err == nil:
		r.ends.endReached(r.ends.nextEnd())
	}

	return record.showPosition(ctx, position.Load())
}

// showPosition copies the position of a DirectWriter into the record, where statuses and metrics find it.
func (c *checkpointState) showPosition(ctx context.Context, position *string) error {
	if position == nil || *position == string(c.stored.Position.Token) {
		return nil
	}

	next := c.stored
	number, _ := next.Position.Number()
	next.Position = message.Position{Token: []byte(*position), Sort: message.SortKey(number + 1)}
	return c.commit(ctx, next)
}
