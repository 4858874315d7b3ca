package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// writeWithRetries writes messages [i, j) of a batch by the rules of the output's middlewares
// retry and timeout (middleware/retry.go has the pauses). A *RowsError names the messages that
// on_error has to decide about; all others are written. Any other error ends the run.
//
// A retry doesn't repeat messages that were written before. An error that isn't the
// message's fault, such as a lost connection, never makes a dead letter, unless all
// retries failed.
func (c *deferredCommitter) writeWithRetries(ctx context.Context, batch *message.Batch, i, j int) error {
	policy, life := &c.run.WritePolicy, ctx
	if policy.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, policy.Timeout)
		defer cancel()
	}

	var refused []connectors.RowError
	rest := []rowRange{{i, j}}
	var pace *backoff.ExponentialBackOff
	for attempt := 1; ; attempt++ {
		var failed []connectors.RowError // to be retried
		for k, sp := range rest {
			err := c.writeOnce(ctx, batch, sp)
			rows, isRows := errors.AsType[*connectors.RowsError](err)
			switch {
			case isRows:
				for _, row := range rows.Rows {
					if isRetryable(row.Err) {
						failed = append(failed, row)
					} else {
						refused = append(refused, row)
					}
				}
			case err != nil:
				// The whole call failed. Retry its messages, and those of the ranges after it.
				if !isRetryable(err) && connectors.Classify(err) != connectors.ClassRetryable {
					return err
				}

				for _, left := range rest[k:] {
					for n := left.from; n < left.to; n++ {
						failed = append(failed, connectors.RowError{Index: n, Err: err})
					}
				}
			}

			if err != nil && rows == nil {
				break
			}
		}

		if len(failed) == 0 {
			return newRowsError(refused)
		}

		cause := failed[0].Err
		if ctx.Err() != nil {
			return timeoutError(life, policy.Timeout, cause)
		}

		if policy.Retry == nil || attempt >= policy.Retry.Attempts {
			c.suggestRetry(j - failed[0].Index - len(failed) - len(refused))
			return c.giveUpOnRows(failed, refused, attempt)
		}

		if pace == nil {
			pace = &backoff.ExponentialBackOff{InitialInterval: policy.Retry.Initial, MaxInterval: policy.Retry.Max, Multiplier: policy.Retry.Multiplier, RandomizationFactor: backoff.DefaultRandomizationFactor}
			pace.Reset()
		}

		c.run.Claim.Log.Warn("write failed, retrying", "attempt", attempt, "messages", len(failed), "error", cause)
		if wait.Sleep(ctx, pace.NextBackOff()) != nil {
			return timeoutError(life, policy.Timeout, cause)
		}

		if err := c.run.Claim.Gate(); err != nil {
			return err
		}

		rest = groupRows(failed)
	}
}

// writeOnce makes one attempt to write a range.
func (c *deferredCommitter) writeOnce(ctx context.Context, batch *message.Batch, s rowRange) (err error) {
	began := c.run.Stats.startWrite()
	defer func() { c.run.Stats.finishWrite(began, s.to-s.from, err, c.statefulWriter != nil) }()

	limit := c.run.WritePolicy.AttemptTimeout
	if limit == 0 {
		return c.writeRange(ctx, batch, s)
	}

	try, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = c.writeRange(try, batch, s)
	if err != nil && try.Err() != nil && ctx.Err() == nil {
		if _, ok := errors.AsType[*connectors.RowsError](err); ok {
			return err
		}

		return asRetryable(fmt.Errorf("timeout of %v: %w", limit, err))
	}

	return err
}

// writeRange writes a range, and passes its replies on.
func (c *deferredCommitter) writeRange(ctx context.Context, batch *message.Batch, s rowRange) error {
	if c.replyWriter == nil {
		return c.writer.Write(ctx, batch, s.from, s.to)
	}

	c.replies.Clear()
	err := c.replyWriter.WriteReply(ctx, batch, s.from, s.to, c.replies)
	c.answer(c.replies)
	return err
}

// withTimeout returns the context of a transaction or a part, which has one attempt.
func (r *run) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := r.WritePolicy.AttemptTimeout
	if t := r.WritePolicy.Timeout; t > 0 && (limit == 0 || t < limit) {
		limit = t
	}

	if limit == 0 {
		return ctx, func() {}
	}

	return context.WithTimeout(ctx, limit)
}

// suggestRetry warns if the next run repeats messages that were written after a failed one. That
// keeps their order, but a service that fails now and then gets each message many times.
func (c *deferredCommitter) suggestRetry(repeated int) {
	if repeated > 0 && c.run.WritePolicy.Retry == nil && c.statefulWriter == nil {
		c.run.Claim.Log.Warn("messages after a failed one are sent again (add the middleware retry, which repeats only failed ones)", "messages", repeated)
	}
}

// giveUpOnRows decides about messages whose last attempt failed. With retries and a dlq
// they become dead letters. A connection error ends the run instead, since it isn't the
// message's fault.
func (c *deferredCommitter) giveUpOnRows(failed, refused []connectors.RowError, attempts int) error {
	for _, row := range failed {
		if connectors.Classify(row.Err) == connectors.ClassConnection || c.run.WritePolicy.Retry == nil || c.run.DeadLetters == nil {
			first := failed[0].Index
			for _, other := range refused {
				first = min(first, other.Index)
			}

			return &unwrittenError{first, row.Err}
		}
	}

	for i := range failed {
		failed[i].Err = fmt.Errorf("after %d attempts: %w", attempts, failed[i].Err)
	}

	return newRowsError(append(failed, refused...))
}

// unwrittenError ends a run at a message that the output can't accept right now. All messages before it were written.
type unwrittenError struct {
	first int // index of the message
	err   error
}

func (e *unwrittenError) Error() string { return e.err.Error() }

func (e *unwrittenError) Unwrap() error { return e.err }

// isRetryable reports whether err was caused by something other than the message.
func isRetryable(err error) bool {
	var classed *connectors.Error
	return errors.As(err, &classed) && (classed.Class == connectors.ClassConnection || classed.Class == connectors.ClassRetryable)
}

// timeoutError returns the error of life if the run has ended, and otherwise that of a
// write that exceeded the time limit d.
func timeoutError(life context.Context, limit time.Duration, cause error) error {
	if life.Err() != nil {
		return life.Err()
	}

	return asRetryable(fmt.Errorf("timeout of %v: %w", limit, cause))
}

func asRetryable(err error) error {
	return &connectors.Error{Class: connectors.ClassRetryable, Err: err}
}

func newRowsError(rows []connectors.RowError) error {
	if len(rows) == 0 {
		return nil
	}

	slices.SortFunc(rows, func(a, b connectors.RowError) int { return a.Index - b.Index })
	return &connectors.RowsError{Rows: rows}
}

// rowRange is the messages [from, to) of a batch.
type rowRange struct{ from, to int }

// groupRows joins rows, in rising order, to as few ranges as possible.
func groupRows(rows []connectors.RowError) []rowRange {
	var out []rowRange
	for _, row := range rows {
		if n := len(out); n > 0 && out[n-1].to == row.Index {
			out[n-1].to++
		} else {
			out = append(out, rowRange{row.Index, row.Index + 1})
		}
	}

	return out
}
