package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// SetPosition moves one partition to the position value: a time, or what its source parses. It
// returns the old records and the new position, and fences the current run. Records are
// skipped or read again, depending on the direction. If the output detects repeated
// records by the series of the route, it only accepts positions after all promised
// parts, because parts would overlap otherwise. With dryRun it changes no record.
func (c *Catalog) SetPosition(ctx context.Context, name, partition, value string, dryRun bool) (before []Checkpoint, at message.Position, err error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, at, err
	}

	// Each Swap checks the record that it replaces. Nothing checks those of a dry run, and an operator decides by them.
	ctx = withDryRun(ctx, dryRun)
	reading := ctx
	if !dryRun {
		reading = staleread.Allow(ctx)
	}

	err = c.withStore(ctx, def.Spec, func(store checkpoint.Store) error {
		all, err := c.listRecords(reading, store, entry.Route.UID)
		if err != nil {
			return err
		}

		if at, err = c.resolvePosition(withRecords(ctx, entry, all), entry, def, partition, value); err != nil {
			return err
		}

		if before, err = recordsOf(entry, all, partition); errors.Is(err, ErrNotFound) {
			before, err = c.findLostRecord(ctx, store, entry, partition, err)
		}

		if err != nil {
			return err
		}

		if err := c.checkRecordsMoved(ctx, entry, store); err != nil {
			return err
		}

		// Legs follow the route's record when they are claimed. One that is ahead must stay there.
		moved, hasRestoredLeg := remedy.Partition{Spec: def.Spec, ID: partition}, false
		if def.isComposed() {
			if hasRestoredLeg, err = c.checkLegPositions(ctx, moved, at); err != nil {
				return err
			}
		}

		check := func(old checkpoint.Record) error {
			if hasRestoredLeg {
				return checkRereading(moved, old, at) // the other legs skip what they have written
			}

			return checkPosition(entry, def, partition, old, at)
		}

		before = slices.DeleteFunc(before, func(cp Checkpoint) bool { return cp.Leg != route.LegOut })
		for _, cp := range before {
			if err := check(cp.Record); err != nil {
				return err
			}
		}

		if dryRun {
			return nil
		}

		for i, cp := range before {
			err := c.overrideRecord(ctx, store, entry, cp, func(old checkpoint.Record) (checkpoint.Record, error) {
				before[i].Record = old
				if err := check(old); err != nil {
					return old, err // the run may have committed since the first check
				}

				rec, err := c.startRecord(ctx, entry, partition, old)
				// The position belongs to this source, so runs must still check its
				// identity.
				rec.Position, rec.Source, rec.Legs, rec.Schema = at, old.Source, old.Legs, old.Schema
				rec.SinkState, rec.WasSet = old.SinkState, true // the next run removes what wasn't committed
				keepDecisions(&rec, old)
				return rec, err
			})
			if err != nil {
				return err
			}
		}

		// A new run of the schedule would discard this position.
		if entry.Route.Runs.Current.Failed {
			if err := c.UpdateRuns(ctx, entry.Name, func(runs *lease.Runs) { runs.Current.Failed = false }); err != nil {
				return err
			}
		}

		return c.restartPartition(ctx, entry.Name, partition)
	})
	return before, at, err
}

// withRecords tells a source where the partitions of the route's series are.
func withRecords(ctx context.Context, entry Entry, all []Checkpoint) context.Context {
	records := map[string]checkpoint.Record{}
	for _, cp := range all {
		if cp.Leg == route.LegOut && cp.Record.Series == entry.Route.Series {
			records[cp.Partition] = cp.Record
		}
	}

	return resume.WithRecords(ctx, records)
}

// findLostRecord returns an empty record for a partition that has claimed one in store. Otherwise it returns notFound.
func (c *Catalog) findLostRecord(ctx context.Context, store checkpoint.Store, entry Entry, partition string, notFound error) ([]Checkpoint, error) {
	claims, err := c.listClaims(ctx, store, entry)
	for _, cl := range claims {
		if cl.Partition == partition && cl.Leg == route.LegOut && (cl.exists || cl.mark.Store == store.Identity()) {
			return []Checkpoint{cl.Checkpoint}, nil
		}
	}

	return nil, cmp.Or(err, notFound)
}

// keepDecisions keeps what earlier runs did with the records after the new position, if it moves forward.
func keepDecisions(next *checkpoint.Record, old checkpoint.Record) {
	if next.Position.Compare(old.Position) < 0 {
		return
	}

	next.Choices, next.BranchVerdicts, next.Lettered = old.Choices, old.BranchVerdicts, old.Lettered
	next.MergedAt = old.MergedAt
	if _, isNumbered := next.Position.Number(); isNumbered {
		next.Verdicts = old.Verdicts
	}
}

// checkLegPositions refuses a position that all legs have passed, or that is inside a promised part. It reports
// whether a leg's position is before the route's. Legs commit first, so only a restore of its store does that.
func (c *Catalog) checkLegPositions(ctx context.Context, moved remedy.Partition, at message.Position) (hasRestoredLeg bool, _ error) {
	all, _, err := c.Checkpoints(ctx, moved.Spec.Name)
	if err != nil {
		return false, err
	}

	records := map[string]checkpoint.Record{}
	for _, cp := range all {
		if cp.Partition == moved.ID && (cp.Leg != route.LegOut || cp.Store == "") {
			records[cp.Leg] = cp.Record
		}
	}

	var positions []message.Position
	for _, leg := range records[route.LegOut].Legs {
		if leg.Removed {
			continue
		}

		record := records[leg.Record] // zero if its store is down
		positions = append(positions, record.Position)
		if end := record.PromisedEnd(); record.Position.Compare(at) < 0 && at.Compare(end) < 0 {
			return false, refuseBefore(moved, "output "+leg.Name+" has promised a part", end)
		}
	}

	if positions == nil {
		return false, nil
	}

	slowest := slices.MinFunc(positions, message.Position.Compare)
	if at.Compare(slowest) < 0 {
		return false, refuseBefore(moved, "its outputs skip the records that they have written", slowest)
	}

	isIncomplete := slices.ContainsFunc(all, func(cp Checkpoint) bool { return cp.Err != nil })
	return !isIncomplete && slowest.Compare(records[route.LegOut].Position) < 0, nil
}

// checkRereading refuses to go back if a step would give the restored leg other values than the other legs have got.
func checkRereading(moved remedy.Partition, old checkpoint.Record, at message.Position) error {
	for _, step := range steppath.Middlewares(moved.Spec) {
		if effects := step.Capabilities(); effects.Remembers && effects.Edits && at.Compare(old.Position) < 0 {
			return refuseBefore(moved, step.Type+" would give other values for records that it has seen", old.Position)
		}
	}

	return nil
}

func refuseBefore(moved remedy.Partition, reason string, first message.Position) error {
	return &Refusal{
		Route:  moved.Spec.Name,
		Reason: fmt.Sprintf("%s, so a partition can only move forward, to %s or later", reason, strings.TrimLeft(first.Sort, "0")),
		Hint:   remedy.StartOver(moved),
	}
}

// checkPosition refuses a position that would write the same records to two parts or
// batches.
func checkPosition(entry Entry, def definition, partition string, old checkpoint.Record, at message.Position) error {
	if def.sink.Repeat != route.RepeatByName && def.sink.Window == "" {
		return nil
	}

	if def.sink.MatchesParts && at.Compare(old.Position) <= 0 {
		return checkNoPromise(entry, old)
	}

	if last := old.PromisedEnd(); at.Compare(last) < 0 {
		return refuseBefore(remedy.Partition{Spec: def.Spec, ID: partition}, def.Spec.Output.Title()+" detects repeated records by the series of the whole route", last)
	}

	return nil
}

// checkNoPromise refuses to go back over a promised part. A fenced run may still create it, too late
// for the next run to compare its records.
func checkNoPromise(entry Entry, old checkpoint.Record) error {
	if len(old.Intents) == 0 {
		return nil
	}

	return &Refusal{
		Route:  entry.Name,
		Reason: fmt.Sprintf("part %s is promised but not finished, so its records could be written twice", old.Intents[0].Name),
		Hint:   "let the route run until that part is written, and try again",
	}
}

// restartPartition makes a partition continue at once from the record that has fenced its run.
func (c *Catalog) restartPartition(ctx context.Context, name, partition string) error {
	_, err := c.updateRoute(ctx, name, func(r *lease.Route) {
		if r.Restarts == nil {
			r.Restarts = map[string]uint64{}
		}

		r.Restarts[partition]++
	})
	return err
}

// wakePartitions makes waiting partitions retry at once. It writes the route unchanged,
// because they react to its revision. Running partitions continue.
func (c *Catalog) wakePartitions(ctx context.Context, name string) error {
	_, err := c.updateRoute(ctx, name, func(*lease.Route) {})
	return err
}

// resolvePosition asks the source of a route to parse a position.
func (c *Catalog) resolvePosition(ctx context.Context, entry Entry, def definition, partition, value string) (at message.Position, err error) {
	local, err := c.localPartition(ctx, entry.Name, partition)
	if err != nil {
		return at, err
	}

	source, err := c.cfg.Registry.Source(def.Spec, c.cfg.Env)
	if err != nil {
		return at, err
	}

	defer func() { err = errors.Join(err, source.Close()) }()
	at, err = c.seek(ctx, def.Spec, source, local, value)
	if connectors.Classify(err) == connectors.ClassPermanent {
		return at, &Refusal{Route: entry.Name, Reason: err.Error()}
	}

	return at, err
}

// localPartition returns a partition whose data this node can read.
func (c *Catalog) localPartition(ctx context.Context, name, partition string) (connectors.Partition, error) {
	stored, _, err := c.readPartition(ctx, name, partition)
	if err != nil {
		return connectors.Partition{}, err
	}

	if stored.Node != "" && stored.Node != c.cfg.Env.Node {
		return connectors.Partition{}, &Refusal{Route: name, Reason: fmt.Sprintf("the data of partition %s is on node %s", partition, stored.Node),
			Hint: "use --server to ask that node"}
	}

	return connectors.Partition{ID: stored.ID, Node: stored.Node, Weight: stored.Weight, Attributes: stored.Attributes,
		PartSource: stored.PartSource, PartNumber: stored.PartNumber}, nil
}

// seek converts a time, or a value of the source's own.
func (c *Catalog) seek(ctx context.Context, spec *route.Spec, source connectors.Source, partition connectors.Partition, value string) (message.Position, error) {
	if since, err := ParseTime(value, time.Now()); err == nil {
		seeker, err := c.timeSeeker(spec, source, since)
		if err != nil {
			return message.Position{}, err
		}

		return seeker.SeekTime(ctx, partition, since)
	}

	seeker, ok := connectors.As[connectors.Seeker](source)
	if !ok {
		return message.Position{}, &Refusal{Route: spec.Name, Reason: fmt.Sprintf("%s does not support setting a position", spec.Input.Title()),
			Hint: remedy.StartOver(remedy.Partition{Spec: spec, ID: partition.ID})}
	}

	return seeker.Seek(ctx, partition, value)
}
