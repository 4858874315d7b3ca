package catalog

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/kafka/mirrorloop"
	"github.com/mqbridge/mqb/route"
)

// neighbors are the routes beside which a new, changed or resumed route would run. Paused routes aren't among them.
type neighbors struct {
	sessions sessionHolders
	// specs has the stored routes, and those of the file in place of their stored versions.
	specs  []*route.Spec
	paused map[string]bool
	// mirrors is made of specs.
	mirrors *mirrorloop.Set
}

// findNeighbors decodes all stored routes, unless none of defs names a session or is a mirror.
func (c *Catalog) findNeighbors(ctx context.Context, defs ...definition) (neighbors, error) {
	found := neighbors{sessions: sessionHolders{}, paused: map[string]bool{}, mirrors: mirrorloop.NewSet(nil)}
	if !slices.ContainsFunc(defs, func(def definition) bool { return len(def.sessions) > 0 || mirrorloop.IsMirror(def.Spec) }) {
		return found, nil
	}

	entries, err := c.List(ctx)
	if err != nil {
		return found, err
	}

	for _, entry := range entries {
		if found.paused[entry.Name] = entry.Route.Paused; entry.Route.Paused {
			continue
		}

		// A route that this node can't read must not block all others.
		if stored, err := c.decodeStored(entry, entry.Route.Spec); err == nil {
			found.sessions.add(stored)
			if !hasRoute(defs, entry.Name) {
				found.specs = append(found.specs, stored.Spec)
			}
		}
	}

	for _, def := range defs {
		if !found.paused[def.Spec.Name] {
			found.specs = append(found.specs, def.Spec)
		}
	}

	found.mirrors = mirrorloop.NewSet(found.specs)
	return found, nil
}

func hasRoute(defs []definition, name string) bool {
	return slices.ContainsFunc(defs, func(def definition) bool { return def.Spec.Name == name })
}

// forgetMirrorsExcept leaves out the routes that a prune is about to delete.
func (n *neighbors) forgetMirrorsExcept(defs []definition) {
	n.specs = slices.DeleteFunc(n.specs, func(spec *route.Spec) bool { return !hasRoute(defs, spec.Name) })
	n.mirrors = mirrorloop.NewSet(n.specs)
}

// check refuses a route that would disturb one of its neighbors.
func (n *neighbors) check(def definition) error {
	if err := n.mirrors.Check(def.Spec); err != nil && !n.paused[def.Spec.Name] {
		return &Refusal{Route: def.Spec.Name, Reason: err.Error(), Hint: mirrorloop.Hint}
	}

	return n.sessions.check(def)
}
