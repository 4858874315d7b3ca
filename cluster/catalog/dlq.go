package catalog

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/lease"
)

// OpenDLQ returns the dead letters of a route, as this node sees them. The caller closes the queue.
func (c *Catalog) OpenDLQ(ctx context.Context, name string, log *slog.Logger) (*dlq.Queue, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, err
	}

	partitions, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Partitions(name))
	if err != nil {
		return nil, fmt.Errorf("list the partitions of route %s: %w", name, err)
	}

	var hosts []string
	for _, kv := range partitions {
		if partition, err := lease.Decode[lease.Partition](kv.Value); err == nil && partition.Node != "" && !slices.Contains(hosts, partition.Node) {
			hosts = append(hosts, partition.Node)
		}
	}

	hasSetAside, err := c.asideStore(name).Exists(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the dead letters of route %s: %w", name, err)
	}

	def.Spec.BindOutbox(entry.Route.UID)
	return dlq.Open(dlq.Config{Hosts: hosts, HasSetAside: hasSetAside, ReplayConfig: actors.ReplayConfig{
		Registry: c.cfg.Registry, Env: c.cfg.Env, Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys,
		Spec: def.Spec, RouteUID: entry.Route.UID, Series: entry.Route.Series, Log: log.With("route", name),
	}})
}
