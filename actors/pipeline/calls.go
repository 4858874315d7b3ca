package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// directCalls serves callers concurrently: each call passes through the middlewares and the outputs in
// its own goroutine. It needs no order, no positions and no commits, because a caller that gets no
// answer tries again.
type directCalls struct {
	run    *run
	output *Branch
	// chains holds the idle chains of the route's middlewares.
	chains  chan []connectors.Middleware
	legs    map[*Leg]*refuser
	answers map[*Leg]bool // whose replies go to callers
	copies  *message.Pool
	letters sync.Mutex // guards all DeadLetters
	// branchStats takes the counts of branches. A call counts its own outcomes.
	branchStats Stats
}

// call holds the result for one caller.
type call struct {
	mu      sync.Mutex
	replies *message.Batch
	refused connectors.RowsError
	trace   *tracing.Run
	// The outcomes of its messages, summed over all branches.
	arrived, deadLettered, dropped atomic.Int64
}

// tally counts each of n records once, like a ledger.
func (c *call) tally(n int64) (t tally) {
	t.deadLettered = min(n, c.deadLettered.Load())
	t.dropped = min(n-t.deadLettered, c.dropped.Load()+int64(len(c.refused.Rows)))
	t.rows = min(n-t.deadLettered-t.dropped, c.arrived.Load())
	t.filtered = n - t.deadLettered - t.dropped - t.rows
	return t
}

// directServer returns the reader if it can serve its callers directly.
func (r *run) directServer() (connectors.CallServer, bool) {
	server, ok := r.Reader.(connectors.CallServer)
	if !ok || len(r.settlers()) > 0 || r.holdsMessages() {
		return nil, false
	}

	r.directOutput().walk(func(b *Branch) {
		if b.Leg != nil {
			_, concurrent := b.Leg.Writer.(connectors.ConcurrentWriter)
			ok = ok && concurrent && b.Leg.WritePolicy.Buffer == nil
		}

		if b.Request != nil {
			_, concurrent := b.Request.(connectors.ConcurrentWriter)
			ok = ok && concurrent && b.RequestPolicy.Buffer == nil
		}
	})
	return server, ok
}

// directOutput returns the composed output, or the single one in the same form.
func (r *run) directOutput() *Branch {
	if r.Output != nil {
		return r.Output
	}

	return &Branch{Traced: r.Traced, Entries: Entries{End: r.DeadLetters.routeEntries().End, Counts: StepCounts{End: r.Counts.End}}, Leg: &Leg{Claim: r.Claim, Writer: r.Writer, WritePolicy: r.WritePolicy, DeadLetters: r.DeadLetters, Stats: r.Stats}}
}

// serveCalls runs until ctx ends or a drain begins. It then waits for the calls in progress.
func (r *run) serveCalls(ctx context.Context, server connectors.CallServer, closeWriter func()) error {
	stop := context.AfterFunc(ctx, closeWriter)
	defer stop()
	d := &directCalls{run: r, output: r.directOutput(), legs: map[*Leg]*refuser{}, answers: map[*Leg]bool{},
		copies: message.NewPool(copyBudget, 4<<10)}
	d.branchStats.route = r.Stats
	d.output.walk(func(b *Branch) {
		if leg := b.Leg; leg != nil {
			d.legs[leg] = &refuser{Claim: &leg.Claim, Stats: leg.Stats, DeadLetters: leg.DeadLetters}
		}
	})
	for _, leg := range d.output.answeringLegs() {
		d.answers[leg] = true
	}

	if len(r.Middlewares) > 0 {
		d.chains = make(chan []connectors.Middleware, len(r.Middlewares))
		for _, chain := range r.Middlewares {
			d.chains <- chain
		}
	}

	serving, end := r.stopOnDrain(ctx)
	defer end()
	err := server.Serve(serving, d.handle)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if serving.Err() != nil {
		return nil
	}

	return err
}

// handle implements connectors.CallHandler.
func (d *directCalls) handle(ctx context.Context, batch, replies *message.Batch) (err error) {
	stats, n := d.run.Stats, int64(batch.Len())
	stats.Read.Add(n)
	d.run.InputCount.addIn(batch.Len())
	d.run.InputCount.addOut(batch.Len())
	c := &call{replies: replies, trace: d.run.Trace.BeginCall()}
	c.trace.Read(batch)
	defer func() {
		d.run.Trace.EndCall(c.trace, err)
		if err != nil {
			stats.Returned.Add(n)
			return
		}

		stats.countDurable(c.tally(n))
		if len(c.refused.Rows) > 0 {
			err = &c.refused
		}
	}()
	defer panics.Recover(func(bug error) {
		err = fault.Reword(bug, func(text string) string { return d.run.Claim.Spec.MaskText(text) })
		d.run.Claim.Log.Error("a call panicked", "panic", err, "stack", panics.Stack(bug))
	})

	if err := d.run.Claim.Gate(); err != nil {
		return err
	}

	if d.chains != nil {
		if err := d.processInput(ctx, batch, c); err != nil {
			return err
		}
	}

	return d.deliver(ctx, d.output, batch, c)
}

// processInput runs the middlewares of the route. It frees them for other calls afterwards, even if one panics.
func (d *directCalls) processInput(ctx context.Context, batch *message.Batch, c *call) error {
	chain := <-d.chains
	defer func() { d.chains <- chain }()
	return d.process(ctx, chain, d.run.out.entries, batch, d.run.DeadLetters, c)
}

// processBranch is processInput for the middlewares of a branch.
func (d *directCalls) processBranch(ctx context.Context, branch *Branch, batch *message.Batch, dlq *DeadLetters, c *call) error {
	branch.busy.Lock()
	defer branch.busy.Unlock()
	return d.process(ctx, branch.Middlewares, branch.Entries, batch, dlq, c)
}

// process runs middlewares over a batch.
func (d *directCalls) process(ctx context.Context, chain []connectors.Middleware, entries Entries, batch *message.Batch, dlq *DeadLetters, c *call) error {
	for i, middleware := range chain {
		count := entries.Counts.ofMiddleware(i)
		count.enter(batch)
		if err := d.refuse(ctx, middleware.Process(ctx, batch), entries.at(i), batch, dlq, c); err != nil {
			return err
		}

		count.addOut(batch.Len())
	}

	return nil
}

// refuse applies on_error to the messages that err names. Other errors are returned.
func (d *directCalls) refuse(ctx context.Context, err error, step Entries, batch *message.Batch, dlq *DeadLetters, c *call) error {
	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		return err
	}

	drop := make([]int, len(rows.Rows))
	letters := make([]deadLetter, 0, len(rows.Rows))
	for i, row := range rows.Rows {
		drop[i] = row.Index
		trace, ordinal := c.trace.To(nil), batch.Msg(row.Index).Ordinal
		switch {
		case dlq != nil:
			c.deadLettered.Add(1)
			trace.Refused(ordinal, tracing.DeadLettered, step.End)
			letters = append(letters, d.run.out.atEntry(step).copyDeadLetter(batch, row.Index, row.Err, false))
		case d.run.Claim.Spec.OnError == route.OnErrorDrop:
			c.dropped.Add(1)
			trace.Refused(ordinal, tracing.Dropped, "")
			if err := d.run.out.atEntry(step).rejectRecord(batch.Positions, batch.Msg(row.Index), batch.Payload(row.Index), row.Err); err != nil {
				return err
			}
		default:
			trace.Refused(ordinal, tracing.Failed, "")
			step.Counts.End.addRefused(1)
			c.refuse(row)
		}
	}

	batch.DropRows(drop)
	if len(letters) == 0 {
		return nil
	}

	d.letters.Lock()
	defer d.letters.Unlock()
	return dlq.write(ctx, &d.run.Claim, letters)
}

func (c *call) refuse(row connectors.RowError) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refused.Rows = append(c.refused.Rows, row)
}

// Refuse implements refusedCaller. The records of a call are numbered by their index.
func (c *call) Refuse(ordinal int64, err error) {
	c.refuse(connectors.RowError{Index: int(ordinal), Err: err})
}

func (c *call) answer(replies *message.Batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replies.AppendAll(replies)
}

// deliver passes a batch to a branch, and returns when it is written.
func (d *directCalls) deliver(ctx context.Context, branch *Branch, batch *message.Batch, c *call) error {
	dlq := cmp.Or(branch.DeadLetters, d.run.DeadLetters)
	if branch.Leg != nil {
		dlq = branch.Leg.DeadLetters
	}

	if len(branch.Middlewares) > 0 {
		if err := d.processBranch(ctx, branch, batch, dlq, c); err != nil {
			return err
		}
	}

	if batch.Len() == 0 {
		return nil
	}

	branch.Entries.Counts.End.enter(batch)
	if leg := branch.Leg; leg != nil {
		writer, ok := branch.writers.Get().(*retrier)
		if !ok {
			writer = d.legs[leg].newRetrier(leg.Writer.(connectors.PlainWriter), &leg.WritePolicy)
		}

		defer branch.writers.Put(writer)
		if d.answers[leg] {
			writer.answerWith(c.answer)
		}

		writer.trace = c.trace.To(branch.Traced)
		writer.trace.Send(batch)

		n := int64(batch.Len())
		c.arrived.Add(n)
		err := d.refuse(ctx, writer.writeWithRetries(ctx, batch, 0, batch.Len()), branch.Entries, batch, dlq, c)
		if d.run.Output != nil {
			leg.countCall(n, int64(batch.Len()), err)
		}

		return err
	}

	splitter := refuser{Claim: &d.run.Claim, Stats: &d.branchStats, DeadLetters: dlq, caller: c, entries: branch.Entries,
		trace: c.trace.To(branch.Traced)}
	parts, err := splitter.split(ctx, branch, batch, d.copies)
	if err != nil {
		return err
	}

	defer func() {
		for _, part := range parts.batches {
			if part != batch {
				part.Release()
			}
		}
	}()
	if parts.letters != nil {
		c.deadLettered.Add(int64(len(parts.letters)))
		d.letters.Lock()
		err = dlq.write(ctx, &d.run.Claim, parts.letters)
		d.letters.Unlock()
		if err != nil {
			return fmt.Errorf("refused by the output: %w", err)
		}
	}

	if len(branch.To) == 1 {
		return d.deliver(ctx, branch.To[0], parts.batches[0], c)
	}

	g, ctx := errgroup.WithContext(ctx)
	for i, to := range branch.To {
		if parts.batches[i].Len() > 0 {
			g.Go(d.run.recoverPanic(func() error { return d.deliver(ctx, to, parts.batches[i], c) }))
		}
	}

	return g.Wait()
}
