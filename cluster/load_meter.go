package cluster

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/lease"
)

const (
	// newWeight is the share of the last interval in an average.
	newWeight = 0.3
	// idleIntervals without work make a partition idle at once. Its average would take minutes to fade.
	idleIntervals = 3
	// workingRate is the number of records per second from which a partition works, even if its CPU time is too
	// little to measure.
	workingRate = 100
	// maxLoadBytes limits a stored load, which shares a transaction with a status. Further partitions count as overhead.
	maxLoadBytes = 64 << 10
	// idleStep is the change of an idle node's load that is worth a write.
	idleStep = 0.05
)

// activityLister is a Runner whose partitions can be measured.
type activityLister interface{ Activities() []actors.Activity }

// loadMeter divides the CPU time of the process among its partitions. The profile knows only routes, since their
// partitions share connections and goroutines. Within a route, the numbers of records decide.
type loadMeter struct {
	partitions map[plan.Key]*meteredPartition
	overhead   float64
	measuredAt time.Time
	published  atomic.Pointer[lease.Load] // nil before the first measurement
}

type meteredPartition struct {
	actors.Activity // at the last measurement
	average         lease.PartitionLoad
	hasAverage      bool
	waits           waitShares
	idleFor         int // intervals
}

// measureLoad measures the interval since its last call.
func (n *Node) measureLoad(runner Runner) {
	lister, ok := runner.(activityLister)
	if !ok || n.cfg.MeasureCPU == nil {
		return
	}

	if usage := n.cfg.MeasureCPU(); usage.Capacity > 0 {
		n.load.add(time.Now(), usage, lister.Activities())
	}
}

// current returns the last result, which the caller must not change. It is safe for concurrent use.
func (m *loadMeter) current() lease.Load { return *cmp.Or(m.published.Load(), new(lease.Load)) }

// add takes the measurements of one interval.
func (m *loadMeter) add(now time.Time, usage resources.Usage, activities []actors.Activity) {
	elapsed := max(now.Sub(m.measuredAt), time.Millisecond).Seconds()
	reads := m.countReads(activities)
	costs := divideUsage(usage, activities, reads)

	overhead := usage.Used
	partitions := make(map[plan.Key]*meteredPartition, len(activities))
	for i, activity := range activities {
		key := plan.Key{Route: activity.Route, Partition: activity.Partition}
		overhead -= costs[i]

		// The first interval of a partition is incomplete, and includes its start.
		partition, isKnown := m.partitions[key]
		if isKnown {
			cost := max(costs[i], min(reads[i]/elapsed/workingRate, 2)*plan.WorkingCost)
			partition.addInterval(cost, min(max((activity.Writing-partition.Writing).Seconds()/elapsed, 0), 1))
		} else {
			partition = &meteredPartition{}
		}

		if isKnown && partition.Generation == activity.Generation {
			partition.waits.addInterval(&partition.Behind, &activity.Behind, elapsed)
		} else {
			partition.waits = waitShares{}
		}

		partition.Activity, partitions[key] = activity, partition
	}

	m.overhead += newWeight * (max(overhead, 0) - m.overhead)
	m.partitions, m.measuredAt = partitions, now
	m.publish(usage.Capacity)
}

// countReads returns how many records each partition has read in the interval.
func (m *loadMeter) countReads(activities []actors.Activity) []float64 {
	reads := make([]float64, len(activities))
	for i, activity := range activities {
		reads[i] = float64(activity.Read)
		// The count starts again if the partition has left and returned.
		if before := m.partitions[plan.Key{Route: activity.Route, Partition: activity.Partition}]; before != nil && before.Read <= activity.Read {
			reads[i] -= float64(before.Read)
		}
	}

	return reads
}

// divideUsage returns the CPUs that each partition has used. Without a profile, all records cost the same.
func divideUsage(usage resources.Usage, activities []actors.Activity, reads []float64) []float64 {
	var allReads float64
	routeReads, routeSizes := map[string]float64{}, map[string]float64{}
	for i, activity := range activities {
		allReads += reads[i]
		routeReads[activity.Route] += reads[i]
		routeSizes[activity.Route]++
	}

	costs := make([]float64, len(activities))
	for i, activity := range activities {
		switch used := usage.Routes[activity.Route]; {
		case usage.Routes == nil:
			costs[i] = max(usage.Used-resources.Quiet, 0) * reads[i] / max(allReads, 1)
		case routeReads[activity.Route] > 0:
			costs[i] = used * reads[i] / routeReads[activity.Route]
		case used > resources.Quiet: // more than polling, such as a long copy that counts its rows at the end
			costs[i] = used / routeSizes[activity.Route]
		}
	}

	return costs
}

func (p *meteredPartition) addInterval(cost, writing float64) {
	weight := newWeight
	if !p.hasAverage {
		weight, p.hasAverage = 1, true
	}

	p.average.CPU += weight * (cost - p.average.CPU)
	p.average.Writing += weight * (writing - p.average.Writing)

	if p.idleFor++; cost > 0 {
		p.idleFor = 0
	} else if p.idleFor >= idleIntervals {
		p.average.CPU = 0
	}
}

// publish rounds the averages, so that the load of an idle node stays the same.
func (m *loadMeter) publish(capacity float64) {
	load, size := lease.Load{Capacity: capacity, Overhead: m.overhead, Waits: summarizeWaits(maps.Values(m.partitions))}, 0
	for _, partition := range slices.SortedFunc(maps.Values(m.partitions), compareImportance) {
		rounded := lease.PartitionLoad{CPU: roundTo(partition.average.CPU, 10_000), Writing: roundTo(partition.average.Writing, 10), Unresumable: partition.Unresumable}
		if rounded == (lease.PartitionLoad{}) {
			continue
		}

		const entryBytes = 40
		if size += len(partition.Route) + len(partition.Partition) + entryBytes; size > maxLoadBytes {
			load.Overhead += rounded.CPU
			continue
		}

		if load.Routes == nil {
			load.Routes = map[string]map[string]lease.PartitionLoad{}
		}

		if load.Routes[partition.Route] == nil {
			load.Routes[partition.Route] = map[string]lease.PartitionLoad{}
		}

		load.Routes[partition.Route][partition.Partition] = rounded
	}

	load.Overhead = roundTo(load.Overhead, 1000)
	if before := m.current(); load.Routes == nil && math.Abs(load.Overhead-before.Overhead) < idleStep*capacity {
		load.Overhead = before.Overhead
	}

	m.published.Store(&load)
}

// compareImportance puts the partitions first that the scheduler most needs to know.
func compareImportance(a, b *meteredPartition) int {
	rank := func(p *meteredPartition) float64 {
		if p.Unresumable {
			return math.Inf(1)
		}

		return p.average.CPU
	}

	return cmp.Compare(rank(b), rank(a))
}

func roundTo(value, steps float64) float64 { return math.Round(value*steps) / steps }
