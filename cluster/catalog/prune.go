package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

// findSurplus returns the stored routes that a file lacks. It leaves out drainers that go with their intakes.
func (c *Catalog) findSurplus(ctx context.Context, defs []definition) ([]Entry, error) {
	entries, err := c.List(ctx)
	if err != nil {
		return nil, err
	}

	isInFile, isStored := map[string]bool{}, map[string]bool{}
	for _, def := range defs {
		isInFile[def.Spec.Name] = true
	}

	for _, entry := range entries {
		isStored[entry.Name] = true
	}

	return slices.DeleteFunc(entries, func(entry Entry) bool {
		intake := strings.TrimSuffix(entry.Name, route.DrainerSuffix)
		return isInFile[entry.Name] || (isStored[intake] || isInFile[intake]) && c.isDrainer(entry)
	}), nil
}

// prune deletes the routes that a file lacks, and appends their results. It deletes nothing after a
// refusal, since the refused route may be meant to replace one of them.
func (c *Catalog) prune(ctx context.Context, defs []definition, results []Result, isDry bool) ([]Result, error) {
	surplus, err := c.findSurplus(ctx, defs)
	if err != nil {
		return nil, err
	}

	hasRefusal := slices.ContainsFunc(results, Result.isRefused)
	for _, entry := range surplus {
		if hasRefusal {
			results = append(results, Result{Route: entry.Name, Outcome: Skipped, Reason: reasonOthersRefused})
			continue
		}

		res := c.previewDeletion(ctx, entry)
		if res.Err == nil && !isDry {
			if err := c.Delete(ctx, entry.Name); err != nil {
				res = refused(entry.Name, asOutOfTime(ctx, entry.Name, err))
			}
		}

		results = append(results, res)
	}

	return results, nil
}

// previewDeletion returns the result that the deletion of a route would have.
func (c *Catalog) previewDeletion(ctx context.Context, entry Entry) Result {
	leftovers, err := c.Leftovers(ctx, entry.Name)
	if spec := c.storedOutboxSpec(&entry); err == nil && spec != nil && !spec.IsDrainer() {
		err = c.checkDrained(ctx, spec, remedy.OutboxWaits(entry.Name))
	}

	if err != nil {
		return refused(entry.Name, err)
	}

	return Result{Route: entry.Name, Outcome: Deleted, Leftovers: leftovers}
}
