package catalog

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// IsSync reports whether a route keeps a whole database in sync.
func (c *Catalog) IsSync(spec *route.Spec) bool {
	return c.cfg.Registry.DeclaredInput(spec).Source.Direct
}

// SyncProgress asks the systems of a sync how far it is. The error is a *Refusal for other routes.
func (c *Catalog) SyncProgress(ctx context.Context, name string) (progress connectors.SyncProgress, err error) {
	_, spec, err := c.Spec(ctx, name)
	if err != nil {
		return progress, err
	}

	notSync := &Refusal{Route: name, Reason: "it is not a sync", Hint: "only a route from sync to sync has tables"}
	if !c.IsSync(spec) {
		return progress, notSync
	}

	source, err := c.cfg.Registry.Source(spec, c.cfg.Env)
	if err != nil {
		return progress, fmt.Errorf("route %s: %s", name, describeFailure(spec, err))
	}
	defer source.Close()

	reporter, ok := connectors.As[connectors.SyncReporter](source)
	if !ok {
		return progress, notSync
	}

	if progress, err = reporter.SyncProgress(ctx); err != nil {
		return progress, connectors.Connection(fmt.Errorf("route %s: read the progress of the sync: %s", name, describeFailure(spec, err)))
	}

	return progress, nil
}
