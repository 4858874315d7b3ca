package catalog

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// overrideRecord writes a position that an operator has chosen. It doesn't rest on the old one, so runs must accept it
// even if the store was restored or has lost the record.
func (c *Catalog) overrideRecord(ctx context.Context, store checkpoint.Store, entry Entry, cp Checkpoint, next func(old checkpoint.Record) (checkpoint.Record, error)) error {
	var written checkpoint.Record
	var err error
	if isMissing := cp.Record.Version == 0 && cp.Err == nil; !isMissing {
		written, err = c.replaceRecord(ctx, store, entry, cp, func(checkpoint.Record) bool { return false }, next)
	} else if written, err = next(cp.Record); err == nil {
		if err = store.Swap(ctx, cp.Key, 0, written); err != nil {
			err = fmt.Errorf("route %s partition %s: create the checkpoint: %w", entry.Name, cp.Partition, err)
		}
	}

	if err != nil {
		return err
	}

	if err := c.lowerMark(ctx, store, entry, cp, written); err != nil {
		return fmt.Errorf("route %s partition %s: write the claimed mark: %w (run the command again)", entry.Name, cp.Partition, err)
	}

	return nil
}

// lowerMark replaces a claimed mark that would refuse the written record. A mark with a later epoch is that of a run
// which has accepted it.
func (c *Catalog) lowerMark(ctx context.Context, store checkpoint.Store, entry Entry, cp Checkpoint, written checkpoint.Record) error {
	key := c.cfg.Keys.Claimed(entry.Route.UID, cp.Partition, cp.Leg)
	stored, _, err := c.cfg.Coordinator.Get(ctx, key)
	if err != nil || stored == nil {
		return err
	}

	mark, err := lease.Decode[lease.Claimed](stored.Value)
	if err != nil || mark.Store != store.Identity() || mark.Version <= written.Version || mark.Epoch > written.Epoch {
		return err
	}

	mark.Epoch, mark.Version = written.Epoch, written.Version
	return c.writeIf(ctx, key, stored.ModRevision, lease.Put(key, lease.Encode(mark)))
}
