package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/lease"
)

// listOwners returns the names of the nodes that own partitions of a route.
func (p *peerClient) listOwners(ctx context.Context, route string) (map[string]bool, error) {
	owners, err := view.ListByPartition[lease.Owner](ctx, p.coordinator, p.keys, p.keys.Owners(route))
	if err != nil {
		return nil, fmt.Errorf("read owners: %w", err)
	}

	names := map[string]bool{}
	for _, owner := range owners {
		names[owner.Node] = true
	}

	return names, nil
}

// listHosts returns the names of the nodes that have data of a route on their disks.
func (p *peerClient) listHosts(ctx context.Context, route string) (map[string]bool, error) {
	partitions, err := view.ListByPartition[lease.Partition](ctx, p.coordinator, p.keys, p.keys.Partitions(route))
	if err != nil {
		return nil, fmt.Errorf("read partitions: %w", err)
	}

	names := map[string]bool{}
	for _, partition := range partitions {
		if partition.Node != "" {
			names[partition.Node] = true
		}
	}

	return names, nil
}

// callAtRoute answers a call that opens endpoints of a route. It prefers a node that runs the route, since
// others may lack its files, its secrets or its network. It calls local if that is this node, and otherwise
// asks for path.
func callAtRoute[T any](ctx context.Context, p *peerClient, route, path string, timeout time.Duration, local func() (T, error)) (answer T, err error) {
	names, err := p.listHosts(ctx, route)
	isPinned := len(names) > 0
	if err == nil && !isPinned {
		names, err = p.listOwners(ctx, route)
	}

	if err != nil {
		return answer, err
	}

	if len(names) == 0 || names[p.node] {
		return local()
	}

	live, err := p.listLiveNodes(ctx)
	if err != nil {
		return answer, fmt.Errorf("read nodes: %w", err)
	}

	sorted := slices.Sorted(maps.Keys(names))
	name, problem := sorted[0], "is down"
	if at := slices.IndexFunc(sorted, func(name string) bool { return live[name].Name != "" }); at >= 0 {
		asking, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		name = sorted[at]
		err = p.askPeer(asking, live[name], path, &answer)
		// A node of an older release doesn't know the call.
		if refused, ok := errors.AsType[*Error](err); err == nil || ok && refused.Code != CodeNotFound {
			return answer, err
		}

		problem = "does not answer: " + AsError(err).Message
	}

	if !isPinned {
		return local()
	}

	return answer, &Error{
		Message: fmt.Sprintf("route %s: its data is on node %s, which %s", route, name, problem), Code: CodeUnreachable,
		Hint: "start node " + name + ", or send the request to that node",
	}
}
