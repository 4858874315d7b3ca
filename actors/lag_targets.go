package actors

import (
	"github.com/mqbridge/mqb/actors/internal/lag"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
)

// Idle is a partition that no node runs. This node only measures its lag.
type Idle struct {
	Route     Route
	Partition lease.Partition
	State     lease.State
}

// CausePartial is the kind of cause that a running sync reports while it can't follow all changes of a table.
const CausePartial = "partial"

// CauseDiffers is the kind of cause that a running sync reports after its audit has found a difference.
const CauseDiffers = "differs"

// SetIdle replaces the partitions that this node measures but doesn't run.
func (n *Node) SetIdle(idle []Idle) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.idle = idle
}

// Idle returns the measured lag of the partitions given to SetIdle.
func (n *Node) Idle() []lease.PartitionStatus { return n.lags.Idle() }

// Inputs returns the status of each input whose lag this node measures.
func (n *Node) Inputs() []InputStatus { return n.lags.Inputs() }

// collectLagTargets returns the partitions to measure.
func (n *Node) collectLagTargets() lag.Targets {
	targets := lag.Targets{}
	add := func(r Route, target lag.Target) {
		targets.Add(lag.Route{Name: r.Name, UID: r.UID, Generation: r.Generation, Spec: r.Spec}, target)
	}

	n.mu.Lock()
	for _, desired := range n.desired {
		r, ok := n.routes[desired.Route]
		view := n.views[partitionKey{desired.Route, desired.Partition.ID}]
		if ok && view != nil {
			add(r, lag.Target{Partition: connectorPartition(desired.Partition), View: view, Measurement: view.startMeasurement()})
		}
	}

	idle := n.idle
	n.mu.Unlock()

	for _, i := range idle {
		add(i.Route, lag.Target{Partition: connectorPartition(i.Partition), State: i.State})
	}

	return targets
}

// startMeasurement starts a measurement of the lag.
func (v *partitionView) startMeasurement() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.measurements
}

// SetBacklog stores the lag, unless the partition has reached the end of its input since
// the measurement began.
func (v *partitionView) SetBacklog(look uint64, b connectors.Backlog) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if look != v.measurements {
		return
	}

	v.backlog = &b
	v.stats.NoteBacklog(b.Count)
	if b.Count < 0 && b.Since.IsZero() {
		v.backlog = nil
	}
}

// Record implements lag.View.
func (v *partitionView) Record() *checkpoint.Record { return v.stats.Record() }

// SetTables implements lag.View.
func (v *partitionView) SetTables(isPartial, differs bool) {
	if v.differs.Swap(differs) != differs {
		v.node.changed.Notify()
	}

	if v.isPartial.Swap(isPartial) != isPartial {
		v.node.changed.Notify()
	}
}
