package catalog

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/route"
)

// StateGroup is a server with the states that all routes keep in it.
type StateGroup struct {
	server  connectors.StateServer
	isKnown map[connectors.OwnState]bool
	// spec is that of the first route, whose login the server has.
	spec *route.Spec
}

// FirstRoute names one of the routes.
func (g *StateGroup) FirstRoute() string { return g.spec.Name }

// GroupByState finds the servers in which routes keep state of mqb's own. It doesn't connect. It leaves out the
// routes that this node cannot read, since Probe reports them.
func (c *Catalog) GroupByState(entries []Entry) (groups []*StateGroup) {
	byKey := map[string]*StateGroup{}
	for _, entry := range entries {
		spec, err := c.decodeWithSecrets(entry)
		if err != nil {
			continue
		}

		for _, server := range c.cfg.Registry.StateServers(spec, c.cfg.Env) {
			group := byKey[server.Key]
			if group == nil {
				group = &StateGroup{server: connectors.StateServer{Inspect: server.Inspect}, isKnown: map[connectors.OwnState]bool{}, spec: spec}
				byKey[server.Key], groups = group, append(groups, group)
			}

			for _, state := range server.States {
				if !group.isKnown[state] {
					group.isKnown[state], group.server.States = true, append(group.server.States, state)
				}
			}
		}
	}

	return groups
}

func (c *Catalog) decodeWithSecrets(entry Entry) (*route.Spec, error) {
	if err := entry.Route.CheckFormat(entry.Name); err != nil {
		return nil, err
	}

	spec, err := route.DecodeStored(entry.Name, entry.Route.Spec, c.cfg.Registry, entry.Route.HasFirstDefaults())
	if err != nil {
		return nil, err
	}

	return spec.WithSecrets()
}

// InspectState asks the server of a group once. It may return a part of the report together with an error.
func (c *Catalog) InspectState(ctx context.Context, group *StateGroup) (connectors.StateReport, error) {
	ctx = pool.NewContext(ctx, pool.Options{Servers: pool.OfNode(c.cfg.Env.Scope)})
	report, err := group.server.Inspect(ctx, group.server.States)
	if err != nil {
		return report, errors.New(describeFailure(group.spec, err))
	}

	return report, nil
}
