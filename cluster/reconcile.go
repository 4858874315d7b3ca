package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// reconcile passes the assigned partitions to the runner after each change, and lists
// the partitions on this node's disk, until ctx ends.
func (n *Node) reconcile(ctx context.Context, runner Runner) {
	defer n.local.close()
	tables := newTables(n.mirrors, n.keys)
	meter, _ := runner.(lagMeter)
	leads := false
	for {
		changed := n.mirrors.Changed()
		if n.mirrors.isSynced() {
			// Every table must be updated, so don't short-circuit.
			news := []bool{tables.routes.update(), tables.partitions.update(), tables.assignments.update()}
			isNew := slices.Contains(news, true)
			if isNew && ctx.Err() == nil {
				routes := n.runnableRoutes(tables)
				runner.SetDesired(routes, n.desiredPartitions(tables, routes))
				n.local.setTargets(ctx, nil, n.localTargets(tables))
			}

			tables.updateMembers()
			n.hurryListeners(tables)

			leader, _ := n.scheduler.election.currentLeader(n.mirrors.scheduler.Snapshot())
			if now := leader.Node == n.cfg.Name; meter != nil && (isNew || now != leads) {
				leads = now
				meter.SetIdle(n.idlePartitions(tables, leads))
			}
		}

		ended := time.Now()
		if wait.For(ctx, changed) != nil {
			return
		}

		_ = wait.Sleep(ctx, max(debounceTime, time.Until(ended.Add(tables.restTime()))))
	}
}

// readSpecPrefix starts the status of a route that a node cannot decode.
const readSpecPrefix = "read spec: "

// runnableRoutes returns the active routes that this node can read. Errors of other
// routes appear in the node's status and affect only those routes (invariant 12).
func (n *Node) runnableRoutes(tables *tables) map[string]actors.Route {
	n.specs.retainRoutes(tables.routes.rows)
	out := make(map[string]actors.Route, len(tables.routes.rows))
	failed := map[string]lease.RouteStatus{}
	var specs []*route.Spec
	for name, row := range tables.routes.rows {
		decoded := n.specs.decodeRoute(name, row)
		if decoded.err == nil {
			specs = append(specs, decoded.spec)
		}

		switch {
		case lacksType(decoded.err):
			reason := "this node lacks a type of the route, so only nodes with a program that has it can run the route: "
			failed[name] = lease.RouteStatus{Route: name, Error: readSpecPrefix + reason + decoded.err.Error(), Since: time.Now(), Cause: cause.Cause{Kind: cause.Invalid}}
		case decoded.err != nil:
			failed[name] = lease.RouteStatus{Route: name, Error: readSpecPrefix + decoded.err.Error(), Since: time.Now(), Cause: cause.Cause{Kind: cause.Invalid}}
		case !row.value.Paused && decoded.spec.Enabled && !isResting(&row.value, decoded.spec):
			out[name] = actors.Route{Route: row.value, Name: name, Rev: row.ModRevision, Spec: decoded.spec, Older: decoded.older}
		}
	}

	changes.SetRoutes(n.cfg.Scope, specs)

	n.mu.Lock()
	before := n.unreadable
	for name, routeStatus := range failed {
		if old, ok := before[name]; ok && old.Error == routeStatus.Error {
			failed[name] = old
		} else {
			n.cfg.Log.Error("this node cannot read a route", "route", name, "error", routeStatus.Error)
		}
	}

	n.unreadable = failed
	n.mu.Unlock()
	if !maps.Equal(before, failed) {
		n.changed.Notify()
	}

	return out
}

// desiredPartitions returns the partitions that are assigned to this node and may run, in key order.
func (n *Node) desiredPartitions(tables *tables, routes map[string]actors.Route) []actors.Desired {
	var keys []plan.Key
	for key, assignment := range tables.assignments.rows {
		if assignment.value.Node == n.cfg.Name {
			keys = append(keys, key)
		}
	}

	slices.SortFunc(keys, plan.Key.Compare)
	want := make([]actors.Desired, 0, len(keys))
	for _, key := range keys {
		assignment, current := tables.currentAssignment(key)
		partition, exists := tables.currentPartition(key)
		stored, runs := routes[key.Route]
		if !runs || !current || !exists || partition.value.Asleep != nil || partition.value.Generation < stored.ListedSince {
			continue
		}

		want = append(want, actors.Desired{
			Route: key.Route, Partition: partition.value, PartitionRev: partition.ModRevision, Assignment: assignment.value, AssignmentRev: assignment.ModRevision,
		})
	}

	return want
}

// idlePartitions returns the partitions without a node whose lag this node measures.
// These are the ones on its own disk and, if it is the leader, those that are not on a
// node's disk.
func (n *Node) idlePartitions(tables *tables, leads bool) []actors.Idle {
	var out []actors.Idle
	for key := range tables.partitions.rows {
		partition, exists := tables.currentPartition(key)
		if _, assigned := tables.currentAssignment(key); !exists || assigned || partition.value.Node != n.cfg.Name && (partition.value.Node != "" || !leads) {
			continue
		}

		row := tables.routes.rows[key.Route]
		if sleep := partition.value.Asleep; sleep != nil && !partition.value.IsQueued() && (!row.value.Paused || sleep.Stamp == idle.Gone) {
			continue // a sleeper has no lag, unless a pause keeps it from waking
		}

		decoded := n.specs.decodeRoute(key.Route, row)
		if decoded.err != nil || !decoded.spec.Enabled || isResting(&row.value, decoded.spec) {
			continue
		}

		state := lease.StateUnassigned
		if row.value.Paused {
			state = lease.StatePaused
		} else if partition.value.IsQueued() {
			state = lease.StateAcquiring
		}

		out = append(out, actors.Idle{
			Route:     actors.Route{Route: row.value, Name: key.Route, Rev: row.ModRevision, Spec: decoded.spec, Older: decoded.older},
			Partition: partition.value, State: state,
		})
	}

	return out
}

// localTargets returns the routes whose input is on the disk of each node.
func (n *Node) localTargets(tables *tables) map[string]target {
	out := map[string]target{}
	for name, row := range tables.routes.rows {
		decoded := n.specs.decodeRoute(name, row)
		if decoded.err != nil || decoded.placement != perNode || !decoded.spec.Enabled || isResting(&row.value, decoded.spec) {
			continue
		}

		// The source of a paused listener stays open, so that no other route gets its requests.
		if row.value.Paused && !n.specs.isListener(decoded) {
			continue
		}

		out[name] = target{
			name: name, uid: row.value.UID, generation: row.value.Generation, run: row.value.Runs.Current.Number, routeRevision: row.CreateRevision,
			spec: decoded.spec, pinnedNode: n.cfg.Name, localNode: n.cfg.Name, isListener: n.specs.isListener(decoded),
		}
	}

	return out
}
