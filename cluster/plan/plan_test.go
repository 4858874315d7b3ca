package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mqbridge/mqb/cluster/plan"
)

// simulation is a cluster whose nodes follow all assignments.
type simulation struct {
	in              plan.Input
	assignmentCount int // assignments written
}

func (w *simulation) applyPlan(result plan.Plan) {
	next := map[plan.Key]string{}
	maps.Copy(next, w.in.Assigned)
	w.in.Assigned = next
	for _, change := range result.Changes {
		if change.To == "" {
			delete(w.in.Assigned, change.Key)
			continue
		}

		w.in.Assigned[change.Key] = change.To
		w.assignmentCount++
	}
}

// syncOwners makes the owners match the assignments.
func (w *simulation) syncOwners() { w.in.Owners = maps.Clone(w.in.Assigned) }

// planUntilStable plans and applies until nothing changes.
func (w *simulation) planUntilStable(fataler fataler) {
	fataler.Helper()
	for range 10_000 {
		result := plan.Compute(w.in)
		if len(result.Changes) == 0 {
			if maps.Equal(w.in.Owners, w.in.Assigned) {
				if result.Deferred {
					fataler.Fatalf("deferred, but nothing is on its way")
				}

				return
			}

			w.syncOwners()
			continue
		}

		w.applyPlan(result)
		w.syncOwners()
	}

	fataler.Fatalf("no fixed point")
}

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func (w *simulation) nodeLoads() map[string]int {
	weights := map[plan.Key]int{}
	for _, partition := range w.in.Partitions {
		weights[partition.Key] = max(partition.Weight, 1)
	}

	loads := map[string]int{}
	for key, name := range w.in.Assigned {
		loads[name] += weights[key]
	}

	return loads
}

func (w *simulation) removeNode(node string) {
	w.in.Nodes = slices.DeleteFunc(slices.Clone(w.in.Nodes), func(other plan.Node) bool { return other.Name == node })
	w.in.Owners = maps.Clone(w.in.Owners)
	maps.DeleteFunc(w.in.Owners, func(_ plan.Key, name string) bool { return name == node })
}

func nodeName(i int) string { return fmt.Sprintf("n%d", i) }

func makePartitions(routes, each int) []plan.Partition {
	var out []plan.Partition
	for route := range routes {
		for partition := range each {
			out = append(out, plan.Partition{Key: plan.Key{Route: fmt.Sprintf("r%d", route), Partition: fmt.Sprintf("p%d", partition)}})
		}
	}

	return out
}

func makeNodes(node int) []plan.Node {
	var out []plan.Node
	for i := range node {
		out = append(out, plan.Node{Name: nodeName(i), Settled: true})
	}

	return out
}

// drawInput returns a random cluster in any state, including assignments to missing
// nodes, wrong owners and pins to unknown nodes.
func drawInput(t *rapid.T) plan.Input {
	in := plan.Input{
		Assigned: map[plan.Key]string{},
		Owners:   map[plan.Key]string{},
		MaxMoves: rapid.IntRange(0, 40).Draw(t, "moves"),
	}
	for i := range rapid.IntRange(0, 6).Draw(t, "nodes") {
		in.Nodes = append(in.Nodes, plan.Node{
			Name:     nodeName(i),
			Settled:  rapid.IntRange(0, 3).Draw(t, "settled") > 0,
			Draining: rapid.IntRange(0, 4).Draw(t, "draining") == 0,
			Excluded: rapid.IntRange(0, 7).Draw(t, "excluded") == 0,
			Labels:   map[string]string{"zone": rapid.SampledFrom([]string{"a", "b"}).Draw(t, "zone")},
		})
	}

	someNode := rapid.Map(rapid.IntRange(0, 7), nodeName) // n6, n7 never exist
	in.Rules = map[string]plan.Rule{}
	for route := range 4 {
		rule := plan.Rule{}
		if rapid.IntRange(0, 3).Draw(t, "labelled") == 0 {
			rule.Labels = map[string]string{"zone": rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "wanted zone")}
		}

		if rapid.IntRange(0, 5).Draw(t, "avoids") == 0 {
			rule.Forbidden = []string{someNode.Draw(t, "avoided")}
		}

		if rapid.IntRange(0, 5).Draw(t, "closes") == 0 {
			rule.Excluded = []string{someNode.Draw(t, "closed")}
		}

		in.Rules[fmt.Sprintf("r%d", route)] = rule
	}

	for _, partition := range makePartitions(rapid.IntRange(1, 4).Draw(t, "routes"), rapid.IntRange(0, 12).Draw(t, "each")) {
		if rapid.IntRange(0, 5).Draw(t, "pinned") == 0 {
			partition.Node = someNode.Draw(t, "disk")
		}

		if rapid.IntRange(0, 5).Draw(t, "moved") == 0 {
			partition.Pin = someNode.Draw(t, "pin")
		}

		partition.Weight = rapid.SampledFrom([]int{0, 1, 1, 1, 2, 5}).Draw(t, "weight")
		if rapid.Bool().Draw(t, "assigned") {
			in.Assigned[partition.Key] = someNode.Draw(t, "assignee")
		}

		if rapid.Bool().Draw(t, "owned") {
			in.Owners[partition.Key] = someNode.Draw(t, "owner")
		}

		if rapid.IntRange(0, 9).Draw(t, "wanted") > 0 {
			in.Partitions = append(in.Partitions, partition)
		}
	}

	return in
}

// mayHold checks the rule, independently of the code under test.
func mayHold(rule plan.Rule, node plan.Node) bool {
	for key, value := range rule.Labels {
		if node.Labels[key] != value {
			return false
		}
	}

	return !slices.Contains(rule.Forbidden, node.Name)
}

// mayGet reports whether the rule and the operator's orders allow a new partition.
func mayGet(rule plan.Rule, node plan.Node) bool {
	return mayHold(rule, node) && !node.Draining && !node.Excluded && !slices.Contains(rule.Excluded, node.Name)
}

// isPinned reports whether the pin of a partition is in effect.
func isPinned(in plan.Input, partition plan.Partition) bool {
	if partition.Node != "" || partition.Pin == "" {
		return false
	}

	for _, node := range in.Nodes {
		if node.Name == partition.Pin {
			return !node.Draining && mayHold(in.Rules[partition.Route], node)
		}
	}

	return false
}

func TestPlanIsDeterministicWhateverTheOrderOfItsInput(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := drawInput(t)
		want := fmt.Sprint(plan.Compute(in))
		other := in
		other.Nodes = slices.Clone(in.Nodes)
		other.Partitions = slices.Clone(in.Partitions)
		slices.Reverse(other.Nodes)
		slices.Reverse(other.Partitions)
		if got := fmt.Sprint(plan.Compute(other)); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	})
}

func TestPlanOfItsOwnResultIsEmpty(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cluster := &simulation{in: drawInput(t)}
		result := plan.Compute(cluster.in)
		cluster.applyPlan(result)
		again := plan.Compute(cluster.in)
		// TestPlanDefersHandOffsBeyondItsBudget pins what a deferred plan leaves.
		if len(again.Changes) > 0 && !result.Deferred {
			t.Fatalf("planned again: %+v", again.Changes)
		}
	})
}

func TestPlanPlacesWhatCanBePlacedAndSaysWhyNot(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cluster := &simulation{in: drawInput(t)}
		result := plan.Compute(cluster.in)
		cluster.applyPlan(result)
		alive := map[string]plan.Node{}
		for _, node := range cluster.in.Nodes {
			alive[node.Name] = node
		}

		unplaced := map[plan.Key]bool{}
		for _, missing := range result.Unplaced {
			unplaced[missing.Key] = true
			if missing.Reason == "" {
				t.Fatalf("%v: unplaced without a reason", missing.Key)
			}
		}

		wanted := map[plan.Key]bool{}
		for _, part := range cluster.in.Partitions {
			wanted[part.Key] = true
			at, ok := cluster.in.Assigned[part.Key]
			if ok == unplaced[part.Key] {
				t.Fatalf("%v: assigned %v, unplaced %v", part.Key, ok, !ok)
			}

			if ok && alive[at].Name == "" {
				t.Fatalf("%v is on %s, which is gone", part.Key, at)
			}

			if ok && part.Node != "" && part.Node != at {
				t.Fatalf("%v is on %s but its data is on %s", part.Key, at, part.Node)
			}

			// TestPlanDefersHandOffsBeyondItsBudget pins this exception.
			if ok && !mayHold(cluster.in.Rules[part.Route], alive[at]) && !result.Deferred {
				t.Fatalf("%v is on %s, which its rule bars", part.Key, at)
			}

			if node, here := alive[part.Node]; !ok && here && !node.Draining && mayHold(cluster.in.Rules[part.Route], node) {
				t.Fatalf("%v is on no node, and its own is here", part.Key)
			}

			for _, node := range cluster.in.Nodes {
				if !ok && part.Node == "" && mayGet(cluster.in.Rules[part.Route], node) {
					t.Fatalf("%v is on no node, though %s may have it", part.Key, node.Name)
				}
			}
		}

		for key := range cluster.in.Assigned {
			if !wanted[key] {
				t.Fatalf("%v is assigned and not wanted", key)
			}
		}

		for _, change := range result.Changes {
			i := slices.IndexFunc(cluster.in.Partitions, func(partition plan.Partition) bool { return partition.Key == change.Key })
			if change.To != "" && !mayGet(cluster.in.Rules[change.Route], alive[change.To]) && cluster.in.Owners[change.Key] != change.To &&
				cluster.in.Partitions[i].Pin != change.To && cluster.in.Partitions[i].Node != change.To {
				t.Fatalf("%v moved to %s, which gets nothing", change.Key, change.To)
			}

			if change.To != "" && (alive[change.To].Draining || !mayHold(cluster.in.Rules[change.Route], alive[change.To])) {
				t.Fatalf("%v moved to %s, which must not have it", change.Key, change.To)
			}

			if change.From == change.To || change.Reason == "" {
				t.Fatalf("odd change %+v", change)
			}
		}
	})
}

func TestPlanSettlesEvenWithOrdersAndRulesObeyed(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cluster := &simulation{in: drawInput(t)}
		cluster.in.MaxMoves = max(cluster.in.MaxMoves, 1)
		before := maps.Clone(cluster.in.Assigned)
		cluster.planUntilStable(t)
		loads := cluster.nodeLoads()
		nodes := map[string]plan.Node{}
		for _, node := range cluster.in.Nodes {
			nodes[node.Name] = node
			if node.Draining && loads[node.Name] > 0 {
				t.Fatalf("%s drains and holds %d", node.Name, loads[node.Name])
			}
		}

		for _, partition := range cluster.in.Partitions {
			at, ok := cluster.in.Assigned[partition.Key]
			rule := cluster.in.Rules[partition.Route]
			if ok && !mayHold(rule, nodes[at]) {
				t.Fatalf("%v is on %s, which its rule bars", partition.Key, at)
			}

			settled := func(node plan.Node) bool { return mayGet(rule, node) && node.Settled }
			if isPinned(cluster.in, partition) && at != partition.Pin && (nodes[partition.Pin].Settled || !slices.ContainsFunc(cluster.in.Nodes, settled)) {
				t.Fatalf("%v is on %s and an operator moved it to %s", partition.Key, at, partition.Pin)
			}

			// An excluded node keeps its partitions.
			was := nodes[before[partition.Key]]
			if was.Name != "" && !isPinned(cluster.in, partition) && (was.Excluded || slices.Contains(rule.Excluded, was.Name)) &&
				mayHold(rule, was) && !was.Draining && (partition.Node == "" || partition.Node == was.Name) && at != was.Name {
				t.Fatalf("%v was on %s, which is excluded, and is on %s", partition.Key, was.Name, at)
			}

			if !ok || partition.Node != "" || isPinned(cluster.in, partition) || !mayGet(rule, nodes[at]) {
				continue
			}

			// No further move may even the load.
			some := slices.ContainsFunc(cluster.in.Nodes, settled)
			for _, to := range cluster.in.Nodes {
				if mayGet(rule, to) && to.Settled == some && loads[at]-loads[to.Name] > max(partition.Weight, 1) {
					t.Fatalf("%v (weight %d) on %s (%d), though %s has %d", partition.Key, partition.Weight, at, loads[at], to.Name, loads[to.Name])
				}
			}
		}
	})
}

func TestPlanHandsOffNoMoreThanTheBudgetByChoice(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := drawInput(t)
		byChoice := 0
		for _, change := range plan.Compute(in).Changes {
			switch change.Reason {
			case plan.ReasonBalance:
				byChoice++
			case plan.ReasonDrain, plan.ReasonPlacement, plan.ReasonMove:
				if in.Owners[change.Key] == change.From && change.To != "" {
					byChoice++
				}
			}
		}

		if byChoice > in.MaxMoves {
			t.Fatalf("%d moves by choice, budget %d", byChoice, in.MaxMoves)
		}
	})
}

// The documented limit, for equal weights and settled nodes.
func TestPlanMovesAtMostAShareAndOnePerMembershipChange(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 8).Draw(t, "nodes")
		cluster := &simulation{in: plan.Input{Nodes: makeNodes(n), Partitions: makePartitions(rapid.IntRange(1, 5).Draw(t, "routes"), rapid.IntRange(0, 30).Draw(t, "each")), MaxMoves: 3}}
		total := len(cluster.in.Partitions)
		cluster.planUntilStable(t)
		for range 6 {
			before := len(cluster.in.Nodes)
			cluster.assignmentCount = 0
			if before > 1 && rapid.Bool().Draw(t, "leave") {
				cluster.removeNode(rapid.SampledFrom(cluster.in.Nodes).Draw(t, "who").Name)
			} else {
				n++
				cluster.in.Nodes = append(slices.Clone(cluster.in.Nodes), plan.Node{Name: nodeName(n), Settled: true})
			}

			cluster.planUntilStable(t)
			if limit := (total+min(before, len(cluster.in.Nodes))-1)/min(before, len(cluster.in.Nodes)) + 1; cluster.assignmentCount > limit {
				t.Fatalf("%d → %d nodes, %d partitions: %d moves, limit %d", before, len(cluster.in.Nodes), total, cluster.assignmentCount, limit)
			}

			loads := cluster.nodeLoads()
			lo, hi := total, 0
			for _, node := range cluster.in.Nodes {
				lo, hi = min(lo, loads[node.Name]), max(hi, loads[node.Name])
			}

			if hi-lo > 1 {
				t.Fatalf("uneven: %v", loads)
			}
		}
	})
}

func TestPlanUnsettledNodeGetsNothingWhileOthersCan(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(2), Partitions: makePartitions(1, 9), MaxMoves: plan.DefaultMaxMoves}}
	cluster.planUntilStable(t)
	cluster.in.Nodes = append(cluster.in.Nodes, plan.Node{Name: "flapping"})
	cluster.assignmentCount = 0
	cluster.planUntilStable(t)
	if cluster.assignmentCount != 0 {
		t.Fatalf("%d moves to a node that just came", cluster.assignmentCount)
	}

	cluster.removeNode(nodeName(0))
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(1)] != 9 {
		t.Fatalf("loads %v", loads)
	}

	cluster.removeNode(nodeName(1))
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads["flapping"] != 9 {
		t.Fatalf("nobody else is left, and still %v", loads)
	}
}

func TestPlanGivesAPartitionBackToWhoStillHoldsIt(t *testing.T) {
	t.Parallel()
	key := plan.Key{Route: "r", Partition: "p"}
	in := plan.Input{
		Nodes:      makeNodes(3),
		Partitions: []plan.Partition{{Key: key}},
		Assigned:   map[plan.Key]string{key: "dead"},
		Owners:     map[plan.Key]string{key: nodeName(2)},
		MaxMoves:   plan.DefaultMaxMoves,
	}
	want := []plan.Change{{Key: key, From: "dead", To: nodeName(2), Reason: plan.ReasonGone}}
	if got := plan.Compute(in).Changes; !slices.Equal(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestPlanTakesAWedgedPartitionElsewhereAndKeepsItThere(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(3), Partitions: makePartitions(1, 9), MaxMoves: plan.DefaultMaxMoves}}
	cluster.planUntilStable(t)
	key := cluster.in.Partitions[4].Key
	hangs := cluster.in.Assigned[key]
	cluster.in.Wedged = map[plan.Key]string{key: hangs}
	cluster.planUntilStable(t)
	if cluster.in.Assigned[key] == hangs {
		t.Fatalf("still on %s", hangs)
	}

	cluster.in.Nodes = []plan.Node{{Name: hangs, Settled: true}}
	cluster.planUntilStable(t)
	if cluster.in.Assigned[key] != hangs {
		t.Fatalf("the only node left does not get it")
	}
}

func TestPlanExcludedNodeKeepsWhatItHasAndGetsNothing(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(3), Partitions: makePartitions(1, 9), MaxMoves: plan.DefaultMaxMoves}}
	cluster.planUntilStable(t)
	cluster.in.Nodes[0].Excluded = true
	cluster.in.Partitions = makePartitions(1, 21)
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(0)] != 3 || loads[nodeName(1)] != 9 || loads[nodeName(2)] != 9 {
		t.Fatalf("loads %v", loads)
	}

	// It also keeps its partitions although the others have less load.
	cluster.in.Partitions = makePartitions(1, 3)
	cluster.in.Assigned = map[plan.Key]string{}
	for _, partition := range cluster.in.Partitions {
		cluster.in.Assigned[partition.Key] = nodeName(0)
	}

	cluster.syncOwners()
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(0)] != 3 {
		t.Fatalf("loads %v", loads)
	}

	// It gets none even if no other node is left.
	cluster.in.Partitions = makePartitions(1, 21)
	cluster.removeNode(nodeName(1))
	cluster.removeNode(nodeName(2))
	result := plan.Compute(cluster.in)
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(0)] != 3 || len(result.Unplaced) != 18 || result.Unplaced[0].Reason != "no node may take it: n0 is excluded" {
		t.Fatalf("loads %v, unplaced %+v", loads, result.Unplaced)
	}
}

func TestPlanRuleOfARouteHoldsForItAlone(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(4), Partitions: makePartitions(2, 12), MaxMoves: plan.DefaultMaxMoves}}
	cluster.planUntilStable(t)
	for i := range cluster.in.Nodes {
		cluster.in.Nodes[i].Labels = map[string]string{"disk": []string{"ssd", "ssd", "hdd", ""}[i]}
	}

	delete(cluster.in.Nodes[3].Labels, "disk")
	cluster.in.Rules = map[string]plan.Rule{"r0": {Labels: map[string]string{"disk": "ssd"}}}
	cluster.planUntilStable(t)
	for key, name := range cluster.in.Assigned {
		if key.Route == "r0" && name != nodeName(0) && name != nodeName(1) {
			t.Fatalf("%v is on %s", key, name)
		}
	}

	if loads := cluster.nodeLoads(); loads[nodeName(0)] != 6 || loads[nodeName(3)] != 6 {
		t.Fatalf("loads %v", loads)
	}

	cluster.in.Rules["r0"] = plan.Rule{Labels: map[string]string{"disk": "nvme"}}
	result := plan.Compute(cluster.in)
	cluster.planUntilStable(t)
	const why = "no node may take it: n0 has the label disk=ssd, not nvme, n1 has the label disk=ssd, not nvme, n2 has the label disk=hdd, not nvme, n3 has no label disk=nvme"
	if len(result.Unplaced) != 12 || result.Unplaced[0].Reason != why {
		t.Fatalf("unplaced %+v", result.Unplaced)
	}
}

func TestPlanPinHoldsUntilItsNodeIsGone(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(3), Partitions: makePartitions(1, 9), MaxMoves: 1}}
	cluster.planUntilStable(t)
	for i := range cluster.in.Partitions {
		cluster.in.Partitions[i].Pin = nodeName(2) // all of them, although the load becomes uneven
	}

	for range 6 {
		result := plan.Compute(cluster.in)
		if len(result.Changes) > 1 {
			t.Fatalf("%d moves at once, budget 1", len(result.Changes))
		}

		cluster.applyPlan(result)
		cluster.syncOwners()
	}

	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(2)] != 9 {
		t.Fatalf("loads %v", loads)
	}

	cluster.removeNode(nodeName(2))
	cluster.planUntilStable(t)
	if loads := cluster.nodeLoads(); loads[nodeName(0)] == 0 || loads[nodeName(0)]+loads[nodeName(1)] != 9 {
		t.Fatalf("loads %v", loads)
	}

	// It returns and flaps: partitions follow the pin only after it has settled.
	cluster.in.Nodes = append(cluster.in.Nodes, plan.Node{Name: nodeName(2)})
	cluster.assignmentCount = 0
	cluster.planUntilStable(t)
	if cluster.assignmentCount != 0 {
		t.Fatalf("%d moves to a node that just came back", cluster.assignmentCount)
	}
}

func TestPlanSpreadsEachRoute(t *testing.T) {
	t.Parallel()
	cluster := &simulation{in: plan.Input{Nodes: makeNodes(3), Partitions: makePartitions(4, 6), MaxMoves: plan.DefaultMaxMoves}}
	cluster.planUntilStable(t)
	per := map[[2]string]int{}
	for key, name := range cluster.in.Assigned {
		per[[2]string{key.Route, name}]++
	}

	for at, node := range per {
		if node != 2 {
			t.Fatalf("%v holds %d of 6 on 3 nodes", at, node)
		}
	}
}

func BenchmarkPlan(b *testing.B) {
	start := &simulation{in: plan.Input{Nodes: makeNodes(100), Partitions: makePartitions(50, 200), MaxMoves: plan.DefaultMaxMoves}}
	start.planUntilStable(b)
	b.Run("steady", func(b *testing.B) {
		for b.Loop() {
			plan.Compute(start.in)
		}
	})
	b.Run("from-nothing", func(b *testing.B) {
		in := start.in
		in.Assigned, in.Owners = nil, nil
		for b.Loop() {
			plan.Compute(in)
		}
	})
	b.Run("node-gone", func(b *testing.B) {
		simulation := *start
		simulation.removeNode(nodeName(50))
		for b.Loop() {
			plan.Compute(simulation.in)
		}
	})
	b.Run("all-on-one", func(b *testing.B) {
		in := start.in
		in.Assigned = map[plan.Key]string{}
		for _, partition := range in.Partitions {
			in.Assigned[partition.Key] = nodeName(0)
		}

		in.Owners = in.Assigned
		for b.Loop() {
			plan.Compute(in)
		}
	})
}

func TestPlanDefersHandOffsBeyondItsBudget(t *testing.T) {
	t.Parallel()
	in := plan.Input{Nodes: makeNodes(2), Partitions: makePartitions(1, 3), MaxMoves: 1,
		Assigned: map[plan.Key]string{}, Owners: map[plan.Key]string{}, Rules: map[string]plan.Rule{"r0": {Forbidden: []string{nodeName(0)}}}}
	for _, partition := range in.Partitions {
		in.Assigned[partition.Key], in.Owners[partition.Key] = nodeName(0), nodeName(0)
	}

	if result := plan.Compute(in); len(result.Changes) != 1 || !result.Deferred || len(result.Unplaced) > 0 {
		t.Errorf("got %+v, want two partitions to stay on the forbidden node for now", result)
	}
}
