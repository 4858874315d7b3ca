package catalog

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/route"
)

// Explanation is a route with its guarantee and the reasons for it.
type Explanation struct {
	Spec      *route.Spec
	Inference route.Inference
	// Outage says what the route does while no node reaches etcd.
	Outage string
}

// Explain decodes a file and infers the guarantees of its routes. It needs no cluster.
// *Invalid lists all errors of the file.
func Explain(registry *connectors.Registry, file []byte, name string, env route.LookupEnv, overrides []route.Override) ([]Explanation, []string, error) {
	defs, warnings, err := decodeFile(registry, file, name, env, overrides)
	if err != nil {
		return nil, nil, err
	}

	out := make([]Explanation, len(defs))
	for i, definition := range defs {
		out[i] = Explanation{Spec: definition.Spec, Inference: definition.inferred, Outage: outage.Explain(definition.Spec, registry)}
	}

	return out, warnings, nil
}

// Describe decodes a stored spec with the current defaults, and infers its guarantee. See also ExplainStored.
func (c *Catalog) Describe(name, text string) (*route.Spec, route.Inference, error) {
	def, err := c.decodeNew(name, text)
	return def.Spec, def.inferred, err
}

// LagInBytes reports whether the lag of a route counts bytes instead of records.
func (c *Catalog) LagInBytes(spec *route.Spec) bool {
	endpoint, ok := c.cfg.Registry.Endpoint(spec.Input.Type)
	return ok && endpoint.Source != nil && endpoint.Source(spec.Input.Config).LagInBytes
}

// HoldsLog reports whether the lag of a route is log that its source has to keep.
func (c *Catalog) HoldsLog(spec *route.Spec) bool {
	return c.cfg.Registry.DeclaredInput(spec).Source.HoldsLog
}

// CommitsInOutput reports whether a route writes its records and its position in one transaction. It is false
// if the route can't be read.
func (c *Catalog) CommitsInOutput(ctx context.Context, name string) bool {
	_, def, err := c.getDefinition(ctx, name)
	return err == nil && def.sink.Repeat == route.RepeatByTransaction
}

// Explain is like the function Explain, with the registry of the catalog.
func (c *Catalog) Explain(file []byte, name string, env route.LookupEnv, overrides []route.Override) ([]Explanation, []string, error) {
	return Explain(c.cfg.Registry, file, name, env, overrides)
}

// Spec returns a route with its decoded spec, which lacks the secrets that it refers to.
func (c *Catalog) Spec(ctx context.Context, name string) (Entry, *route.Spec, error) {
	entry, def, err := c.getDefinition(ctx, name)
	return entry, def.Spec, err
}

// Connectors returns the types that routes may use on this node, with its access limits, and what they get.
func (c *Catalog) Connectors() (*connectors.Registry, connectors.Env) {
	return c.cfg.Registry, c.cfg.Env
}
