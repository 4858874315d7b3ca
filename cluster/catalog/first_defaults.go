package catalog

import (
	"context"
	"fmt"
	"strings"
)

// findSettled is findRoute for an apply, which may come before the node has settled the defaults of routes.
func (c *Catalog) findSettled(ctx context.Context, name string) (*Entry, error) {
	entry, err := c.findRoute(ctx, name)
	if err != nil || entry == nil || !entry.Route.HasFirstDefaults() {
		return entry, err
	}

	if err := c.cfg.Keys.CheckFormat(ctx, c.cfg.Coordinator); err != nil {
		return nil, fmt.Errorf("read route %s: %w", name, err)
	}

	if err := c.cfg.Keys.SettleDefaults(ctx, c.cfg.Coordinator); err != nil {
		return nil, err
	}

	return c.findRoute(ctx, name)
}

// withKeptDefaults returns what a definition of a file means for the stored route, which may be nil.
func (c *Catalog) withKeptDefaults(entry *Entry, def definition) (definition, error) {
	if entry == nil || !entry.Route.HasFirstDefaults() {
		return def, nil
	}

	kept, err := c.decodeStored(*entry, def.YAML)
	if err != nil {
		return def, err
	}

	if err := kept.inferred.Meets(kept.Spec.RequiredDelivery); err != nil {
		return def, &Refusal{
			Route: entry.Name, Reason: err.Error(),
			Hint: "it keeps these defaults of release ec8e20a until you set their keys: " + strings.Join(kept.Spec.KeptDefaults(), "; "),
		}
	}

	return kept, nil
}

// ExplainStored decodes a stored route with the defaults that it keeps, and infers its guarantee.
func (c *Catalog) ExplainStored(entry Entry) (Explanation, error) {
	def, err := c.decodeStored(entry, entry.Route.Spec)
	return Explanation{Spec: def.Spec, Inference: def.inferred}, err
}
