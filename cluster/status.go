package cluster

import (
	"bytes"
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	// statusInterval is how often positions, lags and counters are written.
	statusInterval = 2 * time.Second
	// minStatusInterval is the minimum time between two writes after state changes.
	minStatusInterval = 200 * time.Millisecond
	// maxStatusBytes limits the size of a status. Transactions of the coordinator are
	// limited to 1.5 MiB.
	maxStatusBytes = 1 << 20
)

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

// nodeStatus collects the status of all parts of the node.
func (n *Node) nodeStatus(runner Runner) lease.NodeStatus {
	nodeStatus := lease.NodeStatus{Node: n.cfg.Name}
	if runner != nil {
		nodeStatus.Partitions = runner.Status()
	}

	if meter, ok := runner.(lagMeter); ok {
		nodeStatus.Idle = meter.Idle()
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

// reportStatus writes the node's status to the coordinator until ctx ends. State
// changes are written soon, other changes every statusInterval.
func (n *Node) reportStatus(ctx context.Context, runner Runner) {
	statusReporter := statusReporter{node: n, seed: maphash.MakeSeed()}
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	for {
		changed := n.changed.Changed()
		_, told := n.scheduler.currentReport()
		ran, session := runner.Changed(), n.session.Changed()
		statusReporter.writeStatus(ctx, n.nodeStatus(runner))
		select {
		case <-changed:
		case <-told:
		case <-ran:
		case <-session:
		case <-tick.C:
			statusReporter.isDue = true
		case <-ctx.Done():
			return
		}

		_ = wait.Sleep(ctx, min(minStatusInterval, max(0, minStatusInterval-time.Since(statusReporter.writtenAt))))
	}
}

// statusReporter remembers the last status that was written.
type statusReporter struct {
	node      *Node
	seed      maphash.Seed
	writtenAt time.Time // of the last write
	session   uint64    // generation of the lease that it belongs to
	states    uint64    // hash of the fields that are written soon
	value     []byte
	isDue     bool // statusInterval has passed
}

// writeStatus writes the status if it has changed. After an error, the next call writes
// it.
func (r *statusReporter) writeStatus(ctx context.Context, nodeStatus lease.NodeStatus) {
	node := r.node
	if node.session.Gate() != nil {
		return
	}

	session, id := node.session.Generation(), node.session.Lease()
	states := r.hashStates(nodeStatus)
	if session == r.session && states == r.states && !r.isDue {
		return
	}

	r.isDue = false
	value := encodeStatus(nodeStatus)
	if session == r.session && bytes.Equal(value, r.value) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := node.cfg.Coordinator.Txn(ctx, nil, []lease.Op{lease.PutLeased(node.keys.Status(node.cfg.Name), value, id)}); err != nil {
		node.cfg.Log.Debug("cannot write the status", "error", err)
		return
	}

	r.writtenAt, r.session, r.states, r.value = time.Now(), session, states, value
}

// hashStates hashes the fields whose changes are written soon: owners, states and
// errors.
func (r *statusReporter) hashStates(nodeStatus lease.NodeStatus) uint64 {
	var hash maphash.Hash
	hash.SetSeed(r.seed)
	field := func(text string) {
		_, _ = hash.WriteString(text)
		_ = hash.WriteByte(0)
	}
	for _, list := range [][]lease.PartitionStatus{nodeStatus.Partitions, nodeStatus.Unplaced} {
		for _, partition := range list {
			field(partition.Route)
			field(partition.Partition)
			field(string(partition.State))
			field(partition.Error)
			maphash.WriteComparable(&hash, partition.Epoch)
			maphash.WriteComparable(&hash, partition.RouteRevision)
		}

		_ = hash.WriteByte(1)
	}

	for _, node := range slices.Sorted(maps.Keys(nodeStatus.Settling)) {
		field(node)
	}

	for _, status := range nodeStatus.Routes {
		field(status.Route)
		field(status.Error)
	}

	for _, listing := range nodeStatus.Listings {
		maphash.WriteComparable(&hash, listing)
	}

	return hash.Sum64()
}

// encodeStatus omits partitions until the status fits, healthy ones first. Their owners
// are still in the coordinator.
func encodeStatus(nodeStatus lease.NodeStatus) []byte {
	value := lease.Encode(nodeStatus)
	if len(value) <= maxStatusBytes {
		return value
	}

	// Their lag is also in this node's metrics.
	nodeStatus.Omitted += len(nodeStatus.Idle)
	nodeStatus.Idle = nil
	value = lease.Encode(nodeStatus)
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
	for len(value) > maxStatusBytes && len(nodeStatus.Partitions)+len(nodeStatus.Unplaced) > 0 {
		keep := func(size int) int { return size * maxStatusBytes / (len(value) + 1) }
		partitions, unplaced := keep(len(nodeStatus.Partitions)), keep(len(nodeStatus.Unplaced))
		nodeStatus.Omitted += len(nodeStatus.Partitions) - partitions + len(nodeStatus.Unplaced) - unplaced
		nodeStatus.Partitions, nodeStatus.Unplaced = nodeStatus.Partitions[:partitions], nodeStatus.Unplaced[:unplaced]
		value = lease.Encode(nodeStatus)
	}

	return value
}
