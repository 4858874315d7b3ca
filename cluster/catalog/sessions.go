package catalog

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// sessionNameOf returns the session that a route uses under a name of the user's choice, or "".
// The sessions of several partitions have names of their own.
func sessionNameOf(registry *connectors.Registry, spec *route.Spec) string {
	if !spec.Enabled || spec.Partitions > 1 {
		return ""
	}

	input, _ := registry.Endpoint(spec.Input.Type)
	return input.Source(spec.Input.Config).SessionName
}

// sessionHolders maps session names to the routes that use them. Paused routes use none.
type sessionHolders map[string][]string

// findSessionHolders decodes all stored routes, unless none of defs names a session.
func (c *Catalog) findSessionHolders(ctx context.Context, defs ...definition) (sessionHolders, error) {
	holders := sessionHolders{}
	if !slices.ContainsFunc(defs, func(def definition) bool { return def.sessionName != "" }) {
		return holders, nil
	}

	entries, err := c.List(ctx)
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		if entry.Route.Paused {
			continue
		}

		// A route that this node can't read must not block all others.
		if stored, err := c.decodeStored(entry, entry.Route.Spec); err == nil {
			holders.add(stored)
		}
	}

	return holders, nil
}

func (h sessionHolders) add(def definition) {
	if def.sessionName != "" {
		h[def.sessionName] = append(h[def.sessionName], def.Spec.Name)
	}
}

// check refuses a route whose session another route uses.
func (h sessionHolders) check(def definition) error {
	for _, holder := range h[def.sessionName] {
		if holder != def.Spec.Name {
			return &Refusal{
				Route:  def.Spec.Name,
				Reason: "its input has the client id of route " + holder + ", so they would take each other's messages",
				Hint:   "give each route its own client_id, or remove the key",
			}
		}
	}

	return nil
}

// findAbandoningChange names a change after which the broker would keep messages for sessions that
// the route no longer reads. It returns "" if there is none.
func (c *Catalog) findAbandoningChange(old, next *route.Spec) string {
	if old.Input.Type != next.Input.Type {
		return ""
	}

	input, _ := c.cfg.Registry.Endpoint(old.Input.Type)
	oldSource, nextSource := input.Source(old.Input.Config), input.Source(next.Input.Config)
	before, after := max(1, old.Partitions), max(1, next.Partitions)

	switch {
	case !oldSource.Sessions:
		return ""
	case after < before || before == 1 && after > 1:
		return "partitions"
	case oldSource.Subscription == nextSource.Subscription && oldSource.SessionName != nextSource.SessionName:
		return "the client id"
	}

	return ""
}
