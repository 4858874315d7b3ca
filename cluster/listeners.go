package cluster

import (
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// isListener reports whether each node has a partition of a route, which keeps no data on the node.
func (s *specCache) isListener(decoded decodedRoute) bool {
	return decoded.err == nil && sourceLocality(decoded.spec, s.types) == route.EveryNode
}

// listenerNodes returns the nodes that should have partitions of a listener: those that may run it. If
// none may, all keep theirs, so that each shows the reason.
func (t *tables) listenerNodes(spec *route.Spec) map[string]bool {
	rule := plan.Rule{Labels: spec.Placement.Labels, Forbidden: spec.Placement.Exclude}
	able, all := map[string]bool{}, map[string]bool{}
	for name, node := range t.nodes.rows {
		all[name] = true
		if !t.isDraining(name) && rule.Violation(plan.Node{Name: name, Labels: node.value.Labels}) == "" {
			able[name] = true
		}
	}

	if len(able) == 0 {
		return all
	}

	return able
}

// strayListeners returns the partitions of listeners on nodes that are gone, or may not run them.
func (s *scheduler) strayListeners() (stray []lease.KV) {
	wanted := map[string]map[string]bool{}
	for name, row := range s.tables.routes.rows {
		if decoded := s.specs.decodeRoute(name, row); s.specs.isListener(decoded) {
			wanted[name] = s.tables.listenerNodes(decoded.spec)
		}
	}

	for key, partition := range s.tables.partitions.rows {
		nodes, name := wanted[key.Route], partition.value.Node
		if _, isCurrent := s.tables.currentPartition(key); !isCurrent || len(nodes) == 0 || name == "" || nodes[name] {
			continue
		}

		// An older release would list its partition again.
		if node, isAlive := s.tables.nodes.rows[name]; !isAlive || node.value.Retires {
			stray = append(stray, partition.KV)
		}
	}

	return stray
}

// mayListen reports whether this node should have the partitions of a listener.
func (d *discovery) mayListen(target target) bool {
	tables := newTables(d.mirrors, d.keys)
	tables.updateMembers()
	return tables.listenerNodes(target.spec)[target.localNode]
}

// hurryListeners lists the missing partitions of listeners at once, for example after the node has lost its lease.
func (n *Node) hurryListeners(tables *tables) {
	hasPartition := map[string]bool{}
	for key, partition := range tables.partitions.rows {
		if partition.value.Node == n.cfg.Name {
			hasPartition[key.Route] = true
		}
	}

	n.local.eachLister(func(lister *lister) {
		if target := lister.target; target.isListener && !hasPartition[target.name] && lister.status.Error == "" && tables.listenerNodes(target.spec)[n.cfg.Name] {
			wait.Wake(lister.hurry)
		}
	})
}
