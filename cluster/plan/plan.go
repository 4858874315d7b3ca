// Package plan decides which node holds which partition. It is a pure function: the
// same input gives the same plan. It uses neither clocks nor the coordinator; package
// cluster provides the input.
//
// A plan keeps these rules, in order of precedence:
//
//  1. A partition on a node's own disk is assigned to that node or not at all.
//  2. Nodes that are gone, draining or forbidden by the route's rule get no
//     partitions and lose the ones they have. Partitions without an owner move at
//     once, others within Input.MaxMoves.
//  3. A pinned partition is on the node of its pin, if that node can hold it.
//  4. Excluded nodes get no new partitions, and keep the ones they have.
//  5. Every other partition is assigned to some node.
//  6. A partition that is Unresumable or Resting doesn't move for balance.
//  7. Partitions that work move from a busy node to one with clearly less load, and to a
//     node without work (load.go). A Tracker decides when such a gain has lasted.
//  8. The others even out the number of partitions (count.go). So on quiet nodes without
//     rules, pins and exclusions, the numbers differ by at most one. When one of N such
//     nodes joins or leaves, about P/N of P partitions move.
package plan

import (
	"cmp"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// DefaultMaxMoves is the default of Input.MaxMoves. A hand-off costs a drain, a commit
// and a claim. With this limit, a rebalance of a thousand partitions takes seconds, and
// most partitions keep running.
const DefaultMaxMoves = 32

// Key names a partition.
type Key struct{ Route, Partition string }

// Compare orders keys by route, then partition.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Route, other.Route), cmp.Compare(k.Partition, other.Partition))
}

// Node is a live node.
type Node struct {
	Name string
	// Settled nodes have been alive long enough to get partitions for balance. Nodes
	// that just joined or that flap keep their partitions. They get more only if no
	// settled node can take them.
	Settled bool
	// Draining nodes must give up all partitions.
	Draining bool
	// Excluded nodes keep their partitions and get no new ones that another node can
	// hold. Balancing ignores them.
	Excluded bool
	// Labels of the node, for rules.
	Labels map[string]string

	// Capacity is the number of CPUs that the node may use. It is 0 if the node reports no
	// load, and then only the number of its partitions counts.
	Capacity float64
	// Overhead is the number of CPUs that it uses apart from the Cost of its partitions.
	Overhead float64
	// Overloaded nodes have been in Plan.Overloaded for long enough to give work away.
	Overloaded bool
	// Fresh nodes have just become able to take partitions. They get work from any node.
	Fresh bool
}

// Rule says which nodes may hold the partitions of a route.
type Rule struct {
	// Labels that a node must have.
	Labels map[string]string
	// Forbidden lists nodes that must not hold any partition of the route.
	Forbidden []string
	// Unable lists nodes whose program lacks a type of the route.
	Unable []string
	// Excluded lists nodes that are excluded for this route only (see Node.Excluded).
	Excluded []string
}

// Partition is a partition that needs a node. Partitions of paused or deleted routes
// are not in the input, so they lose their assignment.
type Partition struct {
	Key
	// Node is the only node that can hold it; "" means any.
	Node string
	// Pin is the node to which an operator moved the partition; "" means none. It has
	// no effect while that node is away, draining or forbidden by the rule.
	Pin string
	// Weight is how many partitions it counts as; 0 means 1.
	Weight int
	// Cost is the number of CPUs that it uses.
	Cost float64
	// Unresumable partitions are in a copy that would start again after a move.
	Unresumable bool
	// Resting partitions have recently moved because of their cost.
	Resting bool
}

// Input is the cluster as the scheduler sees it.
type Input struct {
	Nodes      []Node
	Partitions []Partition
	// Rules by route. Routes without a rule may use any node.
	Rules map[string]Rule
	// Assigned has the current assignments.
	Assigned map[Key]string
	// Owners has the live node that holds each partition now, if there is one.
	Owners map[Key]string
	// Wedged has the node on which the run of a partition hangs after its drain
	// deadline. The partition should move to any other node.
	Wedged map[Key]string
	// MaxMoves limits the hand-offs at the same time for balance, drains, rules and
	// pins. It includes partitions that are assigned to one node and still held by
	// another.
	MaxMoves int
}

// Reason says why an assignment changes.
type Reason string

const (
	// ReasonNew: the partition had no node.
	ReasonNew Reason = "new"
	// ReasonGone: its node left the cluster or died.
	ReasonGone Reason = "node gone"
	// ReasonDrain: its node is draining.
	ReasonDrain Reason = "drain"
	// ReasonPinned: its data is on the disk of another node.
	ReasonPinned Reason = "pinned"
	// ReasonPlacement: the route's rule forbids its node.
	ReasonPlacement Reason = "placement"
	// ReasonMove: an operator moved it.
	ReasonMove Reason = "move"
	// ReasonBalance: another node has fewer partitions.
	ReasonBalance Reason = "balance"
	// ReasonLoad: another node has more CPU time to spare.
	ReasonLoad Reason = "load"
	// ReasonWedged: its run hangs on its old node.
	ReasonWedged Reason = "wedged"
	// ReasonUnwanted: the partition is gone, or its route is paused or deleted.
	ReasonUnwanted Reason = "not wanted"
)

// Change is a changed assignment. An empty To removes it.
type Change struct {
	Key
	From, To string
	Reason   Reason
	// Detail has the figures of ReasonBalance and ReasonLoad, for people.
	Detail string
}

// Unplaced is a partition that no node can hold.
type Unplaced struct {
	Key
	Reason string // for people
}

// Plan has the changes to the current assignments.
type Plan struct {
	// Changes are in key order.
	Changes []Change
	// Unplaced is in key order.
	Unplaced []Unplaced
	// Deferred is true if MaxMoves prevented more moves. Plan again when an owner
	// changes.
	Deferred bool
	// Overloaded has the nodes that would clearly gain by giving more work away, in order.
	Overloaded []string
}

// noNode marks a partition without a node.
const noNode = -1

type partition struct {
	Partition
	routeIndex     int // index into planner.routes
	candidates     *candidateSet
	node           int // planned node, or noNode
	previous       string
	reason         Reason
	detail         string
	owner          int // the live node that holds it, or noNode
	wedgedOn       int // the live node on which it hangs, or noNode
	unplacedReason string
}

type planner struct {
	nodes         []Node
	nodeIndex     map[string]int
	partitions    []partition
	candidateSets int       // number of different sets
	weight        []int     // of the partitions of each node
	used          []float64 // CPUs per node
	working       []int     // partitions that work, per node
	overloaded    []string
	routeCounts   [][]int // partitions per node and route
	search        int     // counts the searches for a move
	movesLeft     int     // how many more may start
	isDeferred    bool    // MaxMoves prevented a move
}

// Compute returns the plan for in, which it neither keeps nor changes. After a plan
// that is not Deferred was applied, the next one is empty until a node, a partition or
// an owner changes, or the load does.
func Compute(in Input) Plan {
	planner := newPlanner(in)
	var waiting []int
	for i := range planner.partitions {
		if !planner.keepAssigned(i) {
			waiting = append(waiting, i)
		}
	}

	planner.placeAll(waiting)
	planner.countHandOffs()
	planner.applyPins()
	planner.evacuate()
	planner.balanceLoad()
	planner.balanceCounts()
	return planner.buildPlan(in)
}

func newPlanner(in Input) *planner {
	planner := &planner{nodes: slices.Clone(in.Nodes), nodeIndex: make(map[string]int, len(in.Nodes)), movesLeft: in.MaxMoves}
	slices.SortFunc(planner.nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	for i, node := range planner.nodes {
		planner.nodeIndex[node.Name] = i
	}

	planner.partitions = make([]partition, len(in.Partitions))
	for i, part := range in.Partitions {
		if part.Weight <= 0 {
			part.Weight = 1
		}

		planner.partitions[i] = partition{
			Partition: part, node: noNode, previous: in.Assigned[part.Key],
			owner: planner.liveNode(in.Owners, part.Key), wedgedOn: planner.liveNode(in.Wedged, part.Key),
		}
	}

	slices.SortFunc(planner.partitions, func(a, b partition) int { return a.Key.Compare(b.Key) })
	routes, sets := 0, newCandidateSets(planner.nodes, in.Rules)
	for i := range planner.partitions {
		if i > 0 && planner.partitions[i].Route != planner.partitions[i-1].Route {
			routes++
		}

		planner.partitions[i].routeIndex, planner.partitions[i].candidates = routes, sets.forRoute(planner.partitions[i].Route)
	}

	planner.candidateSets = len(sets.byRule)
	planner.weight, planner.working = make([]int, len(planner.nodes)), make([]int, len(planner.nodes))
	planner.used = lists.Map(planner.nodes, func(node Node) float64 { return node.Overhead })
	planner.routeCounts = make([][]int, len(planner.nodes))
	for node := range planner.routeCounts {
		planner.routeCounts[node] = make([]int, routes+1)
	}

	return planner
}

// liveNode returns the live node that names has for key, or noNode.
func (p *planner) liveNode(names map[Key]string, key Key) int {
	if name, ok := names[key]; ok {
		if node, alive := p.nodeIndex[name]; alive {
			return node
		}
	}

	return noNode
}

// keepAssigned leaves partition i on its node, if that is allowed. A draining or
// forbidden node keeps running partitions for now; evacuate moves them within MaxMoves.
func (p *planner) keepAssigned(i int) bool {
	part := &p.partitions[i]
	node, alive := p.nodeIndex[part.previous]
	switch {
	case part.previous == "":
		part.reason = ReasonNew
	case part.Node != "" && part.Node != part.previous:
		part.reason = ReasonPinned
	case !alive:
		part.reason = ReasonGone
	case p.mustLeave(part, node) && (part.Node != "" || part.owner != node):
		// No other node can have it, or the node does not hold it, so there is no
		// hand-off.
		part.reason = p.leaveReason(node)
	case part.wedgedOn == node && part.Node == "" && slices.ContainsFunc(part.candidates.receivers, func(to int) bool { return to != node }):
		part.reason = ReasonWedged
	default:
		p.assignNode(i, node)
		return true
	}

	return false
}

// mustLeave reports whether a partition must not stay on a node.
func (p *planner) mustLeave(part *partition, node int) bool {
	return p.nodes[node].Draining || part.candidates.violations[node] != ""
}

func (p *planner) leaveReason(node int) Reason {
	if p.nodes[node].Draining {
		return ReasonDrain
	}

	return ReasonPlacement
}

// pinnedNode returns the node of an operator's pin. It returns noNode if there is no
// pin, or if the node cannot have the partition now. Partitions return to a pinned node
// only after it has settled.
func (p *planner) pinnedNode(part *partition) int {
	node, alive := p.nodeIndex[part.Pin]
	if part.Pin == "" || !alive || part.Node != "" || p.mustLeave(part, node) || part.wedgedOn == node {
		return noNode
	}

	if !p.nodes[node].Settled && part.candidates.hasSettled && part.previous != part.Pin {
		return noNode
	}

	return node
}

// placeAll finds nodes for partitions without one. It begins with the heaviest, so that
// the lighter ones can even out the load.
func (p *planner) placeAll(waiting []int) {
	slices.SortStableFunc(waiting, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.partitions[b].Cost, p.partitions[a].Cost), cmp.Compare(p.partitions[b].Weight, p.partitions[a].Weight))
	})
	for _, i := range waiting {
		part := &p.partitions[i]
		if part.Node != "" {
			if node, ok := p.nodeIndex[part.Node]; !ok {
				part.unplacedReason = "its node " + part.Node + " is not in the cluster"
			} else if p.nodes[node].Draining {
				part.unplacedReason = "its node " + part.Node + " is draining"
			} else if why := part.candidates.violations[node]; why != "" {
				part.unplacedReason = "its node " + part.Node + " " + why
			} else { // an exclusion does not apply to the only possible node
				p.assignNode(i, node)
			}

			continue
		}

		if node := p.pinnedNode(part); node != noNode {
			p.assignNode(i, node)
			continue
		}

		// If its owner keeps it, there is no hand-off.
		if part.owner != noNode && !p.mustLeave(part, part.owner) && part.reason != ReasonWedged {
			p.assignNode(i, part.owner)
			continue
		}

		p.assignLightest(i)
	}
}

// assignLightest assigns a partition to the receiver with the least pressure. If several
// are equal, it takes the one with the fewest partitions, the fewest of the route, then the
// first by name. The node on which the partition hangs comes last.
func (p *planner) assignLightest(i int) {
	part := &p.partitions[i]
	if len(part.candidates.receivers) == 0 {
		part.unplacedReason = part.candidates.explainNoReceiver(p.nodes)
		return
	}

	hangs := func(node int) int {
		if node == part.wedgedOn {
			return 1
		}

		return 0
	}
	p.assignNode(i, slices.MinFunc(part.candidates.receivers, func(a, b int) int {
		return cmp.Or(cmp.Compare(hangs(a), hangs(b)), cmp.Compare(p.pressure(part, a), p.pressure(part, b)), cmp.Compare(p.weight[a], p.weight[b]),
			cmp.Compare(p.routeCounts[a][part.routeIndex], p.routeCounts[b][part.routeIndex]))
	}))
}

// isHandingOff reports whether another live node still holds the partition.
func (part *partition) isHandingOff() bool {
	return part.node != noNode && part.owner != noNode && part.owner != part.node
}

// countHandOffs subtracts current and unavoidable hand-offs from MaxMoves.
func (p *planner) countHandOffs() {
	for i := range p.partitions {
		if p.partitions[i].isHandingOff() {
			p.movesLeft--
		}
	}
}

// applyPins moves partitions to their pinned nodes, within MaxMoves.
func (p *planner) applyPins() {
	for i := range p.partitions {
		part := &p.partitions[i]
		to := p.pinnedNode(part)
		if part.node == noNode || to == noNode || to == part.node {
			continue
		}

		// A move back to the current owner ends a hand-off instead of starting one.
		if to != part.owner && !part.isHandingOff() && !p.useMove() {
			return
		}

		part.reason = ReasonMove
		p.unassign(i)
		p.assignNode(i, to)
	}
}

// evacuate moves partitions off nodes that must not keep them, within MaxMoves. If no
// other node can take a partition, it loses its assignment.
func (p *planner) evacuate() {
	for i := range p.partitions {
		part := &p.partitions[i]
		if part.node == noNode || !p.mustLeave(part, part.node) {
			continue
		}

		if !p.useMove() {
			return
		}

		part.reason = p.leaveReason(part.node)
		p.unassign(i)
		p.assignLightest(i)
	}
}

// useMove counts a move against MaxMoves. It returns false if none is left.
func (p *planner) useMove() bool {
	if p.movesLeft <= 0 {
		p.isDeferred = true
		return false
	}

	p.movesLeft--
	return true
}

func (p *planner) assignNode(i, node int) {
	p.partitions[i].node = node
	p.addToNode(&p.partitions[i], 1)
}

func (p *planner) unassign(i int) {
	p.addToNode(&p.partitions[i], -1)
	p.partitions[i].node = noNode
}

func (p *planner) addToNode(part *partition, sign int) {
	p.weight[part.node] += sign * part.Weight
	p.used[part.node] += float64(sign) * part.Cost
	p.routeCounts[part.node][part.routeIndex] += sign
	if part.isWorking() {
		p.working[part.node] += sign
	}
}

// canBalance reports whether a partition may move for the sake of balance.
func (p *planner) canBalance(part *partition) bool {
	return part.node != noNode && part.Node == "" && p.pinnedNode(part) == noNode && part.wedgedOn == noNode && !part.isHandingOff() &&
		!p.mustLeave(part, part.node) && !part.candidates.excluded[part.node] && !part.Unresumable && !part.Resting
}

// rebalance moves a partition for the sake of balance. It returns false if MaxMoves prevents that.
func (p *planner) rebalance(i, to int, reason Reason, detail string) bool {
	part := &p.partitions[i]
	// A partition that this plan placed and that has no owner moves without a hand-off.
	if (part.reason == "" || part.owner != noNode) && !p.useMove() {
		return false
	}

	p.unassign(i)
	p.assignNode(i, to)
	if part.reason == "" {
		part.reason, part.detail = reason, detail
	}

	return true
}

func (p *planner) buildPlan(in Input) Plan {
	out := Plan{Deferred: p.isDeferred, Overloaded: p.overloaded}
	wanted := make(map[Key]struct{}, len(p.partitions))
	for i := range p.partitions {
		part := &p.partitions[i]
		wanted[part.Key] = struct{}{}
		to := ""
		if part.node != noNode {
			to = p.nodes[part.node].Name
		} else {
			out.Unplaced = append(out.Unplaced, Unplaced{Key: part.Key, Reason: part.unplacedReason})
		}

		if to != part.previous {
			out.Changes = append(out.Changes, Change{Key: part.Key, From: part.previous, To: to, Reason: part.reason, Detail: part.detail})
		}
	}

	for key, node := range in.Assigned {
		if _, ok := wanted[key]; !ok {
			out.Changes = append(out.Changes, Change{Key: key, From: node, Reason: ReasonUnwanted})
		}
	}

	slices.SortFunc(out.Changes, func(a, b Change) int { return a.Key.Compare(b.Key) })
	return out
}
