package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// The load of a node is the share of its capacity that it uses.
const (
	// Up to quietLoad, a node takes any partition to even out the numbers. Above busyLoad, it gives work away to
	// even out the load. The distance between the two keeps one from undoing the other.
	quietLoad, busyLoad = 0.15, 0.2
	// FullLoad is the load from which a node's partitions wait for the CPU.
	FullLoad = 0.85
	// minRelief is the least load that is worth giving away, unless the node is full.
	minRelief = 0.02
	// aboveAverage is the factor from which a node is no longer near the average.
	aboveAverage = 1.1
)

// WorkingCost is the least Cost of a partition that works. The others are idle.
const WorkingCost = 0.001

// clearGap returns by how much another node's load must at least be lower for moves to begin. They end at half
// of it, so that noise doesn't start them again.
func clearGap(load float64) float64 { return max(0.05, 0.15*load) }

func (part *Partition) isWorking() bool { return part.Cost >= WorkingCost }

// loadWith returns the load that a node would have with this additional cost, or 0 if it reports none.
func (p *planner) loadWith(node int, cost float64) float64 {
	if p.nodes[node].Capacity == 0 {
		return 0
	}

	return (p.used[node] + cost) / p.nodes[node].Capacity
}

func (p *planner) load(node int) float64 { return p.loadWith(node, 0) }

func (p *planner) isFull(node int) bool { return p.load(node) >= FullLoad }

// pressure ranks the receivers of a partition that needs a node. Those that have enough room for it are equal.
func (p *planner) pressure(part *partition, node int) float64 {
	switch {
	case part.isWorking() && part.candidates.isMeasured:
		return max(p.loadWith(node, part.Cost), quietLoad)
	case p.isFull(node):
		return 1
	}

	return 0
}

// loadBalancer moves partitions that work. It moves each at most once, so it ends.
type loadBalancer struct {
	*planner
	movable [][]int // by node
	// isGiving marks the nodes that may give work to any other.
	isGiving []bool
	average  float64 // load of the nodes that can take work
}

// relief is a move that lowers the load of a node.
type relief struct {
	index, to int // index is into the donor's movable partitions
	// peak is the higher of the two loads afterwards.
	peak float64
	// displaces means that the receiver has to give smaller partitions away to reach peak.
	displaces bool
}

// balanceLoad relieves the busiest nodes first. Then it lists those that would gain by giving more.
func (p *planner) balanceLoad() {
	b := loadBalancer{planner: p, movable: make([][]int, len(p.nodes)), isGiving: make([]bool, len(p.nodes))}
	for i := range p.partitions {
		if part := &p.partitions[i]; part.isWorking() && p.canBalance(part) && p.nodes[part.node].Capacity > 0 {
			b.movable[part.node] = append(b.movable[part.node], i)
		}
	}

	var used, capacity float64
	for i, node := range p.nodes {
		b.isGiving[i] = node.Overloaded
		if node.isOpen() {
			used, capacity = used+p.used[i], capacity+node.Capacity
			b.average = used / capacity
		}
	}

	b.relieveNodes()
	for i, node := range p.nodes {
		if _, found := b.findRelief(i, b.isGiving[i], b.isMeasured); found {
			p.overloaded = append(p.overloaded, node.Name)
		}
	}
}

func (b *loadBalancer) isMeasured(node int) bool { return b.nodes[node].Capacity > 0 }

func (b *loadBalancer) isFresh(node int) bool { return b.nodes[node].Fresh && b.isMeasured(node) }

func (b *loadBalancer) relieveNodes() {
	exhausted := make([]bool, len(b.nodes))
	for {
		donor := noNode
		for node := range b.nodes {
			if !exhausted[node] && len(b.movable[node]) > 0 && (donor == noNode || b.load(node) > b.load(donor)) {
				donor = node
			}
		}

		if donor == noNode {
			return
		}

		mayTake := b.isFresh
		if b.isGiving[donor] {
			mayTake = b.isMeasured
		}

		move, found := b.findRelief(donor, true, mayTake)
		if !found || !b.isGiving[donor] && b.bypassesIdleNode(donor, move) {
			exhausted[donor] = true
			continue
		}

		i := b.movable[donor][move.index]
		if !b.rebalance(i, move.to, ReasonLoad, b.describe(donor, move)) {
			return
		}

		b.partitions[i].Resting = true
		b.movable[donor] = slices.Delete(b.movable[donor], move.index, move.index+1)
		if move.displaces {
			b.isGiving[move.to], exhausted[move.to] = true, false
		}
	}
}

// bypassesIdleNode reports whether a move adds to a node's work, although a node without work has more room. The
// partition would then rest on the wrong node, so it waits until its donor may give to any.
func (b *loadBalancer) bypassesIdleNode(donor int, move relief) bool {
	part := &b.partitions[b.movable[donor][move.index]]
	return b.working[move.to] > 0 && slices.ContainsFunc(part.candidates.receivers, func(node int) bool {
		return b.isMeasured(node) && b.working[node] == 0 && b.loadWith(node, part.Cost) < b.loadWith(move.to, part.Cost)
	})
}

func (b *loadBalancer) describe(donor int, move relief) string {
	from, to := b.nodes[donor].Name, b.nodes[move.to].Name
	percent := func(node int) string { return wording.Percent(min(b.load(node), 1)) }
	if b.working[move.to] == 0 {
		return fmt.Sprintf("%s had %d partitions that work and a load of %s, and %s had no work", from, b.working[donor], percent(donor), to)
	}

	return fmt.Sprintf("%s had a load of %s, and %s of %s", from, percent(donor), to, percent(move.to))
}

// findRelief returns the best move from a donor to a node that mayTake accepts. Unless hasBegun, the donor must
// be clearly above that node.
func (b *loadBalancer) findRelief(donor int, hasBegun bool, mayTake func(node int) bool) (best relief, found bool) {
	b.search++
	load, gap := b.load(donor), clearGap(b.load(donor))
	var offered float64 // the load of all partitions that fit
	var tooLarge []int
	isSpreading := false

	for index, i := range b.movable[donor] {
		part := &b.partitions[i]
		to := part.candidates.bestReceiver(b.search, mayTake, b.compareRoom)
		if to == noNode || to == donor {
			continue
		}

		isClear, after := b.isClearlyAbove(load, b.load(to)), b.loadWith(to, b.movingCost(part))
		switch {
		case b.working[to] == 0 && b.working[donor] > 1 && after <= max(load, quietLoad):
			isSpreading = true
		case load > busyLoad && (isClear || hasBegun) && after <= load-gap/2:
			offered += part.Cost / b.nodes[donor].Capacity
		case isClear:
			tooLarge = append(tooLarge, index)
			continue
		default:
			continue
		}

		if peak := max(b.loadWith(donor, -part.Cost), after); !found || peak < best.peak {
			best, found = relief{index: index, to: to, peak: peak}, true
		}
	}

	if isSpreading || offered >= minRelief || found && b.isFull(donor) {
		return best, true
	}

	return b.findDisplacement(donor, tooLarge, mayTake)
}

// movingCost returns what a partition would add to another node. If it is the only one that works, the overhead of its
// node may be due to it, and follow it.
func (b *loadBalancer) movingCost(part *partition) float64 {
	if b.working[part.node] == 1 {
		return b.used[part.node]
	}

	return part.Cost
}

// isClearlyAbove asks twice the gap of a node near the average, because one of many others always has a dip.
func (b *loadBalancer) isClearlyAbove(load, other float64) bool {
	gap := clearGap(load)
	if load < aboveAverage*b.average {
		gap *= 2
	}

	return load > busyLoad && load-other > gap
}

// compareRoom orders nodes by their load. Quiet ones differ mostly by noise, so their partitions that work decide.
func (b *loadBalancer) compareRoom(x, y int) int {
	return cmp.Or(cmp.Compare(max(b.load(x), quietLoad), max(b.load(y), quietLoad)), cmp.Compare(b.working[x], b.working[y]))
}

// findDisplacement finds a node that can make room for a large partition by giving smaller ones away. Without it,
// two large partitions would share a node for good, and a large one would never leave a small node.
func (b *loadBalancer) findDisplacement(donor int, tooLarge []int, mayTake func(node int) bool) (best relief, found bool) {
	best.peak = b.load(donor) - clearGap(b.load(donor))
	for _, index := range tooLarge {
		part := &b.partitions[b.movable[donor][index]]
		rest, cost := b.loadWith(donor, -part.Cost), b.movingCost(part)
		for _, to := range part.candidates.receivers {
			shared := (b.used[donor] + b.used[to]) / (b.nodes[donor].Capacity + b.nodes[to].Capacity)
			if !mayTake(to) || max(rest, shared) >= best.peak {
				continue
			}

			if peak := max(rest, shared, b.loadWith(to, cost-b.smallCosts(to, part.Cost/2))); peak < best.peak {
				best, found = relief{index: index, to: to, peak: peak, displaces: true}, true
			}
		}
	}

	return best, found
}

// smallCosts returns the sum of a node's movable partitions that each cost at most limit.
func (b *loadBalancer) smallCosts(node int, limit float64) (sum float64) {
	for _, i := range b.movable[node] {
		if cost := b.partitions[i].Cost; cost <= limit {
			sum += cost
		}
	}

	return sum
}
