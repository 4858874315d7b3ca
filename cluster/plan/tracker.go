package plan

import (
	"maps"
	"slices"
	"time"
)

// Times of a Tracker, in intervals between two measurements of the load.
const (
	// overloadIntervals is how long a gain must last before partitions move for it.
	overloadIntervals = 6
	// restIntervals is how long a partition stays after a move because of its cost.
	restIntervals = 24
	// costIntervals is how long a partition keeps its cost while its new node reports none.
	costIntervals = 6
	// averageIntervals is the memory of the average that takes the noise out of a cost.
	averageIntervals = 36
)

// maxNoise is the factor by which a steady cost may differ from its average.
const maxNoise = 1.4

// Tracker gives the plan what depends on earlier plans: Node.Overloaded, Node.Fresh, Partition.Resting, and
// costs that outlast noise and moves. A new leader starts with an empty one, which only delays moves.
// Not safe for concurrent use.
type Tracker struct {
	interval time.Duration
	// open has the nodes that can take work, and whether each is fresh. It is nil before the first input.
	open map[string]bool
	// hasHandOffs means that the last input had partitions that couldn't move, because they were moving already.
	hasHandOffs bool
	givesAfter  map[string]time.Time // by overloaded node
	restsUntil  map[Key]time.Time
	costs       map[Key]measuredCost
}

// measuredCost is what one node has reported about a partition.
type measuredCost struct {
	cost, average float64
	node          string
	// at is the time of the last report, and agreedAt that of the last one near the average.
	at, agreedAt time.Time
}

// NewTracker returns a tracker for nodes that measure their load at this interval.
func NewTracker(interval time.Duration) *Tracker {
	return &Tracker{interval: interval, restsUntil: map[Key]time.Time{}, costs: map[Key]measuredCost{}}
}

// Complete adds the history to an input, whose costs are those that the assigned nodes report.
func (t *Tracker) Complete(now time.Time, in Input) {
	t.completeNodes(now, in.Nodes)
	maps.DeleteFunc(t.restsUntil, func(_ Key, until time.Time) bool { return !now.Before(until) })
	maps.DeleteFunc(t.costs, func(_ Key, known measuredCost) bool { return now.Sub(known.at) >= costIntervals*t.interval })

	isReporting := make(map[string]bool, len(in.Nodes))
	for _, node := range in.Nodes {
		isReporting[node.Name] = node.Capacity > 0
	}

	t.hasHandOffs = false
	for i := range in.Partitions {
		part := &in.Partitions[i]
		_, part.Resting = t.restsUntil[part.Key]
		if owner := in.Owners[part.Key]; owner != "" && owner != in.Assigned[part.Key] {
			t.hasHandOffs = true
		}

		switch node, known := in.Assigned[part.Key], t.costs[part.Key]; {
		case part.Cost > 0:
			known = t.addReport(known, now, node, part.Cost)
			t.costs[part.Key], part.Cost = known, known.cost
		case known.node == node && isReporting[node]:
			delete(t.costs, part.Key) // it has become idle
		default:
			part.Cost = known.cost
		}
	}
}

// addReport prefers the average to a report that differs from it only by noise. A larger difference replaces the
// average when it has lasted.
func (t *Tracker) addReport(known measuredCost, now time.Time, node string, cost float64) measuredCost {
	next := measuredCost{cost: cost, average: cost, node: node, at: now, agreedAt: now}
	if known.node != node || now.Sub(known.agreedAt) >= overloadIntervals*t.interval {
		return next
	}

	weight := float64(now.Sub(known.at)) / float64(averageIntervals*t.interval)
	next.average = known.average + weight*(cost-known.average)
	if cost > next.average*maxNoise || cost < next.average/maxNoise {
		next.agreedAt = known.agreedAt
	} else {
		next.cost = next.average
	}

	return next
}

// completeNodes ends all rests when a node opens. Otherwise nodes that join one after the other would find
// nothing to take.
func (t *Tracker) completeNodes(now time.Time, nodes []Node) {
	open := make(map[string]bool, len(nodes))
	for i := range nodes {
		node := &nodes[i]
		after, isOverloaded := t.givesAfter[node.Name]
		node.Overloaded = isOverloaded && !now.Before(after)
		if !node.isOpen() || !node.Settled {
			continue
		}

		isFresh, wasOpen := t.open[node.Name]
		if !wasOpen && t.open != nil {
			isFresh = true
			clear(t.restsUntil)
		}

		open[node.Name], node.Fresh = isFresh, isFresh
	}

	t.open = open
}

func (n *Node) isOpen() bool { return n.Capacity > 0 && !n.Draining && !n.Excluded }

// Record notes a plan that was applied.
func (t *Tracker) Record(now time.Time, applied Plan) {
	givesAfter := make(map[string]time.Time, len(applied.Overloaded))
	for _, node := range applied.Overloaded {
		after, isKnown := t.givesAfter[node]
		if !isKnown {
			after = now.Add(overloadIntervals * t.interval)
		}

		givesAfter[node] = after
	}

	for _, change := range applied.Changes {
		if change.Reason != ReasonLoad {
			continue
		}

		t.restsUntil[change.Key] = now.Add(restIntervals * t.interval)
		if applied.Deferred && slices.Contains(applied.Overloaded, change.To) {
			givesAfter[change.To] = now // it hasn't finished making room
		}
	}

	t.givesAfter = givesAfter
	for node := range t.open {
		t.open[node] = t.open[node] && (applied.Deferred || t.hasHandOffs)
	}
}

// IsWaiting reports whether the mere passing of time may change the next plan.
func (t *Tracker) IsWaiting() bool { return len(t.givesAfter)+len(t.restsUntil)+len(t.costs) > 0 }
