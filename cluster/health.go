package cluster

import "github.com/mqbridge/mqb/lease"

// Health is what a node knows about its place in the cluster, for metrics.
type Health struct {
	Status
	Version string
	Lease   lease.Margins
	// Leases counts the leases that this process has held.
	Leases uint64
	// ActiveNodes and DrainingNodes count the live nodes, as last seen in the coordinator.
	ActiveNodes, DrainingNodes int
}

// Health returns the current health of the node. It doesn't call the coordinator.
func (n *Node) Health() Health {
	health := Health{Status: n.Status(), Version: n.cfg.Version, Lease: n.session.Margins(), Leases: n.session.Generation()}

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
