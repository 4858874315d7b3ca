package actors

import (
	"context"

	"github.com/mqbridge/mqb/lease"
)

// maxAcquiring is how many partitions of a node are acquired at a time. If thousands started at once, their
// calls to the coordinator would wait for each other until they time out, and all would need memory at once.
// The later steps of a start have no limit, since an output that hangs must not hold up other routes.
const maxAcquiring = 64

// Waiting returns the number of partitions that wait for their turn to be acquired. It is cheap.
func (n *Node) Waiting() int { return max(int(n.acquires.Load())-maxAcquiring, 0) }

// acquireInTurn sends an acquire request as soon as fewer than maxAcquiring are in progress.
func (a *attempt) acquireInTurn(ctx context.Context, request lease.AcquireRequest) (lease.Owned, error) {
	a.node.acquires.Add(1)
	defer a.node.acquires.Add(-1)

	select {
	case a.node.acquiring <- struct{}{}:
	case <-a.drain:
		return lease.Owned{}, context.Canceled
	case <-ctx.Done():
		return lease.Owned{}, ctx.Err()
	}

	defer func() { <-a.node.acquiring }()

	a.acquireSent = true
	return a.node.cfg.Owners.Acquire(ctx, request)
}
