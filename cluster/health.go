package cluster

import (
	"context"

	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Health is what a node knows about its place in the cluster, for metrics.
type Health struct {
	Status
	Version string
	Lease   lease.Margins
	// Leases counts the leases that this process has held.
	Leases uint64
	// ActiveNodes and DrainingNodes count the live nodes, as last seen in the coordinator.
	ActiveNodes, DrainingNodes int
	// Load has no capacity if the node doesn't measure it.
	Load lease.Load
	// NodesWanted is how many nodes the work of the cluster could use. Only the scheduler knows it, others have 0.
	NodesWanted int
	Outage      outage.State
	// Schedules has the runs of the scheduled routes that aren't paused or disabled, by route.
	Schedules map[string]lease.Runs
}

// Health returns the current health of the node. It doesn't call the coordinator.
func (n *Node) Health() Health {
	health := Health{Status: n.Status(), Version: n.cfg.Version, Lease: n.session.Margins(), Leases: n.session.Generation(), Outage: n.Outage()}
	told, _ := n.scheduler.currentReport()
	health.Load, health.NodesWanted = n.load.current(), told.nodesWanted

	health.Schedules = n.specs.activeSchedules()

	tables := newTables(n.mirrors, n.keys)
	tables.updateMembers()
	for name := range tables.nodes.rows {
		if tables.isDraining(name) {
			health.DrainingNodes++
		} else {
			health.ActiveNodes++
		}
	}

	return health
}

// InCoordinator reports whether a route that this node knows keeps its checkpoint records in the
// coordinator. It doesn't call the coordinator.
func (n *Node) InCoordinator(_ context.Context, name string) bool {
	spec := n.knownSpec(name)
	return spec != nil && route.StoresInCoordinator(spec, n.specs.types)
}

// knownSpec returns nil unless this node has decoded the route.
func (n *Node) knownSpec(name string) *route.Spec {
	n.specs.mu.Lock()
	defer n.specs.mu.Unlock()
	return n.specs.routes[name].spec
}
