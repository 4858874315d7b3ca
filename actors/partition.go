package actors

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/cpu"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/lease"
)

// Messages of a partition.
type (
	startPartition  struct{}
	updatePartition struct {
		route Route
		want  Desired
	}
	stopPartition struct{}
	// attemptEnded is ignored unless attempt is the current one.
	attemptEnded struct {
		attempt *attempt
		outcome outcome
	}
	// retryDue says that a back-off is over.
	retryDue struct{ wakeup int }
	// stopOverdue says that an attempt did not stop in time.
	stopOverdue struct {
		attempt *attempt
		wedged  bool
	}
)

// partitionState says what the actor of a partition waits for. The package comment has the diagram.
// The lease.State in the status is for people, and also shows the steps of an attempt.
type partitionState int

const (
	// No attempt runs in these states.
	stateWaiting partitionState = iota // for its start, or for the end of a back-off or quarantine
	stateDone                          // the input has ended, and the partition keeps its owner
	stateAsleep                        // the sleep is stored, and the partition has no owner
	stateLeaving                       // the actor releases the partition and ends

	// An attempt runs in these. All but the first have asked it to drain, and say what follows.
	stateRunning
	stateRestarting
	stateFallingAsleep
	stateStopping
)

func (s partitionState) hasAttempt() bool { return s >= stateRunning }

// isResting reports whether the partition stays on this node without an attempt.
func (s partitionState) isResting() bool { return s < stateLeaving }

// partitionActor supervises one partition. It runs one attempt at a time and restarts it
// after failures, first with back-off, then from quarantine. It stops an attempt softly
// first, then cancels it.
type partitionActor struct {
	node   *Node
	parent pid
	self   pid
	route  Route
	want   Desired
	log    *slog.Logger
	view   *partitionView

	state     partitionState
	run       runState
	failures  failureState
	carryover connectors.Carryover
	wakeup    int // number of the awaited retryDue; earlier ones are stale
}

// runState describes the current attempt, or what the last one left.
type runState struct {
	attempt     *attempt           // nil unless the state has one
	cancel      context.CancelFunc // ends the current work
	keyHeld     bool               // the owner key may be ours, although no attempt is running
	sleptAt     int64              // the revision at which stateAsleep began
	previousEnd string             // how the last run ended, for the history
	outdated    bool               // the route changed during the last attempt, which may fix its error
	retry       retryState
}

// failureState counts failures, for back-off and quarantine.
type failureState struct {
	count  int       // in a row
	since  time.Time // start of the attempts without progress
	panics []time.Time
}

func newPartitionActor(node *Node, parent pid, r Route, desired Desired) *partitionActor {
	view := &partitionView{node: node, key: partitionKey{r.Name, desired.Partition.ID}, state: lease.StateAcquiring, since: time.Now()}
	view.stats.Lag.Store(-1)
	node.addView(view)
	return &partitionActor{node: node, parent: parent, route: r, want: desired, view: view,
		log: node.cfg.Log.With("route", r.Name, "partition", desired.Partition.ID)}
}

func (a *partitionActor) receive(self pid, msg any) {
	a.self = self

	switch msg := msg.(type) {
	case startPartition:
		a.view.actor.Store(self)
		a.startAttempt()
	case updatePartition:
		a.applyUpdate(msg)
	case stopPartition:
		a.requestStop()
	case sleepRequest:
		a.beginSleep()
	case attemptEnded:
		if msg.attempt == a.run.attempt {
			a.handleEnd(msg.outcome)
		}
	case retryDue:
		if msg.wakeup == a.wakeup && a.state.isResting() {
			a.startAttempt()
		}
	case stopOverdue:
		if msg.attempt == a.run.attempt {
			a.cancelOverdue(msg)
		}
	}

	if a.state.isResting() {
		a.view.setRouteRevision(a.route.Rev)
	}
}

func (a *partitionActor) startAttempt() { a.launchAttempt(stateRunning, (*attempt).runToEnd) }

// launchAttempt runs work in the goroutine of a new attempt.
func (a *partitionActor) launchAttempt(state partitionState, work func(*attempt, context.Context) outcome) {
	a.wakeup++
	a.view.setRouteRevision(0)

	at := &attempt{node: a.node, view: a.view, route: a.route, want: a.want, log: a.log, runID: newRunID(),
		failingSince: a.failures.since, carryover: &a.carryover, maybeOwned: a.run.keyHeld, previousEnd: a.run.previousEnd, retry: a.run.retry}
	drain, softStop := context.WithCancelCause(context.Background())
	at.drain, at.softStop = wait.Lifetime{Context: drain}, softStop

	ctx := a.newContext()
	cancel, self := a.run.cancel, a.self
	a.state, a.run.attempt = state, at
	go func() {
		cpu.ChargeTo(at.route.Name)
		out := at.runAlone(ctx, work)
		cancel()
		a.node.engine.send(self, attemptEnded{at, out})
	}()
}

// newContext cancels the current work and returns the context of the next one.
func (a *partitionActor) newContext() context.Context {
	if a.run.cancel != nil {
		a.run.cancel()
	}

	ctx, cancel := context.WithCancel(a.node.ctx)
	a.run.cancel = cancel
	return ctx
}

// applyUpdate stores a new route or assignment. A new generation, position or scheduled run restarts
// the run. Other changes apply to the next acquire.
func (a *partitionActor) applyUpdate(msg updatePartition) {
	id := a.want.Partition.ID
	changed := msg.route.Generation != a.route.Generation || msg.route.UID != a.route.UID || msg.route.Restarts[id] != a.route.Restarts[id] ||
		msg.route.Runs.Current.Number != a.route.Runs.Current.Number
	moved := msg.want.AssignmentRev != a.want.AssignmentRev || msg.route.Rev != a.route.Rev
	a.route, a.want = msg.route, msg.want
	if changed {
		a.run.retry = retryState{}
	}

	switch a.state {
	case stateRunning, stateRestarting, stateFallingAsleep:
		if changed {
			a.softStop(stateRestarting)
		}
	case stateWaiting, stateDone:
		if changed || moved && a.state == stateWaiting {
			a.failures.count, a.failures.since = 0, time.Time{}
			a.startAttempt()
		}
	case stateAsleep:
		a.wakeIfListed()
	case stateStopping, stateLeaving:
	}
}

func (a *partitionActor) requestStop() {
	if a.state.hasAttempt() {
		a.softStop(stateStopping)
	} else {
		a.releaseAndExit()
	}
}

// softStop asks the attempt to drain. At the first deadline it is cancelled. At the second
// one, the partition is shown as wedged.
func (a *partitionActor) softStop(next partitionState) {
	if s := a.view.currentState(); s == lease.StateRunning || s == lease.StateDone {
		a.view.setState(lease.StateDraining)
	}

	a.drainAttempt(next, nil)
}

func (a *partitionActor) drainAttempt(next partitionState, reason error) {
	a.state = next
	a.run.attempt.softStop(reason)
	attempt, e, self := a.run.attempt, a.node.engine, a.self
	time.AfterFunc(a.node.cfg.Timing.Drain, func() { e.send(self, stopOverdue{attempt: attempt}) })
}

func (a *partitionActor) cancelOverdue(msg stopOverdue) {
	if msg.wedged {
		a.log.Error("the partition ignores its cancellation", "state", a.view.currentState())
		a.view.setState(lease.StateWedged)
		return
	}

	a.log.Warn("drain deadline passed: uncommitted records return to the source")
	a.run.cancel()
	attempt, e, self := a.run.attempt, a.node.engine, a.self
	time.AfterFunc(a.node.cfg.Timing.Wedge, func() { e.send(self, stopOverdue{attempt: attempt, wedged: true}) })
}

// handleEnd decides what to do after an attempt.
func (a *partitionActor) handleEnd(out outcome) {
	a.emitRunEnd(out)
	a.run.outdated = a.run.attempt.route.Rev != a.route.Rev
	a.run.retry = a.run.attempt.nextRetry(out)
	a.run.attempt, a.run.keyHeld = nil, out.keyKept
	if out.progressed {
		a.failures.count, a.failures.since = 0, time.Time{}
	}

	a.logEnd(out)
	switch {
	case a.state == stateStopping:
		a.releaseAndExit()
	case out.sleptAt != 0:
		a.state, a.run.sleptAt = stateAsleep, out.sleptAt
		a.wakeIfListed()
	case a.state == stateRestarting || out.promisesKept:
		a.run.retry = retryState{}
		a.startAttempt()
	case out.inputEnded:
		a.state = stateDone
		a.view.setState(lease.StateDone)
		a.watchLease()
	default:
		a.state = stateWaiting
		if a.handleFailure(out); a.state == stateWaiting {
			ctx := a.newContext()
			a.watchSecrets(ctx, out.secrets)
			a.watchRepair(ctx, out)
		}
	}
}

// watchLease restarts a partition at the end of its input if the node's lease is lost. The
// owner key is deleted with the lease, and no other node was asked to take the partition. The new run
// reaches the end again at once.
func (a *partitionActor) watchLease() {
	a.wakeup++
	ctx, session, wakeup, e, self := a.newContext(), a.node.cfg.Session, a.wakeup, a.node.engine, a.self
	held := session.Generation()
	a.watchDeletion(ctx)
	go func() {
		for {
			changed := session.Changed()
			if session.Generation() != held {
				e.send(self, retryDue{wakeup})
				return
			}

			if wait.For(ctx, changed) != nil {
				return
			}
		}
	}()
}

func (a *partitionActor) handleFailure(out outcome) {
	t := &a.node.cfg.Timing
	switch out.class {
	case connectors.ClassSuspended:
		a.view.setState(lease.StateSuspended)
		a.startAttempt() // acquire waits for the gate
	case connectors.ClassFenced, connectors.ClassSuspect:
		a.view.setState(lease.StateUnassigned)
		a.scheduleRetry(a.nextBackoff(), nil)
	case connectors.ClassStopped:
		a.view.setState(lease.StateAcquiring) // nothing runs now
		a.scheduleRetry(a.nextBackoff(), nil)
	case connectors.ClassBug:
		now := time.Now()
		a.failures.panics = append(a.failures.panics, now)
		for len(a.failures.panics) > 0 && now.Sub(a.failures.panics[0]) > t.Period {
			a.failures.panics = a.failures.panics[1:]
		}

		if len(a.failures.panics) >= t.Intensity {
			a.failures.panics = nil
			a.scheduleRetry(t.Quarantine, out.err)
			return
		}

		a.retryWithBackoff(out.err)
	case connectors.ClassConnection, connectors.ClassRetryable:
		if isNotAssigned(out.err) {
			// The scheduler has changed its plan. An update or a stop will follow.
			a.view.setState(lease.StateUnassigned)
			a.scheduleRetry(a.nextBackoff(), nil)
			return
		}

		if a.failures.since.IsZero() {
			a.failures.since = time.Now()
		}

		if time.Since(a.failures.since) >= a.route.Spec.GiveUpAfter {
			pause := 2 * a.nextBackoff()
			if !a.run.retry.probes {
				pause *= 2 // each try writes an epoch and a claim
			}

			a.scheduleRetry(max(min(t.Quarantine, pause), connectors.PauseOf(out.err)), out.err)
			return
		}

		a.retryWithBackoff(out.err)
	default:
		if a.run.outdated {
			a.retryWithBackoff(out.err)
			return
		}

		a.scheduleRetry(t.Quarantine, out.err)
	}
}

// retryWithBackoff schedules a retry and shows the error until then.
func (a *partitionActor) retryWithBackoff(err error) {
	wait := max(a.nextBackoff(), connectors.PauseOf(err))
	a.view.setError(lease.StateAcquiring, err, time.Now().Add(wait))
	a.scheduleRetry(wait, nil)
}

// scheduleRetry starts another attempt after d. If quarantine isn't nil, the partition is
// shown as quarantined with this error.
func (a *partitionActor) scheduleRetry(d time.Duration, quarantine error) {
	if quarantine != nil {
		a.view.setError(lease.StateQuarantined, quarantine, time.Now().Add(d))
	}

	if quarantine != nil && a.view.isNews(EventQuarantined, quarantine) {
		status := a.view.status()
		a.node.emitEvent(Event{Kind: EventQuarantined, Route: a.route.Name, Partition: a.view.key.partition,
			Epoch: status.Epoch, Cause: status.Cause, Text: shortError(quarantine) + "; next try in " + d.Round(time.Second).String()})
	}

	a.wakeup++
	wakeup, e, self := a.wakeup, a.node.engine, a.self
	time.AfterFunc(d, func() { e.send(self, retryDue{wakeup}) })
}

// nextBackoff doubles with each failure and adds jitter to its upper half.
func (a *partitionActor) nextBackoff() time.Duration {
	t := &a.node.cfg.Timing
	d := min(t.Backoff<<min(a.failures.count, 20), t.BackoffMax)
	a.failures.count++
	return d/2 + rand.N(d/2+1) // #nosec G404 -- spreads retries, protects nothing
}

// logEnd writes the one log line for the end of a run.
func (a *partitionActor) logEnd(out outcome) {
	log := a.log.With("epoch", a.view.status().Epoch)
	switch out.class {
	case connectors.ClassStopped:
		if out.inputEnded && out.ran {
			log.Info("done: the input ended", "position", a.view.status().Position)
		} else if out.sleptAt != 0 {
			log.Info("asleep", "position", a.view.status().Position)
		} else if out.ran {
			log.Info("released", "position", a.view.status().Position)
		}
	case connectors.ClassSuspended:
		if out.ran {
			log.Warn("lost ownership", "by", "gate", "reason", out.err)
		}
	case connectors.ClassFenced:
		log.Warn("lost ownership", "by", "fence", "reason", out.err)
	case connectors.ClassSuspect:
		log.Warn("lost ownership", "by", "sink", "reason", out.err)
	case connectors.ClassBug:
		if p, ok := errors.AsType[*pipeline.PanicError](out.err); ok {
			log = log.With("stack", string(p.Stack))
		}

		log.Error("run ended by a panic", "error", out.err)
	case connectors.ClassConnection, connectors.ClassRetryable:
		if isNotAssigned(out.err) {
			log.Debug("not acquired", "reason", out.err)
			return
		}

		// Each failure in a row doubles the pause, so the log isn't flooded.
		log.Warn("run ended, retrying", "error", out.err, "failures", a.failures.count+1)
	default:
		log.Error("partition stopped", "class", string(out.class), "error", out.err, "next_try_in", a.node.cfg.Timing.Quarantine)
	}
}

func isNotAssigned(err error) bool {
	return errors.Is(err, lease.ErrNotAssigned) || errors.Is(err, lease.ErrOwned)
}

// releaseAndExit releases the owner key, then ends the actor. While the coordinator doesn't
// answer and the lease is alive, it retries. Otherwise the key would block all other nodes
// for as long as this one lives.
func (a *partitionActor) releaseAndExit() {
	a.state = stateLeaving
	self, node, key := a.self, a.node, a.view.key
	ctx := a.newContext()
	cancel := a.run.cancel
	release := a.run.keyHeld
	a.run.keyHeld = false
	go func() {
		defer cancel()
		_ = a.carryover.Close()
		if release {
			a.dropOwnership(ctx, key)
		}

		node.dropView(a.view)
		node.engine.send(a.parent, partitionGone{partition: key.partition, pid: self})
	}()
}

func (a *partitionActor) dropOwnership(ctx context.Context, key partitionKey) {
	cfg := &a.node.cfg
	held := cfg.Session.Generation()
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = cfg.Timing.Backoff, cfg.Timing.BackoffMax
	for {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		_ = a.node.saveTotals(try, a.view) // the partition is released even without them
		_, err := cfg.Owners.Drop(try, key.route, key.partition)
		cancel()
		if err == nil || ctx.Err() != nil || errors.Is(err, lease.ErrClosed) || cfg.Session.Generation() != held {
			return // a remaining key is deleted with its lease
		}

		if a.node.isStopping() {
			return // the lease ends with the process
		}

		a.log.Debug("ownership not released, retrying", "error", err)
		_ = wait.Sleep(ctx, pause.NextBackOff())
	}
}
