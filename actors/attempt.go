package actors

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// attempt is one try to run a partition under one epoch (invariant 6): acquire → claim →
// open → run → release. It runs in its own goroutine and reports its end to the
// partitionActor once.
type attempt struct {
	node  *Node
	view  *partitionView
	route Route
	want  Desired
	log   *slog.Logger
	runID string // identifies this run in the record
	// failingSince is the time of the first failure in a series of attempts without progress. It is zero
	// if the previous attempt made progress.
	failingSince time.Time
	carryover    *connectors.Carryover
	// maybeOwned means that an earlier attempt may have left this node holding the owner key.
	maybeOwned bool
	// previousEnd says how the previous run ended, for the history.
	previousEnd string
	retry       retryState

	// drain ends with softStop. The first reason stays, and is errSleep if the partition should sleep.
	drain           wait.Lifetime
	softStop        context.CancelCauseFunc
	pipelineStarted atomic.Bool // the pipeline runs, and handles drain itself

	acquireSent     bool         // an acquire request was sent
	owned           *lease.Owned // set once acquired
	hasClaimed      bool         // the records are claimed
	couldNotConnect bool
	aside           aside.State // when the run began

	permit     *outage.Permit              // set once acquired
	checkFence func(context.Context) error // set before the permit gets its mode
}

// outcome is the result of an attempt.
type outcome struct {
	class connectors.Class
	err   error
	// cause is set if the attempt has failed. retryConnected means that it was a retry, which connected and then
	// failed without progress.
	cause          cause.Cause
	retryConnected bool
	// keyKept means that this node holds the owner key, or may hold it.
	keyKept bool
	// inputEnded means that the input ended and the route is set to exit at that point.
	inputEnded bool
	// promisesKept means that an older generation has finished its parts, or its outputs have caught up. The
	// current generation starts at once.
	promisesKept bool
	// sleptAt is the revision at which the partition began to sleep, or 0.
	sleptAt int64
	// ran means that the pipeline was started.
	ran bool
	// progressed means that the run committed something, or ran for give_up_after. It
	// resets the back-off.
	progressed bool
	// secrets is the version of the route's secrets when the attempt began.
	secrets route.SecretsVersion
}

// isFailure reports whether the attempt ended with an error that isn't about the ownership.
func (o *outcome) isFailure() bool {
	switch o.class {
	case connectors.ClassStopped, connectors.ClassSuspended, connectors.ClassFenced, connectors.ClassSuspect:
		return false
	}

	return !isNotAssigned(o.err)
}

func (a *attempt) draining() bool {
	return a.drain.Err() != nil
}

// runAlone calls work as soon as the partition has no other attempt.
func (a *attempt) runAlone(ctx context.Context, work func(*attempt, context.Context) outcome) outcome {
	leave, ok := a.node.enterPartition(ctx, a.view.key, a.drain.Done())
	if !ok {
		return outcome{class: connectors.ClassStopped, err: context.Canceled, keyKept: a.maybeOwned}
	}

	defer leave()
	return work(a, ctx)
}

// runToEnd runs the attempt, settles the ownership and returns the outcome.
func (a *attempt) runToEnd(ctx context.Context) (out outcome) {
	a.view.input.Store(nil)
	out.secrets = a.route.Spec.SecretsVersion()
	out.err = panics.Guard(func() error { return a.acquireAndRun(ctx, &out) })()
	if out.class = connectors.Classify(out.err); out.class == connectors.ClassBug {
		// Connectors mask their errors, but a panic passes that by.
		out.err = fault.Reword(out.err, func(text string) string { return a.route.Spec.MaskText(text) })
		a.node.engine.panics.count(place{inRun, a.route.Name, a.want.Partition.ID})
	}

	a.view.setWhomToAsk(nil)
	if out.isFailure() {
		out.cause, out.retryConnected = a.node.cfg.Registry.Diagnose(out.err), a.retry.isRetry && !a.couldNotConnect && !out.progressed
		a.view.noteFailure(out.cause)
		a.node.mu.Lock()
		a.node.dropRuntime(a.route.Name)
		a.node.mu.Unlock()
	}

	if out.class == connectors.ClassFenced && a.owned != nil {
		a.noteRefusal(out.err)
	}

	if out.err != nil || !a.sleepIfIdle(ctx, &out) {
		a.settleOwnership(&out)
	}

	return out
}

func (a *attempt) acquireAndRun(ctx context.Context, out *outcome) error {
	if a.retry.probes {
		if err := a.probe(ctx); err != nil {
			a.owned = a.retry.held // so that it is released after give_up_after
			return err
		}
	}

	if err := a.acquire(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ctx = a.supervise(ctx, cancel)

	// Before records are read, there is nothing to drain. A hand-off must not wait for a
	// database that doesn't respond.
	opening, stopOpening := context.WithCancel(ctx)
	defer stopOpening()
	defer context.AfterFunc(a.drain, func() {
		if !a.pipelineStarted.Load() {
			stopOpening()
		}
	})()
	a.permit = a.node.cfg.Outages.NewPermit(ctx, a.owned.Session)
	go a.watchPermit(cancel)

	a.view.setOwned(*a.owned)
	a.view.permit.Store(a.permit)
	defer a.view.permit.Store(nil)
	a.log = a.log.With("epoch", a.owned.Epoch)
	a.view.setState(lease.StateClaiming)
	err := a.claimAndRun(ctx, opening, out)
	if a.permit.IsPaused() {
		// After a freeze, the run can fail before it learns of its successor, for example on a spool
		// that the next owner has removed. The route itself hasn't failed.
		cancel(lease.ErrGateClosed)
	}

	switch {
	case err == nil || errors.Is(err, checkpoint.ErrFenced) || errors.As(err, new(*panics.PanicError)):
		return err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case opening.Err() != nil:
		return opening.Err()
	}

	return err
}

// acquire waits for the gate and for the previous owner, then takes the partition with a
// new epoch.
func (a *attempt) acquire(ctx context.Context) error {
	cfg := &a.node.cfg
	for {
		changed := cfg.Session.Changed()
		if cfg.Session.Gate() == nil {
			break
		}

		if err := a.waitFor(ctx, changed); err != nil {
			return err
		}
	}

	a.view.setState(lease.StateAcquiring) // it may have been suspended until now
	for {
		owned, err := a.acquireInTurn(ctx, lease.AcquireRequest{
			Route: a.route.Name, RouteUID: a.route.UID, Generation: a.route.Generation,
			Partition: a.want.Partition.ID, AssignmentRev: a.want.AssignmentRev, RouteRev: a.route.Rev,
			Before: a.previousEnd, IsRetry: a.retry.isRetry,
		})
		if err == nil {
			a.owned = &owned
			if !a.retry.isRetry {
				a.view.node.emitEvent(Event{Kind: EventAcquired, Route: a.route.Name, Partition: a.want.Partition.ID, Epoch: owned.Epoch})
			}

			return nil
		}

		if !errors.Is(err, lease.ErrOwned) {
			return err
		}

		// This is a planned hand-off. The previous owner drains, then deletes its key.
		if err := a.waitForRelease(ctx); err != nil {
			return err
		}
	}
}

func (a *attempt) waitFor(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-a.drain.Done():
		return context.Canceled
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (a *attempt) waitForRelease(ctx context.Context) error {
	cfg := &a.node.cfg
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	key := cfg.Keys.Owner(a.route.Name, a.want.Partition.ID)
	kv, rev, err := cfg.Coordinator.Get(ctx, key)
	if err != nil {
		return err
	}

	if kv == nil {
		return nil
	}

	watch := cfg.Coordinator.Watch(ctx, key, rev+1)
	for {
		select {
		case res, ok := <-watch:
			if !ok || res.Err != nil {
				return ctx.Err() // try to acquire again
			}

			for _, e := range res.Events {
				if e.KV.Key == key && e.Type == lease.EventDelete {
					return nil
				}
			}
		case <-a.drain.Done():
			return context.Canceled
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// claimAndRun claims the records, opens the connectors and runs the pipeline. opening ends
// with ctx or, before the pipeline starts, when a drain begins.
func (a *attempt) claimAndRun(ctx, opening context.Context, out *outcome) (err error) {
	endTurn, err := a.node.startTurn(opening, a.route.Name)
	if err != nil {
		return err
	}

	defer endTurn()
	started := time.Now()
	c := &claimedRun{endTurn: endTurn}
	defer c.close()
	defer func() { err = a.addAdvice(err, c.rt) }()
	if err := a.claimGeneration(opening, c); err != nil {
		return err
	}

	a.hasClaimed = true
	err = a.openAndRun(ctx, opening, c, started, out)
	a.reportBlocker(ctx, c.rt, err)
	if err == nil && a.drainsForSleep() {
		a.holdRuntime(ctx)
	}

	if err == nil && c.legs == nil { // the pipeline has closed the writers
		patience, cancel := a.drain.Limit(ctx)
		c.leaveSessions(patience)
		cancel()
	}

	return c.describeError(err)
}

func (a *attempt) openAndRun(ctx, opening context.Context, c *claimedRun, started time.Time, out *outcome) (err error) {
	rt, legs, claim := c.rt, c.legs, c.claim
	a.view.setState(lease.StateOpening)
	letters := rt.DeadLetters.NewLetters(claim)
	if letters != nil {
		claim.Reject = letters.Reject
	}

	hook.At("run.claimed")
	delaying, cuts := resume.DelayCuts(opening, claim.Record.WasSet)
	defer func() {
		// These two may follow a restored store. After any other failure, the input will send these records again, perhaps to another output.
		if class := connectors.Classify(err); class != connectors.ClassGap && class != connectors.ClassRegressed {
			_ = cuts.Run() // the next run tries again
		}
	}()

	if err := a.openWriters(delaying, rt, legs, &claim); err != nil {
		return cause.At(cause.Output, err)
	}

	hasPromise := slices.ContainsFunc(legs, func(leg *assembly.OpenLeg) bool { return len(leg.Claim.Record.Intents) > 0 })
	if c.finishOnly && !hasPromise || !c.until.IsZero() && claim.Record.Position.Compare(c.until) >= 0 {
		err := cuts.Run()
		out.promisesKept = err == nil
		return cause.At(cause.Output, err)
	}

	run := pipeline.Config{Claim: claim, DeadLetters: letters, Store: rt.Store, FinishOnly: c.finishOnly, Until: c.until,
		Varies: rt.Varies, Stats: &a.view.stats, Drain: a.drain.Done(), DrainContext: a.drain}
	if err := a.loadAside(opening, rt, &run, hasPromise); err != nil {
		return err
	}

	if err := a.openRun(opening, rt, legs, &run, cuts); err != nil {
		return err
	}

	c.legs = nil // the pipeline closes the writers
	c.endTurn()
	a.admitToOutages(rt, &run)
	a.pipelineStarted.Store(true)
	a.view.setState(lease.StateRunning)
	a.log.Info("running", "position", a.view.status().Position, "took", time.Since(started).Round(time.Millisecond))
	return a.runPipeline(ctx, rt, run, out)
}

// openRun adds the middlewares, the outputs and the reader to a run. After an error, the caller
// still closes the legs.
func (a *attempt) openRun(ctx context.Context, rt *assembly.Runtime, legs []*assembly.OpenLeg, run *pipeline.Config, cuts *resume.CutQueue) (err error) {
	if t, ok := a.node.cfg.Registry.Endpoint(rt.Spec.Input.Type); ok {
		source := t.Source(rt.Spec.Input.Config)
		run.Unpositioned = source.Resume != route.ResumeAtPosition
		run.Prompt = source.Resume == route.ResumeByRedelivery || source.Callers || source.Windowed
		run.Trace = rt.BeginTrace(&run.Claim, source)
	}

	if run.Middlewares, err = rt.OpenChains(ctx, run.Claim); err != nil {
		return cause.At(cause.Step, err)
	}

	if !hasFixedWorkers(rt.Spec) {
		run.OpenWorker = rt.OpenWorker
	}

	if rt.Output == nil {
		run.Writer, run.WritePolicy, run.Traced = legs[0].Writer, legs[0].WritePolicy, legs[0].Traced
	} else if run.Output, err = rt.Output.Open(ctx, legs, run.Claim, a.view.legStats); err != nil {
		run.Output.Close()
		assembly.CloseChains(run.Middlewares)
		return err
	}

	if run.Reader, err = a.openReader(ctx, rt, run.Aside.ReaderClaim(assembly.WithOwnCalls(run.Claim))); err != nil {
		run.Output.Close()
		assembly.CloseChains(run.Middlewares)
		return cause.At(cause.Input, fmt.Errorf("open source: %w", err))
	}

	if err := cuts.Run(); err != nil {
		_ = run.Reader.Close()
		run.Output.Close()
		assembly.CloseChains(run.Middlewares)
		return cause.At(cause.Output, err)
	}

	if _, ok := connectors.As[connectors.CheckpointedReader](run.Reader); ok {
		run.Unpositioned = false
	}

	a.view.countSteps(rt, run)
	return nil
}

// openWriters opens the writers, and finishes parts that a previous owner created.
func (a *attempt) openWriters(ctx context.Context, rt *assembly.Runtime, legs []*assembly.OpenLeg, claim *connectors.Claim) (err error) {
	for _, leg := range legs {
		if err := leg.OpenWriter(ctx, claim.Record.WasSet); err != nil {
			return leg.DescribeError(fmt.Errorf("open sink: %w", err))
		}

		leg.Prepared = nil
		if err := a.node.cfg.Registry.DeclaredOutput(leg.OutputLeg).Check(connectors.Opened{Writer: leg.Writer}); err != nil {
			return leg.DescribeError(err)
		}

		if leg.Endpoint.SinkCapabilities().OnlyAnswers && !rt.Spec.InputCapabilities().Callers {
			a.log.Warn("the output only answers queries, so it discards each record whose sender wants no reply", "output", leg.Name)
		}

		if leg.Claim.Record, err = pipeline.Recover(ctx, leg.Claim, leg.Writer, leg.Store); err != nil {
			return fmt.Errorf("finish the part of the previous owner: %w", err)
		}
	}

	if rt.Output == nil {
		claim.Record = legs[0].Claim.Record
		deleteguard.SetDisplaced(&claim.Removals, deleteguard.Displaced(legs[0].Claim.Removals))
	}

	next := claim.Record
	next.WasSet = false
	if err := assembly.CommitRecord(ctx, rt.Store, claim, next); err != nil {
		return err
	}

	a.view.stats.Stored(claim.Record)
	return nil
}

// runPipeline runs an opened partition and completes the outcome.
func (a *attempt) runPipeline(ctx context.Context, rt *assembly.Runtime, cfg pipeline.Config, out *outcome) error {
	out.ran = true
	began, progress := time.Now(), measureProgress(&cfg)
	cfg.OnEnd = func(ended bool) {
		switch {
		case a.draining():
		case ended:
			a.view.setState(lease.StateDone)
		default:
			a.view.setState(lease.StateRunning)
		}
	}

	err := pipeline.Run(ctx, cfg)
	out.progressed = measureProgress(&cfg) > progress || time.Since(began) >= cfg.Claim.Spec.GiveUpAfter
	if _, isSeparate := rt.Store.(separateLog); err == nil || isSeparate {
		a.raiseClaimedMark(ctx, rt)
	}

	if err == nil {
		out.promisesKept = cfg.FinishOnly || !cfg.Until.IsZero()
		out.inputEnded = !out.promisesKept && cfg.Claim.Spec.ExitOnEmpty && !a.draining()
	}

	if _, isDirect := cfg.Writer.(connectors.DirectWriter); isDirect {
		return err // it also reads
	}

	return cause.At(cause.Output, err) // the pipeline has marked the errors of all other parts
}

// measureProgress returns a number that grows while a partition makes progress. Each run of a queue
// starts at a higher position, so it commits even if its first write fails. There, only records count.
func measureProgress(cfg *pipeline.Config) int64 {
	if !cfg.Unpositioned {
		return cfg.Stats.Commits.Load()
	}

	counts := cfg.Stats.Counters()
	return counts.Written + counts.Covered + counts.Filtered + counts.Deduplicated + counts.DeadLettered + counts.Dropped
}

// settleOwnership keeps, releases or drops the owner key, depending on the class of the
// error. If the outcome is unknown, it marks the key as kept. The lease lives on, so a
// forgotten key would block all other nodes.
func (a *attempt) settleOwnership(out *outcome) {
	if a.owned == nil {
		// A failed acquire may have taken effect, unless it was refused.
		out.keyKept = a.maybeOwned || a.acquireSent && !isNotAssigned(out.err)
		return
	}

	cfg := &a.node.cfg
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if a.acquireSent {
		a.view.setRunEnd(a.describeEnd(out))
	}

	release := func() {
		run, _ := a.view.lastRun()
		if err := cfg.Owners.Release(ctx, run); err != nil {
			out.keyKept = true
			a.log.Debug("ownership not released", "error", err)
		}
	}
	switch out.class {
	case connectors.ClassStopped:
		if out.inputEnded || out.promisesKept && !a.draining() {
			out.keyKept = true
			return
		}

		release()
	case connectors.ClassSuspended, connectors.ClassBug:
		out.keyKept = true
	case connectors.ClassConnection, connectors.ClassRetryable:
		if !a.hasGivenUp(out) && !a.draining() {
			out.keyKept = true
			return
		}

		release()
	case connectors.ClassFenced, connectors.ClassSuspect:
		// Ask the coordinator whether this node still owns the partition (invariant 5). If it
		// does, an operator fenced the run, or the coordinator was restored from an older
		// backup. Then drop the key, raise the epoch counter to the store's epoch, and start
		// again.
		mine, err := cfg.Owners.Mine(ctx, *a.owned)
		if err != nil || !mine {
			out.keyKept = err != nil
			return
		}

		if fenced, ok := errors.AsType[*checkpoint.FencedError](out.err); ok {
			if err := cfg.Owners.RaiseEpoch(ctx, a.route.UID, a.want.Partition.ID, fenced.Stored); err != nil {
				a.log.Debug("epoch counter not raised, the next claim retries", "error", err)
			}
		}

		release()
	default:
		release()
	}
}

// hasGivenUp reports whether attempts have made no progress for give_up_after.
func (a *attempt) hasGivenUp(out *outcome) bool {
	return !out.progressed && !a.failingSince.IsZero() && time.Since(a.failingSince) >= a.route.Spec.GiveUpAfter
}

// newRejecter returns a function that applies the route's on_error to one record. It logs
// only drops 1, 2, 4, 8 and so on, so that a million bad rows are twenty lines.
func (a *attempt) newRejecter(spec *route.Spec) func(context.Context, connectors.BadRecord) error {
	var mu sync.Mutex
	var dropped int64
	return func(_ context.Context, bad connectors.BadRecord) error {
		if spec.OnError != route.OnErrorDrop {
			place, _, _ := strings.Cut(bad.Place, ", ")
			hint := a.badRecordHint(spec, bad.Err)
			refused := cause.Mark(fmt.Errorf("%s: %w", bad.Place, bad.Err), cause.Cause{Kind: cause.BadRecord, Place: place, Hint: hint})
			return &connectors.Error{Class: connectors.ClassData, Err: refused, Hint: hint}
		}

		mu.Lock()
		dropped++
		n := dropped
		mu.Unlock()
		if n&(n-1) == 0 {
			//advice:none it reports what has happened
			a.log.Warn("record dropped by on_error: drop", "place", bad.Place, "error", bad.Err, "dropped_by_this_run", n)
		}

		return nil
	}
}

func connectorPartition(p lease.Partition) connectors.Partition {
	c := connectors.Partition{ID: p.ID, Node: p.Node, Weight: p.Weight, Attributes: p.Attributes,
		PartSource: p.PartSource, PartNumber: p.PartNumber}
	return c
}

// hasFixedWorkers reports whether the user has chosen the number of workers, with concurrency or the step parallel.
func hasFixedWorkers(spec *route.Spec) bool {
	return spec.SetsConcurrency() || slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares),
		func(m route.Middleware) bool { return m.Capabilities().Workers > 0 })
}
