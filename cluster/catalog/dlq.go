package catalog

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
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

	hadOtherHosts := false
	if def.Spec.InputCapabilities().Locality == route.EveryNode {
		if hosts, hadOtherHosts, err = c.addFormerHosts(ctx, entry, hosts); err != nil {
			return nil, fmt.Errorf("list the nodes of route %s: %w", name, err)
		}
	}

	hasSetAside, err := c.asideStore(name).Exists(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the dead letters of route %s: %w", name, err)
	}

	def.Spec.BindOutbox(entry.Route.UID)
	return dlq.Open(dlq.Config{Hosts: hosts, HadOtherHosts: hadOtherHosts, HasSetAside: hasSetAside, ReplayConfig: actors.ReplayConfig{
		Registry: c.cfg.Registry, Env: c.cfg.Env, Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys,
		Spec: def.Spec, RouteUID: entry.Route.UID, Series: entry.Route.Series, Log: log.With("route", name),
	}})
}

// addFormerHosts adds this node to the hosts of a listener if it has run that, and reports whether others have.
// A node that is gone or drained has no partition, but may still have dead letters.
func (c *Catalog) addFormerHosts(ctx context.Context, entry Entry, hosts []string) (_ []string, hadOthers bool, _ error) {
	epochs, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Epoch(entry.Route.UID, ""))
	for _, kv := range epochs {
		_, id, _ := c.cfg.Keys.SplitPartition(kv.Key)
		switch node, _, _ := strings.Cut(id, "/"); {
		case slices.Contains(hosts, node):
		case node == c.cfg.Env.Node:
			hosts = append(hosts, node)
		default:
			hadOthers = true
		}
	}

	return hosts, hadOthers, err
}
