package actors

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/lib/wait"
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
	// These are never replaced, so finish can rely on them after a panic.
	node      *Node
	log       *slog.Logger
	view      *partitionView
	work      wait.Lifetime // the parent of the contexts of attempts and watches
	attempts  sync.WaitGroup
	carryover connectors.Carryover

	self     *process
	route    Route
	want     Desired
	state    partitionState
	run      runState
	failures failureState
	wakeup   int // number of the awaited retryDue; earlier ones are stale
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

// spawnPartition starts the actor of a partition. If the node still has another one, it returns that one instead.
// That is an actor whose route's actor has ended, and which is releasing the partition.
func (n *Node) spawnPartition(parent *process, r Route, desired Desired, predecessor *process) (_ *process, isNew bool) {
	defer n.changed.Notify()
	n.mu.Lock()
	defer n.mu.Unlock()

	key := partitionKey{r.Name, desired.Partition.ID}
	if leaving := n.views[key]; leaving != nil {
		return leaving.actor, false
	}

	view := &partitionView{node: n, key: key, state: lease.StateAcquiring, since: time.Now()}
	view.stats.Lag.Store(-1)
	actor := &partitionActor{node: n, route: r, want: desired, view: view, work: wait.LifetimeWithin(n.ctx),
		log: n.cfg.Log.With("route", key.route, "partition", key.partition)}
	view.actor = n.engine.spawn(parent.life, place{inPartition, key.route, key.partition}, actor, predecessor)
	n.views[key] = view

	return view.actor, true
}

func (a *partitionActor) receive(self *process, msg any) {
	a.self = self

	switch msg := msg.(type) {
	case startPartition:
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
			a.handleOverdue(msg)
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

	at := &attempt{node: a.node, view: a.view, route: a.route, want: a.want, log: a.log, runID: assembly.NewRunID(),
		failingSince: a.failures.since, carryover: &a.carryover, maybeOwned: a.run.keyHeld, previousEnd: a.run.previousEnd, retry: a.run.retry}
	drain, softStop := context.WithCancelCause(a.self.life)
	at.drain, at.softStop = wait.Lifetime{Context: drain}, softStop

	ctx := a.newContext()
	cancel, self := a.run.cancel, a.self
	a.state, a.run.attempt = state, at
	a.attempts.Go(func() {
		defer softStop(nil)
		self.guard("attempt", func() {
			resources.ChargeTo(at.route.Name)
			out := at.runAlone(ctx, work)
			cancel()
			self.send(attemptEnded{at, out})
		})
	})
}

// newContext cancels the current work and returns the context of the next one.
func (a *partitionActor) newContext() context.Context {
	if a.run.cancel != nil {
		a.run.cancel()
	}

	ctx, cancel := context.WithCancel(a.work)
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
		a.leave()
	}
}

// softStop asks the attempt to drain. At the first deadline it is cancelled. At the second
// one, the partition is shown as wedged.
func (a *partitionActor) softStop(next partitionState) {
	a.showDraining()
	a.drainAttempt(next, nil)
}

func (a *partitionActor) drainAttempt(next partitionState, reason error) {
	a.state = next
	a.run.attempt.softStop(reason)
	a.self.sendAfter(a.node.cfg.Timing.Drain, stopOverdue{attempt: a.run.attempt})
}

func (a *partitionActor) handleOverdue(msg stopOverdue) {
	if msg.wedged {
		a.showWedged()
		return
	}

	a.cancelOverdue(a.run.cancel)
	a.self.sendAfter(a.node.cfg.Timing.Wedge, stopOverdue{attempt: a.run.attempt, wedged: true})
}

func (a *partitionActor) showDraining() {
	if s := a.view.currentState(); s == lease.StateRunning || s == lease.StateDone {
		a.view.setState(lease.StateDraining)
	}
}

func (a *partitionActor) cancelOverdue(cancel context.CancelFunc) {
	a.log.Warn("drain deadline passed: uncommitted records return to the source")
	cancel()
}

func (a *partitionActor) showWedged() {
	a.log.Error("the partition ignores its cancellation", "state", a.view.currentState())
	a.view.setState(lease.StateWedged)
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
		a.leave()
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
	ctx, session, wakeup, self := a.newContext(), a.node.cfg.Session, a.wakeup, a.self
	held := session.Generation()
	a.watchDeletion(ctx)
	go self.guard("watch", func() {
		for {
			changed := session.Changed()
			if session.Generation() != held {
				self.send(retryDue{wakeup})
				return
			}

			if wait.For(ctx, changed) != nil {
				return
			}
		}
	})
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
	a.self.sendAfter(d, retryDue{a.wakeup})
}

func (a *partitionActor) nextBackoff() time.Duration {
	a.failures.count++
	return a.node.cfg.Timing.pauseAfter(a.failures.count - 1)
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
		log.Error("run ended by a panic", "stack", panics.Stack(out.err), "error", out.err)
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

// leave ends the actor. finish then releases the partition.
func (a *partitionActor) leave() {
	a.state = stateLeaving
	a.self.exit()
}
