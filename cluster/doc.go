// Package cluster implements a node. It keeps the node's lease, takes part in the election of the scheduler, lists
// partitions, runs the assigned ones and reports their status and load. While it is the scheduler, it also assigns the
// partitions of all nodes, and begins and ends the runs of scheduled routes.
//
// It is part of the engine. To run routes in a program, use the package mqb. Package actors runs the partitions, and
// cluster/plan decides which node gets which. cluster/host assembles a node, cluster/catalog changes its routes, and
// cluster/api serves its HTTP API. internal/flow/outage decides what runs do while a node can't prove its lease.
//
// A node watches the coordinator's keys that it needs, and decides from its copy of them. Each write of the scheduler
// compares the leader's key, so the coordinator refuses the writes of a former leader.
//
// # Scheduling
//
//   - A node learns from its copy of the leader's key that it leads, since the reply to its election may be lost.
//   - Each node remembers how long the others have been up. A new leader then knows at once which nodes keep
//     leaving.
//   - Changes are collected briefly before a plan, because thousands of partitions change at once when a node
//     dies.
//   - A stopping node announces it first. Its partitions move as each becomes free, so a stop doesn't wait for
//     the slowest one.
//   - Only the leader follows the nodes' loads. It waits for them before its first plan, and plans at most once per
//     measurement for them.
//   - Only a wedged run or a lost node loses its ownership. A slow node releases its partitions itself.
//   - A node gets no partitions of a route whose types it lacks.
//
// # Discovery
//
//   - The leader lists the partitions of most routes. Each node lists the partitions on its own disk, and its listeners.
//   - A new partition starts at its beginning. "Latest" would skip the records written before it was found.
//   - A table is divided into key ranges once (split.go), because a second sample would give other ranges.
//   - A partition that is done may sleep without an owner. Discovery wakes it when its input changes (sleepers.go).
//   - A partition that a listing lacks stays, since its owner may have read records that aren't committed yet. It ends
//     when its route changes, or retires after a run has found that its input is gone.
//
// # Status
//
// An unchanged status is confirmed by a small key, the pulse. etcd keeps every write until it is compacted, so
// rewriting a status would fill it during an outage. A large status has its partitions in further keys, called pages.
// While a node that can't read pages is registered, a large status leaves out healthy partitions instead.
//
// A route that a node can't decode doesn't stop it. The node reports the route and runs the others, which also
// helps nodes of different versions.
//
// # Schedules
//
// The state of a schedule is part of the route's key (lease.Runs). The leader begins a run with one swap of that key,
// which also moves the next time forward. So a time is used up once, whatever the clocks say. With read: all, the
// same swap starts a new series, so the first claim of each partition resets its record.
//
// A run begins only if no partition has an owner. It ends when each partition reports that it is done, at the route's
// current revision. Between runs, the route is treated like a paused one.
package cluster
