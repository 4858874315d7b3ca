package cluster

import (
	"slices"

	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// LastKnown lists the keys with a prefix as this node last saw them. It has only those that the node mirrors, such as
// nodes, routes and owners. It doesn't call the coordinator.
func (n *Node) LastKnown(prefix string) (kvs []lease.KV) {
	for _, mirror := range n.mirrors.list() {
		kvs = slices.AppendSeq(kvs, mirror.Snapshot().All(prefix))
	}

	return kvs
}

// WhyRouteWaits says why the runs of a route can't continue in an outage. It returns "" if they can, or if this node
// doesn't know the route.
func (n *Node) WhyRouteWaits(name string) (why string) {
	if spec := n.knownSpec(name); spec != nil {
		_, why = outage.ModeOf(spec, n.specs.types)
	}

	return why
}
