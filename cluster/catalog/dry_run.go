package catalog

import (
	"context"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

type dryRunKey struct{}

// withDryRun tells listEntries whether its caller will change nothing.
func withDryRun(ctx context.Context, isDryRun bool) context.Context {
	return context.WithValue(ctx, dryRunKey{}, isDryRun)
}

// listEntries returns the records of a route. An operator decides by those of a dry run, so they must be current, too.
// A read-only server or user can't prove that. But the change itself would be refused too, so a dry run accepts their records.
func (c *Catalog) listEntries(ctx context.Context, store checkpoint.Store, uid string) ([]checkpoint.Entry, error) {
	prefix := checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: uid}.Prefix()

	entries, err := store.List(ctx, prefix)
	if err == nil || ctx.Value(dryRunKey{}) != true {
		return entries, err
	}

	if kind := c.cfg.Registry.Diagnose(err).Kind; kind == cause.ReadOnly || kind == cause.Permission {
		return store.List(staleread.Allow(ctx), prefix)
	}

	return entries, err
}
