package actors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

const (
	// A run that has no records to write can't prove that the partition works again. It is shown as
	// healthy after quietAfter without an error. If it fails before recoveredAfter, the earlier
	// failure continues.
	quietAfter, recoveredAfter = 3 * time.Second, 30 * time.Second
	// maxFailureEvents is how many different errors of one failure become events.
	maxFailureEvents = 8
)

// failureSeries is the time during which a partition fails without progress, over all retries and
// owners. Its zero value is a partition that works.
type failureSeries struct {
	since    time.Time
	epoch    uint64      // at since
	progress int64       // of the partition, at the last error
	reported []string    // gists of its events
	cause    cause.Cause // of the last error
	// calmSince is when the current run started or last had an obstacle. It is zero between runs.
	calmSince time.Time
}

// progress returns a number that grows while records become durable.
func (v *partitionView) progress() int64 {
	counts := v.stats.Counters()
	return counts.Written + counts.Filtered + counts.Deduplicated + counts.DeadLettered + counts.Dropped
}

// setOwned starts a run. It continues the totals of earlier owners.
func (v *partitionView) setOwned(owned lease.Owned) {
	v.mu.Lock()
	defer v.mu.Unlock()

	// A route that is deleted and created again at once keeps its actors, but not its totals.
	if v.owned != nil && v.owned.RouteUID != owned.RouteUID {
		v.writtenElsewhere, v.epoch, v.failure = -v.stats.Written.Load(), 0, failureSeries{}
		v.lettersElsewhere = -v.stats.DeadLettered.Load()
	}

	if v.epoch == 0 && !owned.Totals.FailingSince.IsZero() {
		v.failure.since, v.failure.epoch, v.failure.progress = owned.Totals.FailingSince, owned.Totals.FailingEpoch, v.progress()
		v.failure.cause = owned.Totals.Cause
	}

	// After a lost lease, this node may know more than it could save. Each of the two counts is a lower bound.
	v.writtenElsewhere = max(v.writtenElsewhere, owned.Totals.Written-v.stats.Written.Load())
	v.lettersElsewhere = max(v.lettersElsewhere, owned.Totals.DeadLettered-v.stats.DeadLettered.Load())
	v.isAsleep.Store(false)
	v.owned, v.epoch, v.failure.calmSince = &owned, owned.Epoch, time.Time{}
}

// setRunEnd says why the last run ended.
func (v *partitionView) setRunEnd(end string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.owned.End = end
}

// lastRun returns the last run with the current totals. ok is false before the first one.
func (v *partitionView) lastRun() (run lease.Owned, ok bool) {
	v.checkFailure()

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.owned == nil {
		return run, false
	}

	run = *v.owned
	run.Totals = lease.Totals{Written: v.writtenElsewhere + v.stats.Written.Load(), DeadLettered: v.lettersElsewhere + v.stats.DeadLettered.Load()}
	if since := v.failingSince(); !since.IsZero() {
		run.Totals.FailingSince, run.Totals.FailingEpoch, run.Totals.Cause = since, v.failure.epoch, v.failure.cause
	}

	return run, true
}

// noteFailure starts or continues a failure after an attempt has ended with an error.
func (v *partitionView) noteFailure(why cause.Cause) {
	v.mu.Lock()
	waited := v.waits.seen // the error may have ended a long call
	v.mu.Unlock()
	v.checkFailure()

	v.mu.Lock()
	defer v.mu.Unlock()
	v.continueFailure(why, waited)
	v.failure.calmSince = time.Time{}
}

// continueFailure notes an error. waited is the start of the late call that led to it, or zero. It needs v.mu.
func (v *partitionView) continueFailure(why cause.Cause, waited time.Time) {
	if v.failure.since.IsZero() {
		v.failure.since, v.failure.epoch = cmp.Or(waited, time.Now()), v.epoch
	}

	// A server that gives up on a lock doesn't say who has it.
	if was := v.failure.cause; why.Kind == cause.Locked && was.Kind == why.Kind && was.Side == why.Side && was.Leg == why.Leg {
		why = why.Or(was)
	}

	v.failure.cause = why
	v.failure.progress = v.progress()
}

// checkFailure starts a failure if the run has an obstacle, and ends it if the partition works again.
// The pipeline announces neither, so this is called whenever the state is read.
func (v *partitionView) checkFailure() {
	if began, epoch := v.updateFailure(); !began.IsZero() {
		v.node.emitEvent(Event{Kind: EventRecovered, Route: v.key.route, Partition: v.key.partition, Epoch: epoch,
			Text: fmt.Sprintf("it began to fail %s ago", max(0, time.Since(began)).Round(time.Second))})
	}
}

// updateFailure returns the start of a failure that has ended now, or else zero.
func (v *partitionView) updateFailure() (began time.Time, epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock() // the view must outlive a panic in the error of a connector

	failure := v.failure
	isRunning := !failure.calmSince.IsZero()
	v.checkWaits()
	switch obstacle := v.obstacle(); {
	case isRunning && obstacle != nil:
		v.continueFailure(v.node.cfg.Registry.Diagnose(obstacle), v.waits.seen)
		v.failure.calmSince = time.Now()
	case failure.since.IsZero():
	case v.progress() > failure.progress, isRunning && (v.state == lease.StateDone || time.Since(failure.calmSince) >= recoveredAfter):
		v.failure, began = failureSeries{calmSince: failure.calmSince}, failure.since
	}

	return began, v.epoch
}

// failingSince returns the start of the failure to show, or zero. It needs v.mu.
func (v *partitionView) failingSince() time.Time {
	if calm := v.failure.calmSince; !calm.IsZero() && time.Since(calm) >= quietAfter {
		return time.Time{}
	}

	return v.failure.since
}

// isNews reports whether the current failure has had no such event yet, and remembers it.
func (v *partitionView) isNews(kind EventKind, err error) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	gist := string(kind) + " " + wording.Gist(err.Error())
	if len(v.failure.reported) == maxFailureEvents || slices.Contains(v.failure.reported, gist) {
		return false
	}

	v.failure.reported = append(v.failure.reported, gist)
	return true
}

// SaveTotals writes the totals of this node's partitions to the coordinator, if they have changed.
// A partition also saves them when it is released. It also writes the refusals that could not be saved at once.
func (n *Node) SaveTotals(ctx context.Context) error {
	n.mu.Lock()
	views := slices.Collect(maps.Values(n.views))
	n.mu.Unlock()

	return errors.Join(n.saveTotals(ctx, views...), n.retryRefusals(ctx))
}

func (n *Node) saveTotals(ctx context.Context, views ...*partitionView) error {
	runs := make([]lease.Owned, 0, len(views))
	for _, view := range views {
		if run, ok := view.lastRun(); ok {
			runs = append(runs, run)
		}
	}

	return n.cfg.Owners.Save(ctx, runs)
}
