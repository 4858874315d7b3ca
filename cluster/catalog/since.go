package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// parseSince reads the time at which a route starts. A time in the future is refused: a log would
// start at its end, and deliver records from before that time.
func parseSince(text string) (time.Time, error) {
	now := time.Now()
	since, err := ParseTime(text, now)
	if err == nil {
		err = CheckSince(since, now)
	}

	return since, err
}

// clockSlack is how far the clock of a client may be ahead when it asks for "now".
const clockSlack = 5 * time.Second

// CheckSince refuses to start in the future.
func CheckSince(since, now time.Time) error {
	if since.After(now.Add(clockSlack)) {
		return fmt.Errorf("%s is in the future: it is now %s", FormatTime(since), FormatTime(now.Truncate(time.Second)))
	}

	return nil
}

// CheckTimed refuses an input that declares no time for its records. The error is a *Refusal.
func CheckTimed(registry *connectors.Registry, spec *route.Spec) error {
	source := registry.DeclaredInput(spec).Source
	if source.Timed {
		return nil
	}

	return &Refusal{
		Route: spec.Name, Reason: "this " + spec.Input.Title() + " input cannot start or end at a time",
		Hint: cmp.Or(source.TimeHint, "select the records with a filter on a field that has their time"),
	}
}

// chosenStart describes a Position at which both new and changed routes start. It is "" for the others.
func (o ApplyOptions) chosenStart() string {
	switch {
	case o.Position == positionAfterCopies:
		return "after the last copy in each partition"
	case !o.since.IsZero():
		return "at " + FormatTime(o.since)
	}

	return ""
}

// setStart gives a new series the chosenStart, if there is one.
func (o ApplyOptions) setStart(next *lease.Route) {
	if o.chosenStart() != "" {
		next.StartAt(o.since)
		next.AfterCopies = o.Position == positionAfterCopies
	}
}

// checkPositionOption refuses a chosenStart at which a route could not start.
func (c *Catalog) checkPositionOption(ctx context.Context, spec *route.Spec, opts ApplyOptions) error {
	switch {
	case opts.chosenStart() == "":
		return nil
	case opts.Position == positionAfterCopies:
		return checkFailBack(spec)
	}

	return c.checkStart(ctx, spec, opts.since)
}

// checkSeriesStart refuses a route whose series can't start anywhere but at the beginning.
func checkSeriesStart(spec *route.Spec) error {
	if spec.Schedule != nil && spec.Schedule.ReadsAll {
		return &Refusal{Route: spec.Name, Reason: "each run of its schedule starts at the beginning", Hint: "set read: new in the schedule"}
	}

	return nil
}

// checkStart refuses a time at which a route could not start. It asks the server if it has to, because
// the route is about to give up its position.
func (c *Catalog) checkStart(ctx context.Context, spec *route.Spec, since time.Time) (err error) {
	if err := cmp.Or(checkSeriesStart(spec), CheckTimed(c.cfg.Registry, spec)); err != nil {
		return err
	}

	source, err := c.cfg.Registry.Source(spec, c.cfg.Env)
	if err != nil {
		return err
	}

	defer func() { err = errors.Join(err, source.Close()) }()
	checker, ok := connectors.As[connectors.TimeChecker](source)
	if !ok {
		return nil
	}

	err = checker.CheckTime(ctx, since)
	switch {
	case errors.Is(err, connectors.ErrTimeRefused):
		return &Refusal{Route: spec.Name, Reason: err.Error()}
	case c.cfg.Registry.DeclaredInput(spec).Source.Locality == route.NodeLocal:
		return nil // the data may be on another node
	}

	return err
}

// ResetToTime is Reset of a whole route that then starts at a time, as ParseTime reads it. It returns
// the old records. With dryRun it writes nothing.
func (c *Catalog) ResetToTime(ctx context.Context, name, value string, dryRun bool) (before []Checkpoint, since time.Time, err error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, since, err
	}

	if since, err = parseSince(value); err != nil {
		return nil, since, &Refusal{Route: name, Reason: err.Error(), Hint: "name a partition, or use " + TimeForms}
	}

	if err := c.checkStart(ctx, def.Spec, since); err != nil {
		return nil, since, err
	}

	err = c.withStore(ctx, def.Spec, func(store checkpoint.Store) error {
		if before, err = c.listRecords(withDryRun(ctx, dryRun), store, entry.Route.UID); err != nil || dryRun {
			return err
		}

		next := entry.Route
		next.Generation++
		next.Series, next.Older = c.cfg.NewID(), nil
		next.StartAt(since)
		return c.startSeries(ctx, store, entry, next)
	})
	return before, since, err
}

// timeSeeker returns the source as one that moves a single partition to a time.
func (c *Catalog) timeSeeker(spec *route.Spec, source connectors.Source, since time.Time) (connectors.TimeSeeker, error) {
	if err := CheckTimed(c.cfg.Registry, spec); err != nil {
		return nil, err
	}

	if err := CheckSince(since, time.Now()); err != nil {
		return nil, &Refusal{Route: spec.Name, Reason: err.Error()}
	}

	seeker, ok := connectors.As[connectors.TimeSeeker](source)
	if !ok {
		return nil, &Refusal{
			Route: spec.Name, Reason: spec.Input.Title() + " cannot move a single partition to a time",
			Hint: remedy.StartAtTime(remedy.Partition{Spec: spec}, FormatTime(since)),
		}
	}

	return seeker, nil
}
