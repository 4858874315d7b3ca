package actors

import (
	"maps"
	"reflect"
)

// routeActor starts and stops the partitions of one route on this node, and replaces those that have panicked.
// It isolates routes, so that panics in one don't affect the others.
type routeActor struct {
	node     *Node
	parent   *process
	name     string
	children map[string]*partitionChild
	last     routeWanted
}

type partitionChild struct {
	*process
	stopping bool
}

func (a *routeActor) receive(self *process, msg any) {
	switch msg := msg.(type) {
	case routeWanted:
		before := a.last
		a.last = msg
		a.reconcile(self, before)
	case partitionGone:
		gone := a.children[msg.partition]
		delete(a.children, msg.partition)
		if desired, ok := a.last.want[msg.partition]; ok {
			a.startChild(self, desired, gone.process)
		}
	}

	if len(a.children) == 0 && len(a.last.want) == 0 {
		a.parent.send(routeEmpty{route: a.name, actor: self, seq: a.last.seq})
	}
}

// reconcile starts and stops partitions as desired. If a partition is desired again while its
// old actor is stopping, it waits for that, so that a node never runs a partition twice.
// Of the others, it only wakes those for which something has changed since before.
func (a *routeActor) reconcile(self *process, before routeWanted) {
	isSameRoute := a.last.route.isSame(before.route)
	for id, desired := range a.last.want {
		child := a.children[id]
		switch {
		case child == nil:
			a.startChild(self, desired, nil)
		case !isSameRoute && child.crash.Load() != nil:
			child.skipBackOff() // as in any other quarantine, an operator can ask for a retry
		case !child.stopping && (!isSameRoute || !reflect.DeepEqual(desired, before.want[id])):
			child.send(updatePartition{route: a.last.route, want: desired})
		}
	}

	for id, child := range a.children {
		if _, wanted := a.last.want[id]; !wanted && !child.stopping {
			child.stopping = true
			child.skipBackOff()
			child.send(stopPartition{})
		}
	}
}

// startChild starts a partition. If the partition's last actor is still there, it is treated as a child that is stopping.
func (a *routeActor) startChild(self *process, desired Desired, predecessor *process) {
	child, isNew := a.node.spawnPartition(self, a.last.route, desired, predecessor)
	a.children[desired.Partition.ID] = &partitionChild{process: child, stopping: !isNew}
	self.watch(child, partitionGone{desired.Partition.ID})

	if isNew {
		child.send(startPartition{})
	}
}

func (r Route) isSame(other Route) bool {
	return r.Rev == other.Rev && r.Spec == other.Spec && maps.Equal(r.Older, other.Older) && reflect.DeepEqual(r.Route, other.Route)
}
