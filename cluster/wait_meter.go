package cluster

import (
	"iter"

	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/lease"
)

const (
	// mostlyBehind is the share of the time from which a partition is behind. One with less catches up in between.
	mostlyBehind = 0.8
	// newWaitWeight is the share of the last interval in an average. One idle interval ends being behind.
	newWaitWeight = 0.5
)

// waitShares is the recent average of a partition's bottleneck.Times, as shares of the time.
type waitShares struct {
	byStage    [len(bottleneck.Times{})][len(bottleneck.Kinds)]float64
	hasAverage bool
}

func (w *waitShares) addInterval(before, after *bottleneck.Times, seconds float64) {
	weight := newWaitWeight
	if !w.hasAverage {
		weight, w.hasAverage = 1, true
	}

	for stage := range after {
		for kind := range after[stage] {
			// The times start again if the partition has left and returned.
			share := max((after[stage][kind]-before[stage][kind]).Seconds(), 0) / seconds
			w.byStage[stage][kind] += weight * (share - w.byStage[stage][kind])
		}
	}
}

func (w *waitShares) total() (sum float64) {
	for _, shares := range w.byStage {
		for _, share := range shares {
			sum += share
		}
	}

	return sum
}

// summarizeWaits returns what the partitions that are behind wait for, by route. It is nil if none is behind.
func summarizeWaits(partitions iter.Seq[*meteredPartition]) (byRoute map[string]lease.RouteWaits) {
	behind := map[string][]*meteredPartition{}
	for partition := range partitions {
		if partition.waits.total() >= mostlyBehind {
			behind[partition.Route] = append(behind[partition.Route], partition)
		}
	}

	for route, list := range behind {
		if byRoute == nil {
			byRoute = map[string]lease.RouteWaits{}
		}

		byRoute[route] = averageWaits(list)
	}

	return byRoute
}

// averageWaits takes the partitions of one route.
func averageWaits(partitions []*meteredPartition) lease.RouteWaits {
	var byKind [len(bottleneck.Kinds)]float64
	var forConnections [len(bottleneck.Times{})]float64
	for _, partition := range partitions {
		total := partition.waits.total() * float64(len(partitions))
		for stage, shares := range partition.waits.byStage {
			forConnections[stage] += shares[bottleneck.Connection]
			for kind, share := range shares {
				byKind[kind] += share / total
			}
		}
	}

	average := lease.RouteWaits{Generation: partitions[0].Generation, Partitions: len(partitions), Shares: map[string]float64{}}
	for kind, share := range byKind {
		if share = roundTo(share, 100); share > 0 {
			average.Shares[bottleneck.Kind(kind).String()] = share
		}
	}

	most := 0.0
	for stage, share := range forConnections {
		if share > most {
			most, average.NeedsConnections = share, bottleneck.Kind(stage).String()
		}
	}

	return average
}
