package actors

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	// maxAwake is how many idle partitions a node keeps running. They notice new records sooner than sleepers do.
	maxAwake = 128
	// growthPause is how long an input that has grown stays awake in any case. Otherwise a thousand
	// logs would each sleep and wake for every line.
	growthPause = time.Minute
	// Each sleepInterval, up to sleepsAtOnce partitions are asked to sleep.
	sleepInterval, sleepsAtOnce = time.Second, 512
	sleepTimeout                = 5 * time.Second
	// waitsAfter is how long an input must be unchanged until its idle.State.Waits is shown. A writer may be in the
	// middle of a line.
	waitsAfter = 3 * time.Second
)

// sleepRequest asks a partition to sleep, if it is still idle.
type sleepRequest struct{}

// startSleeping starts the choice of sleepers, which nodes without such inputs don't need.
func (n *Node) startSleeping() {
	if n.cfg.MaySleep == nil {
		return
	}

	n.sleeping.Do(func() {
		go func() {
			for range wait.Ticks(n.ctx, sleepInterval) {
				n.engine.panics.survive(n.requestSleep)
			}
		}()
	})
}

func (n *Node) requestSleep() {
	// A run that is stopped without the coordinator could neither sleep nor start again.
	if !n.cfg.MaySleep() || n.cfg.Session.Gate() != nil {
		return
	}

	n.mu.Lock()
	views := slices.Collect(maps.Values(n.views))
	n.mu.Unlock()

	chosen := chooseSleepers(views, n.cfg.KeepAwake)
	for _, view := range chosen[:min(len(chosen), sleepsAtOnce)] {
		view.requestSleep()
	}
}

// chooseSleepers returns the idle partitions whose input is gone, followed by those that exceed maxAwake.
// Routes share these places evenly. Each keeps at least one, because a sleeper has no metrics.
func chooseSleepers(views []*partitionView, keepAwake bool) (chosen []*partitionView) {
	type candidate struct {
		view *partitionView
		idleState
		rank int // counts the candidates of its route that were read later
	}

	var others []candidate
	for _, view := range views {
		switch state, isIdle := view.idleState(); {
		case !isIdle:
		case state.stamp == idle.Gone:
			chosen = append(chosen, view)
		case !keepAwake:
			others = append(others, candidate{view: view, idleState: state})
		}
	}

	slices.SortFunc(others, func(a, b candidate) int {
		return cmp.Or(a.readAt.Compare(b.readAt), cmp.Compare(a.view.key.partition, b.view.key.partition))
	})

	counts := map[string]int{}
	for i := range slices.Backward(others) {
		route := others[i].view.key.route
		others[i].rank = counts[route]
		counts[route]++
	}

	slices.SortStableFunc(others, func(a, b candidate) int { return cmp.Compare(b.rank, a.rank) })
	for _, other := range others[:max(0, len(others)-maxAwake)] {
		if other.rank > 0 && time.Since(other.grewAt) >= growthPause {
			chosen = append(chosen, other.view)
		}
	}

	return chosen
}

// idleState reports whether the partition is at the end of its input, and has nothing left to do.
func (v *partitionView) idleState() (state idleState, isIdle bool) {
	state = v.input.Load().current()
	return state, state.stamp != "" && !state.IsBusy && state.isSettled && !v.isAsleep.Load() && v.currentState() == lease.StateDone
}

func (v *partitionView) requestSleep() { v.actor.send(sleepRequest{}) }

// waitingNote returns the idle.State.Waits to show.
func (v *partitionView) waitingNote() string {
	if state := v.input.Load().current(); state.Waits != "" && time.Since(state.endedAt) >= waitsAfter {
		return state.Waits
	}

	return ""
}

// errSleep is the reason of a drain after which the partition should sleep.
var errSleep = errors.New("the partition is idle")

func (a *attempt) drainsForSleep() bool { return errors.Is(context.Cause(a.drain), errSleep) }

// beginSleep drains the run. If that has ended with its input, another attempt only stores the sleep.
func (a *partitionActor) beginSleep() {
	switch _, isIdle := a.view.idleState(); {
	case isIdle && a.state == stateRunning:
		a.drainAttempt(stateFallingAsleep, errSleep)
	case isIdle && a.state == stateDone:
		a.launchAttempt(stateFallingAsleep, (*attempt).storeSleep)
	}
}

// storeSleep is the work of an attempt without a run.
func (a *attempt) storeSleep(ctx context.Context) outcome {
	a.softStop(errSleep)
	out := outcome{class: connectors.ClassStopped, inputEnded: true, keyKept: true}
	a.sleepIfIdle(ctx, &out)

	return out
}

// wakeIfListed starts a sleeper whose partition was written again. Usually the actor is stopped before that.
func (a *partitionActor) wakeIfListed() {
	if a.want.PartitionRev > a.run.sleptAt {
		a.startAttempt()
	}
}

// watchDeletion lets a partition with exit_on_empty sleep when its input is gone. Discovery then has it checked
// by one more run, and retires it.
func (a *partitionActor) watchDeletion(ctx context.Context) {
	input, view := a.view.input.Load(), a.view
	if input == nil || a.node.cfg.MaySleep == nil || a.node.cfg.KeepAwake {
		return
	}

	go a.self.guard("watch", func() {
		for range wait.Ticks(ctx, 2*sleepInterval) {
			if input.takeStamp() == idle.Gone && view.node.cfg.MaySleep() {
				view.requestSleep()
			}
		}
	})
}

// finishInput is called after a run has ended with its input. Its reader is closed, so the work that it was
// busy with is done, or waits for the next run.
func (r *idleReader) finishInput() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.state.IsBusy {
		r.state.IsBusy, r.state.stamp = false, unknownStamp
	}
}

// sleepIfIdle stores the sleep after a run has ended without an error. It reports whether it has settled the ownership.
func (a *attempt) sleepIfIdle(ctx context.Context, out *outcome) bool {
	cfg, input := &a.node.cfg, a.view.input.Load()
	if input == nil || out.promisesKept {
		return false
	}

	if out.inputEnded {
		input.finishInput()
	}

	// A process that runs once may exit before the next choice of sleepers.
	state, isIdle := a.view.idleState()
	isGone := out.inputEnded && state.stamp == idle.Gone && cfg.MaySleep != nil && cfg.MaySleep()
	if !isIdle || !a.drainsForSleep() && !isGone {
		return false
	}

	out.keyKept = true
	if wait.Send(ctx, a.node.acquiring, struct{}{}) != nil {
		return true
	}

	defer func() { <-a.node.acquiring }()
	ctx, cancel := context.WithTimeout(ctx, sleepTimeout)
	defer cancel()

	status, record := a.view.status(), a.view.stats.Record()
	run, _ := a.view.lastRun()
	run.End = endAsleep
	a.view.isAsleep.Store(true) // a write without a reply may have taken effect
	revision, err := cfg.Owners.Sleep(ctx, run, lease.Sleep{
		Stamp: state.stamp, Generation: run.Generation, Restarts: a.route.Restarts[run.Partition], Epoch: record.Epoch, Version: record.Version,
		Position: status.Position, Lag: max(status.Lag, 0), Waits: state.Waits,
	})
	if err != nil {
		a.log.Debug("the partition stays awake", "error", err)
		out.inputEnded = false
		return true
	}

	out.keyKept, out.sleptAt = false, revision
	return true
}

// endAsleep is the lease.Tenure.End of a run whose partition has begun to sleep.
const endAsleep = "done: the partition sleeps until its input changes"

// holdRuntime keeps the runtime of a partition that is about to sleep, until the route changes or fails. The
// next partition then needn't connect again, or open the stores of the middlewares.
func (a *attempt) holdRuntime(ctx context.Context) {
	node, route := a.node, a.route
	_, release, err := node.runtimes.Acquire(ctx, route.UID, route.Generation, route.Spec)
	if err != nil {
		return
	}

	node.mu.Lock()
	defer node.mu.Unlock()

	node.dropRuntime(route.Name)
	node.heldRuntimes[route.Name] = release
	if now := node.routes[route.Name]; now.UID != route.UID || now.Generation != route.Generation {
		node.dropRuntime(route.Name)
	}
}

// dropRuntime undoes holdRuntime. It needs n.mu.
func (n *Node) dropRuntime(route string) {
	if release := n.heldRuntimes[route]; release != nil {
		delete(n.heldRuntimes, route)
		go n.engine.panics.survive(release) // it may close connections
	}
}
