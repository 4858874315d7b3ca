package plan_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mqbridge/mqb/cluster/plan"
)

const interval = 5 * time.Second

// loadedCluster is a simulation with a clock, whose nodes measure their partitions.
type loadedCluster struct {
	simulation
	tracker *plan.Tracker
	now     time.Time
	// demands are the CPUs that partitions would use. A full node gives each the same share of its demand.
	demands map[plan.Key]float64
	// noise changes a measurement; it may be nil.
	noise func(key plan.Key, node string) float64
	moves []plan.Change
}

func newLoadedCluster(partitions []plan.Partition, capacities ...float64) *loadedCluster {
	cluster := &loadedCluster{tracker: plan.NewTracker(interval), demands: map[plan.Key]float64{}}
	cluster.in = plan.Input{Partitions: partitions, MaxMoves: plan.DefaultMaxMoves}
	for _, capacity := range capacities {
		cluster.join(capacity)
	}

	return cluster
}

func (c *loadedCluster) join(capacity float64) {
	c.in.Nodes = append(c.in.Nodes, plan.Node{Name: nodeName(len(c.in.Nodes)), Settled: true, Capacity: capacity})
}

// place puts a partition on a node, with a demand.
func (c *loadedCluster) place(node int, demand float64) plan.Key {
	key := plan.Key{Route: fmt.Sprintf("r%03d", len(c.in.Partitions)), Partition: "0"}
	c.in.Partitions, c.demands[key] = append(c.in.Partitions, plan.Partition{Key: key}), demand
	c.applyPlan(plan.Plan{Changes: []plan.Change{{Key: key, To: nodeName(node)}}})
	c.syncOwners()
	return key
}

// loads returns the demand on each node as a share of its capacity.
func (c *loadedCluster) loads() map[string]float64 {
	loads := map[string]float64{}
	for _, partition := range c.in.Partitions {
		loads[c.in.Assigned[partition.Key]] += c.demands[partition.Key]
	}

	for _, node := range c.in.Nodes {
		loads[node.Name] /= node.Capacity // not finite for a node that reports nothing
	}

	delete(loads, "")
	return loads
}

func (c *loadedCluster) peak() float64 { return slices.Max(slices.Collect(maps.Values(c.loads()))) }

// measure returns the input with the costs that the nodes report.
func (c *loadedCluster) measure() plan.Input {
	in, loads := c.in, c.loads()
	in.Nodes, in.Partitions = slices.Clone(in.Nodes), slices.Clone(in.Partitions)
	for i := range in.Partitions {
		part := &in.Partitions[i]
		node := in.Assigned[part.Key]
		if load, ok := loads[node]; ok && !math.IsInf(load, 0) && !math.IsNaN(load) {
			part.Cost = c.demands[part.Key] / max(load, 1)
		}

		if c.noise != nil {
			part.Cost *= c.noise(part.Key, node)
		}
	}

	return in
}

// run plans as the scheduler does: at each interval, and again while hand-offs were deferred. It returns the moves.
func (c *loadedCluster) run(duration time.Duration) []plan.Change {
	before := len(c.moves)
	for end := c.now.Add(duration); c.now.Before(end); {
		in := c.measure()
		c.tracker.Complete(c.now, in)
		result := plan.Compute(in)
		c.tracker.Record(c.now, result)
		if len(result.Changes) > 0 {
			c.applyPlan(result)
			c.syncOwners()
		}

		c.moves = append(c.moves, slices.DeleteFunc(result.Changes, func(change plan.Change) bool { return change.From == "" })...)
		if c.now = c.now.Add(interval); result.Deferred {
			c.now = c.now.Add(200*time.Millisecond - interval)
		}
	}

	return c.moves[before:]
}

// workingOn counts the partitions with a demand on each node.
func (c *loadedCluster) workingOn() map[string]int {
	counts := map[string]int{}
	for key, demand := range c.demands {
		if demand > 0 {
			counts[c.in.Assigned[key]]++
		}
	}

	return counts
}

func TestBusyPartitionsSpreadWhateverTheirNamesAndTheOrderOfJoining(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		shape := rapid.SampledFrom([][2]int{{16, 1}, {1, 32}}).Draw(t, "routes and partitions")
		cluster := newLoadedCluster(makePartitions(shape[0], shape[1]), 1)
		demand := rapid.SampledFrom([]float64{0.002, 0.1, 0.6, 5}).Draw(t, "demand")
		for _, partition := range rapid.Permutation(cluster.in.Partitions).Draw(t, "order")[:4] {
			cluster.demands[partition.Key] = demand
		}

		for range 3 {
			cluster.run(time.Duration(rapid.IntRange(0, 3).Draw(t, "pause")) * interval)
			cluster.join(1)
		}

		cluster.run(45 * time.Second)
		if working := cluster.workingOn(); len(working) != 4 {
			t.Fatalf("the busy partitions are on %v after %+v", working, cluster.moves)
		}

		if moves := cluster.run(10 * time.Minute); len(moves) > 0 {
			t.Fatalf("later moves: %+v", moves)
		}
	})
}

func TestANewNodeGetsNoSecondBusyPartitionWhileAnOldOneHasNone(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1, 1)
	var keys []plan.Key
	for i := range 12 {
		keys = append(keys, cluster.place(i/4, 0))
	}

	cluster.run(5 * time.Minute)
	for _, key := range keys[:4] {
		cluster.demands[key] = 0.1
	}

	cluster.run(interval)
	cluster.join(1)
	cluster.run(45 * time.Second)
	if working := cluster.workingOn(); len(working) != 4 {
		t.Fatalf("the busy partitions are on %v after %+v", working, cluster.moves)
	}
}

func TestANodeThatJoinsDuringHandOffsGetsWorkRightAfterThem(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1)
	cluster.place(0, 5)
	moving := []plan.Key{cluster.place(1, 5), cluster.place(1, 5)}
	cluster.run(interval)
	for _, key := range moving {
		cluster.in.Owners[key] = nodeName(0)
	}

	cluster.join(1)
	cluster.run(interval)
	cluster.syncOwners()
	if moves := cluster.run(interval); len(moves) != 1 || moves[0].To != nodeName(2) {
		t.Fatalf("got %+v", moves)
	}
}

func TestAPartitionThatFillsANodeGetsOneForItselfAndStays(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1, 1, 1)
	hogs := []plan.Key{cluster.place(0, 3), cluster.place(0, 3)}
	for i := range 24 {
		cluster.place(i%4, 0.05)
	}

	cluster.run(5 * time.Minute)
	for _, hog := range hogs {
		if working := cluster.workingOn(); working[cluster.in.Assigned[hog]] != 1 {
			t.Errorf("%v shares %s: %v", hog, cluster.in.Assigned[hog], working)
		}
	}

	// Neither a new node nor new partitions disturb them.
	cluster.join(1)
	cluster.in.Partitions = append(cluster.in.Partitions, makePartitions(1, 9)...)
	for _, move := range cluster.run(time.Hour) {
		if slices.Contains(hogs, move.Key) {
			t.Errorf("moved again: %+v", move)
		}
	}

	for _, hog := range hogs {
		if count := cluster.nodeLoads()[cluster.in.Assigned[hog]]; count != 1 {
			t.Errorf("the node of %v has %d partitions", hog, count)
		}
	}
}

func TestALargePartitionDisplacesSmallOnesFromALargerNode(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 2)
	cluster.in.MaxMoves = 2
	large := cluster.place(0, 0.9)
	for range 20 {
		cluster.place(1, 0.05)
	}

	cluster.run(45 * time.Second)
	if cluster.in.Assigned[large] != nodeName(1) || cluster.peak() > 0.71 {
		t.Fatalf("it is on %s, and the loads are %v", cluster.in.Assigned[large], cluster.loads())
	}
}

func TestAnEmptyNodeGetsWorkAtOnceIfAllOthersAreNearTheAverage(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, slices.Repeat([]float64{1}, 50)...)
	for i := range 500 {
		cluster.place(i%50, 0.06)
	}

	cluster.run(time.Minute)
	cluster.join(1)
	moves := cluster.run(interval)
	if load := cluster.loads()[nodeName(50)]; load < 0.45 || len(cluster.moves) > 10 {
		t.Fatalf("the new node has a load of %.2f after %d moves", load, len(cluster.moves))
	}

	if want := "n0 had 10 partitions that work and a load of 60%, and n50 had no work"; moves[0].Detail != want || moves[0].Reason != plan.ReasonLoad {
		t.Fatalf("got %+v, want the reason %q", moves[0], want)
	}
}

func TestOnlyAClearAndLastingGainMovesAPartition(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1)
	var first []plan.Key
	for range 10 {
		first = append(first, cluster.place(0, 0.05))
		cluster.place(1, 0.05)
	}

	setFirst := func(demand float64) {
		for _, key := range first {
			cluster.demands[key] = demand
		}
	}

	setFirst(0.056)
	if moves := cluster.run(time.Hour); len(moves) > 0 {
		t.Fatalf("moves for a small gain: %+v", moves)
	}

	for range 20 {
		setFirst(0.05)
		cluster.run(5 * time.Minute)
		setFirst(0.09)
		cluster.run(25 * time.Second)
	}

	if len(cluster.moves) > 0 {
		t.Fatalf("moves for short peaks: %+v", cluster.moves)
	}

	setFirst(0.09)
	if moves := cluster.run(time.Minute); len(moves) != 2 || moves[0].Detail != "n0 had a load of 90%, and n1 of 50%" && moves[1].Detail != "n0 had a load of 90%, and n1 of 50%" {
		t.Fatalf("moves for a lasting gain: %+v", moves)
	}
}

func TestTheOverheadOfANodeDoesNotDriveAwayItsOnlyWork(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1)
	cluster.in.Nodes[0].Overhead = 0.25
	cluster.place(0, 0.2)
	cluster.place(1, 0.18)
	if moves := cluster.run(10 * time.Minute); len(moves) > 0 {
		t.Fatalf("got %+v", moves)
	}
}

func TestAMovedPartitionRests(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1)
	wanderer, left, right := cluster.place(0, 0.3), cluster.place(0, 0.6), cluster.place(1, 0.1)
	cluster.in.Partitions[1].Pin, cluster.in.Partitions[2].Pin = nodeName(0), nodeName(1)
	if moves := cluster.run(35 * time.Second); len(moves) != 1 || moves[0].Key != wanderer {
		t.Fatalf("got %+v", moves)
	}

	cluster.demands[left], cluster.demands[right] = 0.1, 0.6
	if moves := cluster.run(2 * time.Minute); len(moves) > 0 {
		t.Fatalf("no rest: %+v", moves)
	}

	if moves := cluster.run(time.Minute); len(moves) != 1 {
		t.Fatalf("after the rest: %+v", moves)
	}
}

func TestAnUnresumableCopyMovesOnlyIfItMust(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1)
	for i, demand := range []float64{0.5, 0.5, 0, 0} {
		cluster.place(0, demand)
		cluster.in.Partitions[i].Unresumable = true
	}

	cluster.run(interval)
	cluster.join(1)
	if moves := cluster.run(10 * time.Minute); len(moves) > 0 {
		t.Fatalf("interrupted: %+v", moves)
	}

	cluster.in.Nodes[0].Draining = true
	if moves := cluster.run(interval); len(moves) != 4 {
		t.Fatalf("a drain moved %+v", moves)
	}
}

func TestANodeWithoutLoadIsBalancedByCount(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1)
	for i := range 12 {
		cluster.place(i%2, 0.1)
	}

	cluster.run(interval)
	cluster.join(0)
	moves := cluster.run(time.Hour)
	if counts := cluster.nodeLoads(); counts[nodeName(2)] != 4 || len(moves) != 4 || slices.ContainsFunc(moves, func(move plan.Change) bool { return move.Reason != plan.ReasonBalance }) {
		t.Fatalf("counts %v after %+v", counts, moves)
	}
}

func TestThePartitionsOfALostNodeGoWhereThereIsRoom(t *testing.T) {
	t.Parallel()
	cluster := newLoadedCluster(nil, 1, 1, 1)
	cluster.place(0, 0.7)
	for range 5 {
		cluster.place(1, 0.02)
	}

	orphan := cluster.place(2, 0.5)
	cluster.run(interval)
	cluster.removeNode(nodeName(2))
	cluster.noise = func(_ plan.Key, node string) float64 {
		if node == nodeName(2) {
			return 0
		}

		return 1
	}

	if cluster.run(interval); cluster.in.Assigned[orphan] != nodeName(1) {
		t.Fatalf("it went to %s", cluster.in.Assigned[orphan])
	}
}

// drawLoadedInput is drawInput with any loads.
func drawLoadedInput(t *rapid.T) plan.Input {
	in := drawInput(t)
	for i := range in.Nodes {
		node := &in.Nodes[i]
		node.Capacity, node.Overhead = rapid.SampledFrom([]float64{0, 0.5, 1, 4}).Draw(t, "capacity"), rapid.SampledFrom([]float64{0, 0.02, 0.4}).Draw(t, "overhead")
		node.Overloaded, node.Fresh = rapid.Bool().Draw(t, "overloaded"), rapid.Bool().Draw(t, "fresh")
	}

	for i := range in.Partitions {
		part := &in.Partitions[i]
		part.Cost = rapid.SampledFrom([]float64{0, 0.002, 0.05, 0.2, 0.9}).Draw(t, "cost")
		part.Resting, part.Unresumable = rapid.IntRange(0, 5).Draw(t, "resting") == 5, rapid.IntRange(0, 5).Draw(t, "unresumable") == 5
		if node := in.Assigned[part.Key]; node != "" && rapid.IntRange(0, 5).Draw(t, "held") < 5 {
			in.Owners[part.Key] = node
		}
	}

	return in
}

func TestLoadNeverOverridesARuleAPinOrAnExclusion(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := drawLoadedInput(t)
		result := plan.Compute(in)
		nodes := map[string]plan.Node{}
		for _, node := range in.Nodes {
			nodes[node.Name] = node
		}

		moves := 0
		for _, change := range result.Changes {
			if change.Reason != plan.ReasonLoad && change.Reason != plan.ReasonBalance {
				continue
			}

			moves++
			part := in.Partitions[slices.IndexFunc(in.Partitions, func(part plan.Partition) bool { return part.Key == change.Key })]
			rule, from, to := in.Rules[change.Route], nodes[change.From], nodes[change.To]
			switch {
			case part.Node != "" || part.Resting || part.Unresumable || isPinned(in, part) && part.Pin == change.From:
				t.Fatalf("%+v moves %+v", change, part)
			case !mayGet(rule, to) || from.Excluded || slices.Contains(rule.Excluded, from.Name):
				t.Fatalf("%+v moves from %+v to %+v", change, from, to)
			case change.Reason == plan.ReasonLoad && (from.Capacity == 0 || to.Capacity == 0 || !strings.Contains(change.Detail, "load")):
				t.Fatalf("%+v has no figures", change)
			}
		}

		if moves > in.MaxMoves {
			t.Fatalf("%d moves, at most %d", moves, in.MaxMoves)
		}

		slices.Reverse(in.Nodes)
		slices.Reverse(in.Partitions)
		if again := plan.Compute(in); fmt.Sprint(again) != fmt.Sprint(result) {
			t.Fatalf("got %v, and in another order %v", result, again)
		}
	})
}

func TestAnySteadyLoadComesToRest(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		capacities := rapid.SliceOfN(rapid.SampledFrom([]float64{0, 0.5, 1, 1, 1, 2, 8}), 2, 6).Draw(t, "capacities")
		cluster := newLoadedCluster(nil, capacities...)
		for _, demand := range rapid.SliceOfN(rapid.SampledFrom([]float64{0, 0, 0.002, 0.03, 0.1, 0.3, 0.7, 3}), 1, 24).Draw(t, "demands") {
			cluster.place(rapid.IntRange(0, len(capacities)-1).Draw(t, "node"), demand)
		}

		cluster.run(20 * time.Minute)
		if moves := cluster.run(10 * time.Minute); len(moves) > 0 {
			t.Fatalf("still moving: %+v\nloads %v", moves, cluster.loads())
		}
	})
}

// newLargeCluster has nodes of two sizes, each with 100 partitions that were placed by count. A third is idle, and
// the demands of the others have a heavy tail. It also returns a bound that no placement can beat.
func newLargeCluster(seed uint64, nodes int, meanLoad float64) (cluster *loadedCluster, bound float64) {
	const small, large = 2.0, 4.0
	random := rand.New(rand.NewPCG(seed, 0))
	cluster = newLoadedCluster(makePartitions(nodes/2, 200), slices.Repeat([]float64{small, large}, nodes/2)...)
	cluster.run(interval)

	var total float64
	for _, partition := range cluster.in.Partitions {
		if random.IntN(3) > 0 {
			cluster.demands[partition.Key] = min(math.Pow(1-random.Float64(), -1/1.1), 300)
			total += cluster.demands[partition.Key]
		}
	}

	bound = meanLoad
	for key := range cluster.demands {
		cluster.demands[key] *= meanLoad * float64(nodes/2) * (small + large) / total
		bound = max(bound, cluster.demands[key]/large)
	}

	// Each measurement is wrong by 30 % for the partition and 5 % for its node. Nodes report moving averages.
	averages, nodeErrors, drawnAt := map[plan.Key]float64{}, map[string]float64{}, time.Time{}
	cluster.noise = func(key plan.Key, node string) float64 {
		if drawnAt != cluster.now {
			drawnAt = cluster.now
			for _, node := range cluster.in.Nodes {
				nodeErrors[node.Name] = 0.05 * random.NormFloat64()
			}
		}

		averages[key] += 0.3 * (0.3*random.NormFloat64() + nodeErrors[node] - averages[key])
		return max(1+averages[key], 0)
	}

	return cluster, bound
}

func TestNoisyLoadEndsNearTheBestPlacementAndStaysThere(t *testing.T) {
	t.Parallel()
	checkNoisyLoad(t, 1, 10, 0.7)
}

func checkNoisyLoad(t *testing.T, seed uint64, nodes int, meanLoad float64) {
	cluster, bound := newLargeCluster(seed, nodes, meanLoad)
	before := cluster.peak()
	first := len(cluster.run(10 * time.Minute))
	settled := cluster.peak()
	later := len(cluster.run(time.Hour))

	t.Logf("best possible %.2f; busiest %.2f, after %d moves %.2f, after %d more in an hour %.2f", bound, before, first, settled, later, cluster.peak())
	if max(settled, cluster.peak()) > 1.2*bound || later >= len(cluster.in.Partitions)/100 {
		t.Errorf("want at most %.2f, and fewer than %d later moves", 1.2*bound, len(cluster.in.Partitions)/100)
	}
}

func BenchmarkPlanWithLoad(b *testing.B) {
	measure := func(name string, in plan.Input) {
		for i := range in.Nodes {
			in.Nodes[i].Overloaded = true
		}

		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				plan.Compute(in)
				plan.NodesWanted(in)
			}
		})
	}

	cluster, _ := newLargeCluster(1, 100, 0.7)
	in := cluster.measure()
	measure("by-count", in)
	in.MaxMoves = len(in.Partitions)
	measure("by-count-without-limit", in)
	in.Assigned, in.Owners = nil, nil
	measure("from-nothing", in)

	cluster.run(5 * time.Minute)
	measure("steady", cluster.measure())
}

func TestNodesWanted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		nodes   int
		demands []float64
		isBound bool
		want    int
	}{
		"idle":                            {3, []float64{0, 0, 0}, false, 1},
		"light":                           {4, slices.Repeat([]float64{0.05}, 20), false, 2},
		"a full node":                     {1, slices.Repeat([]float64{0.2}, 20), false, 3},
		"one partition fills the node":    {1, []float64{5, 0, 0}, false, 1},
		"each partition fills a node":     {4, []float64{5, 5, 5, 5}, false, 4},
		"partitions that can't share one": {3, []float64{0.46, 0.46, 0.46}, false, 3},
		"bound to a full node":            {1, []float64{5, 5, 5, 5}, true, 1},
	} {
		cluster := newLoadedCluster(nil, slices.Repeat([]float64{1}, test.nodes)...)
		for i, demand := range test.demands {
			cluster.place(i%test.nodes, demand)
			if test.isBound {
				cluster.in.Partitions[i].Node = nodeName(0)
			}
		}

		if got := plan.NodesWanted(cluster.measure()); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}

	if got := plan.NodesWanted(plan.Input{Nodes: makeNodes(2)}); got != 0 {
		t.Errorf("without loads: got %d", got)
	}
}
