package pipeline

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// committer makes batches durable together with their position. The writer loop calls
// all methods except runBackground, which runs in its own goroutine of the same group,
// and returnUncommitted, which runs after all loops have ended.
type committer interface {
	// takeBatch takes ownership of batch. letters are the dead letters among its records.
	takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error
	// timerC fires when onTimer is due. It is nil if nothing is due.
	timerC() <-chan time.Time
	onTimer(ctx context.Context) error
	// flush returns when all batches taken so far are durable.
	flush(ctx context.Context) error
	// inheritedDone reports whether all promised parts of earlier runs are finished.
	inheritedDone() bool
	// finish ends runBackground. The writer loop makes no more calls.
	finish()
	runBackground(ctx context.Context) error
	// returnUncommitted counts the records that did not become durable as returned.
	returnUncommitted()
}

// outputRun is what a committer knows of its run. A route has one, and so has each of its legs.
type outputRun struct {
	refuser
	WritePolicy connectors.WritePolicy
	Store       checkpoint.Store
	// FinishOnly, Unpositioned and Varies are those of Config.
	FinishOnly, Unpositioned, Varies bool
	// drain is Config.Drain.
	drain <-chan struct{}
	// markDurable gets each position that the committer has made durable.
	markDurable func(message.Position)
}

func (r *outputRun) newCommitter(writer connectors.Writer) (committer, error) {
	rec, err := r.newCheckpointState()
	if err != nil {
		return nil, err
	}

	switch w := writer.(type) {
	case connectors.TxWriter:
		return newTxCommitter(r, w, rec), nil
	case connectors.PartWriter:
		return newPartCommitter(r, w, rec), nil
	case connectors.PlainWriter:
		return newDeferredCommitter(r, w, rec), nil
	}

	return nil, ErrNoCommitter
}

// checkpointState is the checkpoint record as this run knows it. The next commit
// succeeds only if the store still holds this version.
type checkpointState struct {
	out    *outputRun
	stored checkpoint.Record
	// verdicts holds the refused messages that the position has not passed.
	verdicts verdictSet
	// inherited are an earlier run's verdicts on messages that this run hasn't read yet. Only the
	// writer loop uses them.
	inherited verdictSet
	// lettered are the messages whose letters were stored while the route had several outputs.
	lettered verdictSet
	// isVolatile means that the record stays in memory, because no later run needs it.
	isVolatile bool
}

func (r *outputRun) newCheckpointState() (c checkpointState, err error) {
	c = checkpointState{out: r, stored: r.Claim.Record}
	if err := errors.Join(c.verdicts.load(c.stored.Verdicts), c.inherited.load(c.stored.Verdicts)); err != nil {
		return c, err
	}

	if r.ledger != nil {
		return c, nil // a leg keeps Lettered for the route
	}

	err = c.lettered.load(c.stored.Lettered[routeScope])
	if maps.DeleteFunc(c.lettered.messages, isPassed(c.stored.Position)); len(c.lettered.messages) == 0 {
		c.stored.Lettered = nil
	}

	for verdict := range c.lettered.messages {
		c.inherited.put(verdict, c.lettered.reason)
	}

	return c, err
}

// verdictsAfter returns the verdicts to store with position end: those of later
// records. Call dropPassedVerdicts once the position is committed.
func (c *checkpointState) verdictsAfter(end message.Position) *checkpoint.Verdicts {
	left := verdictSet{messages: maps.Clone(c.verdicts.messages), reason: c.verdicts.reason}
	maps.DeleteFunc(left.messages, isPassed(end))
	return left.encode()
}

func (c *checkpointState) dropPassedVerdicts(end message.Position) {
	maps.DeleteFunc(c.verdicts.messages, isPassed(end))
}

// isPassed returns a filter for verdicts that position end makes obsolete. Positions
// without a number pass a record once its letter is written, since letters are written
// before the position moves.
func isPassed(end message.Position) func(verdict checkpoint.Verdict, carried bool) bool {
	n, numbered := end.Number()
	return func(verdict checkpoint.Verdict, carried bool) bool {
		return numbered && verdict.Ordinal < n || !numbered && carried
	}
}

// commit replaces the stored record by next and tells the settler. checkpoint.Commit
// resolves unknown outcomes, so an error here ends the run.
func (c *checkpointState) commit(ctx context.Context, next checkpoint.Record) error {
	if err := c.out.Claim.Gate(); err != nil {
		return err
	}

	if c.isVolatile {
		c.stored = next
		c.announceCommit(next)
		return nil
	}

	// The process can be paused for any time between the gate check above and the
	// write below. Only the comparison inside the write fences a stale owner.
	hook.At("commit.before-write")
	rec, err := watched(&c.out.Stats.watches.store, func() (checkpoint.Record, error) {
		rec, err := checkpoint.Commit(ctx, c.out.Store, c.out.Claim.Key, c.stored, next)
		if err != nil && isTransient(err) {
			return c.retryCommit(ctx, next, rec, err)
		}

		return rec, err
	})
	if err != nil {
		return cause.At(cause.Store, err)
	}

	c.stored = rec
	c.announceCommit(rec)
	return nil
}

// A commit is retried at these intervals while its store can't be reached.
const commitRetry, commitRetryMax = 50 * time.Millisecond, time.Second

// isTransient reports whether the store was unreachable, so that the record is still ours.
func isTransient(err error) bool {
	class := connectors.Classify(err)
	return class == connectors.ClassConnection || class == connectors.ClassRetryable
}

// retryCommit repeats a commit while the store is unreachable, for example during an
// election or a database restart. It stops when the gate closes or after
// give_up_after. Ending the run instead would cost its epoch and its spooled part, and
// would read the same records again. stored is the record after the last attempt.
func (c *checkpointState) retryCommit(ctx context.Context, next, held checkpoint.Record, err error) (checkpoint.Record, error) {
	c.out.Claim.Log.Warn("commit failed, retrying", "error", err)
	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval, pace.MaxInterval = commitRetry, commitRetryMax
	return wait.Retry(ctx, func() (checkpoint.Record, error) {
		if err := c.out.Claim.Gate(); err != nil {
			return held, backoff.Permanent(err)
		}

		var err error
		held, err = checkpoint.Commit(ctx, c.out.Store, c.out.Claim.Key, held, next)
		if err != nil && !isTransient(err) {
			err = backoff.Permanent(err)
		}

		return held, err
	}, backoff.WithBackOff(pace), backoff.WithMaxElapsedTime(c.out.Claim.Spec.GiveUpAfter))
}

func (c *checkpointState) announceCommit(rec checkpoint.Record) {
	c.out.Stats.Commits.Add(1)
	c.out.Stats.Stored(rec)
	c.out.markDurable(rec.Position)
}

// optionalTimer is a timer that may be unset.
type optionalTimer struct{ timer *time.Timer }

func (a *optionalTimer) set(limit time.Duration) {
	if a.timer != nil {
		a.timer.Stop()
	}

	a.timer = time.NewTimer(limit)
}

func (a *optionalTimer) stop() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
}

func (a *optionalTimer) isSet() bool { return a.timer != nil }

func (a *optionalTimer) channel() <-chan time.Time {
	if a.timer == nil {
		return nil
	}

	return a.timer.C
}
