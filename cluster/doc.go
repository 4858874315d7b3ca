// Package cluster implements a node. It keeps the node's lease, takes part in the
// election of the scheduler, lists partitions, runs the assigned ones and reports their
// status. Package actors runs the partitions, and cluster/plan decides which node gets
// which.
//
// It is part of the engine. To run routes in a program, use the package mqb.
//
// # Scheduling
//
//   - A node learns from its mirror that it leads, since the reply to its election may be lost.
//   - Each node remembers how long the others have been up. A new leader then knows at once which nodes keep
//     leaving.
//   - Changes are collected briefly before a plan, because thousands of partitions change at once when a node
//     dies.
//   - A stopping node announces it first. Its partitions move as each becomes free, so a stop doesn't wait for
//     the slowest one.
//   - Only the leader follows the nodes' loads. It waits for them before its first plan, and plans at most once per
//     measurement for them.
//   - Only a wedged run or a lost node loses its ownership. A slow node releases its partitions itself.
//   - A partition that has vanished stays until its route changes. Its owner may have read records that aren't
//     committed yet.
//   - A new partition starts at its beginning. "Latest" would skip the records written before it was found.
//   - A table is divided into key ranges once (split.go), because a second sample would give other ranges.
//
// # Status
//
// An unchanged status is confirmed by a small key. etcd keeps every write until it is compacted, so rewriting a
// status would fill it during an outage. A large status leaves out quiet partitions, so that it fits into one
// transaction.
//
// A route that a node can't decode doesn't stop it. The node reports the route and runs the others, which also
// helps nodes of different versions.
package cluster
