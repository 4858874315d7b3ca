package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

const (
	// maxTxnOps limits the operations of one transaction; etcd allows 128.
	maxTxnOps = 100
	// parallelTxns is how many transactions of one writeBatches are in progress at a time.
	parallelTxns = 32
)

// writeBatches writes operations, by key, in as many transactions as they need. Each compares guard. The result
// has succeeded if all have. Its revision is that of the last write, also after an error.
//
// The transactions overlap. One after another, each would wait behind the work that the earlier ones have
// started, and each would make all nodes look at all partitions again.
func writeBatches(ctx context.Context, coordinator lease.Coordinator, guard []lease.Compare, ops map[string]lease.Op) (lease.Result, error) {
	var mu sync.Mutex
	total := lease.Result{Succeeded: true}
	hasFailed := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return !total.Succeeded
	}

	var writes errgroup.Group
	writes.SetLimit(parallelTxns)
	sorted := lists.Map(slices.Sorted(maps.Keys(ops)), func(key string) lease.Op { return ops[key] })
	for batch := range slices.Chunk(sorted, maxTxnOps) {
		if hasFailed() {
			break
		}

		writes.Go(func() error {
			res, err := coordinator.Txn(ctx, guard, batch)

			mu.Lock()
			defer mu.Unlock()
			if err == nil && res.Succeeded {
				total.Revision = max(total.Revision, res.Revision)
			} else {
				total.Succeeded = false
			}

			return err
		})
	}

	err := writes.Wait()
	return total, err
}
