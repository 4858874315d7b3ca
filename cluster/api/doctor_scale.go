package api

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

const (
	scaleQuestion = "would another node help? "
	// maxLimitedRoutes is the number of routes whose limit the doctor explains.
	maxLimitedRoutes = 10
)

// shareOf returns which share of a node's capacity these CPUs are, or nil if it reports no load.
func shareOf(load lease.Load, cpus float64) *float64 {
	if load.Capacity == 0 {
		return nil
	}

	return new(min(math.Round(cpus/load.Capacity*10_000)/10_000, 1))
}

// scaleChecks names the bottleneck of each route that is behind. It also says whether another node would help the
// cluster, and which routes it wouldn't help.
func (s *Snapshot) scaleChecks() []Check {
	in, used := s.loadInput(), map[string]float64{}
	for node, load := range s.loads {
		used[node] = load.Used()
	}

	var limited []Check
	helped := 0
	for _, route := range s.RoutesView(s.about).Routes {
		if found := route.Bottleneck; found != nil {
			limited = append(limited, Check{VerdictOK, checkScale, route.Name, found.Cause, found.Next})
			if found.NodeHelps {
				helped++
			}
		}
	}

	isExplained := map[string]bool{} // by node
	for _, partition := range in.Partitions {
		isNamed := slices.ContainsFunc(limited, func(check Check) bool { return check.Subject == partition.Route })
		why, advice := s.findLimit(partition, in.Assigned[partition.Key], used[in.Assigned[partition.Key]])
		if why == "" {
			continue
		}

		isExplained[in.Assigned[partition.Key]] = true
		if !isNamed && len(limited) < maxLimitedRoutes {
			limited = append(limited, Check{VerdictOK, checkScale, partition.Route, "another node wouldn't help: " + why, advice})
		}
	}

	return append(limited, s.answerScale(in, isExplained, helped))
}

// loadInput returns what the scheduler knows about the load, with the costliest partition first.
func (s *Snapshot) loadInput() plan.Input {
	in := plan.Input{Assigned: map[plan.Key]string{}}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		in.Nodes = append(in.Nodes, plan.Node{Name: name})
	}

	for p, owner := range s.Owners {
		key := plan.Key{Route: p.route, Partition: p.partition}
		in.Partitions, in.Assigned[key] = append(in.Partitions, plan.Partition{Key: key, Node: s.Partitions[p].Node, Pin: s.Pins[p].Node}), owner.Node
	}

	member.AddLoads(in, func(node string) lease.Load { return s.loads[node] })
	slices.SortFunc(in.Partitions, func(a, b plan.Partition) int { return cmp.Or(cmp.Compare(b.Cost, a.Cost), a.Compare(b.Key)) })
	return in
}

// findLimit says why a partition can't get more CPU time from another node, or returns "".
func (s *Snapshot) findLimit(partition plan.Partition, node string, used float64) (why, advice string) {
	load := s.loads[node]
	isFull := used > 0 && used >= plan.FullLoad*load.Capacity
	// Unless others share the CPU, most of a full node's overhead is due to the partition.
	fillsNode := isFull && partition.Cost >= plan.FullLoad*(used-load.Overhead) && partition.Cost > load.Overhead

	switch {
	case fillsNode, !isFull && partition.Cost >= plan.FullLoad:
		which := "its partition " + partition.Partition
		if s.countPartitions(partition.Route) == 1 {
			which = "it has one partition, which"
		}

		return fmt.Sprintf("%s uses %.2f of the %.4g CPUs of %s, and can't run on two nodes", which, partition.Cost, load.Capacity, node),
			"divide the input into more files, Kafka partitions or partitions; or give the node more CPUs, and remove or raise concurrency"
	case isFull && partition.Cost >= plan.WorkingCost && partition.Node != "":
		return "it is bound to " + node + ", which is full",
			"give the node more CPUs; or, for files, put them on storage that all nodes share, and set shared_storage: true"
	case isFull && partition.Cost >= plan.WorkingCost && partition.Pin != "":
		return "an operator has moved it to " + node + ", which is full",
			fmt.Sprintf("run mqbctl move %s/%s --release", partition.Route, partition.Partition)
	}

	return "", ""
}

func (s *Snapshot) countPartitions(route string) (count int) {
	for p := range s.Partitions {
		if p.route == route {
			count++
		}
	}

	return count
}

// answerScale says yes if a node is full, and the work could use more nodes than there are. It also does so for the
// helped routes, which wait for connections or memory. Each node has its own.
func (s *Snapshot) answerScale(in plan.Input, isExplained map[string]bool, helped int) Check {
	answer := func(verdict Verdict, detail, advice string) Check {
		return Check{verdict, checkScale, "", scaleQuestion + detail, advice}
	}

	var silent []string
	busiest, highest := "", -1.0
	for _, node := range in.Nodes {
		if load := shareOf(s.loads[node.Name], s.loads[node.Name].Used()); load == nil {
			silent = append(silent, node.Name)
		} else if *load > highest {
			busiest, highest = node.Name, *load
		}
	}

	wanted, active := plan.NodesWanted(in), s.countSchedulable()
	state := fmt.Sprintf("the busiest node, %s, has a load of %s", busiest, wording.Percent(highest))
	switch {
	case highest >= plan.FullLoad && wanted > active:
		return answer(VerdictWarn, fmt.Sprintf("yes: %s, and the work could use %d nodes", state, wanted), "add "+wording.Count(wanted-active, "node"))
	case helped > 0:
		return answer(VerdictOK, "yes, for "+wording.Count(helped, "route")+", although "+state, "")
	case len(silent) > 0 || busiest == "":
		return answer(VerdictOK, "unknown: no load is reported by "+cmp.Or(strings.Join(silent, ", "), "any node"), "")
	case highest < plan.FullLoad:
		return answer(VerdictOK, "no: "+state, "")
	}

	advice := "partitions move to the other nodes within minutes; if they don't, check the placement of the routes, and exclusions"
	if isExplained[busiest] {
		advice = ""
	}

	return answer(VerdictOK, fmt.Sprintf("no: %s, but the work could use only %s", state, wording.Count(wanted, "node")), advice)
}
