package actors

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// finish releases all that the partition holds on this node. The view goes last, since it keeps successors away.
// A panic in one step doesn't skip the others.
func (a *partitionActor) finish(self *process) {
	defer a.node.dropView(a.view)

	// Only an actor that has left by itself knows whether it has an attempt or the owner key.
	isOrderly := self.crash.Load() == nil && a.state == stateLeaving
	if !isOrderly {
		a.awaitAttempt()
	}

	a.work.End()
	self.guard("carryover", func() { _ = a.carryover.Close() })
	if !isOrderly || a.run.keyHeld {
		a.dropOwnership(self)
	}

	if crashed := self.crash.Load(); crashed != nil {
		a.showCrash(crashed)
		self.backOff()
	}
}

// awaitAttempt waits for an attempt whose actor has ended. That has begun its drain, which has the usual deadlines.
func (a *partitionActor) awaitAttempt() {
	a.showDraining()
	if wait.Finished(a.attempts.Wait, a.node.cfg.Timing.Drain) {
		return
	}

	a.cancelOverdue(a.work.End)
	if !wait.Finished(a.attempts.Wait, a.node.cfg.Timing.Wedge) {
		a.showWedged()
		a.attempts.Wait()
	}
}

// dropOwnership deletes the owner key if this process has it. While the coordinator doesn't answer and the lease
// is alive, it retries. Otherwise the key would block all other nodes for as long as this one lives.
func (a *partitionActor) dropOwnership(self *process) {
	ctx, cfg, key := a.node.ctx, &a.node.cfg, a.view.key
	held := cfg.Session.Generation()
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = cfg.Timing.Backoff, cfg.Timing.BackoffMax

	for {
		err := errPanicked
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		self.guard("totals", func() { _ = a.node.saveTotals(try, a.view) }) // the partition is released even without them
		self.guard("release", func() { _, err = cfg.Owners.Drop(try, key.route, key.partition) })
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

// showCrash is the status of the partition during the back-off.
func (a *partitionActor) showCrash(crashed *crash) {
	state := lease.StateAcquiring
	if crashed.isQuarantined {
		state = lease.StateQuarantined
	}

	a.view.noteFailure(cause.Cause{Kind: cause.Bug})
	a.view.setError(state, crashed.err, crashed.until)
	a.view.setRouteRevision(a.route.Rev)
}
