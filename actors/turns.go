package actors

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// maxAcquiring is how many partitions of a node are acquired at a time. If thousands started at once, their
// calls to the coordinator would wait for each other until they time out, and all would need memory at once.
const maxAcquiring = 64

// The later steps of a start have a queue for each route, since an output that hangs must not hold up other routes.
// A start waits there without a time limit.
const (
	maxStarting = 64
	// slowStart is the time after which a start no longer holds up the others of its route.
	slowStart = 10 * time.Second
)

// startQueue exists while partitions of a route start.
type startQueue struct {
	*wait.Queue
	users int
}

// startTurn waits until a partition may connect, claim and open. No time limit counts meanwhile. end may be called
// several times.
func (n *Node) startTurn(ctx context.Context, route string) (end func(), err error) {
	n.mu.Lock()
	queue := n.starts[route]
	if queue == nil {
		queue = &startQueue{Queue: wait.NewQueue(maxStarting, slowStart)}
		n.starts[route] = queue
	}

	queue.users++
	n.mu.Unlock()

	n.queuedStarts.Add(1)
	endTurn, err := queue.Turn(ctx)
	n.queuedStarts.Add(-1)

	end = sync.OnceFunc(func() {
		if err == nil {
			endTurn()
		}

		n.mu.Lock()
		defer n.mu.Unlock()
		if queue.users--; queue.users == 0 {
			delete(n.starts, route)
		}
	})
	if err != nil {
		end()
	}

	return end, err
}

// Waiting returns the number of partitions that wait for their turn to be acquired or started. It is cheap.
func (n *Node) Waiting() int {
	return max(int(n.acquires.Load())-maxAcquiring, 0) + int(n.queuedStarts.Load())
}

// acquireInTurn sends an acquire request as soon as fewer than maxAcquiring are in progress.
func (a *attempt) acquireInTurn(ctx context.Context, request lease.AcquireRequest) (lease.Owned, error) {
	a.node.acquires.Add(1)
	defer a.node.acquires.Add(-1)

	select {
	case a.node.acquiring <- struct{}{}:
	case <-a.drain.Done():
		return lease.Owned{}, context.Canceled
	case <-ctx.Done():
		return lease.Owned{}, ctx.Err()
	}

	defer func() { <-a.node.acquiring }()

	a.acquireSent = true
	return a.node.cfg.Owners.Acquire(ctx, request)
}
