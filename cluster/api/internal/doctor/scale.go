package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	scaleQuestion = "would another node help? "
	// maxLimitedRoutes is the number of routes whose limit the doctor explains.
	maxLimitedRoutes = 10
)

// scaleChecks names the bottleneck of each route that is behind. It also says whether another node would help the
// cluster, and which routes it wouldn't help.
func scaleChecks(s *view.Snapshot) []wire.Check {
	in, used := s.LoadInput(), map[string]float64{}
	for node, load := range s.Loads {
		used[node] = load.Used()
	}

	var limited []wire.Check
	helped := 0
	for _, route := range s.RoutesView(s.About).Routes {
		if found := route.Bottleneck; found != nil {
			limited = append(limited, advised(checkScale, route.Name, found.Cause, found.Next))
			if found.NodeHelps {
				helped++
			}
		}
	}

	isExplained := map[string]bool{} // by node
	for _, partition := range in.Partitions {
		isNamed := slices.ContainsFunc(limited, func(check wire.Check) bool { return check.Subject == partition.Route })
		why, advice := findLimit(s, partition, in.Assigned[partition.Key], used[in.Assigned[partition.Key]])
		if why == "" {
			continue
		}

		isExplained[in.Assigned[partition.Key]] = true
		if !isNamed && len(limited) < maxLimitedRoutes {
			limited = append(limited, advised(checkScale, partition.Route, "another node wouldn't help: "+why, advice))
		}
	}

	return append(limited, answerScale(s, in, isExplained, helped))
}

// findLimit says why a partition can't get more CPU time from another node, or returns "".
func findLimit(s *view.Snapshot, partition plan.Partition, node string, used float64) (why, advice string) {
	load := s.Loads[node]
	isFull := used > 0 && used >= plan.FullLoad*load.Capacity
	// Unless others share the CPU, most of a full node's overhead is due to the partition.
	fillsNode := isFull && partition.Cost >= plan.FullLoad*(used-load.Overhead) && partition.Cost > load.Overhead

	switch {
	case fillsNode, !isFull && partition.Cost >= plan.FullLoad:
		which := "its partition " + partition.Partition
		if countPartitions(s, partition.Route) == 1 {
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

func countPartitions(s *view.Snapshot, route string) (count int) {
	for p := range s.Partitions {
		if p.Route == route {
			count++
		}
	}

	return count
}

// answerScale says yes if a node is full, and the work could use more nodes than there are. It also does so for the
// helped routes, which wait for connections or memory. Each node has its own.
func answerScale(s *view.Snapshot, in plan.Input, isExplained map[string]bool, helped int) wire.Check {
	answer := func(verdict wire.Verdict, detail, advice string) wire.Check {
		return wire.Check{Verdict: verdict, Check: checkScale, Detail: scaleQuestion + detail, Advice: advice}
	}

	var silent []string
	busiest, highest := "", -1.0
	for _, node := range in.Nodes {
		if load := view.ShareOf(s.Loads[node.Name], s.Loads[node.Name].Used()); load == nil {
			silent = append(silent, node.Name)
		} else if *load > highest {
			busiest, highest = node.Name, *load
		}
	}

	wanted, active := plan.NodesWanted(in), s.CountSchedulable()
	state := fmt.Sprintf("the busiest node, %s, has a load of %s", busiest, wording.Percent(highest))
	switch {
	case highest >= plan.FullLoad && wanted > active:
		return answer(wire.VerdictWarn, fmt.Sprintf("yes: %s, and the work could use %d nodes", state, wanted), "add "+wording.Count(wanted-active, "node"))
	case helped > 0:
		return answer(wire.VerdictOK, "yes, for "+wording.Count(helped, "route")+", although "+state, "")
	case len(silent) > 0 || busiest == "":
		return answer(wire.VerdictOK, "unknown: no load is reported by "+cmp.Or(strings.Join(silent, ", "), "any node"), "")
	case highest < plan.FullLoad:
		return answer(wire.VerdictOK, "no: "+state, "")
	}

	advice := "partitions move to the other nodes within minutes; if they don't, check the placement of the routes, and exclusions"
	if isExplained[busiest] {
		advice = ""
	}

	return answer(wire.VerdictOK, fmt.Sprintf("no: %s, but the work could use only %s", state, wording.Count(wanted, "node")), advice)
}
