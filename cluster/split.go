package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

// splitTimeout replaces listTimeout for a source that divides its data. It may scan the index of a large table.
const splitTimeout = 30 * time.Minute

// splitOnce returns the partitions into which a source has divided its data. It asks the source only if
// the route has never had a split of this name.
//
// Two answers of the source differ if its data changes. Partitions from both would overlap or leave
// gaps. So all partitions are one value, which is written once and never replaced.
func (d *discovery) splitOnce(ctx context.Context, target target, name string, source connectors.Source) ([]connectors.Partition, error) {
	key := d.keys.Split(target.uid, name)
	if found, err := d.readSplit(ctx, key); err != nil || found != nil {
		return found, err
	}

	splitter, ok := connectors.As[connectors.Splitter](source)
	if !ok {
		return nil, connectors.Permanent(fmt.Errorf("%s declares Split, but is not a connectors.Splitter", target.spec.Input.Type),
			"implement the interface, or remove the declaration; a wrapper of a source needs the method Unwrap")
	}

	d.log.Info("splitting the input", "route", target.name, "into", name)
	chosen, err := splitter.Split(ctx)
	if err != nil {
		return nil, err
	}

	// An old leader may win this write. That is harmless, since everybody uses the stored value.
	value := lease.Encode(lists.Map(chosen, storedPartition))
	guard := []lease.Compare{lease.Absent(key), lease.CreateRevisionIs(d.keys.Route(target.name), target.routeRevision)}
	if _, err := d.coordinator.Txn(ctx, guard, []lease.Op{lease.Put(key, value)}); err != nil {
		return nil, fmt.Errorf("write the split: %w", err)
	}

	found, err := d.readSplit(ctx, key)
	if err == nil && found == nil {
		return nil, errStale
	}

	return found, err
}

// readSplit returns nil if there is no such split.
func (d *discovery) readSplit(ctx context.Context, key string) ([]connectors.Partition, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	var stored []lease.Partition
	kv, _, err := d.coordinator.Get(ctx, key)
	if err == nil && kv == nil {
		return nil, nil
	}

	if err == nil {
		stored, err = lease.Decode[[]lease.Partition](kv.Value)
	}

	if err != nil {
		return nil, fmt.Errorf("read the split: %w", err)
	}

	return lists.Map(stored, listedPartition), nil
}

func listedPartition(p lease.Partition) connectors.Partition {
	return connectors.Partition{ID: p.ID, Node: p.Node, Weight: p.Weight, Attributes: p.Attributes, PartSource: p.PartSource, PartNumber: p.PartNumber}
}

func storedPartition(p connectors.Partition) lease.Partition {
	return lease.Partition{ID: p.ID, Node: p.Node, Weight: p.Weight, Attributes: p.Attributes, PartSource: p.PartSource, PartNumber: p.PartNumber}
}

// emptySplit is stored if a route's input had no partition. Its first ones are then Late, also for a later leader.
const emptySplit = "(empty)"

func (d *discovery) markEmpty(ctx context.Context, lister *lister) error {
	if lister.wasEmpty {
		return nil
	}

	target := lister.target
	guard := []lease.Compare{lease.CreateRevisionIs(d.keys.Route(target.name), target.routeRevision)}
	_, err := d.coordinator.Txn(ctx, guard, []lease.Op{lease.Put(d.keys.Split(target.uid, emptySplit), lease.Encode([]lease.Partition{}))})
	lister.wasEmpty = err == nil
	return err
}
