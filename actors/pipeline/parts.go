package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// partCommitter publishes immutable parts (T2 in docs/design/overview.md):
//
//  1. commit a promise to the record: the part's range, name and generation,
//  2. create the part, if it doesn't exist,
//  3. commit the position, together with the next promise if there is one.
//
// The writer loop stages and seals parts. runBackground does the three steps, so that
// one part fills while the previous one is published. There is at most one promise at
// a time, as in the model in docs/design/spec.
type partCommitter struct {
	out    *outputRun
	writer connectors.PartWriter
	record checkpointState // owned by runBackground once it runs

	// The open part covers [from, end). Only the writer loop uses both.
	from, end   message.Position
	openPart    tally
	openRecords int64          // a split record counts once
	deadLetters pendingLetters // of the records in [from, end)
	sealTimer   optionalTimer
	covered     []connectors.Range
	replay      partReplay
	sets        partSets
	counted     int64 // checkpoint.Record.Counted at from

	inherited *checkpoint.Intent // promised by an earlier run, to be staged again

	sealedParts chan sealedPart
	uncommitted tally // used by runBackground
	// commitNanos is the total time of finished commits. commitStart is the start of
	// the current one, or 0.
	commitNanos atomic.Int64
	commitStart atomic.Int64
}

// sealedPart is a part to publish. If intent is nil, only the position moves.
type sealedPart struct {
	intent          *checkpoint.Intent
	alreadyPromised bool // the record already holds its intent
	end             message.Position
	counted         int64  // checkpoint.Record.Counted at end
	schema          []byte // checkpoint.Record.Schema at end
	tally           tally
	deadLetters     pendingLetters
	flushed         chan struct{} // closed when the part is durable; may be nil
}

func newPartCommitter(r *outputRun, writer connectors.PartWriter, rec checkpointState) *partCommitter {
	committer := &partCommitter{out: r, writer: writer, record: rec, sets: newPartSets(r, writer),
		from: r.Claim.Record.Position, end: r.Claim.Record.Position,
		covered: writer.Covered(), replay: newPartReplay(writer), counted: r.Claim.Record.Counted, sealedParts: make(chan sealedPart)}
	if len(committer.record.stored.Intents) > 0 {
		in := committer.record.stored.Intents[0]
		committer.inherited = &in
		committer.from = in.From
	}

	return committer
}

func (c *partCommitter) inheritedDone() bool { return c.inherited == nil }

func (c *partCommitter) takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	defer batch.Release()
	if err := c.record.inherited.apply(&c.out.refuser, batch, &letters); err != nil {
		c.out.Stats.countReturned(batchTally(batch))
		return err
	}

	if c.from.IsZero() {
		c.from, c.end = batch.From, batch.From
	}

	if c.out.FinishOnly && c.inherited != nil {
		// The new generation decides about records after the promised range.
		last := c.inherited.Last
		letters = slices.DeleteFunc(letters, func(letter deadLetter) bool { return letter.Ordinal > last })
	}

	// All letters go with the next sealed part, even if it ends before some of their
	// records. Writing a letter early is harmless, writing it late would lose it.
	c.deadLetters.add(letters)
	dead := len(letters)
	// used counts the records of batch that are staged or covered. After an error, the
	// others count as returned.
	var used tally
	returnRest := func(err error) error {
		left := batchTally(batch)
		left.read -= used.read
		c.out.Stats.countReturned(left)
		return err
	}
	var stop error
	for i := 0; i < batch.Len(); {
		j, seal := c.findPartEnd(batch, i)
		if j > i {
			err := watchedCall(&c.out.Stats.watches.output, func() error { return c.writer.Stage(ctx, batch, i, j) })
			var rows *connectors.RowsError
			switch {
			case errors.As(err, &rows):
				if j = c.sets.stagedEnd(i, rows); j > i {
					c.countStaged(batch, i, j)
					used.read += int64(j - i)
					i = j
				}

				// No message from i on was staged. handleRefused drops the refused ones or
				// cuts the batch before the first of them. The loop stages the rest.
				var refused []deadLetter
				isInsideRecord := c.sets.holdsBeginningOf(batch, i)
				if stop = c.out.handleRefused(batch, rows.Rows, &refused, c.sets.needsVerdicts); stop != nil && isInsideRecord {
					return returnRest(stop) // the open set has half of a record, so it must not be published
				}

				if isInsideRecord { // the record may be complete without the refused messages
					c.end = batch.PositionAfter(i - 1)
				}

				c.deadLetters.add(refused)
				dead += len(refused)
				continue
			case err != nil:
				return returnRest(err)
			}

			c.countStaged(batch, i, j)
			used.read += int64(j - i)
			i = j
		}

		if seal {
			isPassed, err := c.replay.passCandidate(ctx)
			if err != nil {
				return returnRest(err)
			}

			seal = !isPassed
		}

		if seal {
			if err := c.sealPart(ctx, nil); err != nil {
				return returnRest(err)
			}

			if c.out.FinishOnly && c.inherited == nil {
				// The new generation reads the following records.
				return returnRest(nil)
			}
		}

		n := c.skipCovered(batch, i)
		used.read += int64(n)
		i += n
	}

	// Filtered and dropped records after the last message belong to the open part,
	// or only to the position if no part is open.
	rest := batchTally(batch).withDeadLetters(dead)
	rest.read -= used.read
	rest.rows = 0
	c.openPart.add(rest)
	if batch.End.Compare(c.end) > 0 {
		c.end = batch.End
	}

	if stop != nil {
		if err := c.flush(ctx); err != nil {
			return err
		}

		return stop
	}

	return c.sealIfDue(ctx)
}

// sealIfDue seals the open part at its promised end, or if it or its dead letters need too much
// memory. Otherwise it makes sure that a timer is set.
func (c *partCommitter) sealIfDue(ctx context.Context) error {
	if c.inherited != nil && c.end.Compare(c.inherited.End) >= 0 {
		if err := c.sealPart(ctx, nil); err != nil {
			return err
		}
	}

	if c.inherited == nil && (c.deadLetters.isFull() || c.sets.isFull() && !c.replay.isComparing()) {
		return c.sealPart(ctx, nil)
	}

	switch {
	case c.inherited != nil || c.sealTimer.isSet():
	case c.needsEmptyPart():
		c.sealTimer.set(c.out.Claim.Spec.Roll.Age)
	default:
		c.sealTimer.set(c.out.Claim.Spec.CheckpointInterval)
	}

	return nil
}

// needsEmptyPart reports whether the open range gets a part even without messages, such as the offsets of an
// aborted transaction. A restore takes a hole between two parts for a lost one.
func (c *partCommitter) needsEmptyPart() bool {
	spec := c.out.Claim.Spec
	return spec.FaithfulCopy && c.sets.writer == nil && !c.from.IsZero() && c.end.Compare(c.from) > 0 && !spec.InputCapabilities().Changing
}

// countStaged adds messages [i, j) to the counts of the open part.
func (c *partCommitter) countStaged(batch *message.Batch, i, j int) {
	if limit, ok := c.replay.patience(c.out.Claim.Spec.Roll); ok {
		c.sealTimer.set(limit)
	} else if c.openPart.rows == 0 {
		c.sealTimer.set(c.out.Claim.Spec.Roll.Age)
	}

	n := int64(j - i)
	counts := tally{read: n, rows: n}
	for k := i; k < j; k++ {
		counts.bytes += int64(len(batch.Payload(k)))
		if !continuesRecord(batch, k) {
			c.openRecords++
		}
	}

	c.openPart.add(counts)
	c.end = batch.PositionAfter(j - 1)
}

// findPartEnd returns the end j of the messages [i, j) that fit into the open part.
// seal reports whether the part ends there. It never ends between two messages of a record, since no
// position could tell the next run which of them are written (invariant 3).
func (c *partCommitter) findPartEnd(batch *message.Batch, i int) (j int, seal bool) {
	j, seal = c.findPartLimit(batch, i)
	return recordEnd(batch, j), seal
}

// findPartLimit is findPartEnd for single messages.
func (c *partCommitter) findPartLimit(batch *message.Batch, i int) (j int, seal bool) {
	n := batch.Len()
	if in := c.inherited; in != nil {
		// Keep the promised boundaries, even if the route's roll settings changed.
		for j = i; j < n && batch.Msg(j).Ordinal <= in.Last; j++ {
		}

		return j, j < n
	}

	if n = c.findReplayEnd(batch, i); c.replay.isComparing() {
		return n, n < batch.Len()
	}

	for _, r := range c.covered {
		if ordinal := batch.Msg(i).Ordinal; ordinal <= r.Last {
			if r.Covers(ordinal) {
				return i, c.openPart.rows > 0
			}

			for j = i; j < n && batch.Msg(j).Ordinal < r.First; j++ {
			}

			n = j
			break
		}
	}

	roll := c.out.Claim.Spec.Roll
	records, bytes := c.writer.OpenPart()
	limit := n
	if room := roll.Records - records; int64(limit-i) > room {
		limit = i + int(max(room, 1))
	}

	if bytes+int64(batch.Bytes()) < roll.Bytes {
		return limit, limit < n || records+int64(limit-i) >= roll.Records || n < batch.Len()
	}

	for j = i; j < limit; {
		bytes += int64(len(batch.Payload(j))) + 1
		j++
		if bytes >= roll.Bytes {
			return j, true
		}
	}

	return limit, limit < n || records+int64(limit-i) >= roll.Records || n < batch.Len()
}

// skipCovered skips records that the parts of another lineage already contain, and
// returns their number. It does nothing while a part is open.
func (c *partCommitter) skipCovered(batch *message.Batch, i int) (n int) {
	if len(c.covered) == 0 || c.openPart.rows > 0 {
		return 0
	}

	for ; i+n < batch.Len(); n++ {
		ordinal := batch.Msg(i + n).Ordinal
		if !slices.ContainsFunc(c.covered, func(r connectors.Range) bool { return r.Covers(ordinal) }) {
			break
		}

		c.openPart.add(tally{read: 1, covered: 1})
		c.end = batch.PositionAfter(i + n)
		c.from = c.end
	}

	return n
}

// sealPart ends the open part, if it has messages, and queues it with the position
// after it.
func (c *partCommitter) sealPart(ctx context.Context, flushed chan struct{}) error {
	c.sealTimer.stop()
	part := sealedPart{end: c.end, deadLetters: c.deadLetters, flushed: flushed}
	if in := c.inherited; in != nil {
		got, err := watched(&c.out.Stats.watches.output, func() (checkpoint.Intent, error) { return c.writer.Seal(ctx, in.From, in.End, in.Name) })
		if err != nil {
			return err
		}

		// The first release promised parts without an ID, and its changes had no version in their metadata.
		hasDigest := in.Digest != "" && (in.ID != "" || !c.out.Claim.Spec.InputCapabilities().Versioned)

		// If the middlewares vary, both versions of the part are right. Its name admits only one of them.
		if isSame := got.Records == in.Records && (!hasDigest || got.Digest == in.Digest); !isSame && !c.out.Varies {
			return c.breakPromise(ctx, fmt.Sprintf("part %s was promised with %d records (%s), but the source now has %d (%s): the input was changed",
				in.Name, in.Records, in.Digest, got.Records, got.Digest))
		}

		part.intent, part.alreadyPromised, part.end = in, true, in.End
		// The last staged record can end before the promised end, if the records between
		// were filtered. It can also end after it: the older generation filtered those
		// records, and the new generation has to read them again.
		if c.end.Compare(in.End) < 0 || c.out.FinishOnly {
			c.end = in.End
		}

		c.inherited = nil
	} else if c.openPart.rows > 0 || c.needsEmptyPart() {
		var err error
		if part.intent, err = c.promiseOpenPart(ctx); err != nil {
			return err
		}
	}

	part.tally, part.counted, part.schema = c.openPart, c.counted, c.sets.schema()
	c.from, c.openPart, c.openRecords, c.deadLetters = part.end, tally{}, 0, pendingLetters{}
	hook.At("part.sealed")
	// The time that this loop waits for commits, not for the part itself, is the cost
	// of the fence.
	before := c.commitTime()
	if err := wait.Send(ctx, c.sealedParts, part); err != nil {
		c.out.Stats.countReturned(part.tally)
		return err
	}

	c.out.Stats.FenceWait.Add(c.commitTime() - before)
	return nil
}

// promiseOpenPart seals the open part and returns its promise, or nil if an earlier part has its records.
func (c *partCommitter) promiseOpenPart(ctx context.Context) (*checkpoint.Intent, error) {
	isRepeat, err := c.replay.finishPart(ctx)
	if err != nil {
		return nil, err
	}

	from, end := c.numberOpenPart()
	next, _ := end.Number()
	c.counted = countBeyond(c.end, next)
	if isRepeat {
		c.openPart.covered += c.openPart.rows
		c.openPart.rows, c.openPart.bytes = 0, 0
		return nil, c.writer.Abort()
	}

	schema := c.sets.schema()
	in, err := watched(&c.out.Stats.watches.output, func() (checkpoint.Intent, error) { return c.writer.Seal(ctx, from, end, "") })
	in.From, in.End, in.Schema = c.from, c.end, c.sets.schemaSince(schema)
	in.Generation = c.out.Claim.Generation
	return &in, err
}

func (c *partCommitter) commitTime() int64 {
	t := c.commitNanos.Load()
	if s := c.commitStart.Load(); s != 0 {
		t += time.Now().UnixNano() - s
	}

	return t
}

func (c *partCommitter) timerC() <-chan time.Time { return c.sealTimer.channel() }

func (c *partCommitter) onTimer(ctx context.Context) error {
	if c.inherited != nil {
		c.sealTimer.stop() // a promised part ends at its promised end, whatever its age
		return nil
	}

	return c.sealPart(ctx, nil)
}

func (c *partCommitter) flush(ctx context.Context) error {
	if c.inherited != nil {
		return nil // the next run stages the promised range again
	}

	if c.replay.isComparing() && wait.IsClosed(c.out.drain) {
		return nil // half of an earlier part would be written again; the next run compares all of it
	}

	done := make(chan struct{})
	before := c.commitTime()
	if err := c.sealPart(ctx, done); err != nil {
		return err
	}

	if err := wait.For(ctx, done); err != nil {
		return err
	}

	c.out.Stats.FenceWait.Add(c.commitTime() - before)
	return nil
}

func (c *partCommitter) finish() { close(c.sealedParts) }

// runBackground publishes sealed parts. A crash after step 1 leaves a promise; the
// successor writes the part under the same name. After a crash between steps 2 and 3,
// the successor finds the part and only moves the position. A stale owner in step 2
// finds the name taken and changes nothing (invariant 1).
func (c *partCommitter) runBackground(ctx context.Context) error {
	var last *sealedPart // published, but its position is not committed
	for {
		var part sealedPart
		var ok bool
		if last == nil {
			part, ok = <-c.sealedParts
		} else {
			select {
			case part, ok = <-c.sealedParts:
			default:
				if err := c.commitPosition(ctx, last, nil); err != nil {
					return err
				}

				last = nil
				continue
			}
		}

		if !ok {
			if last != nil {
				return c.commitPosition(ctx, last, nil)
			}

			return nil
		}

		if part.intent != nil {
			// Write the letters before the part can exist. A successor that finds the part
			// moves the position past its range without reading it.
			if err := c.record.writeDeadLetters(ctx, &part.deadLetters); err != nil {
				c.uncommitted.add(part.tally)
				if last != nil {
					c.uncommitted.add(last.tally)
				}

				return err
			}
		}

		if part.intent == nil || part.alreadyPromised {
			if last != nil {
				if err := c.commitPosition(ctx, last, nil); err != nil {
					c.uncommitted.add(part.tally)
					return err
				}

				last = nil
			}
		} else {
			if err := c.commitPosition(ctx, last, part.intent); err != nil {
				c.uncommitted.add(part.tally)
				return err
			}

			last = nil
			hook.At("part.intent-committed")
		}

		if part.intent != nil {
			try, cancel := c.out.withTimeout(ctx)
			err := c.out.Stats.notePublish(int(part.tally.rows), func() error {
				defer bottleneck.BeginWork(ctx).End()
				return c.writer.Publish(try, *part.intent)
			})
			cancel()
			if err != nil {
				c.uncommitted.add(part.tally)
				return err
			}

			hook.At("part.published")
		}

		if part.flushed != nil || part.intent == nil {
			if err := c.commitPosition(ctx, &part, nil); err != nil {
				return err
			}

			continue
		}

		last = &part
	}
}

// commitPosition commits two things together: the position after the part done, and the next promise,
// in. If done is nil, the position stays. If in is nil, nothing is promised.
func (c *partCommitter) commitPosition(ctx context.Context, done *sealedPart, in *checkpoint.Intent) error {
	if done != nil {
		if err := c.record.writeDeadLetters(ctx, &done.deadLetters); err != nil {
			c.uncommitted.add(done.tally)
			return err
		}
	}

	next := c.record.stored
	next.Intents = nil
	if done != nil {
		next.Position, next.Verdicts = done.end, c.record.verdictsAfter(done.end)
		next.Generation, next.Counted, next.Schema = c.out.Claim.Generation, done.counted, done.schema
	}

	if in != nil {
		next.Intents = []checkpoint.Intent{*in}
		if next.Position.IsZero() {
			// The source may have chosen where to begin, for example at the latest record.
			// It must not choose again if this run ends before the part exists.
			next.Position = in.From
		}
	}

	if done != nil && in == nil && done.end.Compare(c.record.stored.Position) == 0 && len(c.record.stored.Intents) == 0 {
		c.confirmDurable(done)
		return nil
	}

	started := time.Now()
	c.commitStart.Store(started.UnixNano())
	err := c.record.commit(ctx, next)
	c.commitNanos.Add(int64(time.Since(started)))
	c.commitStart.Store(0)
	if err != nil {
		if done != nil {
			c.uncommitted.add(done.tally)
		}

		return err
	}

	if done != nil {
		c.record.dropPassedVerdicts(done.end)
		c.confirmDurable(done)
		hook.At("part.position-committed")
	}

	return nil
}

func (c *partCommitter) confirmDurable(done *sealedPart) {
	c.out.Stats.countDurable(done.tally)
	if done.flushed != nil {
		close(done.flushed)
	}
}

func (c *partCommitter) returnUncommitted() {
	c.sealTimer.stop()
	c.uncommitted.add(c.openPart)
	c.out.Stats.countReturned(c.uncommitted)
}
