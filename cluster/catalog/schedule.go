package catalog

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/lease"
)

// TriggerOptions are the options of Trigger.
type TriggerOptions struct {
	// SetsBack continues the schedule from the start of the run. Later times run again if they have run before.
	SetsBack bool
}

// Trigger asks for a run of a scheduled route. It begins as soon as the current one, if any, has ended or is blocked.
// Trigger returns the number that the run will have.
func (c *Catalog) Trigger(ctx context.Context, name string, opts TriggerOptions) (uint64, error) {
	entry, def, err := c.getDefinition(ctx, name)

	switch {
	case err != nil:
		return 0, err
	case def.Spec.Schedule == nil:
		return 0, &Refusal{Route: name, Reason: "it has no schedule", Hint: remedy.StartOver(remedy.Partition{Spec: def.Spec})}
	case !def.Spec.Enabled:
		return 0, &Refusal{Route: name, Reason: "it has enabled: false", Hint: "enable it in its file, and apply that"}
	case entry.Route.Paused:
		return 0, &Refusal{Route: name, Reason: "it is paused", Hint: "run mqbctl resume " + name + " first"}
	}

	entry, err = c.updateRoute(ctx, name, func(route *lease.Route) {
		route.Runs.Requested = true
		route.Runs.SetsBack = route.Runs.SetsBack || opts.SetsBack
	})

	return max(entry.Route.Runs.Current.Number, entry.Route.Runs.Last.Number) + 1, err
}

// EndRun records that the run of a scheduled route is complete. It is for a process that runs its routes once,
// and whose node therefore leaves the runs open.
func (c *Catalog) EndRun(ctx context.Context, name string) error {
	_, err := c.updateRoute(ctx, name, func(route *lease.Route) {
		route.Runs.Requested, route.Runs.SetsBack = false, false
		if route.Runs.IsRunning() {
			route.Runs.End(time.Now(), false)
		}
	})

	return err
}

// UpdateRuns changes the state of a schedule, for a process that has no scheduler between its runs. It may call change several times.
func (c *Catalog) UpdateRuns(ctx context.Context, name string, change func(*lease.Runs)) error {
	_, err := c.updateRoute(ctx, name, func(r *lease.Route) { change(&r.Runs) })
	return err
}
