package actors

import (
	"time"

	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/lease"
)

// TimesBehind has how long a partition was behind, by the stage that held it back and by what that stage waited for.
type TimesBehind = bottleneck.Times

// Activity is what a partition has done since it came to this node.
type Activity struct {
	Route, Partition string
	// Generation is the route's generation on this node.
	Generation             uint64
	Read, Written, Commits int64
	// Writing is how long the output has had a call to answer.
	Writing time.Duration
	// Behind is what the partition has waited for while it was behind.
	Behind TimesBehind
	// Unresumable means that a move would make the partition start its copy again.
	Unresumable bool
	// IsDone means that the partition is at the end of its input, which may grow.
	IsDone bool
}

// Activities lists the partitions of this node. It is much cheaper than Status.
func (n *Node) Activities() []Activity {
	n.mu.Lock()
	defer n.mu.Unlock()

	activities := make([]Activity, 0, len(n.views))
	for key, view := range n.views {
		activities = append(activities, Activity{
			Route: key.route, Partition: key.partition, Generation: n.routes[key.route].Generation,
			Written: view.stats.Written.Load(), Commits: view.stats.Commits.Load(), IsDone: view.currentState() == lease.StateDone,
			Read: view.stats.Read.Load(), Writing: view.stats.TimeWriting(), Unresumable: view.stats.Unresumable.Load(),
			Behind: view.stats.TimesBehind(),
		})
	}

	return activities
}
