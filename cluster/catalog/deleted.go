package catalog

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// PruneCheckpoints removes the epochs, claimed marks and checkpoint records that the coordinator keeps for deleted
// routes. It returns the prefixes of their records, which other stores may still have.
//
// It refuses while such a route has an owner. A run that has lost its partition may still create a record, but
// its gate is closed or it is cancelled, so it never writes under that claim.
func (c *Catalog) PruneCheckpoints(ctx context.Context) (prefixes []string, err error) {
	// The epochs are read before the routes. A uid never returns, so one that is missing then is gone for good.
	keys := c.cfg.Keys
	allEpochs := strings.TrimSuffix(keys.Epoch("", ""), "/")
	epochs, _, err := c.cfg.Coordinator.List(ctx, allEpochs)
	if err != nil {
		return nil, fmt.Errorf("list epochs: %w", err)
	}

	skip, err := c.listLiveUIDs(ctx)
	if err != nil {
		return nil, err
	}

	for _, kv := range epochs {
		escaped, _, _ := strings.Cut(strings.TrimPrefix(kv.Key, allEpochs), "/")
		uid, err := url.PathUnescape(escaped)
		if err != nil || skip[uid] {
			continue
		}

		prefix := checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: uid}.Prefix()
		if _, err := c.commit(ctx, transaction{ops: []lease.Op{
			lease.DeletePrefix(keys.Epoch(uid, "")), lease.DeletePrefix(keys.ClaimedBy(uid)), lease.DeletePrefix(keys.Checkpoints() + prefix),
		}}); err != nil {
			return prefixes, fmt.Errorf("remove the keys of the deleted route %s: %w", uid, err)
		}

		prefixes, skip[uid] = append(prefixes, prefix), true
	}

	return prefixes, nil
}

// listLiveUIDs returns the uids of all routes. It refuses if a deleted one still has an owner.
func (c *Catalog) listLiveUIDs(ctx context.Context) (map[string]bool, error) {
	routes, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Routes())
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}

	uids, createdAt := map[string]bool{}, map[string]int64{}
	for _, kv := range routes {
		name, _ := c.cfg.Keys.SplitName(kv.Key)
		entry, err := decodeEntry(name, kv)
		if err != nil {
			return nil, err
		}

		uids[entry.Route.UID], createdAt[name] = true, kv.CreateRevision
	}

	owners, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Owners())
	if err != nil {
		return nil, fmt.Errorf("list owners: %w", err)
	}

	for _, kv := range owners {
		name, _, _ := c.cfg.Keys.SplitPartition(kv.Key)
		if created, exists := createdAt[name]; !exists || kv.ModRevision < created {
			return nil, &Refusal{Route: name, Reason: "it was deleted, but its partitions haven't stopped yet", Hint: "run the command again in some seconds"}
		}
	}

	return uids, nil
}
