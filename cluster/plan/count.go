package plan

import (
	"cmp"
	"fmt"
	"slices"
)

// balanceCounts moves partitions from the node with the most to the one with the fewest
// that may have them, while this evens their numbers. It never undoes balanceLoad.
//
// The loop ends because each move reduces the sum of squared weights. With one candidate
// set, a donor without a useful move is exhausted until it receives a partition,
// because the lowest weight never falls. With several sets it may fall, so all donors are
// tried again after each move.
func (p *planner) balanceCounts() {
	movable := make([][]int, len(p.nodes))
	for i := range p.partitions {
		if part := &p.partitions[i]; p.canBalance(part) {
			movable[part.node] = append(movable[part.node], i)
		}
	}

	exhausted := make([]bool, len(p.nodes))
	for {
		donor := noNode
		for node := range p.nodes {
			if !exhausted[node] && len(movable[node]) > 0 && (donor == noNode || p.weight[node] > p.weight[donor]) {
				donor = node
			}
		}

		if donor == noNode {
			return
		}

		pick, to := p.chooseMove(movable[donor], donor)
		if pick == noNode {
			exhausted[donor] = true
			continue
		}

		i := movable[donor][pick]
		detail := fmt.Sprintf("%s had %d partitions, and %s had %d", p.nodes[donor].Name, p.weight[donor], p.nodes[to].Name, p.weight[to])
		if !p.rebalance(i, to, ReasonBalance, detail) {
			return
		}

		movable[donor] = slices.Delete(movable[donor], pick, pick+1)
		if !p.partitions[i].isHandingOff() {
			movable[to] = append(movable[to], i)
			exhausted[to] = false
		}

		if p.candidateSets > 1 {
			clear(exhausted)
		}
	}
}

// chooseMove returns the donor's partition whose move evens the numbers best, and its new
// node. If several are equal, it evens the numbers of those that work, and then takes one of
// the route that is most concentrated on the donor. It returns noNode if no move helps.
func (p *planner) chooseMove(movable []int, donor int) (best, to int) {
	p.search++
	hasRoom := func(node int) bool { return !p.isFull(node) }
	byWeight := func(a, b int) int { return cmp.Compare(p.weight[a], p.weight[b]) }

	best, bestGain, bestSpread, bestLean := noNode, 0, 0, 0
	for index, i := range movable {
		part := &p.partitions[i]
		node := part.candidates.bestReceiver(p.search, hasRoom, byWeight)
		if node == noNode || p.isEvenEnough(donor, node) {
			continue
		}

		spread := 0
		if part.isWorking() {
			if p.working[donor] == 1 || p.loadWith(node, part.Cost) > quietLoad {
				continue
			}

			spread = 2*(p.working[donor]-p.working[node]) - 3 // positive from a difference of two on
		}

		// Half of the reduction of the sum of squared weights.
		gain := part.Weight * (p.weight[donor] - p.weight[node] - part.Weight)
		lean := p.routeCounts[donor][part.routeIndex] - p.routeCounts[node][part.routeIndex]
		if gain > 0 && cmp.Or(gain-bestGain, spread-bestSpread, lean-bestLean) > 0 {
			best, to, bestGain, bestSpread, bestLean = index, node, gain, spread, lean
		}
	}

	return best, to
}

// isEvenEnough lets the numbers of busy nodes differ by a quarter. Otherwise each move for load would cause another.
func (p *planner) isEvenEnough(donor, node int) bool {
	return p.load(node) > busyLoad && 4*p.weight[node] >= 3*p.weight[donor]
}
