package run

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// applyRoutes stores the routes of the file in the embedded coordinator. Routes of other files
// that used the same directory stay there, but are paused.
func (l *LocalRun) applyRoutes(ctx context.Context, cat *catalog.Catalog, list []catalog.Explanation) error {
	if l.Fresh {
		for _, e := range list {
			// A new route has another uid, so nothing would ever use the old position in the
			// destination. The destination may have changed, so errors are not fatal.
			forgetting, cancel := context.WithTimeout(ctx, datadir.ForgetTimeout)
			err := cat.RemoveCheckpoints(forgetting, e.Spec.Name)
			cancel()
			if errors.As(err, new(*stateformat.TooNewError)) {
				return err
			}

			if err != nil {
				l.Log.Debug("could not remove an old position from the destination", "error", err)
			}

			if err := cat.Delete(ctx, e.Spec.Name); err != nil && !errors.Is(err, catalog.ErrNotFound) {
				return err
			}
		}
	}

	stored, err := cat.List(ctx)
	if err != nil {
		return err
	}

	// The other routes are paused first, so that a route of this file may take over their sessions.
	var paused []string
	for _, entry := range stored {
		isInFile := slices.ContainsFunc(list, func(e catalog.Explanation) bool { return e.Spec.Name == entry.Name })
		if isInFile && entry.Route.Paused {
			paused = append(paused, entry.Name)
		} else if !isInFile && !entry.Route.Paused {
			if err := cat.Pause(ctx, entry.Name); err != nil {
				return err
			}
		}
	}

	if err := l.applyFile(ctx, cat, list); err != nil {
		return err
	}

	for _, name := range paused {
		if err := cat.Resume(ctx, name); err != nil {
			return err
		}
	}

	return l.useKeptDefaults(ctx, cat, list)
}

// applyFile applies the file. A change that makes a position meaningless is refused. But if
// the route never committed anything, for example because its first configuration was
// wrong, there is no position to lose and the route is created anew.
func (l *LocalRun) applyFile(ctx context.Context, cat *catalog.Catalog, list []catalog.Explanation) error {
	apply := func() ([]catalog.Result, error) {
		return cat.Apply(ctx, l.Text, catalog.ApplyOptions{
			File: l.Name, LookupEnv: l.Job.env, Overrides: l.overrides, Position: catalog.Position(l.Options.Position), ExitOnEmpty: l.exitsOnEmpty,
		})
	}
	results, err := apply()
	anew := false
	for _, r := range results {
		if !errors.As(r.Err, new(*catalog.Refusal)) {
			continue
		}

		if list, _, err := cat.Checkpoints(ctx, r.Route); err == nil && !slices.ContainsFunc(list, hasCommitted) {
			// Messages in an outbox count as committed.
			if err := cat.Delete(ctx, r.Route); err == nil {
				anew = true
			} else if !errors.As(err, new(*catalog.Refusal)) {
				return err
			}
		}
	}

	if err == nil && anew {
		results, err = apply()
	}

	if err != nil {
		return err
	}

	for _, r := range results {
		if l.Hidden == "" { // the user of a copy hasn't changed a route
			for _, weaker := range r.Weaker {
				fmt.Fprintf(l.Err, "warning: route %s: %s\n", r.Route, cli.SafeText(weaker))
			}
		}

		if r.Err != nil {
			return r.Err
		}

		if r.Outcome == catalog.Unchanged && l.Options.Position == "after-copies" {
			fmt.Fprintf(l.Err, "note: route %s is unchanged, so it %s\n", r.Route, r.Position)
		} else if r.Outcome == catalog.Unchanged && r.Position != "" {
			fmt.Fprintf(l.Err, "note: route %s is unchanged, so it keeps its position (%s)\n", r.Route, l.adviseOnMove(list, r.Route))
		}

		if r.IgnoredEarliest != "" {
			var advice string
			if r.ResetReadsAll {
				advice = " (after this run: " + l.adviseOnMove(list, r.Route) + ")"
			}

			//advice:none it names the flag that the user has given
			fmt.Fprintf(l.Err, "note: --position earliest has no effect on the new route %s, which %s%s\n", r.Route, r.IgnoredEarliest, advice)
		}
	}

	return nil
}

// adviseOnMove says how to move a route to --position, which has had no effect.
func (l *LocalRun) adviseOnMove(list []catalog.Explanation, name string) string {
	whole := remedy.Partition{Spec: list[slices.IndexFunc(list, func(e catalog.Explanation) bool { return e.Spec.Name == name })].Spec}
	if catalog.Position(l.Options.Position) == catalog.PositionEarliest {
		return remedy.StartOver(whole)
	}

	return remedy.StartAtTime(whole, l.Options.Position)
}

// hasCommitted reports whether a run did more than claim the record.
func hasCommitted(c catalog.Checkpoint) bool {
	return c.Err != nil || c.Record.Version > 0 || len(c.Record.Intents) > 0
}
