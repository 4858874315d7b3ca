package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/message"
)

// retrier writes to a plain output or to the service of a request. One goroutine uses it at a time.
type retrier struct {
	writer connectors.PlainWriter
	policy *connectors.WritePolicy
	claim  *connectors.Claim
	stats  *Stats
	trace  tracing.Output
	// hasDLQ means that a message becomes a dead letter when all its attempts have failed.
	hasDLQ     bool
	isStateful bool // writer is a StatefulWriter
	// replyWriter is writer, if answer wants its replies. replies are those of the last write.
	replyWriter connectors.ReplyWriter
	replies     *message.Batch
	answer      func(replies *message.Batch)
	// legName is that of the refuser. beforeWait learns that the messages before end are written and none
	// is refused, before a wait for a busy service. It may be nil.
	legName    string
	beforeWait func(ctx context.Context, batch *message.Batch, end int) error
}

// newRetrier returns a retrier whose refusals r will handle.
func (r *refuser) newRetrier(writer connectors.PlainWriter, policy *connectors.WritePolicy) *retrier {
	_, isStateful := writer.(connectors.StatefulWriter)
	return &retrier{writer: writer, policy: policy, claim: r.Claim, stats: r.Stats, trace: r.trace, hasDLQ: r.DeadLetters != nil, isStateful: isStateful, legName: r.legName}
}

// answerWith passes the replies of the output to answer, if it has any.
func (r *retrier) answerWith(answer func(replies *message.Batch)) {
	w, ok := r.writer.(connectors.ReplyWriter)
	if !ok {
		return
	}

	r.replyWriter, r.answer = w, answer
	if r.replies == nil {
		r.replies = message.NewBatch()
	}
}

// writeWithRetries writes messages [i, j) of a batch by the rules of the output's middlewares
// retry and timeout (middleware/retry.go has the pauses). A *RowsError names the messages that
// on_error has to decide about; all others are written. Any other error ends the run.
//
// A retry repeats a written message only if it follows a failed one with its key. An error of the class
// retryable makes a dead letter when all attempts have failed, and one of the class connection never does.
// An attempt that finds the service busy doesn't count.
func (r *retrier) writeWithRetries(ctx context.Context, batch *message.Batch, i, j int) error {
	policy, life := r.policy, ctx
	if policy.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, policy.Timeout)
		defer cancel()
	}

	var refused, followers []connectors.RowError
	rest := []rowRange{{i, j}}
	var pace *backoff.ExponentialBackOff
	waiter, unwritten := throttle.Waiter{Side: cause.Output, Leg: r.legName}, j-i
	for attempt := 1; ; attempt++ {
		namedBefore := len(followers)
		failed, err := r.writeRanges(ctx, batch, rest, &refused, &followers)
		if err != nil {
			return err
		}

		if len(failed) == 0 {
			return newRowsError(refused)
		}

		cause := batches.Cause(failed)
		if ctx.Err() != nil {
			return timeoutError(life, policy.Timeout, cause)
		}

		// Secrets are read when a run starts. With an old password, this run would turn every message into a dead letter.
		if r.claim.Spec.HasOutdatedSecrets() {
			return newUnwrittenError(failed, refused, cause)
		}

		if len(failed) < unwritten {
			waiter.Reset()
		}

		// Nothing was sent after a range that waits, and this attempt has named the followers within it.
		if unwritten = len(failed); !slices.ContainsFunc(failed, func(row connectors.RowError) bool { return !isWaiting(row) }) {
			followers = followers[namedBefore:]
		}

		if isRested, err := r.waitIfBusy(ctx, &waiter, batch, failed, len(refused) > 0); err != nil {
			return err
		} else if isRested {
			attempt, rest = attempt-1, groupRows(withFollowers(failed, slices.Concat(refused, followers), batch, j))
			continue
		}

		// A long pause is spent outside the run, where the status shows it.
		if connectors.PauseOf(cause) > r.claim.Spec.GiveUpAfter {
			return newUnwrittenError(failed, refused, cause)
		}

		if policy.Retry == nil || attempt >= policy.Retry.Attempts {
			r.suggestRetry(j - failed[0].Index - len(failed) - len(refused))
			return r.giveUpOnRows(failed, refused, attempt)
		}

		if pace == nil {
			pace = &backoff.ExponentialBackOff{InitialInterval: policy.Retry.Initial, MaxInterval: policy.Retry.Max, Multiplier: policy.Retry.Multiplier, RandomizationFactor: backoff.DefaultRandomizationFactor}
			pace.Reset()
		}

		r.claim.Log.Warn("write failed, retrying", "attempt", attempt, "messages", len(failed), "error", cause)
		if wait.Sleep(ctx, max(pace.NextBackOff(), connectors.PauseOf(cause))) != nil {
			return timeoutError(life, policy.Timeout, cause)
		}

		if err := r.claim.Gate(); err != nil {
			return err
		}

		rest = groupRows(withFollowers(failed, slices.Concat(refused, followers), batch, j))
	}
}

// waitIfBusy reports whether the service was busy, and the pause for that is over.
func (r *retrier) waitIfBusy(ctx context.Context, waiter *throttle.Waiter, batch *message.Batch, failed []connectors.RowError, hasRefused bool) (bool, error) {
	busy := slices.DeleteFunc(slices.Clone(failed), func(row connectors.RowError) bool { return !throttle.IsBusy(row.Err) })
	if len(busy) == 0 {
		return false, nil
	}

	if r.beforeWait != nil && !hasRefused {
		if err := r.beforeWait(ctx, batch, failed[0].Index); err != nil {
			return false, err
		}
	}

	if !waiter.Wait(ctx, batches.Cause(busy)) {
		return false, nil
	}

	return true, r.claim.Gate()
}

// writeRanges makes one attempt, and returns the messages to retry. It adds the other messages that the
// output names to refused or followers. An error ends the run.
func (r *retrier) writeRanges(ctx context.Context, batch *message.Batch, ranges []rowRange, refused, followers *[]connectors.RowError) (failed []connectors.RowError, _ error) {
	for k, span := range ranges {
		err := r.writeOnce(ctx, batch, span)
		if err == nil {
			continue
		}

		rows, isRows := errors.AsType[*connectors.RowsError](err)
		if !isRows {
			if !isRetryable(err) && connectors.Classify(err) != connectors.ClassRetryable {
				return nil, err
			}

			// The whole call failed. Retry its messages, and those of the ranges after it.
			return appendFailed(failed, ranges[k:], err), nil
		}

		for _, row := range rows.Rows {
			switch {
			case batches.IsFollower(row):
				*followers = append(*followers, row)
			case row.IsRetryable():
				failed = append(failed, row)
			default:
				*refused = append(*refused, row)
			}
		}

		// The later ranges may have the key of a message that waits, and only the output may know it.
		if at := slices.IndexFunc(failed, isWaiting); at >= 0 {
			return appendFailed(failed, ranges[k+1:], failed[at].Err), nil
		}
	}

	return failed, nil
}

func appendFailed(failed []connectors.RowError, ranges []rowRange, cause error) []connectors.RowError {
	for _, left := range ranges {
		for n := left.from; n < left.to; n++ {
			failed = append(failed, connectors.RowError{Index: n, Err: cause})
		}
	}

	return failed
}

// isWaiting reports whether a message waits for a service in trouble, and can't become a dead letter.
func isWaiting(row connectors.RowError) bool {
	return connectors.Classify(row.Err) == connectors.ClassConnection
}

// withFollowers adds the written messages that the retry of an earlier one with their key would overtake.
// others are the refused messages, and then the followers that the output has named in any attempt.
func withFollowers(failed, others []connectors.RowError, batch *message.Batch, end int) []connectors.RowError {
	rows := slices.Concat(failed, others)
	for k := range failed {
		rows[k].Err = asRetryable(rows[k].Err)
	}

	slices.SortStableFunc(rows, func(a, b connectors.RowError) int { return a.Index - b.Index })
	rows = slices.CompactFunc(rows, func(a, b connectors.RowError) bool { return a.Index == b.Index })
	rows = slices.DeleteFunc(rows, func(row connectors.RowError) bool { return row.Index < failed[0].Index })

	return slices.DeleteFunc(batches.KeepOrder(rows, end, batch.Key), func(row connectors.RowError) bool { return !row.IsRetryable() })
}

// writeOnce makes one attempt to write a range.
func (r *retrier) writeOnce(ctx context.Context, batch *message.Batch, s rowRange) (err error) {
	defer bottleneck.BeginWork(ctx).End()

	began := r.stats.startWrite()
	r.claim.Unfenced.Begin()
	defer func() {
		r.claim.Unfenced.End()
		r.stats.finishWrite(began, s.to-s.from, err, r.isStateful)
		r.trace.Attempted(batch, s.from, s.to, err)
	}()

	limit := r.policy.AttemptTimeout
	if limit == 0 {
		return r.writeRange(ctx, batch, s)
	}

	try, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = r.writeRange(try, batch, s)
	if err != nil && try.Err() != nil && ctx.Err() == nil {
		if _, ok := errors.AsType[*connectors.RowsError](err); ok {
			return err
		}

		return asRetryable(fmt.Errorf("timeout of %v: %w", limit, err))
	}

	return err
}

// writeRange writes a range, and passes its replies on.
func (r *retrier) writeRange(ctx context.Context, batch *message.Batch, s rowRange) (err error) {
	if r.replyWriter == nil {
		err = r.writer.Write(ctx, batch, s.from, s.to)
	} else {
		r.replies.Clear()
		err = r.replyWriter.WriteReply(ctx, batch, s.from, s.to, r.replies)
		r.answer(r.replies)
	}

	if err != nil {
		batch.Retire()
	}

	return err
}

// withTimeout returns the context of a transaction or a part, which has one attempt.
func (r *outputRun) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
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
func (r *retrier) suggestRetry(repeated int) {
	if repeated > 0 && r.policy.Retry == nil && !r.isStateful {
		r.claim.Log.Warn("messages after a failed one are sent again (add the step retry, which repeats only failed ones)", "messages", repeated)
	}
}

// giveUpOnRows decides about messages whose last attempt failed. With retries and a dlq
// they become dead letters. A connection error ends the run instead, since it isn't the
// message's fault.
func (r *retrier) giveUpOnRows(failed, refused []connectors.RowError, attempts int) error {
	if batches.IsRefusalHarmless(*r.claim) && batches.RefuseUndecided(failed) {
		return newRowsError(append(failed, refused...))
	}

	for _, row := range failed {
		if connectors.Classify(row.Err) == connectors.ClassConnection || r.policy.Retry == nil || !r.hasDLQ {
			return newUnwrittenError(failed, refused, batches.Cause(append([]connectors.RowError{row}, failed...)))
		}
	}

	for i := range failed {
		failed[i].Err = fmt.Errorf("after %d attempts: %w", attempts, failed[i].Err)
	}

	return newRowsError(append(failed, refused...))
}

// unwrittenError ends a run at a message that the output can't accept right now. All messages before it
// were written or refused.
type unwrittenError struct {
	first   int                   // index of the message
	refused []connectors.RowError // by rising index, also after first
	err     error
}

func newUnwrittenError(failed, refused []connectors.RowError, cause error) *unwrittenError {
	slices.SortFunc(refused, func(a, b connectors.RowError) int { return a.Index - b.Index })
	return &unwrittenError{failed[0].Index, refused, cause}
}

// writtenEnd returns the first message that wasn't written.
func (e *unwrittenError) writtenEnd() int {
	if len(e.refused) > 0 {
		return min(e.first, e.refused[0].Index)
	}

	return e.first
}

func (e *unwrittenError) Error() string { return e.err.Error() }

func (e *unwrittenError) Unwrap() error { return e.err }

// isRetryable reports whether err was caused by something other than the message.
func isRetryable(err error) bool { return connectors.RowError{Err: err}.IsRetryable() }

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
