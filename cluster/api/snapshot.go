package api

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/lease"
)

// partitionKey identifies a partition of a route.
type partitionKey struct{ route, partition string }

// Snapshot is the state of a cluster in the coordinator, for display only. Its prefixes are
// read one after the other, so they may be inconsistent.
type Snapshot struct {
	Nodes       map[string]lease.Node
	Cordons     map[string]lease.Cordon
	Pins        map[partitionKey]lease.Pin
	Routes      map[string]lease.Route
	Partitions  map[partitionKey]lease.Partition
	Assignments map[partitionKey]lease.Assignment
	Owners      map[partitionKey]lease.Owner
	Statuses    map[string]lease.NodeStatus
	Leader      lease.Leader

	pulses map[string]nodePulse
	loads  map[string]lease.Load
	totals map[partitionKey]lease.Totals // by the uid of the route, not its name

	setAside map[string]bool // routes that have ever set a record aside

	about      map[string]About // by route; nil unless the Snapshot is from Server.readSnapshot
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
	load("cordons", func() (e error) { s.Cordons, e = listByName[lease.Cordon](ctx, c, k, k.Cordons()); return })
	load("pins", func() (e error) { s.Pins, e = listByPartition[lease.Pin](ctx, c, k, k.Pins()); return })
	load("routes", func() (e error) { s.Routes, e = listByName[lease.Route](ctx, c, k, k.Routes()); return })
	load("statuses", func() (e error) { s.Statuses, e = statuses.List(ctx, c, k); return })
	load("pulses", func() (e error) { s.pulses, e = listPulses(ctx, c, k); return })
	load("loads", func() (e error) { s.loads, e = listByName[lease.Load](ctx, c, k, k.Loads()); return })
	// After the statuses and pulses, for Snapshot.savesNoTotals.
	load("nodes", func() (e error) { s.Nodes, e = listByName[lease.Node](ctx, c, k, k.Nodes()); return })
	load("totals", func() (e error) { s.totals, e = listByPartition[lease.Totals](ctx, c, k, k.AllTotals()); return })
	load("partitions", func() (e error) {
		s.Partitions, e = listByPartition[lease.Partition](ctx, c, k, k.Partitions())
		return
	})
	load("assignments", func() (e error) {
		s.Assignments, e = listByPartition[lease.Assignment](ctx, c, k, k.Assignments())
		return
	})
	load("owners", func() (e error) { s.Owners, e = listByPartition[lease.Owner](ctx, c, k, k.Owners()); return })
	load("dead letters", func() (e error) { s.setAside, e = listByName[bool](ctx, c, k, aside.RoutesPrefix(k)); return })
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

// readLastKnown returns a Snapshot of the nodes, routes and partitions that a node last saw. It has no statuses yet.
func readLastKnown(list func(prefix string) []lease.KV, k lease.Keys) *Snapshot {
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

func listByName[T any](ctx context.Context, c lease.Coordinator, k lease.Keys, prefix string) (map[string]T, error) {
	return listDecoded[T](ctx, c, prefix, k.SplitName)
}

func listByPartition[T any](ctx context.Context, c lease.Coordinator, k lease.Keys, prefix string) (map[partitionKey]T, error) {
	return listDecoded[T](ctx, c, prefix, partitionSplitter(k))
}

func partitionSplitter(k lease.Keys) func(key string) (partitionKey, bool) {
	return func(key string) (partitionKey, bool) {
		route, partition, ok := k.SplitPartition(key)
		return partitionKey{route, partition}, ok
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
