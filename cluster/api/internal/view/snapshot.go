// Package view reads the state of a cluster from its coordinator, and turns it into the answers about leases, nodes and
// routes. That includes the trouble, the bottleneck, the health and the rates of each route. It changes nothing, and
// calls no other node.
package view

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// Key identifies a partition of a route.
type Key struct{ Route, Partition string }

// Snapshot is the state of a cluster in the coordinator, for display only. Its prefixes are
// read one after the other, so they may be inconsistent.
type Snapshot struct {
	Nodes       map[string]lease.Node
	Cordons     map[string]lease.Cordon
	Pins        map[Key]lease.Pin
	Routes      map[string]lease.Route
	Partitions  map[Key]lease.Partition
	Assignments map[Key]lease.Assignment
	Owners      map[Key]lease.Owner
	Statuses    map[string]lease.NodeStatus
	Leader      lease.Leader

	pulses map[string]nodePulse
	Loads  map[string]lease.Load
	Totals map[Key]lease.Totals // by the uid of the route, not its name

	setAside map[string]bool // routes that have ever set a record aside

	About      map[string]About // by route; nil unless the Snapshot is from Reader.ReadSnapshot
	details    *detailCache     // may be nil
	isRedacted bool
}

// Read reads a Snapshot. It skips values that it cannot decode, since a newer version may have
// written them.
func Read(ctx context.Context, c lease.Coordinator, k lease.Keys) (*Snapshot, error) {
	s := &Snapshot{}
	var err error
	load := func(what string, f func() error) {
		if err == nil {
			if e := f(); e != nil {
				err = fmt.Errorf("read %s: %w", what, e)
			}
		}
	}
	load("cordons", func() (e error) { s.Cordons, e = ListByName[lease.Cordon](ctx, c, k, k.Cordons()); return })
	load("pins", func() (e error) { s.Pins, e = ListByPartition[lease.Pin](ctx, c, k, k.Pins()); return })
	load("routes", func() (e error) { s.Routes, e = ListByName[lease.Route](ctx, c, k, k.Routes()); return })
	load("statuses", func() (e error) { s.Statuses, e = statuses.List(ctx, c, k); return })
	load("pulses", func() (e error) { s.pulses, e = listPulses(ctx, c, k); return })
	load("loads", func() (e error) { s.Loads, e = ListByName[lease.Load](ctx, c, k, k.Loads()); return })
	// After the statuses and pulses, for Snapshot.savesNoTotals.
	load("nodes", func() (e error) { s.Nodes, e = ListByName[lease.Node](ctx, c, k, k.Nodes()); return })
	load("totals", func() (e error) { s.Totals, e = ListByPartition[lease.Totals](ctx, c, k, k.AllTotals()); return })
	load("partitions", func() (e error) {
		s.Partitions, e = ListByPartition[lease.Partition](ctx, c, k, k.Partitions())
		return
	})
	load("assignments", func() (e error) {
		s.Assignments, e = ListByPartition[lease.Assignment](ctx, c, k, k.Assignments())
		return
	})
	load("owners", func() (e error) { s.Owners, e = ListByPartition[lease.Owner](ctx, c, k, k.Owners()); return })
	load("dead letters", func() (e error) { s.setAside, e = ListByName[bool](ctx, c, k, aside.RoutesPrefix(k)); return })
	load("scheduler", func() error {
		kv, _, e := c.Get(ctx, k.Scheduler())
		if e == nil && kv != nil {
			s.Leader, _ = lease.Decode[lease.Leader](kv.Value)
		}

		return e
	})
	if err != nil {
		return nil, err
	}

	return s, nil
}

// ReadLastKnown returns a Snapshot of the nodes, routes and partitions that a node last saw. It has no statuses yet.
func ReadLastKnown(list func(prefix string) []lease.KV, k lease.Keys) *Snapshot {
	split := partitionSplitter(k)
	return &Snapshot{
		Nodes:       decodeAll[lease.Node](list(k.Nodes()), k.SplitName),
		Routes:      decodeAll[lease.Route](list(k.Routes()), k.SplitName),
		Partitions:  decodeAll[lease.Partition](list(k.Partitions()), split),
		Assignments: decodeAll[lease.Assignment](list(k.Assignments()), split),
		Owners:      decodeAll[lease.Owner](list(k.Owners()), split),
		Statuses:    map[string]lease.NodeStatus{},
	}
}

// ListByName decodes the values below a prefix, by the name in their keys.
func ListByName[T any](ctx context.Context, c lease.Coordinator, k lease.Keys, prefix string) (map[string]T, error) {
	return listDecoded[T](ctx, c, prefix, k.SplitName)
}

// ListByPartition is ListByName for the keys of partitions.
func ListByPartition[T any](ctx context.Context, c lease.Coordinator, k lease.Keys, prefix string) (map[Key]T, error) {
	return listDecoded[T](ctx, c, prefix, partitionSplitter(k))
}

func partitionSplitter(k lease.Keys) func(key string) (Key, bool) {
	return func(key string) (Key, bool) {
		route, partition, ok := k.SplitPartition(key)
		return Key{route, partition}, ok
	}
}

func listDecoded[T any, K comparable](ctx context.Context, c lease.Coordinator, prefix string, split func(key string) (K, bool)) (map[K]T, error) {
	kvs, _, err := c.List(ctx, prefix)
	if err != nil {
		return nil, err
	}

	return decodeAll[T](kvs, split), nil
}

func decodeAll[T any, K comparable](kvs []lease.KV, split func(key string) (K, bool)) map[K]T {
	out := make(map[K]T, len(kvs))
	for _, kv := range kvs {
		key, ok := split(kv.Key)
		if v, err := lease.Decode[T](kv.Value); ok && err == nil {
			out[key] = v
		}
	}

	return out
}

// nodePulse is the last pulse of a node.
type nodePulse struct {
	lease.Pulse
	kv  lease.KV
	age time.Duration
}

func listPulses(ctx context.Context, c lease.Coordinator, k lease.Keys) (map[string]nodePulse, error) {
	kvs, _, err := c.List(ctx, k.Pulses())
	pulses := make(map[string]nodePulse, len(kvs))
	for _, kv := range kvs {
		node, ok := k.SplitName(kv.Key)
		if pulse, err := lease.Decode[lease.Pulse](kv.Value); ok && err == nil {
			pulses[node] = nodePulse{Pulse: pulse, kv: kv}
		}
	}

	return pulses, err
}

func (s *Snapshot) freshness(node string) wire.Freshness {
	pulse, ok := s.pulses[node]
	if !ok {
		return wire.Freshness{}
	}

	return wire.Freshness{StatusAge: new((pulse.age + pulse.Behind).Round(time.Millisecond).Seconds()), Stale: pulse.age >= lease.StaleAfter}
}

// markStale replaces the reason of a partition whose node has stopped reporting.
func markStale(l *wire.Lease, node string) {
	l.Broken, l.NextTry = true, time.Time{}
	l.Reason = "node " + node + " has stopped reporting (check whether it is frozen or cut off; its partitions move when its lease ends)"
}

// Redact replaces all that connectors have put into the statuses. Views build their sentences from these texts, so
// this comes before any view. The reasons in Unplaced are the scheduler's own.
func (s *Snapshot) Redact() {
	s.isRedacted = true
	byName, byUID := map[string]*redact.Route{}, map[string]*redact.Route{}
	for name, stored := range s.Routes {
		byName[name] = &redact.Route{Spec: stored.Spec}
		byUID[stored.UID] = byName[name]
	}

	deleted := new(redact.Route)
	redactPartition := func(p lease.PartitionStatus) lease.PartitionStatus {
		return cmp.Or(byName[p.Route], deleted).Partition(p)
	}

	for node, status := range s.Statuses {
		status.Partitions, status.Idle = redact.Each(status.Partitions, redactPartition), redact.Each(status.Idle, redactPartition)
		status.Routes = redact.Each(status.Routes, func(r lease.RouteStatus) lease.RouteStatus {
			return cmp.Or(byName[r.Route], deleted).Problem(r)
		})
		status.Listings = nil
		s.Statuses[node] = status
	}

	for key, totals := range s.Totals {
		totals.Cause = cmp.Or(byUID[key.Route], deleted).Cause(totals.Cause)
		s.Totals[key] = totals
	}
}

// TimeLeft returns how long the runs of a node may still continue without the coordinator.
func TimeLeft(state outage.State) time.Duration {
	if !state.Continues {
		return 0
	}

	return max(0, outage.Limit-state.For)
}

// AddStatus adds what a node reports. Its runs may be newer than the last known owners.
func (s *Snapshot) AddStatus(node string, status lease.NodeStatus) {
	s.Statuses[node] = status
	for _, p := range status.Partitions {
		key := Key{p.Route, p.Partition}
		if p.Epoch > s.Owners[key].Epoch && (p.State == lease.StateRunning || p.State == lease.StateDone) {
			s.Owners[key] = lease.Owner{Node: node, Epoch: p.Epoch}
		}
	}
}

// DiagnoseOutage tells a node that is cut off from a coordinator that is down.
func DiagnoseOutage(o *wire.Outage, knowsNodes bool) (text, advice string) {
	byState := map[wire.OutageState][]wire.OutageNode{}
	for _, node := range o.Nodes {
		byState[node.State] = append(byState[node.State], node)
	}

	switch connected, unknown := byState[wire.OutageConnected], byState[wire.OutageUnknown]; {
	case len(connected) > 0:
		return fmt.Sprintf("node %s is cut off from the coordinator, but node %s reaches it", o.Node, connected[0].Name),
			fmt.Sprintf("check the network from %s to the coordinator, and ask %s instead: --server %s", o.Node, connected[0].Name, connected[0].Address)
	case !knowsNodes:
		return "node " + o.Node + " has not reached the coordinator since it started, so it knows no other nodes", "ask another node with --server, and " + words.OutageAdvice
	case len(unknown) > 0 && len(unknown) == len(o.Nodes)-1:
		return "node " + o.Node + " lacks the coordinator, and no other node tells whether it does",
			fmt.Sprintf("%s may be cut off, so try --server %s; otherwise %s", o.Node, unknown[0].Address, words.OutageAdvice)
	case len(byState[wire.OutageContinues]) > 0:
		advice = "; until then, don't stop or restart a node, since that stops the runs of all nodes"
	}

	return fmt.Sprintf("%d of %d nodes report, and none of them reaches the coordinator", len(o.Nodes)-len(byState[wire.OutageUnknown]), len(o.Nodes)), words.OutageAdvice + advice
}

// stateUnknown is the state of a partition whose node is OutageUnknown.
const stateUnknown lease.State = "unknown"

const noRunStarts = "it has no run, and none starts without the coordinator"

// ExplainPartitions replaces the states and reasons that assume a coordinator, and counts the states.
func ExplainPartitions(o *wire.Outage, waits map[string]string) {
	nodes := map[string]wire.OutageNode{}
	for _, node := range o.Nodes {
		nodes[node.Name] = node
	}

	for i := range o.Partitions.Leases {
		row := &o.Partitions.Leases[i]
		isStarting := row.State == lease.StateAcquiring || row.State == lease.StateClaiming || row.State == lease.StateOpening
		switch node := nodes[row.Owner]; {
		case node.State == wire.OutageConnected, row.Asleep, row.State == lease.StatePaused, row.State == lease.StateScheduled:
		case node.State == wire.OutageUnknown:
			row.State, row.Broken, row.Reason = stateUnknown, true, "its last known owner "+node.Name+" does not report"
		case row.Counters == nil, isStarting && !row.Broken: // without counters, no node reports it
			row.State, row.Broken, row.Reason = lease.StateSuspended, true, noRunStarts
		case row.State == lease.StateSuspended && row.Reason == "":
			row.Reason = cmp.Or(waits[row.Route], noRunStarts)
			if node.State == wire.OutageSuspended {
				row.Reason = "nothing runs on its node"
			}

			// A run that is paused reports when it began.
			if began := time.Now().Add(-time.Duration(node.Seconds) * time.Second); began.After(row.Since) {
				row.Since = began
			}
		}
	}

	o.Partitions.Summary.Text = "no partition is known"
	if len(o.Partitions.Leases) > 0 {
		o.Partitions.Summary.Text = "all " + StateCounts(o.Partitions.Leases)
	}
}
