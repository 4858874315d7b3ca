package pipeline

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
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
	run           *run
	record        checkpointState
	legs          []*legRun
	ledger        ledger
	choices       []*choiceLog
	refusals      []*refusalLog // of all branches, and routeRefusals
	routeRefusals *refusalLog   // of the input and the middlewares before the output
	batchEnds     []batchEnd
	ordered       []orderedBatch // what the ordered legs get of the current batch
	lastOrdered   *legRun        // the ordered leg that may have uncommitted messages
	commitTimer   optionalTimer
	copies        *message.Pool

	mu sync.Mutex // guards legRun.durable
}

// copyBudget lets all runs share the spare batches for copies. It has no limit, since each leg holds copies of only
// two or three batches (invariant 8).
var copyBudget = message.NewBudget(math.MaxInt64)

func newLegsCommitter(r *run) (*legsCommitter, error) {
	c := &legsCommitter{run: r, copies: message.NewPool(copyBudget, 64<<10)}
	c.record = checkpointState{out: r.out, stored: r.Claim.Record, isVolatile: r.Unpositioned}
	c.ledger.stats = r.Stats

	var err error
	answering := r.Output.answeringLegs()
	r.Output.walk(func(b *Branch) {
		if b.Leg != nil && err == nil {
			b.leg, err = c.openLeg(b, slices.Contains(answering, b.Leg))
			c.legs = append(c.legs, b.leg)
		}
	})
	if err != nil {
		return nil, err
	}

	if c.routeRefusals, err = c.openRefusals(routeScope, &r.out.refuser); err != nil {
		return nil, err
	}

	return c, c.openBranch(r.Output, 0)
}

// refuserAt returns the refuser of a part of the output.
func (c *legsCommitter) refuserAt(b *Branch, claim *connectors.Claim, stats *Stats, dlq *DeadLetters) refuser {
	route := &c.run.out.refuser
	return refuser{Claim: claim, Stats: stats, DeadLetters: dlq, aside: route.aside, caller: route.caller, ledger: &c.ledger,
		varies: b.Varies && !c.run.Unpositioned, entries: b.Entries, trace: c.run.Trace.To(b.Traced)}
}

func (c *legsCommitter) openLeg(b *Branch, answers bool) (l *legRun, err error) {
	leg := b.Leg
	if leg.SkipsNothing {
		// The leg may now get records before its old position. The route must wait for them.
		leg.Claim.Record.Position = c.record.stored.Position
	}

	l = &legRun{Leg: leg, items: make(chan legItem, 1), durable: leg.Claim.Record.Position, caughtUp: leg.SkipsNothing}
	if !l.caughtUp {
		l.covered = l.durable
	}

	l.out = &outputRun{
		refuser:     c.refuserAt(b, &leg.Claim, leg.Stats, leg.DeadLetters),
		WritePolicy: leg.WritePolicy, Store: leg.Store, FinishOnly: c.run.FinishOnly, Unpositioned: c.run.Unpositioned, Varies: b.Varies,
		drain: c.run.Drain, markDurable: func(position message.Position) { c.legDurable(l, position) },
	}
	l.out.legName = leg.Name
	l.out.entries.IDSuffix = "" // the leg's own claim keeps its ids apart
	if answers {
		l.out.answer = c.run.out.answer
	}

	if l.committer, err = l.out.newCommitter(leg.Writer); err != nil {
		return nil, err
	}

	l.isDone.Store(l.committer.inheritedDone())
	return l, nil
}

// openBranch prepares a branch that leads to others, and those below it.
func (c *legsCommitter) openBranch(b *Branch, depth int) (err error) {
	if len(b.To) == 0 {
		return nil
	}

	b.unmatched = &c.run.Stats.Unmatched
	r := c.refuserAt(b, &c.run.Claim, &Stats{route: c.run.Stats}, cmp.Or(b.DeadLetters, c.run.DeadLetters))
	if b.refusals, err = c.openRefusals(branchScope(b, depth), &r); err != nil {
		return err
	}

	if b.ChoiceKey != "" {
		if b.choices, err = decodeChoices(b.ChoiceKey, c.record.stored.Choices[b.ChoiceKey], len(b.To)); err != nil {
			return err
		}

		c.choices = append(c.choices, b.choices)
	}

	for _, to := range b.To {
		if err := c.openBranch(to, depth+1); err != nil {
			return err
		}
	}

	return nil
}

func (c *legsCommitter) takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	c.noteBatch(batch, letters)
	err := c.routeRefusals.inherited.apply(c.routeRefusals.refuser, batch, &letters)
	if err == nil {
		err = c.storeLetters(ctx, c.routeRefusals, letters)
	}

	if err != nil {
		c.run.Stats.returnBatch(batch)
		return err
	}

	c.ledger.beginBatch(batch, len(letters))
	resetCounters(batch)
	err = c.send(ctx, c.run.Output, batch)
	err = cmp.Or(c.sendInOrder(ctx), err)
	c.ledger.endBatch(err == nil)
	c.ledger.countDurable(c.lowest())
	if err != nil {
		if ctx.Err() != nil {
			return err
		}

		// A rule stops the route at a record. Commit everything before it.
		return cmp.Or(flushAndComplete(ctx, c), err)
	}

	if c.pendingDecisions() >= maxPendingDecisions {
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
		return c.sendToLeg(ctx, branch, batch)
	}

	if len(branch.To) == 0 { // a leg that this run leaves out
		batch.Release()
		return nil
	}

	it := item{batch: batch}
	pass := func(it item) error { return c.distribute(ctx, branch, it) }

	var stop error
	if batch.Len() > 0 {
		stop = branch.refusals.refuser.runMiddlewares(ctx, branch.Middlewares, &it, c.unlessOrdered(pass))
	}

	if it.batch == nil {
		return stop
	}

	return cmp.Or(pass(it), stop)
}

// distribute sends an item that has passed the middlewares of a branch to the branches below it.
func (c *legsCommitter) distribute(ctx context.Context, branch *Branch, it item) error {
	batch, r := it.batch, branch.refusals.refuser
	if err := branch.refusals.inherited.apply(r, batch, &it.letters); err != nil {
		batch.Release()
		return err
	}

	parts, err := r.split(ctx, branch, batch, c.copies)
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

	return err
}

// sendToLeg runs the middlewares of a leg over the records that it needs, and passes them on.
func (c *legsCommitter) sendToLeg(ctx context.Context, branch *Branch, batch *message.Batch) (stop error) {
	l := branch.leg
	if c.run.FinishOnly && l.isDone.Load() {
		batch.Release() // the new generation reads the records after the promised part
		return nil
	}

	l.skipCovered(batch)
	l.Stats.Read.Add(int64(batch.Read))
	it := item{batch: batch}
	pass := func(portion item) error {
		l.out.trace.Send(portion.batch)
		return l.send(ctx, portion)
	}

	if batch.Len() > 0 {
		stop = l.describeError(l.out.runMiddlewares(ctx, branch.Middlewares, &it, c.unlessOrdered(pass)))
	}

	if it.batch == nil {
		return stop
	}

	l.out.trace.Send(it.batch)
	if l.Ordered {
		c.ordered = append(c.ordered, orderedBatch{leg: l, item: it})
		return stop
	}

	return cmp.Or(l.send(ctx, it), stop)
}

// unlessOrdered returns nil if legs take turns, since they need whole batches for that.
func (c *legsCommitter) unlessOrdered(pass passOn) passOn {
	if slices.ContainsFunc(c.legs, func(l *legRun) bool { return l.Ordered }) {
		return nil
	}

	return pass
}

// storeDecisions makes the dead letters and choices of a branch durable, before a leg can pass
// their records.
func (c *legsCommitter) storeDecisions(ctx context.Context, branch *Branch, letters []deadLetter) error {
	if err := c.storeLetters(ctx, branch.refusals, letters); err != nil {
		return err
	}

	if branch.choices == nil || !branch.choices.hasNew {
		return nil
	}

	defer c.run.Stats.AddFenceWait(time.Now())
	branch.choices.hasNew = false
	return c.commitAt(ctx, c.resumePosition())
}

// maxPendingDecisions is how many choices and verdicts the records keep before the route waits for the legs.
const maxPendingDecisions = 16384

func (c *legsCommitter) pendingDecisions() (n int) {
	for _, log := range c.choices {
		n += len(log.choices)
	}

	for _, log := range c.refusals {
		n += len(log.decided.messages) + len(log.lettered.messages)
	}

	return n
}

// legDurable notes what a leg has made durable.
func (c *legsCommitter) legDurable(l *legRun, position message.Position) {
	l.out.trace.Durable(position)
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
	next.Position, next.Choices = position, nil
	if c.choices != nil {
		next.Choices = map[string][]byte{}
	}

	passed := c.passedOrdinal(position)
	for _, log := range c.choices {
		log.dropThrough(passed)
		next.Choices[log.key] = log.encode()
	}

	next.Verdicts, next.BranchVerdicts = c.verdictsAfter(passed)
	if err := c.record.commit(ctx, next); err != nil {
		return err
	}

	for _, log := range c.refusals {
		log.lettered.dropThrough(passed)
	}

	return nil
}

// batchEnd says that the records up to last come before the position end.
type batchEnd struct {
	last int64
	end  message.Position
}

// noteBatch remembers when the decisions about a batch can be dropped.
func (c *legsCommitter) noteBatch(batch *message.Batch, letters []deadLetter) {
	last := int64(-1)
	if batch.Len() > 0 {
		last = batch.Msg(batch.Len() - 1).Ordinal
	}

	for _, letter := range letters {
		last = max(last, letter.Ordinal)
	}

	c.batchEnds = append(c.batchEnds, batchEnd{last, batch.End})
}

// passedOrdinal returns the last record of the batches that position has passed since the previous call, or -1.
func (c *legsCommitter) passedOrdinal(position message.Position) int64 {
	passed := int64(-1)
	for len(c.batchEnds) > 0 && c.batchEnds[0].end.Compare(position) <= 0 {
		passed, c.batchEnds = max(passed, c.batchEnds[0].last), c.batchEnds[1:]
	}

	return passed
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
	return awaitLegs(ctx, legItem{flush: flush}, c.legs...)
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
			l.Stats.returnBatch(it.batch)
		}

		l.committer.returnUncommitted()
	}

	c.ledger.returnRest(c.lowest())
}
