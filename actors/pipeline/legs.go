package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// legsCommitter distributes batches to the legs of a composed output. Each leg is a run
// with its own committer and record. The route's record has the position from which the
// slowest leg continues. Reading always starts there, and the other legs skip what they
// have covered.
type legsCommitter struct {
	run         *run
	record      checkpointState
	legs        []*legRun
	ledger      ledger
	choices     []*choiceLog
	commitTimer optionalTimer
	copies      *message.Pool

	mu sync.Mutex // guards legRun.durable
}

// legRun is the run of one leg.
type legRun struct {
	name      string
	run       *run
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
}

func newLegsCommitter(r *run, rec checkpointState) (*legsCommitter, error) {
	rec.isVolatile = r.Unpositioned
	// Each leg holds copies of only two or three batches (invariant 8).
	c := &legsCommitter{run: r, record: rec, copies: message.NewPool(message.NewBudget(math.MaxInt64), 64<<10)}
	c.ledger.stats = r.Stats

	answering := map[*Leg]bool{}
	if r.answer != nil {
		for _, leg := range r.Output.answeringLegs() {
			answering[leg] = true
		}
	}

	var err error
	r.Output.walk(func(b *Branch) {
		if err != nil {
			return
		}

		if b.Leg == nil {
			err = c.openBranch(b)
			return
		}

		if b.Leg.SkipsNothing {
			// The leg may now get records before its old position. The route must wait for them.
			b.Leg.Claim.Record.Position = rec.stored.Position
		}

		l := &legRun{name: b.Leg.Name, items: make(chan legItem, 1), durable: b.Leg.Claim.Record.Position, caughtUp: b.Leg.SkipsNothing}
		if !l.caughtUp {
			l.covered = l.durable
		}

		l.run = &run{Config: Config{
			Claim: b.Leg.Claim, Writer: b.Leg.Writer, WritePolicy: b.Leg.WritePolicy, DeadLetters: b.Leg.DeadLetters,
			Store: b.Leg.Store, Stats: b.Leg.Stats, FinishOnly: r.FinishOnly, Unpositioned: r.Unpositioned,
		}}
		l.run.caller, l.run.ledger = r.caller, &c.ledger
		if answering[b.Leg] {
			l.run.answer = r.answer
		}

		l.run.markDurable = func(position message.Position) { c.legDurable(l, position) }
		if l.committer, err = l.run.newCommitter(); err == nil {
			l.isDone.Store(l.committer.inheritedDone())
			b.leg = l
			c.legs = append(c.legs, l)
		}
	})
	return c, err
}

// openBranch prepares a branch that leads to others.
func (c *legsCommitter) openBranch(b *Branch) (err error) {
	b.run, b.unmatched = &run{Config: c.run.Config, caller: c.run.caller, ledger: &c.ledger}, &c.run.Stats.Unmatched
	b.run.Stats, b.run.DeadLetters = &Stats{}, cmp.Or(b.DeadLetters, c.run.DeadLetters)
	if b.ChoiceKey != "" {
		b.choices, err = decodeChoices(b.ChoiceKey, c.record.stored.Choices[b.ChoiceKey], len(b.To))
		c.choices = append(c.choices, b.choices)
	}

	return err
}

func (c *legsCommitter) takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	if err := c.record.applyVerdicts(batch, &letters); err != nil {
		c.run.returnBatch(batch)
		return err
	}

	// Write dead letters before any leg can pass their records. The next run might accept such a record,
	// and the leg would skip it.
	if err := c.record.writeDeadLetters(ctx, &pendingLetters{letters: letters}); err != nil {
		c.run.returnBatch(batch)
		return err
	}

	c.ledger.beginBatch(batch, len(letters))
	batch.Read, batch.Filtered, batch.Dropped = batch.Len(), 0, 0
	err := c.send(ctx, c.run.Output, batch)
	c.ledger.endBatch(err == nil)
	c.ledger.countDurable(c.lowest())
	if err != nil {
		if ctx.Err() != nil {
			return err
		}

		// A rule stops the route at a record. Commit everything before it.
		return cmp.Or(c.flush(ctx), err)
	}

	if c.pendingChoices() >= maxPendingChoices {
		return c.flush(ctx)
	}

	if !c.commitTimer.isSet() {
		c.commitTimer.set(c.run.Claim.Spec.CheckpointInterval)
	}

	if !c.inheritedDone() {
		return c.await(ctx, false) // it may be done now
	}

	return nil
}

// send passes a batch to a branch, which owns it from then on. An error that stops the
// route at a record is returned after all messages before it were sent.
func (c *legsCommitter) send(ctx context.Context, branch *Branch, batch *message.Batch) error {
	if branch.leg != nil {
		c.ledger.noteArrived(batch)
		return branch.leg.process(ctx, branch.Middlewares, batch)
	}

	if len(branch.To) == 0 { // a leg that this run leaves out
		batch.Release()
		return nil
	}

	it := item{batch: batch}
	var stop error
	if batch.Len() > 0 {
		stop = branch.run.runMiddlewares(ctx, branch.Middlewares, &it)
	}

	parts, err := branch.run.split(ctx, branch, batch, c.copies)
	if parts.batches[len(parts.batches)-1] != batch {
		batch.Release()
	}

	if err := c.storeDecisions(ctx, branch, append(it.letters, parts.letters...)); err != nil {
		for _, part := range parts.batches {
			part.Release()
		}

		return err
	}

	for i, to := range branch.To {
		err = cmp.Or(err, c.send(ctx, to, parts.batches[i]))
	}

	return cmp.Or(err, stop)
}

// storeDecisions makes the dead letters and choices of a branch durable, before a leg can pass
// their records.
func (c *legsCommitter) storeDecisions(ctx context.Context, branch *Branch, letters []deadLetter) error {
	if len(letters) > 0 {
		if err := c.run.Claim.Gate(); err != nil {
			return err
		}

		if err := branch.run.DeadLetters.write(ctx, &c.run.Claim, letters); err != nil {
			return err
		}
	}

	if branch.choices == nil || !branch.choices.hasNew {
		return nil
	}

	defer c.run.Stats.AddFenceWait(time.Now())
	branch.choices.hasNew = false
	return c.commitAt(ctx, c.resumePosition())
}

func (c *legsCommitter) pendingChoices() (n int) {
	for _, log := range c.choices {
		n += len(log.choices)
	}

	return n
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
	l.run.Stats.Covered.Add(int64(covered))
	l.run.Stats.Read.Add(int64(covered))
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

// process runs the middlewares of the leg over the records that it needs, and passes them on.
func (l *legRun) process(ctx context.Context, chain []connectors.Middleware, batch *message.Batch) (stop error) {
	if l.run.FinishOnly && l.isDone.Load() {
		batch.Release() // the new generation reads the records after the promised part
		return nil
	}

	l.skipCovered(batch)
	l.run.Stats.Read.Add(int64(batch.Read))
	it := item{batch: batch}
	if batch.Len() > 0 {
		stop = l.run.runMiddlewares(ctx, chain, &it)
	}

	return cmp.Or(l.send(ctx, it), l.describeError(stop))
}

// describeError adds the name of the leg. err may be nil.
func (l *legRun) describeError(err error) error {
	if err == nil {
		return nil
	}

	return fmt.Errorf("output %s: %w", l.name, err)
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
		l.run.returnBatch(it.batch)
		return ctx.Err()
	}
}

// writeLoop passes batches to the committer of the leg. If another leg fails, it commits what it
// has written, so that the next run doesn't repeat it.
func (l *legRun) writeLoop(ctx context.Context, otherFailed <-chan struct{}) error {
	defer l.committer.finish()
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

			return l.committer.flush(ctx)
		case <-l.committer.timerC():
			if err := l.committer.onTimer(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// legDurable notes what a leg has made durable.
func (c *legsCommitter) legDurable(l *legRun, position message.Position) {
	c.mu.Lock()
	l.durable = position
	c.mu.Unlock()
	c.ledger.countDurable(c.lowest())
}

// lowest returns the position that all legs have passed.
func (c *legsCommitter) lowest() message.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	lowest := c.legs[0].durable
	for _, l := range c.legs[1:] {
		if l.durable.Compare(lowest) < 0 {
			lowest = l.durable
		}
	}

	return lowest
}

// resumePosition returns where the next run has to start reading. A run that only finishes
// promised parts doesn't know how far the other legs are.
func (c *legsCommitter) resumePosition() message.Position {
	if lowest := c.lowest(); !c.run.FinishOnly && lowest.Compare(c.record.stored.Position) > 0 {
		return lowest
	}

	return c.record.stored.Position
}

// commit moves the route's record to the position of the slowest leg.
func (c *legsCommitter) commit(ctx context.Context) error {
	c.commitTimer.stop()
	if c.ledger.isWaiting() {
		c.commitTimer.set(c.run.Claim.Spec.CheckpointInterval)
	}

	position := c.resumePosition()
	if position.Compare(c.record.stored.Position) == 0 {
		return nil
	}

	return c.commitAt(ctx, position)
}

// commitAt commits a position with the decisions about the records after it.
func (c *legsCommitter) commitAt(ctx context.Context, position message.Position) error {
	next := c.record.stored
	next.Position, next.Verdicts, next.Choices = position, c.record.verdictsAfter(position), nil
	if c.choices != nil {
		next.Choices = map[string][]byte{}
	}

	for _, log := range c.choices {
		log.dropBefore(position)
		next.Choices[log.key] = log.encode()
	}

	if err := c.record.commit(ctx, next); err != nil {
		return err
	}

	c.record.dropPassedVerdicts(position)
	return nil
}

func (c *legsCommitter) timerC() <-chan time.Time          { return c.commitTimer.channel() }
func (c *legsCommitter) onTimer(ctx context.Context) error { return c.commit(ctx) }

func (c *legsCommitter) flush(ctx context.Context) error {
	if err := c.await(ctx, true); err != nil {
		return err
	}

	return c.commit(ctx)
}

// await returns when all legs have taken their batches, and with flush, when these are
// durable.
func (c *legsCommitter) await(ctx context.Context, flush bool) error {
	waiting := make([]chan struct{}, len(c.legs))
	for i, l := range c.legs {
		waiting[i] = make(chan struct{})
		select {
		case l.items <- legItem{done: waiting[i], flush: flush}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	for _, done := range waiting {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}

func (c *legsCommitter) inheritedDone() bool {
	for _, l := range c.legs {
		if !l.isDone.Load() {
			return false
		}
	}

	return true
}

func (c *legsCommitter) finish() {
	for _, l := range c.legs {
		close(l.items)
	}
}

// legGrace is how long the other legs may take to commit after one has failed.
const legGrace = 2 * time.Second

func (c *legsCommitter) runBackground(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan struct{})
	var firstError error
	var grace *time.Timer
	var once sync.Once
	var legs sync.WaitGroup
	for _, l := range c.legs {
		loops, legCtx := errgroup.WithContext(ctx)
		start := func(loop func() error) {
			loops.Go(func() error {
				err := c.run.recoverPanic(loop)()
				if err != nil {
					once.Do(func() {
						firstError = l.describeError(err)
						grace = time.AfterFunc(legGrace, func() { cancel(); c.run.closeWriter() })
						close(failed)
					})
				}

				return err
			})
		}

		start(func() error { return l.writeLoop(legCtx, failed) })
		start(func() error { return l.committer.runBackground(legCtx) })
		legs.Go(func() { _ = loops.Wait() })
	}

	legs.Wait()
	if grace != nil {
		grace.Stop()
	}

	return firstError
}

func (c *legsCommitter) returnUncommitted() {
	c.commitTimer.stop()
	for _, l := range c.legs {
		for it := range l.items {
			l.run.returnBatch(it.batch)
		}

		l.committer.returnUncommitted()
	}

	c.ledger.returnRest(c.lowest())
}
