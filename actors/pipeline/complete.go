package pipeline

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// A run that doesn't end completes its output now and then. That copies a whole file, so the run
// waits completionRest times as long as the last completion took, and at least minCompletionRest.
const (
	completionRest    = 50
	minCompletionRest = 10 * time.Second
)

// flushAndComplete is flush for the end of a run. It also lets a completer show its records.
func flushAndComplete(ctx context.Context, c committer) error {
	if err := c.flush(ctx); err != nil {
		return err
	}

	return completeOutput(ctx, c)
}

func completeOutput(ctx context.Context, c committer) error {
	switch c := c.(type) {
	case *deferredCommitter:
		return c.complete(ctx)
	case *legsCommitter:
		for _, leg := range c.legs {
			if deferred, ok := leg.committer.(*deferredCommitter); ok && deferred.completer != nil {
				if err := awaitLegs(ctx, legItem{then: deferred.complete}, leg); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// completion is the part of a deferredCommitter that serves a completer.
type completion struct {
	completer  connectors.Completer // nil for other writers
	completeAt time.Time            // zero if nothing is due
	restUntil  time.Time
}

// scheduleCompletion is called when the output may have records that it doesn't show.
func (c *deferredCommitter) scheduleCompletion() {
	if c.completer != nil && !c.out.Claim.Spec.ExitOnEmpty {
		c.completeAt = c.restUntil
		c.setTimer()
	}
}

// complete commits what was written, and makes it visible.
func (c *deferredCommitter) complete(ctx context.Context) error {
	if c.completer == nil {
		return nil
	}

	if err := c.commit(ctx); err != nil {
		return err
	}

	c.completeAt = time.Time{}
	c.setTimer()

	began := time.Now()
	return c.completer.Complete(ctx, func(state []byte) error {
		c.restUntil = time.Now().Add(max(minCompletionRest, completionRest*time.Since(began)))
		next := c.record.stored
		next.SinkState = state
		return c.record.commit(ctx, next)
	})
}
