package plan

import (
	"cmp"
	"slices"
)

// wantedLoad leaves room for peaks. It is clearly below FullLoad, so that a cluster of the wanted size doesn't ask
// for more.
const wantedLoad = 0.7

// NodesWanted returns how many nodes of the average size the work could use, which is at least 1. It is 0 if no
// node reports its load. Placement rules aren't considered.
func NodesWanted(in Input) int {
	var capacity, overhead, measured float64
	for _, node := range in.Nodes {
		if node.Capacity > 0 {
			capacity, overhead, measured = capacity+node.Capacity, overhead+node.Overhead, measured+1
		}
	}

	if measured == 0 {
		return 0
	}

	// Each demand goes to the first node with room, the largest first. One that fits nowhere fills a node.
	size := max(wantedLoad*capacity-overhead, wantedLoad*capacity/2) / measured
	var rooms []float64
	for _, demand := range slices.Backward(listDemands(in)) {
		if i := slices.IndexFunc(rooms, func(room float64) bool { return room >= demand }); i >= 0 {
			rooms[i] -= demand
		} else {
			rooms = append(rooms, size-demand)
		}
	}

	return max(len(rooms), 1)
}

// listDemands returns the CPUs that partitions would use, in rising order. Those that are bound to one node
// count as one. On a full node, nobody knows how much more they would use, so they count twice.
func listDemands(in Input) []float64 {
	spare := make(map[string]float64, len(in.Nodes))
	for _, node := range in.Nodes {
		spare[node.Name] = FullLoad*node.Capacity - node.Overhead
	}

	for _, part := range in.Partitions {
		if part.Cost > 0 {
			spare[in.Assigned[part.Key]] -= part.Cost
		}
	}

	var demands []float64
	bound := map[string]float64{}
	for _, part := range in.Partitions {
		if !part.isWorking() {
			continue
		}

		demand := part.Cost
		if spare[in.Assigned[part.Key]] <= 0 {
			demand *= 2
		}

		if node := cmp.Or(part.Node, part.Pin); node != "" {
			bound[node] += demand
		} else {
			demands = append(demands, demand)
		}
	}

	for _, demand := range bound {
		demands = append(demands, demand)
	}

	slices.Sort(demands)
	return demands
}
