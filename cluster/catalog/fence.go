package catalog

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// fenceRuns claims each record of a stopped route, so that no run can commit any more. A missing owner key
// doesn't prove that: a run may continue on a node that has lost the coordinator. Such a run can't write a record in
// the coordinator, so those stay as they are.
func (c *Catalog) fenceRuns(ctx context.Context, entry Entry, spec *route.Spec) error {
	marks, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.ClaimedBy(entry.Route.UID))
	if err != nil || len(marks) == 0 {
		return err // without a claim, the stores may never have been reachable
	}

	uid, err := c.clusterUID(ctx)
	if err != nil {
		return err
	}

	// An old copy must keep its epoch, or a move would take it for the current one.
	markedStores := make(map[string]string, len(marks))
	for _, kv := range marks {
		cp, _ := c.parseMark(entry.Route.UID, kv.Key)
		mark, _ := lease.Decode[lease.Claimed](kv.Value)
		markedStores[cp.Key] = mark.Store
	}

	return c.withAllStores(ctx, spec, func(stores []checkpoint.Store) error {
		var claims []claim
		for _, store := range stores {
			if store.Identity() == coordinatorStore {
				continue
			}

			records, err := c.readRecords(ctx, store, entry.Route.UID)
			if err != nil {
				return err
			}

			for _, cp := range records {
				marked := markedStores[cp.Key]
				isOldCopy := cp.Leg == route.LegOut && marked != store.Identity() && (marked == coordinatorStore || hasStore(stores, marked))
				if rec := cp.Record; cp.Err == nil && !isOldCopy && rec.ClusterUID == uid && !rec.Tombstone && rec.MovedTo == "" {
					claims = append(claims, claim{Checkpoint: cp, store: store})
				}
			}
		}

		_, err := forEachClaim(claims, func(_ int, cl claim) error { return c.fenceRecord(ctx, entry, cl) })
		return err
	})
}

// fenceRecord changes only the epoch and the run of a record.
func (c *Catalog) fenceRecord(ctx context.Context, entry Entry, cl claim) error {
	rec := cl.Record
	epoch, err := c.epochAbove(ctx, entry, cl.Partition, rec.Epoch)
	if err == nil {
		_, err = checkpoint.Claim(ctx, cl.store, checkpoint.ClaimRequest{
			Key: cl.Key, ClusterUID: rec.ClusterUID, RouteUID: rec.RouteUID, Series: rec.Series, Generation: rec.Generation,
			Epoch: epoch, Run: "purge-" + c.cfg.NewID(),
		})
	}

	if err != nil {
		return fmt.Errorf("fence partition %s: %w", cl.Partition, err)
	}

	return nil
}
