package actors

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// partitionView is the readable state of a partition. Its actor and its attempt set the
// state, the pipeline the counters.
type partitionView struct {
	node   *Node
	key    partitionKey
	stats  pipeline.Stats
	steps  atomic.Pointer[partitionSteps] // nil before the first run
	actor  *process
	input  atomic.Pointer[idleReader]    // of the last run; nil if it can't sleep
	permit atomic.Pointer[outage.Permit] // nil between runs

	isAsleep  atomic.Bool // the coordinator may have a sleep that is newer than the last run
	rounded   assembly.RoundedValues
	removals  atomic.Int64
	isPartial atomic.Bool // see CausePartial
	differs   atomic.Bool // see CauseDiffers

	mu            sync.Mutex
	state         lease.State
	epoch         uint64
	since         time.Time
	err           string
	nextTry       time.Time
	guarantee     string
	routeRevision int64 // see lease.PartitionStatus
	// backlog is the measured lag, or nil if the reader's own value is better. measurements
	// identifies measurements that began before the end of the input was reached.
	backlog      *connectors.Backlog
	measurements uint64
	legs         []legView // of a composed output

	owned            *lease.Owned // the last run; nil before the first
	writtenElsewhere int64        // by earlier owners
	lettersElsewhere int64
	failure          failureSeries
	waits            waitState
}

// legView is the readable state of a leg. stats counts over all its runs.
type legView struct {
	name, guarantee string
	stats           *pipeline.Stats
}

// setLegs shows the legs of this version of the route.
func (v *partitionView) setLegs(rt *assembly.Runtime) {
	var legs []legView
	for _, promise := range rt.Inference.Legs {
		if slices.ContainsFunc(rt.Legs, func(leg *assembly.Leg) bool { return leg.Through != nil && leg.Name == promise.Name }) {
			legs = append(legs, legView{promise.Name, string(promise.Guarantee), v.legStats(promise.Name)})
		}
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	v.legs = legs
}

// legStats returns the counters of a leg, or new ones if it isn't shown.
func (v *partitionView) legStats(name string) *pipeline.Stats {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, leg := range v.legs {
		if leg.name == name {
			return leg.stats
		}
	}

	return &pipeline.Stats{}
}

// setState changes the state. An error stays visible until the partition runs.
func (v *partitionView) setState(s lease.State) {
	v.mu.Lock()
	if v.state == s {
		v.mu.Unlock()
		return
	}

	v.state, v.since = s, time.Now()
	if s == lease.StateRunning || s == lease.StateDone {
		v.err = ""
		if v.failure.calmSince.IsZero() && s == lease.StateRunning {
			v.failure.calmSince = v.since
		}
	}

	if s == lease.StateDone {
		v.backlog = nil
		v.measurements++
	}

	if s != lease.StateQuarantined {
		v.nextTry = time.Time{}
	}

	v.mu.Unlock()
	v.node.changed.Notify()
}

func (v *partitionView) setRouteRevision(revision int64) {
	v.mu.Lock()
	isNew := v.routeRevision != revision
	v.routeRevision = revision
	v.mu.Unlock()
	if isNew {
		v.node.changed.Notify()
	}
}

func (v *partitionView) setGuarantee(g string) {
	v.mu.Lock()
	v.guarantee = g
	v.mu.Unlock()
}

func (v *partitionView) setError(s lease.State, err error, next time.Time) {
	text := err.Error()
	v.mu.Lock()
	if v.state != s {
		v.state, v.since = s, time.Now()
	}

	v.err, v.nextTry = text, next
	v.mu.Unlock()
	v.node.changed.Notify()
}

func (v *partitionView) currentState() lease.State {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state
}

func (v *partitionView) status() lease.PartitionStatus {
	v.checkFailure()

	v.mu.Lock()
	defer v.mu.Unlock()
	status := lease.PartitionStatus{
		Route: v.key.route, Partition: v.key.partition,
		State: v.state, Epoch: v.epoch, Since: v.since, FailingSince: v.failingSince(),
		Lag: v.stats.Lag.Load(), Guarantee: v.guarantee,
		Error: v.err, NextTry: v.nextTry, RouteRevision: v.routeRevision, Counters: v.stats.Counters(), Waits: v.waitingNote(),
	}
	if permit := v.permit.Load(); permit != nil && (v.state == lease.StateRunning || v.state == lease.StateDone) && permit.IsPaused() {
		status.State = lease.StateSuspended
	}

	if v.backlog != nil {
		status.Lag, status.LagSince = v.backlog.Count, v.backlog.Since
	}

	status.Position = assembly.PositionText(v.stats.Position())
	for _, leg := range v.legs {
		status.Legs = append(status.Legs, lease.LegStatus{Name: leg.name, Guarantee: leg.guarantee, Position: assembly.PositionText(leg.stats.Position()), Counters: leg.stats.Counters()})
	}

	if obstacle := v.obstacle(); obstacle != nil {
		status.Error = obstacle.Error()
	}

	// A slow read may be a large query, so only a lock counts there.
	if !status.FailingSince.IsZero() {
		status.Cause = v.failure.cause
	} else if late, since := v.lateCall(); late.Side != cause.Input {
		status.Cause, status.WaitingSince = late, since
	}

	if status.Error == "" && v.state == lease.StateRunning {
		if why := v.explainByQuota(status.Cause); why.Kind == cause.Throttled {
			status.Cause, status.WaitingSince = why, time.Time{}
		}
	}

	if status.Error == "" && v.state == lease.StateRunning {
		v.explainByShortage(&status)
	}

	if status.Cause.Kind == "" && status.Error == "" && v.state == lease.StateRunning {
		if v.isPartial.Load() {
			status.Cause = cause.Cause{Kind: CausePartial, Side: cause.Input}
		} else if v.differs.Load() {
			status.Cause = cause.Cause{Kind: CauseDiffers, Side: cause.Output}
		}
	}

	return status
}

// obstacle returns the error that keeps a running partition from making progress, or nil. It needs v.mu.
func (v *partitionView) obstacle() error {
	if v.state != lease.StateRunning {
		return nil
	}

	obstacle := cmp.Or(v.lockError(), v.stats.Obstacle())
	for _, leg := range v.legs {
		obstacle = cmp.Or(obstacle, cause.Mark(leg.stats.Obstacle(), cause.Cause{Leg: leg.name}))
	}

	// Under a tight quota, a write may wait for minutes while others take their turns.
	if known := cause.Of(obstacle); known.Kind == cause.Waiting && v.explainByQuota(known.Or(cause.Cause{Side: cause.Output})).Kind == cause.Throttled {
		return nil
	}

	return obstacle
}

func (v *partitionView) runInfo() Run {
	return Run{
		Status:    v.status(),
		Bytes:     v.stats.Bytes.Load(),
		Commits:   v.stats.Commits.Load(),
		FenceWait: time.Duration(v.stats.FenceWait.Load()),
		RunTime:   v.stats.TimeRunning(),
		Input:     v.stats.Input.Counts(),
		Output:    v.stats.Output.Counts(),

		DroppedFields: v.stats.DroppedFields.Counts(), RoundedValues: v.rounded.Snapshot(), FilterRemovals: v.removals.Load(),
		RecentDrops: v.stats.DroppedFields.Report(time.Now(), v.stats.Read.Load()),
	}
}
