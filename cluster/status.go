package cluster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/lease"
)

const maxStatusBytes = statuses.MaxBytes

// Status is the status of a node.
type Status struct {
	lease.NodeStatus
	Instance   string
	Cluster    string
	ClusterUID string
	// Leader is the scheduler that this node knows; zero if there is none.
	Leader lease.Leader
	// Ready is the result of Node.Ready.
	Ready error
}

// Status returns the current status of the node.
func (n *Node) Status() Status {
	status := Status{Instance: n.cfg.Instance, Cluster: n.cfg.Cluster, Ready: n.Ready()}
	status.Leader, _ = n.scheduler.election.currentLeader(n.mirrors.scheduler.Snapshot())
	n.mu.Lock()
	status.ClusterUID = n.uid
	runner := n.runner
	n.mu.Unlock()
	status.NodeStatus = n.nodeStatus(runner)
	return status
}

// FailedListings returns the routes whose listing has a permanent error, or has failed for give_up_after.
func (n *Node) FailedListings() (failed []lease.RouteStatus) {
	for _, discovery := range []*discovery{n.local, n.scheduler.discovery} {
		discovery.eachLister(func(lister *lister) {
			if lister.listing.Error != "" {
				failed = append(failed, lister.status)
			}
		})
	}

	return failed
}

// fieldReporter is a Runner that knows which fields its routes drop or miss.
type fieldReporter interface {
	FieldReports() map[string]lease.FieldReport
}

// nodeStatus collects the status of all parts of the node.
func (n *Node) nodeStatus(runner Runner) lease.NodeStatus {
	nodeStatus := lease.NodeStatus{Node: n.cfg.Name}
	if runner != nil {
		nodeStatus.Partitions = runner.Status()
	}

	if meter, ok := runner.(lagMeter); ok {
		nodeStatus.Idle = meter.Idle()
	}

	if reporter, ok := runner.(fieldReporter); ok {
		nodeStatus.Fields = reporter.FieldReports()
	}

	for _, list := range [][]lease.PartitionStatus{nodeStatus.Partitions, nodeStatus.Idle} {
		slices.SortFunc(list, func(a, b lease.PartitionStatus) int {
			return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.Partition, b.Partition))
		})
	}

	n.mu.Lock()
	nodeStatus.Routes = slices.Collect(maps.Values(n.unreadable))
	n.mu.Unlock()
	nodeStatus.Routes = append(append(nodeStatus.Routes, n.local.listErrors()...), n.scheduler.discovery.listErrors()...)
	slices.SortFunc(nodeStatus.Routes, func(a, b lease.RouteStatus) int {
		return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.Error, b.Error))
	})
	nodeStatus.Listings = append(n.local.listings(), n.scheduler.discovery.listings()...)
	told, _ := n.scheduler.currentReport()
	nodeStatus.Settling = told.settling
	for _, unplaced := range told.unplaced {
		nodeStatus.Unplaced = append(nodeStatus.Unplaced, lease.PartitionStatus{
			Route: unplaced.Route, Partition: unplaced.Partition, State: lease.StateUnassigned, Lag: -1, Error: unplaced.Reason,
		})
	}

	return nodeStatus
}

// encodeStatus omits partitions until the status fits, healthy ones first. Their owners
// are still in the coordinator.
func encodeStatus(nodeStatus lease.NodeStatus) []byte {
	value, size := tryEncode(nodeStatus)
	if size <= maxStatusBytes {
		return value
	}

	// Their lag is also in this node's metrics.
	nodeStatus.Omitted += len(nodeStatus.Idle)
	nodeStatus.Idle, nodeStatus.Fields = nil, limitFieldReports(nodeStatus.Fields)
	value, size = tryEncode(nodeStatus)
	loudFirst := func(a, b lease.PartitionStatus) int {
		quiet := func(partition lease.PartitionStatus) int {
			if partition.Error == "" && (partition.State == lease.StateRunning || partition.State == lease.StateDone) {
				return 1
			}

			return 0
		}
		return cmp.Compare(quiet(a), quiet(b))
	}
	nodeStatus.Partitions = slices.Clone(nodeStatus.Partitions)
	slices.SortStableFunc(nodeStatus.Partitions, loudFirst)
	for size > maxStatusBytes && len(nodeStatus.Partitions)+len(nodeStatus.Unplaced) > 0 {
		keep := func(count int) int { return count * maxStatusBytes / (size + size/64) }
		partitions, unplaced := keep(len(nodeStatus.Partitions)), keep(len(nodeStatus.Unplaced))
		nodeStatus.Omitted += len(nodeStatus.Partitions) - partitions + len(nodeStatus.Unplaced) - unplaced
		nodeStatus.Partitions, nodeStatus.Unplaced = nodeStatus.Partitions[:partitions], nodeStatus.Unplaced[:unplaced]
		value, size = tryEncode(nodeStatus)
	}

	return value
}

// limitFieldReports leaves most of a status to its partitions.
func limitFieldReports(reports map[string]lease.FieldReport) map[string]lease.FieldReport {
	kept, room := map[string]lease.FieldReport{}, maxStatusBytes/8
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		if room -= len(name) + len(lease.Encode(reports[name])); room >= 0 {
			kept[name] = reports[name]
		}
	}

	return kept
}

// tryEncode returns an encoded status and its size. If a sample of the partitions shows that it is far too
// large, it returns only the estimated size.
func tryEncode(nodeStatus lease.NodeStatus) (value []byte, size int) {
	const stride = 100
	for i := stride - 1; i < len(nodeStatus.Partitions); i += stride {
		size += stride * len(lease.Encode(nodeStatus.Partitions[i]))
	}

	if size > 2*maxStatusBytes {
		return nil, size
	}

	value = lease.Encode(nodeStatus)
	return value, len(value)
}
