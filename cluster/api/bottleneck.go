package api

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// Bottleneck says what a route that is behind waits for, and which change makes it faster.
type Bottleneck struct {
	// Kind is input, steps, output, connection, memory or limiter. Releases may add others.
	Kind string `json:"kind"`
	// Cause is one short sentence.
	Cause string `json:"cause"`
	// Next names one change, and says whether another node would help. Commands are in backticks.
	Next string `json:"next"`
	// NodeHelps is true if another node would make the route faster.
	NodeHelps bool `json:"node_helps"`
	// Shares divides the time of the partitions that are behind by kind, from 0 to 1. It leaves out kinds without a share.
	Shares map[string]float64 `json:"shares"`
}

const (
	// raiseFactor is how much higher a setting is advised.
	raiseFactor = 4
	// usualBatchSize is the default of batch_size. Larger batches rarely save much.
	usualBatchSize = 1024

	applyPlain = "run `mqbctl apply FILE`"
	// applyKeeping is for a key of an endpoint. A plain apply refuses each change there.
	applyKeeping = "run `mqbctl apply FILE --position keep`"
)

var waitedFor = [len(bottleneck.Kinds)]string{
	bottleneck.Input: "its input", bottleneck.Steps: "its steps", bottleneck.Output: "its output",
	bottleneck.Connection: "a connection to its database", bottleneck.Memory: bottleneck.Memory.String(), bottleneck.Limiter: "its limiter",
}

// routeBacklog is what the nodes report about a route that is behind.
type routeBacklog struct {
	*tuning
	shares map[string]float64
	// node has most of the partitions that are behind, and there is its report.
	node  string
	there lease.RouteWaits
	// isStarved means that the node has no CPU to spare, and that the route uses much of it.
	isStarved bool
	// canSpread means that another node could take some of these partitions.
	canSpread bool
}

// bottleneckFinder finds the bottlenecks of routes in a Snapshot.
type bottleneckFinder struct {
	*Snapshot
	nodes     []string
	lacksCPUs func() bool
}

func (s *Snapshot) newBottleneckFinder() *bottleneckFinder {
	lacksCPUs := sync.OnceValue(func() bool { return plan.NodesWanted(s.loadInput()) > s.countSchedulable() })
	return &bottleneckFinder{s, slices.Sorted(maps.Keys(s.loads)), lacksCPUs}
}

// find returns nil unless a route is healthy and behind. It alone decides and words a Bottleneck.
func (f *bottleneckFinder) find(view *Route, about About, rows []Lease) *Bottleneck {
	hasLag := slices.ContainsFunc(rows, func(row Lease) bool { return row.Lag != 0 && row.State == lease.StateRunning })
	if !hasLag || view.Trouble != nil || about.tuning == nil {
		return nil
	}

	backlog := f.measure(view, rows)
	if backlog.node == "" {
		return nil
	}

	backlog.tuning = about.tuning
	kind := chooseBottleneck(backlog.shares)
	found := &Bottleneck{Kind: kind.String(), Shares: backlog.shares}
	found.Cause = fmt.Sprintf("The route is behind, and waits for %s %s of the time.", waitedFor[kind], wording.Percent(backlog.shares[found.Kind]))

	// Each node has its own connections, memory and CPUs.
	switch {
	case kind == bottleneck.Limiter || kind == bottleneck.Connection || !backlog.isStarved:
		found.Next, found.NodeHelps = backlog.advise(kind), backlog.canSpread && (kind == bottleneck.Connection || kind == bottleneck.Memory)
	case backlog.canSpread && f.lacksCPUs():
		found.Next, found.NodeHelps = "Add a node, since "+backlog.node+" has no CPU to spare.", true
		return found
	default:
		found.Next = "Give " + backlog.node + " more CPUs, since it has none to spare."
	}

	if found.NodeHelps {
		found.Next += " Another node would help too."
	} else {
		found.Next += " Another node wouldn't help."
	}

	return found
}

// measure adds up the reports of all nodes. The node of the result is "" if no partition is behind.
func (f *bottleneckFinder) measure(view *Route, rows []Lease) routeBacklog {
	backlog, partitions := routeBacklog{shares: map[string]float64{}}, 0
	for _, node := range f.nodes {
		report, isBehind := f.loads[node].Waits[view.Name]
		if !isBehind || report.Generation != view.Generation {
			continue
		}

		partitions += report.Partitions
		for kind, share := range report.Shares {
			backlog.shares[kind] += share * float64(report.Partitions)
		}

		if report.Partitions > backlog.there.Partitions {
			backlog.node, backlog.there = node, report
		}
	}

	for kind, sum := range backlog.shares {
		backlog.shares[kind] = math.Round(100*sum/float64(partitions)) / 100
	}

	load, used, movable := f.loads[backlog.node], 0.0, 0
	for _, row := range rows {
		if row.Owner != backlog.node {
			continue
		}

		used += load.Routes[row.Route][row.Partition].CPU
		if row.Pinned == "" && f.Partitions[partitionKey{row.Route, row.Partition}].Node == "" {
			movable++
		}
	}

	backlog.isStarved = load.Used() >= plan.FullLoad*load.Capacity && used >= load.Capacity/4
	backlog.canSpread = movable > 0 && backlog.there.Partitions > 1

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

// advise returns the change for a bottleneck that isn't the CPU. None of them moves a position.
func (b *routeBacklog) advise(kind bottleneck.Kind) string {
	switch stage := b.there.NeedsConnections; {
	case kind == bottleneck.Limiter:
		return "If the output can take more, raise messages_per_second of the limiter, and " + applyPlain + "."
	case kind == bottleneck.Memory:
		return "If the output can take more at once, start " + b.node + " with a higher --memory."
	case kind == bottleneck.Connection && b.connections[stage].name != "":
		return "If the database has room, " + b.connections[stage].raise(" of the "+stage, applyKeeping)
	case kind == bottleneck.Connection:
		return "Give the route's checkpoint_store, or the store of its steps, a faster or less busy database."

	case kind == bottleneck.Steps && b.addsWorkers:
		return "Give " + b.node + " more CPUs, since the steps only compute."
	case kind == bottleneck.Steps && b.serialStep == "" && b.workers < maxWorkers:
		return capitalize(limitKey{"concurrency", b.workers, maxWorkers}.raise(" of the route", applyPlain))

	case kind == bottleneck.Output && b.requests.name != "" && b.requests.value < b.batchSize:
		return "If the service has room, " + b.requests.raise(" of the output", applyKeeping)
	case kind == bottleneck.Output && b.writesBatches && b.batchSize < usualBatchSize:
		return capitalize(limitKey{"batch_size", b.batchSize, usualBatchSize}.raise(" of the route", applyPlain))

	case b.consumers > 0:
		return "If the order of the records doesn't matter, " + limitKey{"partitions", b.consumers, maxConsumers}.raise(" of the route", applyPlain)
	case kind != bottleneck.Steps:
		return "Make the system of the " + kind.String() + " faster, or the network to it."
	case b.serialStep != "":
		return "Make the slowest step faster. The step " + b.serialStep + " takes one batch at a time, so concurrency has no effect."
	}

	return "Make the slowest step faster."
}

// raise returns the advice to raise the key, from the verb on.
func (k limitKey) raise(owner, apply string) string {
	return fmt.Sprintf("raise %s%s from %d to %d, and %s.", k.name, owner, k.value, min(raiseFactor*k.value, cmp.Or(k.most, math.MaxInt)), apply)
}
