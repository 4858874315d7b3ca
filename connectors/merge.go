package connectors

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/route"
)

// Merge returns a registry that also has the types and the checkpoint stores of another one. It
// returns an error if both have a type with the same name.
func (r *Registry) Merge(other *Registry) (*Registry, error) {
	endpoints := maps.Clone(other.endpoints)
	for _, t := range route.ComposedTypes() {
		delete(endpoints, t.Name)
	}

	for _, name := range slices.Sorted(maps.Keys(endpoints)) {
		if _, twice := r.endpoints[name]; twice {
			return nil, fmt.Errorf("two inputs or outputs have the name %q", name)
		}
	}

	for _, name := range other.MiddlewareNames() {
		if first, twice := r.middlewares[name]; twice && first.Yields == other.middlewares[name].Yields {
			return nil, fmt.Errorf("two handlers or steps have the name %q", name)
		}
	}

	out := r.addTypes(slices.Collect(maps.Values(endpoints)), slices.Collect(maps.Values(other.middlewares)))
	out.stores = slices.Concat(r.stores, other.stores)
	return out, nil
}
