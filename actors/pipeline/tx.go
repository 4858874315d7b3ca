package pipeline

import (
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
)

// A transaction is committed when it reaches one of these limits. They are large
// enough to spread its fixed cost (a round trip, an fsync, the fence). They are small
// enough for a slow stream, and for finding a bad row in a few attempts.
const (
	txnRows  = 16384
	txnBytes = 8 << 20
	txnAge   = 20 * time.Millisecond
)

// txCommitter commits rows, position and fence in one transaction of the sink (T1).
// It encodes the next transaction while one commits in the background.
type txCommitter struct {
	out    *outputRun
	writer connectors.TxWriter
	record checkpointState // owned by the commit in flight, else by the writer loop (its inherited verdicts always by the loop)

	maxRows int
	maxAge  time.Duration

	current     *openTxn
	commitTimer optionalTimer
	isDue       bool // current waits only for the commit in flight

	commits     chan *openTxn  // to runBackground
	results     chan error     // from runBackground, one for each commit
	finished    chan time.Time // from runBackground, after a result; it may be about an earlier one
	inFlight    bool
	uncommitted tally // records of failed commits
	load        *load // nil unless all rows are committed at the end of the input
}

// openTxn is a transaction that is being filled.
type openTxn struct {
	txn   connectors.Txn
	rows  []rowInfo   // of each row of txn
	spans []batchRows // of each batch
	end   message.Position
	tally tally
	// deadLetters are those among its records. copies holds the other messages, because
	// txn can't return what it encoded, and the sink may refuse them. It is nil if the
	// route has no dlq, and nobody has asked for its blocker.
	deadLetters pendingLetters
	copies      *message.Batch
	stopError   error         // returned after the commit
	memory      message.Lease // its share of the process's budget
}

// reserveMemory takes memory for the growth of the transaction from the process's budget. It never waits, since a
// writer that holds rows could wait for itself. If it returns false, the transaction has only got the memory of the
// batch that was added, and has to be committed (invariant 8).
func (g *openTxn) reserveMemory(budget *message.Budget, added *message.Batch) bool {
	grown := int64(g.txn.Bytes()+rowInfoBytes*len(g.rows)) - g.memory.Bytes()
	if g.copies != nil {
		grown += int64(g.copies.Bytes())
	}

	if grown <= 0 {
		return true
	}

	more, ok := budget.TryAcquire(grown)
	if !ok {
		more = budget.TakeOver(added)
	}

	g.memory.Join(more)
	return ok
}

// discard frees the memory of the transaction.
func (g *openTxn) discard(budget *message.Budget) {
	defer g.memory.Release() // even if the sink panics
	g.rows = message.Recycle(budget, g.rows)
	g.txn.Discard()
}

// batchRows describes the rows that came in one batch. They start at from and end where the next
// batchRows starts. positions computes their positions.
type batchRows struct {
	from      int
	positions message.Positioner
	limit     *message.Position // message.Batch.Limit
}

// rowInfoBytes is the size of a rowInfo.
const rowInfoBytes = 32

type rowInfo struct {
	ordinal, next int64
	size          int32
	copy          int32 // its index in openTxn.copies
	looksEncoded  bool
}

func newTxCommitter(r *outputRun, writer connectors.TxWriter, rec checkpointState) *txCommitter {
	committer := &txCommitter{out: r, writer: writer, record: rec, maxRows: txnRows, maxAge: txnAge,
		commits: make(chan *openTxn), results: make(chan error, 1), finished: make(chan time.Time, 1)}
	if buf := r.WritePolicy.Buffer; buf != nil {
		committer.maxRows, committer.maxAge = r.bufferLimit(), buf.Delay
	}

	if writer, ok := writer.(connectors.LoadWriter); ok {
		committer.load = &load{writer: writer}
	}

	return committer
}

func (c *txCommitter) takeBatch(ctx context.Context, batch *message.Batch, letters []deadLetter) error {
	release := func() {
		if batch != nil {
			batch.Release()
			batch = nil
		}
	}
	defer release()

	if err := c.record.inherited.apply(&c.out.refuser, batch, &letters); err != nil {
		c.out.Stats.countReturned(batchTally(batch))
		return err
	}

	if c.current == nil {
		c.current = &openTxn{txn: c.writer.Begin()}
	}

	open := c.current
	err := open.txn.Add(batch, 0, batch.Len())
	var rows *connectors.RowsError
	switch {
	case errors.As(err, &rows):
		// Rows that can't be encoded are not in txn. Drop them from the batch, or cut
		// the batch before the first of them and stop there.
		kept := open.txn.Rows()
		stop := c.out.handleRefused(batch, rows.Rows, &letters, false)
		if stop != nil {
			open.stopError = stop
			open.txn.Truncate(len(open.rows) + batch.Len())
		} else if kept != len(open.rows)+batch.Len() {
			open.txn.Truncate(len(open.rows))
			c.out.Stats.countReturned(batchTally(batch))
			return connectors.Permanent(errors.New("the sink refused some rows of a batch, but did not keep all others"), "this is a bug of the connector")
		}
	case err != nil:
		c.out.Stats.countReturned(batchTally(batch))
		return err
	}

	counts := batchTally(batch).withDeadLetters(len(letters))
	open.deadLetters.add(letters)
	if batch.Len() > 0 {
		open.spans = append(open.spans, batchRows{from: len(open.rows), positions: batch.Positions, limit: batch.Limit})
	}

	if open.copies == nil && (c.out.DeadLetters != nil || c.out.aside.wantsCopies()) {
		open.copies = message.NewBatch()
	}

	open.rows = message.Grow(c.out.Claim.Budget, open.rows, batch.Len())
	for i := range batch.Len() {
		msg, n := batch.Msg(i), len(batch.Payload(i))
		mark := rowInfo{ordinal: msg.Ordinal, next: msg.Next, size: int32(n), looksEncoded: wire.BeginsWithID(batch.Payload(i))}
		if open.copies != nil {
			mark.copy = int32(open.copies.Len())
			open.copies.AppendFrom(batch, i)
		}

		open.rows = append(open.rows, mark)
		counts.bytes += int64(n)
	}

	open.tally.add(counts)
	open.end = batch.End
	hasMemory := open.reserveMemory(c.out.Claim.Budget, batch)
	rowsAdded := batch.Len()
	release() // the commit in flight may take long

	switch {
	case open.stopError != nil:
		return c.flush(ctx)
	case len(open.rows) >= c.maxRows || open.deadLetters.isFull() || open.txn.Bytes() >= txnBytes || !hasMemory:
		return c.startCommit(ctx)
	case len(open.rows) == 0:
		// There are no rows yet. Only the position moves, and that can wait.
		if !c.commitTimer.isSet() {
			c.commitTimer.set(c.out.Claim.Spec.CheckpointInterval)
		}
	case !c.commitTimer.isSet() || len(open.rows) == rowsAdded:
		c.commitTimer.set(c.maxAge)
	}

	return nil
}

// startCommit passes the current transaction to runBackground once the previous one
// is durable.
func (c *txCommitter) startCommit(ctx context.Context) error {
	c.commitTimer.stop()
	c.isDue = false
	if err := c.waitForCommit(ctx); err != nil {
		return err
	}

	if c.current == nil {
		return nil
	}

	if err := wait.Send(ctx, c.commits, c.current); err != nil {
		return err
	}

	c.current, c.inFlight = nil, true
	return nil
}

// waitForCommit returns when no commit is in flight.
func (c *txCommitter) waitForCommit(ctx context.Context) error {
	if !c.inFlight {
		return nil
	}

	select {
	case err := <-c.results:
		c.inFlight = false
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *txCommitter) timerC() <-chan time.Time {
	if c.isDue {
		return c.finished
	}

	return c.commitTimer.channel()
}

// onTimer doesn't wait for a commit in flight. The transaction grows meanwhile, so a sink with slow
// commits gets fewer of them.
func (c *txCommitter) onTimer(ctx context.Context) error {
	_, staysSmall := c.writer.(connectors.SmallTxnWriter)
	if c.isDue = !staysSmall && c.inFlight && len(c.results) == 0; c.isDue {
		return nil
	}

	return c.startCommit(ctx)
}

func (c *txCommitter) flush(ctx context.Context) error {
	if err := c.startCommit(ctx); err != nil {
		return err
	}

	return c.waitForCommit(ctx)
}

func (c *txCommitter) inheritedDone() bool { return true }
func (c *txCommitter) finish()             { close(c.commits) }

func (c *txCommitter) runBackground(ctx context.Context) error {
	for open := range c.commits {
		err := func() error {
			defer open.discard(c.out.Claim.Budget)
			return c.commit(ctx, open)
		}()
		c.results <- err
		select {
		case c.finished <- time.Now():
		default:
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// commit makes one transaction durable. If the sink refuses rows, it applies on_error
// to them and commits the others.
func (c *txCommitter) commit(ctx context.Context, open *openTxn) error {
	defer bottleneck.BeginWork(ctx).End()

	for {
		if err := c.out.Claim.Gate(); err != nil {
			c.uncommitted.add(open.tally)
			return err
		}

		var err error
		if txn, ok := open.txn.(connectors.DeadLetterTxn); ok && txn.AcceptsDeadLetters() {
			err = c.record.addLettersToTxn(ctx, txn, &open.deadLetters)
		} else {
			err = c.record.writeDeadLetters(ctx, &open.deadLetters)
		}

		if err != nil {
			c.uncommitted.add(open.tally)
			return err
		}

		next := c.record.stored
		next.Position, next.Verdicts = open.end, c.record.verdictsAfter(open.end)
		next.Version++
		try, cancel := c.out.withTimeout(ctx)
		began := c.out.Stats.startWrite()
		err = open.txn.Commit(try, connectors.Swap{Key: c.out.Claim.Key, Expected: c.record.stored.Version, Record: next})
		cancel()
		var rows *connectors.RowsError
		errors.As(err, &rows)
		c.out.Stats.finishWrite(began, len(open.rows), err, true)
		if err == nil && c.load != nil {
			c.load.add(open)
			c.out.Stats.Unresumable.Store(true)
			return open.stopError
		}

		if err == nil {
			next.Displaced = deleteguard.Displaced(c.out.Claim.Removals).Encode() // as the output has stored it
			c.record.stored = next
			c.record.dropPassedVerdicts(open.end)
			c.out.Stats.countDurable(open.tally)
			c.record.announceCommit(next)
			return open.stopError
		}

		if rows == nil {
			c.uncommitted.add(open.tally)
			return err
		}

		if !c.dropRefused(open, rows) {
			return open.stopError
		}
	}
}

// commitLetters commits letters that come from above the leg, without rows. lettered goes into the
// record with them. The committer must be flushed.
func (c *txCommitter) commitLetters(ctx context.Context, from *refuser, letters []deadLetter, lettered map[string]*checkpoint.Verdicts) error {
	txn := c.writer.Begin()
	defer txn.Discard()
	if err := from.DeadLetters.addToTxn(ctx, from.Claim, txn.(connectors.DeadLetterTxn), letters); err != nil {
		return err
	}

	if err := c.out.Claim.Gate(); err != nil {
		return err
	}

	next := c.record.stored
	next.Lettered = lettered
	next.Version++
	try, cancel := c.out.withTimeout(ctx)
	defer cancel()
	if err := txn.Commit(try, connectors.Swap{Key: c.out.Claim.Key, Expected: c.record.stored.Version, Record: next}); err != nil {
		return err
	}

	c.record.stored = next
	c.record.announceCommit(next)
	return nil
}

// acceptsLetters reports whether the dlq is part of the output's transactions.
func (c *txCommitter) acceptsLetters() bool {
	txn := c.writer.Begin()
	defer txn.Discard()
	withLetters, ok := txn.(connectors.DeadLetterTxn)
	return ok && withLetters.AcceptsDeadLetters()
}

// dropRefused removes refused rows from a transaction, and those that were written before. It
// reports whether rows are left to commit.
func (c *txCommitter) dropRefused(open *openTxn, rows *connectors.RowsError) bool {
	drop, covered := rows.Rows, int64(0)
	for k, row := range drop {
		mark, positions := open.rows[row.Index], open.spanOf(row.Index).positions
		if open.copies != nil {
			open.copies.Positions = positions // they name the record
		}

		if errors.Is(row.Err, connectors.ErrCovered) {
			covered++
		} else if c.out.DeadLetters != nil {
			open.deadLetters.add([]deadLetter{c.out.copyDeadLetter(open.copies, int(mark.copy), row.Err, true)})
		} else if open.stopError = c.out.rejectRecord(positions, &message.Message{Ordinal: mark.ordinal, Next: mark.next}, nil, c.out.hintAtRegistry(row.Err, mark.looksEncoded)); open.stopError != nil {
			open.stopError = c.out.describeBlocker(open.stopError, open.copies, int(mark.copy), row.Err)

			// Stop before this row and commit everything before it.
			at := row.Index
			for at > 0 && open.rows[at-1].ordinal == mark.ordinal { // of the same record
				at--
			}

			// Earlier rows of the record are returned with it, so they aren't dropped.
			for ; k > 0 && drop[k-1].Index >= at; k-- {
				open.tally.bytes += int64(open.rows[drop[k-1].Index].size)
				if errors.Is(drop[k-1].Err, connectors.ErrCovered) {
					covered--
				}
			}

			drop = drop[:k]
			c.returnRows(open, at)
			break
		}

		open.tally.bytes -= int64(mark.size)
	}

	n := int64(len(drop)) - covered
	open.tally.rows -= n + covered
	if c.out.Claim.InboxTTL > 0 { // the inbox has the keys of deduplication
		open.tally.deduplicated += covered
	} else {
		open.tally.covered += covered
	}

	if c.out.DeadLetters != nil {
		open.tally.deadLettered += n
	} else {
		open.tally.dropped += n
	}

	// Go backwards, so that no rows have to be shifted if the sink refused all of them.
	for _, row := range slices.Backward(drop) {
		open.txn.Drop(row.Index)
	}

	left, span := 0, 0
	for at, mark := range open.rows {
		for ; span < len(open.spans) && open.spans[span].from == at; span++ {
			open.spans[span].from = left
		}

		if len(drop) > 0 && drop[0].Index == at {
			drop = drop[1:]
			continue
		}

		open.rows[left] = mark
		left++
	}

	for ; span < len(open.spans); span++ { // these batches have no rows left
		open.spans[span].from = left
	}

	if open.rows = open.rows[:left]; open.stopError == nil {
		return true
	}

	if left == 0 {
		// Only filtered and dropped records come before it. They will be read again.
		c.uncommitted.add(open.tally)
		return false
	}

	open.end = open.positionAfter(left - 1)
	return true
}

// returnRows removes the rows starting at index at, and counts them as returned.
func (c *txCommitter) returnRows(open *openTxn, at int) {
	cut := tally{read: int64(len(open.rows) - at), rows: int64(len(open.rows) - at)}
	for _, row := range open.rows[at:] {
		cut.bytes += int64(row.size)
	}

	c.uncommitted.add(cut)
	open.tally.read -= cut.read
	open.tally.rows -= cut.rows
	open.tally.bytes -= cut.bytes
	open.txn.Truncate(at)
	open.rows = open.rows[:at]
}

// positionAfter returns the position after a row, made by the batch of the row.
func (g *openTxn) positionAfter(row int) message.Position {
	m := g.rows[row]
	position := g.spanOf(row).positions.After(&message.Message{Ordinal: m.ordinal, Next: m.next})
	for _, span := range g.spans {
		if span.limit != nil && span.limit.Compare(position) < 0 {
			position = *span.limit
		}
	}

	return position
}

func (c *txCommitter) returnUncommitted() {
	c.commitTimer.stop()
	if c.load != nil {
		c.uncommitted.add(c.load.tally)
	}

	if c.current != nil {
		c.uncommitted.add(c.current.tally)
		c.current.discard(c.out.Claim.Budget)
	}

	c.out.Stats.countReturned(c.uncommitted)
}

// spanOf returns the batch of a row.
func (g *openTxn) spanOf(row int) batchRows {
	return g.spans[sort.Search(len(g.spans), func(i int) bool { return g.spans[i].from > row })-1]
}
