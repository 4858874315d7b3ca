package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// deferredCommitter writes first and commits the position every checkpoint_interval.
// After a crash, messages written since the last commit are written again (T3, and
// T2 sinks whose key absorbs repeats). A StatefulWriter, such as an appended file,
// commits its state with the position, so that it can truncate those messages.
type deferredCommitter struct {
	out            *outputRun
	writer         *retrier
	statefulWriter connectors.StatefulWriter // nil unless the output has state
	bulkWriter     connectors.BulkWriter     // nil unless it decides bufferRows
	record         checkpointState
	end            message.Position
	displaced      []byte // the displaced rows at end
	// commitInterval is the time between two commits.
	commitInterval time.Duration
	// written counts records that are written but not yet committed. deadLetters are the dead letters among them.
	written     tally
	deadLetters pendingLetters

	// buffered waits for more messages: until it has bufferRows, until bufferDeadline, or until no batch has come
	// for bufferPause. bufferRows is 0 if each batch is written at once.
	bufferRows               int
	bufferDelay, bufferPause time.Duration
	bufferDeadline           time.Time
	buffered                 heldBatch
	// encoded comes before buffered. It is written while buffered is encoded, or after bufferPause.
	encoded heldBatch

	// writeAt is when to write buffered, commitAt when to commit. They are zero if
	// nothing is due. timer fires at the earlier one.
	writeAt, commitAt time.Time
	timer             optionalTimer

	hasWritten bool // this run has written a record
	// committedRows counts the messages of the current batch that commitWritten has committed.
	committedRows int64
	// batchLetters are the dead letters of the current batch.
	batchLetters *[]deadLetter
	completion
}

func newDeferredCommitter(r *outputRun, writer connectors.PlainWriter, rec checkpointState) *deferredCommitter {
	committer := &deferredCommitter{out: r, writer: r.newRetrier(writer, &r.WritePolicy), record: rec, commitInterval: r.Claim.Spec.CheckpointInterval}
	committer.statefulWriter, _ = writer.(connectors.StatefulWriter)
	if pacer, ok := writer.(connectors.CommitPacer); ok {
		committer.commitInterval = max(committer.commitInterval, pacer.CommitInterval())
	}

	if buf := r.WritePolicy.Buffer; buf != nil {
		committer.bufferRows, committer.bufferDelay, committer.bufferPause = r.bufferLimit(), buf.Delay, buf.Delay
	} else if bulk, ok := writer.(connectors.BulkWriter); ok && r.answer == nil {
		committer.bulkWriter, committer.bufferDelay, committer.bufferPause = bulk, txnAge, bulkPause
	}

	if committer.statefulWriter == nil {
		committer.writer.beforeWait = committer.commitWritten
	}

	committer.record.isVolatile = r.Unpositioned && committer.statefulWriter == nil
	if r.answer != nil {
		committer.writer.answerWith(r.answer)
	}

	committer.completer, _ = writer.(connectors.Completer)
	committer.restUntil = time.Now()
	committer.scheduleCompletion() // an earlier run may have crashed

	return committer
}

func (c *deferredCommitter) takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	if err := c.record.inherited.apply(&c.out.refuser, batch, &letters); err != nil {
		c.out.Stats.returnBatch(batch)
		return err
	}

	if c.bulkWriter != nil && c.buffered.batch == nil {
		c.bufferRows = min(c.bulkWriter.BulkRows(), txnRows)
	}

	if c.bufferRows == 0 && c.encoded.batch == nil {
		return c.writeHeld(ctx, heldBatch{batch: batch, letters: letters})
	}

	return c.buffer(ctx, batch, letters)
}

func (c *deferredCommitter) writeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	var stop error
	if batch.Len() > 0 {
		err := c.out.Claim.Gate()
		if err == nil {
			err = c.commitFirstState(ctx)
		}

		if err == nil {
			stop, err = c.writeRows(ctx, batch, &letters)
		}

		if err != nil {
			c.out.Stats.countReturned(c.withoutCommitted(batchTally(batch)))
			return err
		}
	}

	counts := c.withoutCommitted(batchTally(batch).withDeadLetters(len(letters)))
	for i := range batch.Len() {
		counts.bytes += int64(len(batch.Payload(i)))
	}

	c.written.add(counts)
	c.deadLetters.add(letters)
	c.advance(batch.End)
	if stop != nil {
		if err := c.commit(ctx); err != nil {
			return err
		}

		return cmp.Or(c.complete(ctx), stop)
	}

	if c.deadLetters.isFull() || c.record.isVolatile {
		return c.commit(ctx)
	}

	if c.commitAt.IsZero() {
		c.commitAt = time.Now().Add(c.commitInterval)
		c.setTimer()
	}

	return nil
}

// commitFirstState commits the sink's state before the first write of a run, unless
// the record already holds it. Without it, a successor would mistake this run's bytes for older
// content and keep them.
func (c *deferredCommitter) commitFirstState(ctx context.Context) error {
	if c.statefulWriter == nil || c.hasWritten {
		return nil
	}

	state, err := c.syncState(ctx)
	if err != nil || bytes.Equal(state, c.record.stored.SinkState) {
		return err
	}

	next := c.record.stored
	next.SinkState = state
	started := time.Now()
	defer c.out.Stats.AddFenceWait(started)
	return c.record.commit(ctx, next)
}

func (c *deferredCommitter) syncState(ctx context.Context) ([]byte, error) {
	return watched(&c.out.Stats.watches.output, func() ([]byte, error) { return c.statefulWriter.State(ctx) })
}

// writeRows writes batch and applies on_error to the rows that the sink refuses. stop
// is an error that ends the run after what was written.
//
// The first record of a run is written alone. A plain sink writes the messages after
// a refused one. If a run stopped at a bad record, each restart would write all of
// them again. A stateful sink truncates them instead.
func (c *deferredCommitter) writeRows(ctx context.Context, batch *message.Batch, letters *[]deadLetter) (stop, err error) {
	rest := 0
	c.batchLetters = letters

	if !c.hasWritten && c.statefulWriter == nil {
		n, end := batch.Len(), recordEnd(batch, 1)
		if first := c.writer.writeWithRetries(ctx, batch, 0, end); n == end || !c.needsLaterRecords(first) {
			if stop, err = c.handleRefusals(first, batch, letters); stop != nil || err != nil {
				return stop, err
			}

			rest = end - (n - batch.Len()) // 0 if the first record was dropped
		}
	}

	c.hasWritten = true
	for rest < batch.Len() {
		n := batch.Len()
		stop, err = c.handleRefusals(c.writer.writeWithRetries(ctx, batch, rest, n), batch, letters)
		if c.statefulWriter == nil || stop == nil && batch.Len() == n || err != nil {
			return stop, err
		}

		// The stateful sink wrote nothing of this batch. Write the messages that are
		// left: all accepted ones, or those before the message that stops the run.
		if stop != nil {
			if batch.Len() == 0 {
				return stop, nil
			}

			return stop, c.writer.writeWithRetries(ctx, batch, rest, batch.Len())
		}
	}

	return nil, nil
}

// needsLaterRecords reports whether the first record of a run must be written again with its batch. Only
// later records can show that a doubtful one is bad, so alone it would block each run. That helps only if
// the route continues after a bad record.
func (c *deferredCommitter) needsLaterRecords(err error) bool {
	return batches.IsUndecided(err) && (c.out.DeadLetters != nil || c.out.Claim.Spec.OnError == route.OnErrorDrop)
}

func (c *deferredCommitter) handleRefusals(err error, batch *message.Batch, letters *[]deadLetter) (stop, _ error) {
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		return c.out.handleRefused(batch, rows.Rows, letters, true), nil
	}

	// The next run must not repeat what was written. A queue that has room for less than a batch
	// would get the first messages again and again.
	if unwritten, ok := errors.AsType[*unwrittenError](err); ok && c.statefulWriter == nil {
		return c.keepFinished(unwritten, batch, letters), nil
	}

	return nil, err
}

// keepFinished cuts a batch before the message that waits, and applies on_error to the refused ones before
// that. It returns the error that ends the run.
func (c *deferredCommitter) keepFinished(unwritten *unwrittenError, batch *message.Batch, letters *[]deadLetter) error {
	returned, last := batch.CutBefore(unwritten.first), int64(-1)
	if batch.Len() > 0 {
		last = batch.Msg(batch.Len() - 1).Ordinal
	}

	kept := item{batch: batch, letters: *letters}
	c.out.Stats.Returned.Add(int64(returned + kept.cutLettersAfter(last)))
	*letters = kept.letters

	refused := slices.DeleteFunc(unwritten.refused, func(row connectors.RowError) bool { return row.Index >= batch.Len() })
	return cmp.Or(c.out.handleRefused(batch, refused, letters, true), unwritten.err)
}

// setTimer sets the timer to the earliest of writeAt, commitAt and completeAt.
func (c *deferredCommitter) setTimer() {
	at := c.writeAt
	for _, other := range [...]time.Time{c.commitAt, c.completeAt} {
		if at.IsZero() || !other.IsZero() && other.Before(at) {
			at = other
		}
	}

	if at.IsZero() {
		c.timer.stop()
		return
	}

	if c.buffered.batch != nil {
		c.timer.set(min(time.Until(at), memoryCheck))
		return
	}

	c.timer.set(time.Until(at))
}

func (c *deferredCommitter) timerC() <-chan time.Time { return c.timer.channel() }

func (c *deferredCommitter) onTimer(ctx context.Context) error {
	now := time.Now()
	if !c.writeAt.IsZero() && !now.Before(c.writeAt) || c.buffered.batch != nil && c.isMemoryShort() {
		if err := c.writeDue(ctx); err != nil {
			return err
		}
	}

	if !c.completeAt.IsZero() && !now.Before(c.completeAt) {
		return c.complete(ctx)
	}

	if !c.commitAt.IsZero() && !now.Before(c.commitAt) {
		return c.commit(ctx)
	}

	c.setTimer()
	return nil
}

func (c *deferredCommitter) flush(ctx context.Context) error {
	if err := c.writeBuffered(ctx); err != nil {
		return err
	}

	return c.commit(ctx)
}

// advance notes that everything before end is written, and nothing after it.
func (c *deferredCommitter) advance(end message.Position) {
	c.end, c.displaced = end, deleteguard.Displaced(c.out.Claim.Removals).Encode()
}

// commit writes the dead letters and moves the position past everything written.
func (c *deferredCommitter) commit(ctx context.Context) error {
	c.commitAt = time.Time{}
	c.setTimer()
	if c.written.read == 0 && c.end.Compare(c.record.stored.Position) <= 0 {
		return nil
	}

	var state []byte
	if c.statefulWriter != nil && c.hasWritten {
		var err error
		if state, err = c.syncState(ctx); err != nil {
			return err
		}

		hook.At("append.synced")
	}

	if err := c.record.writeDeadLetters(ctx, &c.deadLetters); err != nil {
		return err
	}

	next := c.record.stored
	next.Position, next.Verdicts = c.end, c.record.verdictsAfter(c.end)
	next.Displaced = c.displaced
	if state != nil {
		next.SinkState = state
	}

	started := time.Now()
	err := c.record.commit(ctx, next)
	c.out.Stats.AddFenceWait(started)
	if err != nil {
		return err
	}

	if observer, ok := c.statefulWriter.(connectors.CommitObserver); ok && state != nil {
		observer.Committed(ctx)
	}

	c.record.dropPassedVerdicts(c.end)
	hook.At("after.position-committed")
	c.out.Stats.countDurable(c.written)
	c.written = tally{}
	c.scheduleCompletion()
	return nil
}

func (c *deferredCommitter) inheritedDone() bool                 { return true }
func (c *deferredCommitter) finish()                             {}
func (c *deferredCommitter) runBackground(context.Context) error { return nil }

func (c *deferredCommitter) returnUncommitted() {
	c.timer.stop()
	c.returnHeld()
	c.out.Stats.countReturned(c.written)
}
