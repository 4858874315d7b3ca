package actors

// Messages of nodeActor and routeActor.
type (
	// reconcile says that the desired partitions have changed.
	reconcile struct{}
	// routeWanted lists the desired partitions of a route. seq numbers the messages to one
	// child.
	routeWanted struct {
		route Route
		want  map[string]Desired
		seq   uint64
	}
	// routeEmpty says that a child has no partitions left after the routeWanted with this
	// seq. If a later routeWanted was sent meanwhile, it is stale.
	routeEmpty struct {
		route string
		actor *process
		seq   uint64
	}
	// routeGone says that a child has ended, and that its back-off is over.
	routeGone struct {
		route string
		actor *process
	}
	// partitionGone says the same of a child that has also released its partition.
	partitionGone struct{ partition string }
)

// nodeActor starts and stops the actors of routes, and replaces those that have panicked.
type nodeActor struct {
	node     *Node
	children map[string]*routeChild
}

type routeChild struct {
	*process
	seq uint64 // number of the last routeWanted
}

func (a *nodeActor) receive(self *process, msg any) {
	switch msg := msg.(type) {
	case reconcile:
		a.reconcile(self)
	case routeEmpty:
		// Keep a child that got a new routeWanted after it sent this, since it may have partitions again.
		if child := a.children[msg.route]; child != nil && child.process == msg.actor && child.seq == msg.seq {
			delete(a.children, msg.route)
			child.exit()
		}
	case routeGone:
		if child := a.children[msg.route]; child != nil && child.process == msg.actor {
			a.startChild(self, msg.route, msg.actor)
			a.reconcile(self)
		}
	}
}

// reconcile tells each route which partitions it should have now.
func (a *nodeActor) reconcile(self *process) {
	byRoute := a.node.wantedByRoute()
	for name := range byRoute {
		if a.children[name] == nil {
			a.startChild(self, name, nil)
		}
	}

	for name, child := range a.children {
		wanted, ok := byRoute[name]
		if !ok {
			wanted.route.Name = name
		}

		child.seq++
		wanted.seq = child.seq
		child.send(wanted)
	}
}

func (a *nodeActor) startChild(self *process, name string, predecessor *process) {
	actor := &routeActor{node: a.node, parent: self, name: name, children: map[string]*partitionChild{}}
	child := a.node.engine.spawn(self.life, place{kind: inRoute, route: name}, actor, predecessor)
	a.children[name] = &routeChild{process: child}
	self.watch(child, routeGone{name, child})
}

// wantedByRoute groups the arguments of the last SetDesired.
func (n *Node) wantedByRoute() map[string]routeWanted {
	n.mu.Lock()
	routes, want := n.routes, n.desired
	n.mu.Unlock()

	byRoute := map[string]routeWanted{}
	for _, desired := range want {
		r, ok := routes[desired.Route]
		if !ok {
			continue
		}

		if _, ok := byRoute[desired.Route]; !ok {
			byRoute[desired.Route] = routeWanted{route: r, want: map[string]Desired{}}
		}

		byRoute[desired.Route].want[desired.Partition.ID] = desired
	}

	return byRoute
}
