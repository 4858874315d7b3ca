package catalog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// capacityTimeout is the most that a silent server delays an apply.
const capacityTimeout = 2 * time.Second

// serverUse is the endpoint that may open the most connections to a server.
type serverUse struct {
	spec     *route.Spec
	endpoint connectors.ConnectionSharer
	perNode  int
}

// CheckConnections returns a warning for each server that allows fewer connections than the nodes may open for the
// routes of a file. It says nothing about an invalid file, or a server that doesn't answer: Apply and the runs do.
func (c *Catalog) CheckConnections(ctx context.Context, file []byte, opts ApplyOptions) []string {
	defs, _, err := decodeFile(c.cfg.Registry, file, opts.File, opts.LookupEnv, opts.Overrides)
	if err != nil {
		return nil
	}

	uses := findServerUses(defs)
	if len(uses) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	nodes, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Nodes())
	if err != nil {
		return nil
	}

	var group sync.WaitGroup
	warnings := make([]string, len(uses))
	for i, server := range slices.Sorted(maps.Keys(uses)) {
		group.Go(func() { warnings[i] = uses[server].check(ctx, server, max(len(nodes), 1)) })
	}

	group.Wait()
	return slices.DeleteFunc(warnings, func(warning string) bool { return warning == "" })
}

func findServerUses(defs []definition) map[string]serverUse {
	uses := map[string]serverUse{}
	for _, def := range defs {
		spec, err := connectors.WithSecrets(def.Spec)
		if err != nil || !spec.Enabled {
			continue
		}

		endpoints := []*route.Endpoint{&spec.Input}
		for _, leg := range spec.Outputs() {
			endpoints = append(endpoints, leg.Endpoint, leg.DeadLetters())
		}

		for _, endpoint := range endpoints {
			if endpoint == nil {
				continue
			}

			if sharer, ok := endpoint.Config.(connectors.ConnectionSharer); ok {
				if server, perNode := sharer.SharedConnections(); server != "" && perNode > uses[server].perNode {
					uses[server] = serverUse{spec, sharer, perNode}
				}
			}
		}
	}

	return uses
}

func (u serverUse) check(ctx context.Context, server string, nodes int) string {
	allowed, taken, err := u.endpoint.AllowedConnections(ctx, u.spec)
	switch {
	case err != nil || allowed < 0 || nodes*u.perNode <= allowed-taken:
		return ""
	case allowed == 0:
		return fmt.Sprintf("route %s: %s has no free connection (raise the limit of the server, or lower max_connections in the routes)", u.spec.Name, server)
	}

	limit, advice := fmt.Sprintf("allows %d", allowed), "raise the limit of the server"
	if taken > 0 {
		limit += fmt.Sprintf(", of which other programs use %d", taken)
	}

	if fits := (allowed - taken) / nodes; fits > 0 {
		advice = fmt.Sprintf("set max_connections: %d or less in all routes that use it, or %s", fits, advice)
	}

	return fmt.Sprintf("route %s: %s may open %s to %s, which %s (%s)", u.spec.Name, wording.Count(nodes, "node"), wording.Count(nodes*u.perNode, "connection"), server, limit, advice)
}
