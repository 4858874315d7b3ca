package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/message"
)

// Config describes one run. The pipeline owns and closes Reader, Writer and Middlewares.
type Config struct {
	Claim  connectors.Claim
	Reader connectors.Reader
	Writer connectors.Writer
	// Middlewares holds the chain of each worker. It may be empty. The order of batches
	// is kept for any number of workers.
	Middlewares [][]connectors.Middleware
	// OpenWorker opens another chain. Unless it is nil, a run with one chain of pure steps adds workers under load.
	OpenWorker func(context.Context, connectors.Claim) ([]connectors.Middleware, error)
	// WritePolicy holds the retries, timeouts and buffer of the output.
	WritePolicy connectors.WritePolicy
	// DeadLetters takes the records that can't be processed. It is nil if the route
	// has no dlq.
	DeadLetters *DeadLetters
	// Aside is nil unless an operator has asked for the record that blocks the run, or has set one aside.
	Aside *Aside
	// Store keeps the checkpoint record, unless the writer is transactional.
	Store checkpoint.Store
	Stats *Stats
	// InputCount may be nil. Counts are those of Middlewares, and of Writer if the output isn't composed.
	InputCount *StepCount
	Counts     StepCounts
	// Output replaces Writer if the output is composed. Store then keeps the position from
	// which all legs can continue.
	Output *Branch
	// Unpositioned means that the source has no position to resume from, so plain outputs
	// need no checkpoint record.
	Unpositioned bool
	// Prompt means that the source waits for settlements: it delivers no more than its
	// window, or has callers who wait. Records are committed when no more have arrived.
	Prompt bool
	// FinishOnly ends the run once the promises of the claimed record are kept. It is
	// set if an older generation of the route made them.
	FinishOnly bool
	// Until ends the run once all outputs have passed this position, unless it is zero.
	Until message.Position
	// Varies means that Middlewares may give another result for a record that is read again.
	Varies bool
	// InputGate comes before reading and settling, as Claim.Gate does before writing. It may be nil.
	InputGate func() error
	// Drain asks for a soft stop: stop reading, and commit everything read so far.
	Drain <-chan struct{}
	// DrainContext ends when Drain is closed. It may be nil, and then each loop needs a goroutine to wait for Drain.
	DrainContext context.Context
	// OnEnd is called with true when everything up to the end of the input is durable,
	// and with false when the input has grown again. A run that exits there first settles and
	// closes its input. It may be nil.
	OnEnd func(ended bool)
	// Trace is nil without traces. Traced describes Writer in them.
	Trace  *tracing.Run
	Traced *tracing.Endpoint
}

// ErrNoCommitter means that the writer implements none of the known interfaces.
var ErrNoCommitter = errors.New("pipeline: the writer is not a TxWriter, PartWriter or PlainWriter")

// errFinished ends a run with FinishOnly or Until.
var errFinished = errors.New("pipeline: promises kept")

// settleInterval is the shortest time between two calls of the source's Settle.
const settleInterval = time.Second

// PanicError is a panic in one of the loops of a run, or in work that the run shares with others.
type PanicError = panics.PanicError

// item is passed between the loops. Exactly one of batch, endNumber and err is set.
type item struct {
	batch *message.Batch
	// letters are the dead letters among the records of batch. The batch counts them
	// as dropped.
	letters   []deadLetter
	endNumber int // counts the ends of the input, from 1
	err       error
}

type run struct {
	Config
	out       *outputRun
	committer committer
	settler   settler
	ends      endTracker
	panicked  atomic.Pointer[error] // of the first loop that panicked
	fenced    atomic.Pointer[error] // of the first loop whose write the fence refused
	// lastEnd is the number of the end of the input at which the run exits, or 0.
	lastEnd int
	// closeWriter also ends blocked writes. It may be called several times.
	closeWriter func()
	// cancel and aborted belong to abort.
	cancel  context.CancelCauseFunc
	aborted atomic.Pointer[error]
}

// Run moves batches until the input ends (exit_on_empty), Drain is closed, ctx is
// cancelled or something fails. It returns nil if everything read is durable, the
// cause of ctx if that was cancelled and no write was fenced, and a *PanicError whenever a
// loop panicked. When it returns, everything is closed and every record read is counted.
func Run(ctx context.Context, cfg Config) (err error) {
	ctx, cancel := context.WithCancelCause(cause.WithShortages(cfg.withThrottle(ctx), &cfg.Stats.shortages))
	defer cancel(nil)

	isFinished := false
	r := &run{Config: cfg, cancel: cancel, settler: settler{wake: make(chan struct{}, 1), isPrompt: cfg.Prompt, failures: &cfg.Stats.settlements}, ends: endTracker{notify: cfg.OnEnd}}
	defer r.settler.failures.note(nil) // the next run has other messages to acknowledge
	defer cfg.Stats.watches.reset()
	defer cfg.Stats.Unresumable.Store(false)
	r.out, r.settler.settle = r.newOutputRun(), r.settle

	closeWriter := sync.OnceFunc(func() {
		defer panics.Recover(r.abort)

		if cfg.Output != nil {
			cfg.Output.closeWriters()
		} else {
			_ = cfg.Writer.Close()
		}
	})
	defer func() {
		closeWriter()
		cfg.closeRest()
		if bug := r.aborted.Load(); bug != nil {
			err = *bug
		} else if isFinished { // the process may exit as soon as it hears this
			r.ends.endReached(r.lastEnd)
		}
	}()
	if writer, ok := cfg.Writer.(connectors.DirectWriter); ok {
		return r.runDirect(ctx, writer)
	}

	c, err := r.newCommitter()
	if err != nil {
		return err
	}

	r.committer, r.closeWriter = c, closeWriter
	if position := cfg.Claim.Record.Position; !position.IsZero() {
		// The previous run may have ended after its last commit, but before it settled the
		// source. Without new records, no other call would do it.
		r.settler.markDurable(position)
	}

	cfg.Stats.Input.enabled.Store(cfg.WritePolicy.MeasureInput)
	cfg.Stats.Output.enabled.Store(cfg.WritePolicy.MeasureOutput)
	before := cfg.Stats.Counters()
	defer cfg.Stats.timeRun()()
	if server, ok := r.directServer(); ok {
		return r.serveCalls(ctx, server, closeWriter)
	}

	g, gctx := errgroup.WithContext(ctx)
	// After a cancellation (gate closed, hard stop) nothing may be written. Closing the
	// writer also ends a blocked call.
	stop := context.AfterFunc(gctx, closeWriter)
	defer stop()

	read, ready := make(chan item, 1), make(chan item, 1)
	defer r.timeWaits(read, ready)()

	clock := &r.Stats.waits
	writing := clock.WithStage(gctx, bottleneck.Output)
	g.Go(r.recoverPanic(func() error { return r.readLoop(clock.WithStage(gctx, bottleneck.Input), read) }))
	r.startStages(clock.WithStage(gctx, bottleneck.Steps), g, read, ready)
	g.Go(r.recoverPanic(func() error { return c.runBackground(writing) }))
	g.Go(r.recoverPanic(func() error {
		defer c.finish()
		return r.writeLoop(writing, ready)
	}))
	settled := make(chan struct{})
	settleCtx, endSettling := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(settled)
		r.settler.settleLoop(settleCtx, r.passInputGate, r.Claim.Log)
	}()
	err = g.Wait()
	if errors.Is(err, errFinished) {
		err = nil
	}

	r.Trace.End(err)
	endSettling()
	<-settled
	switch {
	case err == nil && r.lastEnd > 0:
		isFinished, err = r.settleEnd(ctx)
	case err == nil || r.Unpositioned:
		// A source without positions would deliver these records again.
		r.settler.settlePending(context.WithoutCancel(ctx), r.Claim.Log)
	case len(r.settlers()) > 0 && ctx.Err() == nil:
		// There may be no next run to tell them, for example if the route is deleted.
		r.settler.settlePending(ctx, r.Claim.Log)
	}

	// Batches between the loops return to the source.
	for _, ch := range []chan item{read, ready} {
		for it := range ch {
			r.Stats.returnBatch(it.batch)
		}
	}

	r.countHeld()
	c.returnUncommitted()
	if p := r.panicked.Load(); p != nil {
		// The panic may have come after the error that ended the group.
		cfg.Stats.countLost(before)
		return *p
	}

	return r.endCause(ctx, err)
}

// endCause returns why a run has ended whose loops returned err. A stale owner often finds its gate
// closed while the fence refuses its write. The refusal says more, so it wins.
func (r *run) endCause(ctx context.Context, err error) error {
	switch fenced := r.fenced.Load(); {
	case err == nil || errors.Is(err, checkpoint.ErrFenced):
		return err
	case fenced != nil:
		return *fenced
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}

	return err
}

func (r *run) newOutputRun() *outputRun {
	out := &outputRun{
		refuser: refuser{Claim: &r.Claim, Stats: r.Stats, DeadLetters: r.DeadLetters, varies: r.Varies && !r.Unpositioned, entries: r.DeadLetters.routeEntries(),
			trace: r.Trace.To(r.Traced), takesSmallPortions: r.takesSmallPortions()},
		WritePolicy: r.WritePolicy, Store: r.Store, FinishOnly: r.FinishOnly, Unpositioned: r.Unpositioned, Varies: r.Varies,
		drain: r.Drain, markDurable: r.markDurable,
	}
	if r.Aside != nil {
		r.Aside.begin(&r.Config)
		out.aside, out.entries = r.Aside, r.Aside.entries
	}

	out.entries.Counts = r.Counts
	if reader, ok := connectors.As[connectors.CallReader](r.Reader); ok {
		out.caller = reader
	}

	if reader, ok := connectors.As[connectors.AnswerReader](r.Reader); ok {
		out.answer = reader.Answer
	}

	return out
}

func (r *run) markDurable(position message.Position) {
	r.Trace.Durable(position)
	r.settler.markDurable(position)
}

func (r *run) newCommitter() (committer, error) {
	if r.Output != nil {
		return newLegsCommitter(r)
	}

	return r.out.newCommitter(r.Writer)
}

// closeRest closes all parts of a run except its writers.
func (cfg *Config) closeRest() {
	_ = cfg.Reader.Close()
	for _, chain := range cfg.Middlewares {
		for _, middleware := range chain {
			_ = middleware.Close()
		}
	}

	cfg.DeadLetters.close()
	if cfg.Output != nil {
		cfg.Output.closeRest()
	}
}

// abort ends the run after a panic outside of its loops.
func (r *run) abort(bug error) {
	r.aborted.CompareAndSwap(nil, &bug)
	r.cancel(bug)
}

// recoverPanic turns a panic of a loop into an error of the run. It also remembers a refusal by the fence.
func (r *run) recoverPanic(f func() error) func() error {
	return func() error {
		err := panics.Guard(f)()
		if errors.As(err, new(*PanicError)) {
			r.panicked.CompareAndSwap(nil, &err)
		} else if errors.Is(err, checkpoint.ErrFenced) {
			r.fenced.CompareAndSwap(nil, &err)
		}

		return err
	}
}

// stopOnDrain returns a context that also ends when a drain begins.
func (r *run) stopOnDrain(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.DrainContext != nil {
		return wait.Lifetime{Context: r.DrainContext}.Limit(ctx)
	}

	ctx, stop := context.WithCancel(ctx)
	go func() {
		select {
		case <-r.Drain:
			stop()
		case <-ctx.Done():
		}
	}()
	return ctx, stop
}

// sendItem passes an item to the next loop. If the run ends first, it returns the batch
// to the source.
func (r *run) sendItem(ctx context.Context, out chan<- item, it item) error {
	if err := wait.Send(ctx, out, it); err != nil {
		r.Stats.returnBatch(it.batch)
		return err
	}

	r.Stats.waits.NoteQueues()

	return nil
}

func (r *run) passInputGate() error {
	if r.InputGate == nil {
		return nil
	}

	return r.InputGate()
}

// readLoop reads batches and passes them on. A read error follows the batches read
// before it, so that those are committed first (invariant 12).
func (r *run) readLoop(ctx context.Context, out chan<- item) error {
	defer close(out)
	readCtx, stop := r.stopOnDrain(cause.WithWatch(ctx, &r.Stats.watches.input))
	defer stop()
	ended := false
	for {
		if readCtx.Err() != nil {
			return ctx.Err() // nil if only reading was stopped
		}

		if err := r.passInputGate(); err != nil {
			return err
		}

		began := r.Stats.Input.startCall()
		batch, err := r.Reader.Read(readCtx)
		if batch != nil {
			r.Stats.Input.finishCall(began, batch.Read, nil, false)
		} else {
			r.Stats.Input.finishCall(began, 0, err, false)
		}

		switch {
		case err == nil:
			batch.ChargeGrowth()
			r.warnEncoded(batch)
			r.Stats.Read.Add(int64(batch.Read))
			r.InputCount.addRead(batch)
			lag := r.Reader.Lag()
			r.Stats.Lag.Store(lag)
			r.Stats.waits.NoteRead(true, r.hasMoreInput(batch, lag))
			if ended {
				ended = false
				r.ends.inputGrew()
			}

			if err := r.sendItem(ctx, out, r.newItem(batch)); err != nil {
				return err
			}
		case errors.Is(err, connectors.ErrEndOfInput):
			r.Stats.Lag.Store(r.Reader.Lag())
			r.Stats.waits.NoteRead(false, false)
			if !ended {
				ended = true
				if err := r.sendItem(ctx, out, item{endNumber: r.ends.nextEnd()}); err != nil {
					return err
				}
			}

			if r.Claim.Spec.ExitOnEmpty {
				return nil
			}

			_ = wait.Sleep(readCtx, untilNextPoll())
		case readCtx.Err() != nil: // handled at the start of the loop
		default:
			return r.sendItem(ctx, out, item{err: cause.At(cause.Input, err)})
		}
	}
}

// newItem joins a batch that was just read with the letters of its unreadable records, and starts their spans.
func (r *run) newItem(batch *message.Batch) item {
	it := item{batch: batch, letters: r.DeadLetters.takeRejected()}
	if r.Aside != nil {
		it.letters = append(it.letters, r.Aside.noteRead(batch)...)
	}

	r.Trace.Read(batch)
	for _, letter := range it.letters {
		r.Trace.Unreadable(batch, letter.Ordinal, letter.entry)
	}

	return it
}

// endTracker calls OnEnd. The writer loop reports an end of the input when all records
// before it are durable. The reader reports growth at once, so the writer may report an
// end that the reader has passed already; endTracker drops it.
type endTracker struct {
	mu          sync.Mutex
	notify      func(ended bool) // may be nil
	endsSeen    int              // ends that the reader reached
	endsPassed  int              // ends after which the reader found more records
	endReported bool
}

// nextEnd returns the number of the end that the reader has reached.
func (e *endTracker) nextEnd() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.endsSeen++
	return e.endsSeen
}

func (e *endTracker) inputGrew() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.endsPassed = e.endsSeen
	if e.endReported {
		e.reportEnd(false)
	}
}

// endReached reports that everything before end n is durable.
func (e *endTracker) endReached(n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n > e.endsPassed {
		e.reportEnd(true)
	}
}

func (e *endTracker) reportEnd(ended bool) {
	e.endReported = ended
	if e.notify != nil {
		e.notify(ended)
	}
}

// finishInput reports an end of the input. If the run exits there, it waits until an outbox is empty,
// completes the output, and leaves the report to Run.
func (r *run) finishInput(ctx context.Context, endNumber int) error {
	if !r.Claim.Spec.ExitOnEmpty {
		r.ends.endReached(endNumber)
		return nil
	}

	if outbox, ok := r.Writer.(connectors.OutboxWriter); ok {
		waiting, stop := r.stopOnDrain(ctx)
		defer stop()
		if err := outbox.AwaitSent(waiting); waiting.Err() != nil {
			return ctx.Err() // nil if the run was asked to stop
		} else if err != nil {
			return err
		}
	}

	r.lastEnd = endNumber
	return completeOutput(ctx, r.committer)
}

// writeLoop passes batches to the committer. When its channel is closed or delivers an error, it first
// makes durable what it has taken.
func (r *run) writeLoop(ctx context.Context, in <-chan item) error {
	for {
		select {
		case it, ok := <-in:
			r.Stats.waits.NoteQueues()
			isLast := false
			switch {
			case !ok || it.err != nil:
				if ctx.Err() != nil {
					return ctx.Err()
				}

				if err := flushAndComplete(ctx, r.committer); err != nil {
					return err
				}

				return it.err
			case it.endNumber > 0:
				if !r.committer.inheritedDone() {
					return r.endInsidePromise(ctx)
				}

				if err := r.committer.flush(ctx); err != nil {
					return err
				}

				if c, ok := r.committer.(*txCommitter); ok && c.load != nil {
					if err := c.commitLoad(ctx); err != nil {
						return err
					}
				}

				if !r.Until.IsZero() {
					return fmt.Errorf("%w: the input ends before the position of an output", connectors.ErrGap)
				}

				if err := r.finishInput(ctx, it.endNumber); err != nil {
					return err
				}
			default:
				// The source may have chosen where to begin, for example at the latest record.
				// It must not choose again if this run ends during its first records.
				chosen := it.batch.Read == 0 && r.Claim.Record.Position.IsZero()
				isLast = !r.Until.IsZero() && it.batch.End.Compare(r.Until) >= 0
				r.out.trace.Send(it.batch)
				if err := r.committer.takeBatch(ctx, it.batch, it.letters); err != nil {
					return err
				}

				if chosen || r.Prompt && len(in) == 0 {
					if err := r.committer.flush(ctx); err != nil {
						return err
					}
				}
			}

			if (r.FinishOnly || isLast) && r.committer.inheritedDone() {
				if err := flushAndComplete(ctx, r.committer); err != nil {
					return err
				}

				return errFinished // also ends the other loops
			}
		case <-r.committer.timerC():
			if err := r.committer.onTimer(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
