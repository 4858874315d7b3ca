package view

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// TimeLeft returns how long the runs of a node may still continue without the coordinator.
func TimeLeft(state outage.State) time.Duration {
	if !state.Continues {
		return 0
	}

	return max(0, outage.Limit-state.For)
}

// AddStatus adds what a node reports. Its runs may be newer than the last known owners.
func (s *Snapshot) AddStatus(node string, status lease.NodeStatus) {
	s.Statuses[node] = status
	for _, p := range status.Partitions {
		key := Key{p.Route, p.Partition}
		if p.Epoch > s.Owners[key].Epoch && (p.State == lease.StateRunning || p.State == lease.StateDone) {
			s.Owners[key] = lease.Owner{Node: node, Epoch: p.Epoch}
		}
	}
}

// DiagnoseOutage tells a node that is cut off from a coordinator that is down.
func DiagnoseOutage(o *wire.Outage, knowsNodes bool) (text, advice string) {
	byState := map[wire.OutageState][]wire.OutageNode{}
	for _, node := range o.Nodes {
		byState[node.State] = append(byState[node.State], node)
	}

	switch connected, unknown := byState[wire.OutageConnected], byState[wire.OutageUnknown]; {
	case len(connected) > 0:
		return fmt.Sprintf("node %s is cut off from the coordinator, but node %s reaches it", o.Node, connected[0].Name),
			fmt.Sprintf("check the network from %s to the coordinator, and ask %s instead: --server %s", o.Node, connected[0].Name, connected[0].Address)
	case !knowsNodes:
		return "node " + o.Node + " has not reached the coordinator since it started, so it knows no other nodes", "ask another node with --server, and " + words.OutageAdvice
	case len(unknown) > 0 && len(unknown) == len(o.Nodes)-1:
		return "node " + o.Node + " lacks the coordinator, and no other node tells whether it does",
			fmt.Sprintf("%s may be cut off, so try --server %s; otherwise %s", o.Node, unknown[0].Address, words.OutageAdvice)
	case len(byState[wire.OutageContinues]) > 0:
		advice = "; until then, don't stop or restart a node, since that stops the runs of all nodes"
	}

	return fmt.Sprintf("%d of %d nodes report, and none of them reaches the coordinator", len(o.Nodes)-len(byState[wire.OutageUnknown]), len(o.Nodes)), words.OutageAdvice + advice
}

// stateUnknown is the state of a partition whose node is OutageUnknown.
const stateUnknown lease.State = "unknown"

const noRunStarts = "it has no run, and none starts without the coordinator"

// ExplainPartitions replaces the states and reasons that assume a coordinator, and counts the states.
func ExplainPartitions(o *wire.Outage, waits map[string]string) {
	nodes := map[string]wire.OutageNode{}
	for _, node := range o.Nodes {
		nodes[node.Name] = node
	}

	for i := range o.Partitions.Leases {
		row := &o.Partitions.Leases[i]
		isStarting := row.State == lease.StateAcquiring || row.State == lease.StateClaiming || row.State == lease.StateOpening
		switch node := nodes[row.Owner]; {
		case node.State == wire.OutageConnected, row.Asleep, row.State == lease.StatePaused, row.State == lease.StateScheduled:
		case node.State == wire.OutageUnknown:
			row.State, row.Broken, row.Reason = stateUnknown, true, "its last known owner "+node.Name+" does not report"
		case row.Counters == nil, isStarting && !row.Broken: // without counters, no node reports it
			row.State, row.Broken, row.Reason = lease.StateSuspended, true, noRunStarts
		case row.State == lease.StateSuspended && row.Reason == "":
			row.Reason = cmp.Or(waits[row.Route], noRunStarts)
			if node.State == wire.OutageSuspended {
				row.Reason = "nothing runs on its node"
			}

			// A run that is paused reports when it began.
			if began := time.Now().Add(-time.Duration(node.Seconds) * time.Second); began.After(row.Since) {
				row.Since = began
			}
		}
	}

	o.Partitions.Summary.Text = "no partition is known"
	if len(o.Partitions.Leases) > 0 {
		o.Partitions.Summary.Text = "all " + StateCounts(o.Partitions.Leases)
	}
}
