package view

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"

	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/lease"
)

// bottleneckFinder finds the bottlenecks of routes in a Snapshot.
type bottleneckFinder struct {
	*Snapshot
	nodes     []string
	lacksCPUs func() bool
}

func (s *Snapshot) newBottleneckFinder() *bottleneckFinder {
	lacksCPUs := sync.OnceValue(func() bool { return plan.NodesWanted(s.LoadInput()) > s.CountSchedulable() })
	return &bottleneckFinder{s, slices.Sorted(maps.Keys(s.Loads)), lacksCPUs}
}

// find returns nil unless a route is healthy and behind. It alone decides on a Bottleneck.
func (f *bottleneckFinder) find(view *wire.Route, about About, rows []wire.Lease) *wire.Bottleneck {
	hasLag := slices.ContainsFunc(rows, func(row wire.Lease) bool { return row.Lag != 0 && row.State == lease.StateRunning })
	if !hasLag || view.Trouble != nil || about.tuning == nil {
		return nil
	}

	backlog := f.measure(view, rows)
	if backlog.Node == "" {
		return nil
	}

	backlog.Tuning = about.tuning
	kind := chooseBottleneck(backlog.Shares)
	found := &wire.Bottleneck{Kind: kind.String(), Shares: backlog.Shares}
	found.Cause, found.Next, found.NodeHelps = backlog.Describe(kind, f.lacksCPUs)

	return found
}

// measure adds up the reports of all nodes. The node of the result is "" if no partition is behind.
func (f *bottleneckFinder) measure(view *wire.Route, rows []wire.Lease) words.Backlog {
	backlog, partitions := words.Backlog{Shares: map[string]float64{}}, 0
	for _, node := range f.nodes {
		report, isBehind := f.Loads[node].Waits[view.Name]
		if !isBehind || report.Generation != view.Generation {
			continue
		}

		partitions += report.Partitions
		for kind, share := range report.Shares {
			backlog.Shares[kind] += share * float64(report.Partitions)
		}

		if report.Partitions > backlog.There.Partitions {
			backlog.Node, backlog.There = node, report
		}
	}

	for kind, sum := range backlog.Shares {
		backlog.Shares[kind] = math.Round(100*sum/float64(partitions)) / 100
	}

	load, used, movable := f.Loads[backlog.Node], 0.0, 0
	for _, row := range rows {
		if row.Owner != backlog.Node {
			continue
		}

		used += load.Routes[row.Route][row.Partition].CPU
		if row.Pinned == "" && f.Partitions[Key{row.Route, row.Partition}].Node == "" {
			movable++
		}
	}

	backlog.IsStarved = load.Used() >= plan.FullLoad*load.Capacity && used >= load.Capacity/4
	backlog.CanSpread = movable > 0 && backlog.There.Partitions > 1

	return backlog
}

// chooseBottleneck returns the kind with the largest share, unless that is only a symptom.
func chooseBottleneck(shares map[string]float64) bottleneck.Kind {
	var weights [len(bottleneck.Kinds)]float64
	for _, kind := range bottleneck.Kinds {
		weights[kind] = shares[kind.String()]
	}

	// The partitions that have a connection wait for their server, and the batches of the others fill the memory.
	// So a quarter of the remaining time shows that there are too few connections.
	if share := weights[bottleneck.Connection]; share > 0 && share >= (1-weights[bottleneck.Memory])/4 {
		return bottleneck.Connection
	}

	// A reader also works while a slow output collects its next transaction. A slow input leaves no queue at all.
	weights[bottleneck.Input] /= 2
	// Partitions that wait for memory do nothing at all, so a quarter of the time is enough there too.
	weights[bottleneck.Memory] *= 3

	return slices.MaxFunc(bottleneck.Kinds[:], func(a, b bottleneck.Kind) int { return cmp.Compare(weights[a], weights[b]) })
}

// LoadInput returns what the scheduler knows about the load, with the costliest partition first.
func (s *Snapshot) LoadInput() plan.Input {
	in := plan.Input{Assigned: map[plan.Key]string{}}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		in.Nodes = append(in.Nodes, plan.Node{Name: name})
	}

	for p, owner := range s.Owners {
		key := plan.Key{Route: p.Route, Partition: p.Partition}
		in.Partitions, in.Assigned[key] = append(in.Partitions, plan.Partition{Key: key, Node: s.Partitions[p].Node, Pin: s.Pins[p].Node}), owner.Node
	}

	member.AddLoads(in, func(node string) lease.Load { return s.Loads[node] })
	slices.SortFunc(in.Partitions, func(a, b plan.Partition) int { return cmp.Or(cmp.Compare(b.Cost, a.Cost), a.Compare(b.Key)) })
	return in
}
