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
	"github.com/mqbridge/mqb/cluster/internal/statuses"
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
