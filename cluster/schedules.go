package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

const (
	// clockInterval is how often the leader reads the wall clock. A timer would miss its jumps.
	clockInterval = time.Second
	// The leader asks whether runs have ended: often at first, and less often as they last.
	minRunPoll, maxRunPoll = 50 * time.Millisecond, 5 * time.Second
)

// timetable begins and ends the runs of scheduled routes while this node is the leader.
//
// Each step swaps the route's key at the revision that it is based on. So a time is used up once, whatever
// the clocks of the nodes say, and however late the write of a former leader arrives. Only one goroutine may use it.
type timetable struct {
	*Node
	tables *tables
	// changedAt is when a scheduled route last changed, and nextPoll when to read the statuses again.
	changedAt, nextPoll time.Time
	revision            int64 // the highest of all scheduled routes
}

// runSchedules runs the timetable until ctx ends.
func (n *Node) runSchedules(ctx context.Context) {
	t := &timetable{Node: n, tables: newTables(n.mirrors, n.keys)}
	for ctx.Err() == nil {
		routes, election := n.mirrors.routes.Changed(), n.mirrors.scheduler.Changed()

		var timer <-chan time.Time
		if leader, _ := n.scheduler.election.currentLeader(n.mirrors.scheduler.Snapshot()); leader.Node == n.cfg.Name {
			if pause, hasSchedules := t.step(ctx); hasSchedules {
				timer = time.After(pause)
			}
		}

		select {
		case <-routes:
			_ = wait.Sleep(ctx, max(debounceTime, t.tables.restTime()))
		case <-election:
		case <-timer:
		case <-ctx.Done():
		}
	}
}

// step advances each schedule once. It returns the pause until the next step.
func (t *timetable) step(ctx context.Context) (pause time.Duration, hasSchedules bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	t.tables.routes.update()
	pause = clockInterval

	var running []scheduledRoute
	for name, row := range t.tables.routes.rows {
		decoded := t.specs.decodeRoute(name, row)
		if decoded.err != nil || decoded.spec.Schedule == nil {
			continue
		}

		hasSchedules = true
		if row.ModRevision > t.revision {
			t.revision, t.changedAt, t.nextPoll = row.ModRevision, time.Now(), time.Time{}
		}

		r, now := scheduledRoute{name, row, decoded}, t.cfg.WallClock()

		switch runs, schedule := &r.value.Runs, decoded.spec.Schedule; {
		case runs.Schedule != schedule.String():
			runs.Schedule, runs.Next = schedule.String(), schedule.Next(laterTime(now, laterTime(runs.Last.Time, runs.Current.Time)))
			t.store(ctx, r, "schedule set", "schedule", runs.Schedule, "next", runs.Next)
		case r.value.Paused || !decoded.spec.Enabled:
		case runs.IsRunning():
			running = append(running, r)
		case t.isDue(runs, now):
			t.beginRun(ctx, r, now)
			pause = minRunPoll
		case runs.Next.After(now):
			pause = min(pause, runs.Next.Sub(now))
		}
	}

	if len(running) == 0 || t.cfg.KeepAwake {
		return pause, hasSchedules
	}

	if began := time.Now(); !began.Before(t.nextPoll) {
		t.endRuns(ctx, running)
		t.nextPoll = time.Now().Add(min(max(minRunPoll, time.Since(t.changedAt)/10, 10*time.Since(began)), maxRunPoll))
	}

	return min(pause, time.Until(t.nextPoll)), true
}

// scheduledRoute is a copy of a route, which a step may change and store.
type scheduledRoute struct {
	name string
	row[lease.Route]
	decodedRoute
}

// isDue reports whether a run should begin. A process that runs its routes once ignores the clock.
func (t *timetable) isDue(runs *lease.Runs, now time.Time) bool {
	return runs.Requested || !t.cfg.KeepAwake && hasCome(runs.Next, now)
}

func hasCome(next, now time.Time) bool { return !next.IsZero() && !next.After(now) }

// beginRun begins a run, unless a partition still has an owner from the previous run. None can get a
// new owner, since a resting route isn't run, and an acquire compares the route's revision.
func (t *timetable) beginRun(ctx context.Context, r scheduledRoute, now time.Time) {
	if owners, _, err := t.cfg.Coordinator.List(ctx, t.keys.Owners(r.name)); err != nil || len(owners) > 0 {
		return
	}

	run := startRun(&r.value.Runs, r.spec.Schedule, now)
	if r.spec.Schedule.ReadsAll {
		// The first claim of each partition finds another series in its record, and starts at the beginning.
		r.value.Generation++
		r.value.Series, r.value.Older = strings.ToLower(rand.Text()[:16]), nil
		r.value.Rewind()
	}

	t.store(ctx, r, "scheduled run began", "run", run.Number, "time", run.Time, "manual", run.Manual, "next", r.value.Runs.Next)
}

// startRun uses up the request and all times until now.
func startRun(runs *lease.Runs, schedule *route.Schedule, now time.Time) lease.ScheduledRun {
	run := lease.ScheduledRun{Number: runs.Last.Number + 1, Time: now.UTC().Truncate(time.Second), Manual: !hasCome(runs.Next, now), Began: now.UTC()}
	if !run.Manual {
		run.Time = schedule.Latest(runs.Next, now)
	}

	// If the last run is in the future, only an operator knows whether its clock was wrong or this one is.
	if run.Manual && runs.SetsBack {
		runs.Next = time.Time{}
	} else {
		run.Time = laterTime(run.Time, runs.Last.Time.Add(time.Second))
	}

	if !runs.Next.After(run.Time) {
		runs.Next = schedule.Next(run.Time)
	}

	runs.Current, runs.Requested, runs.SetsBack = run, false, false
	return run
}

// endRuns ends the runs that are complete, and those that are blocked and keep the next one waiting.
func (t *timetable) endRuns(ctx context.Context, running []scheduledRoute) {
	reports, err := t.readStatuses(ctx)
	if err != nil {
		return
	}

	byRoute := map[string][]lease.PartitionStatus{}
	for _, report := range reports {
		for _, partition := range report.Partitions {
			byRoute[partition.Route] = append(byRoute[partition.Route], partition)
		}

		for _, partition := range report.Unplaced {
			partition.RouteRevision = unplacedRevision
			byRoute[partition.Route] = append(byRoute[partition.Route], partition)
		}
	}

	for _, r := range running {
		runs, now := &r.value.Runs, t.cfg.WallClock()
		number := runs.Current.Number

		switch isOver, obstacle := t.judgeRun(ctx, r, reports, byRoute[r.name]); {
		case isOver && obstacle == nil:
			runs.End(now, false)
			t.store(ctx, r, "scheduled run ended", "run", number, "next", runs.Next)
		case isOver && t.isDue(runs, now):
			runs.End(now, true)
			if t.swapRoute(ctx, r) {
				t.cfg.Log.Error("scheduled run failed, and makes way for the next", "route", r.name, "run", number, "error", obstacle)
			}
		}
	}
}

// unplacedRevision marks the status of a partition that no node can hold.
const unplacedRevision = -1

// judgeRun reports whether each partition is done or blocked, and names one that is blocked.
func (t *timetable) judgeRun(ctx context.Context, r scheduledRoute, reports map[string]lease.NodeStatus, statuses []lease.PartitionStatus) (isOver bool, obstacle error) {
	progress := routeProgress{name: r.name, revision: r.ModRevision, stored: r.value, statuses: reports}

	isListed, obstacle := progress.isListed(r.placement)
	if !isListed && obstacle == nil {
		return false, nil
	}

	ended := map[string]error{}
	for _, status := range statuses {
		switch isCurrent := status.RouteRevision >= r.ModRevision; {
		case isCurrent && status.State == lease.StateDone:
			ended[status.Partition] = nil
		// A run that reads everything waits for a node, since the next one would repeat its records.
		case isCurrent && status.State == lease.StateQuarantined, status.RouteRevision == unplacedRevision && !r.spec.Schedule.ReadsAll:
			ended[status.Partition] = errors.New("partition " + status.Partition + ": " + status.Reason())
		default:
			return false, nil
		}
	}

	// The statuses were read first. So the partitions include all that a listing in them has found.
	if t.listAwake(ctx, &progress, r.CreateRevision) != nil {
		return false, nil
	}

	for _, id := range progress.partitions {
		blocked, hasEnded := ended[id]
		if !hasEnded {
			return false, nil
		}

		obstacle = cmp.Or(obstacle, blocked)
	}

	return true, obstacle
}

// store is swapRoute with a line in the log.
func (t *timetable) store(ctx context.Context, r scheduledRoute, event string, attributes ...any) {
	if t.swapRoute(ctx, r) {
		t.cfg.Log.Info(event, append([]any{"route", r.name}, attributes...)...)
	}
}

// swapRoute writes a route unless it has changed. If that fails, a later step decides anew.
func (t *timetable) swapRoute(ctx context.Context, r scheduledRoute) bool {
	res, err := t.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(r.Key, r.ModRevision)}, []lease.Op{lease.Put(r.Key, lease.Encode(r.value))})
	return err == nil && res.Succeeded
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}

	return a
}

// isResting reports whether a route waits for its next scheduled run.
func isResting(stored *lease.Route, spec *route.Spec) bool {
	return spec.Schedule != nil && !stored.Runs.IsRunning()
}
