package actors

import (
	"maps"
	"reflect"
)

// routeActor manages the partitions of one route on this node. It isolates routes, so that
// panics in one don't affect the others.
type routeActor struct {
	node     *Node
	parent   pid
	name     string
	children map[string]*partitionChild
	last     routeWanted
}

type partitionChild struct {
	pid      pid
	stopping bool
}

func (a *routeActor) receive(self pid, msg any) {
	switch msg := msg.(type) {
	case routeWanted:
		before := a.last
		a.last = msg
		a.reconcile(self, before)
	case partitionGone:
		if child := a.children[msg.partition]; child != nil && child.pid == msg.pid {
			delete(a.children, msg.partition)
			a.node.engine.removeActor(msg.pid)
			if desired, ok := a.last.want[msg.partition]; ok {
				a.startChild(self, desired)
			}
		}
	default:
		return
	}

	if len(a.children) == 0 && len(a.last.want) == 0 {
		a.node.engine.send(a.parent, routeGone{route: a.name, pid: self, seq: a.last.seq})
	}
}

// reconcile starts and stops partitions as desired. If a partition is desired again while its
// old actor is stopping, it waits for that, so that a node never runs a partition twice.
// Of the others, it only wakes those for which something has changed since before.
func (a *routeActor) reconcile(self pid, before routeWanted) {
	e, isSameRoute := a.node.engine, a.last.route.isSame(before.route)
	for id, desired := range a.last.want {
		child := a.children[id]
		switch {
		case child == nil:
			a.startChild(self, desired)
		case !child.stopping && (!isSameRoute || !reflect.DeepEqual(desired, before.want[id])):
			e.send(child.pid, updatePartition{route: a.last.route, want: desired})
		}
	}

	for id, child := range a.children {
		if _, wanted := a.last.want[id]; !wanted && !child.stopping {
			child.stopping = true
			e.send(child.pid, stopPartition{})
		}
	}
}

func (a *routeActor) startChild(self pid, desired Desired) {
	id, actor := desired.Partition.ID, newPartitionActor(a.node, self, a.last.route, desired)
	child := &partitionChild{pid: a.node.engine.spawn("partition/"+a.name+"/"+id, actor.receive)}
	a.children[id] = child
	a.node.engine.send(child.pid, startPartition{})
}

func (r Route) isSame(other Route) bool {
	return r.Rev == other.Rev && r.Spec == other.Spec && maps.Equal(r.Older, other.Older) && reflect.DeepEqual(r.Route, other.Route)
}
