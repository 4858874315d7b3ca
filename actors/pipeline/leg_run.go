package pipeline

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// legRun is the run of one leg.
type legRun struct {
	*Leg
	out       *outputRun
	committer committer
	items     chan legItem
	covered   message.Position // where the leg continues; it skips earlier records
	caughtUp  bool
	isDone    atomic.Bool // all parts promised by earlier runs are finished

	durable message.Position // guarded by legsCommitter.mu
}

// legItem is a batch with its dead letters. If done is set instead, the leg closes it after
// all earlier batches, and with flush, when they are durable.
type legItem struct {
	item
	done  chan struct{}
	flush bool
	// then runs in the leg's loop before done is closed. It may be nil.
	then func(ctx context.Context) error
}

// skipCovered removes the records that the leg has made durable in an earlier run.
func (l *legRun) skipCovered(batch *message.Batch) {
	if l.caughtUp {
		return
	}

	covered := 0
	for covered < batch.Len() && positionAfter(batch, covered).Compare(l.covered) <= 0 {
		covered++
	}

	batch.Keep(func(i int) bool { return i >= covered })
	batch.Read, batch.Filtered = batch.Len(), 0
	l.Stats.Covered.Add(int64(covered))
	l.Stats.Read.Add(int64(covered))
	l.caughtUp = batch.End.Compare(l.covered) >= 0
	if l.caughtUp && batch.From.Compare(l.covered) < 0 {
		batch.From = l.covered // the position must not go back if the first record stops the leg
	}
}

// positionAfter returns the position after message i. Batch.PositionAfter would return the
// end of the batch for the last message, although a leg may get only some of its records.
func positionAfter(batch *message.Batch, i int) message.Position {
	if batch.Positions == nil {
		return batch.End
	}

	return batch.Positions.After(batch.Msg(i))
}

// describeError adds the name of the leg. err may be nil.
func (l *legRun) describeError(err error) error {
	if err == nil {
		return nil
	}

	return cause.Mark(fmt.Errorf("output %s: %w", l.Name, err), cause.Cause{Leg: l.Name})
}

// send passes a batch to the leg, unless it ends before the leg's position.
func (l *legRun) send(ctx context.Context, it item) error {
	if it.batch.End.Compare(l.covered) < 0 {
		it.batch.Release()
		return nil
	}

	select {
	case l.items <- legItem{item: it}:
		return nil
	case <-ctx.Done():
		l.Stats.returnBatch(it.batch)
		return ctx.Err()
	}
}

// writeLoop passes batches to the committer of the leg. If another leg fails, it commits what it
// has written, so that the next run doesn't repeat it.
func (l *legRun) writeLoop(ctx context.Context, otherFailed <-chan struct{}) error {
	defer l.committer.finish()
	defer l.Stats.watches.reset()
	for {
		select {
		case it, ok := <-l.items:
			switch {
			case !ok:
				return nil
			case it.done != nil:
				if it.flush {
					if err := l.committer.flush(ctx); err != nil {
						return err
					}
				}

				if it.then != nil {
					if err := it.then(ctx); err != nil {
						return err
					}
				}

				l.isDone.Store(l.committer.inheritedDone())
				close(it.done)
			default:
				if err := l.committer.takeBatch(ctx, it.batch, it.letters); err != nil {
					return err
				}

				l.isDone.Store(l.committer.inheritedDone())
			}
		case <-otherFailed:
			if ctx.Err() != nil {
				return ctx.Err()
			}

			return flushAndComplete(ctx, l.committer)
		case <-l.committer.timerC():
			if err := l.committer.onTimer(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitLegs passes a request without a batch to legs, and returns when all have handled it.
func awaitLegs(ctx context.Context, request legItem, legs ...*legRun) error {
	waiting := make([]chan struct{}, len(legs))
	for i, l := range legs {
		request.done = make(chan struct{})
		waiting[i] = request.done
		if err := wait.Send(ctx, l.items, request); err != nil {
			return err
		}
	}

	for _, done := range waiting {
		if err := wait.For(ctx, done); err != nil {
			return err
		}
	}

	return nil
}
