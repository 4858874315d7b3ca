package catalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Position says where a changed route resumes if its old position may have another
// meaning. Besides the constants, it may be a time (ParseTime). That starts a new series
// there, and is also where a new route starts.
type Position string

const (
	// PositionAuto keeps the position if this is safe, and refuses the change
	// otherwise.
	PositionAuto Position = ""
	// PositionKeep keeps the position unchanged.
	PositionKeep Position = "keep"
	// PositionEarliest starts a new series at the beginning of the input.
	PositionEarliest Position = "earliest"
	// PositionLatest is in the dialect, but not supported yet.
	PositionLatest Position = "latest"
	// positionAfterCopies starts a new series after the records that an opposite mirror has copied into the input.
	positionAfterCopies Position = "after-copies"
)

// ApplyOptions are the options of Apply.
type ApplyOptions struct {
	Position Position
	// DryRun reports the changes without writing them.
	DryRun bool
	// File is the file name for error messages; optional.
	File string
	// LookupEnv returns the values of ${VAR}; nil leaves them unchanged.
	LookupEnv route.LookupEnv
	// Overrides replace values of the file.
	Overrides []route.Override
	// ExitOnEmpty sets exit_on_empty on the routes for which it returns true, whatever the file says.
	// It may be nil.
	ExitOnEmpty func(*route.Spec) bool
	// Prune deletes the routes that are not in the file, unless a route of the file is refused.
	Prune bool
	// Atomic makes all changes in one transaction, or none.
	Atomic bool

	// since is Position, if that is a time.
	since time.Time
	// note is the lease.Change.Note of the new versions.
	note string
	// with is part of the transaction that writes the route.
	with transaction
	// plan, if set, gets the writes of one route instead of the coordinator.
	plan *[]plannedWrite
}

// Outcome says how Apply changed one route.
type Outcome string

const (
	Created   Outcome = "created"
	Changed   Outcome = "changed"
	Unchanged Outcome = "unchanged"
	Refused   Outcome = "refused"
	Deleted   Outcome = "deleted"
	// Skipped means that the route differs from the file, and stays so for Result.Reason.
	Skipped Outcome = "skipped"
)

// Result describes how Apply changed one route, or would change it with DryRun.
type Result struct {
	Route      string
	Outcome    Outcome
	Generation uint64
	Guarantee  route.Guarantee
	// Position says where the route resumes, for display; "" if it is unchanged.
	Position string
	// IgnoredEarliest is set if PositionEarliest had no effect on a new route. It says where the route starts instead.
	IgnoredEarliest string
	// ResetReadsAll means that a new route skips records, which it reads after a reset.
	ResetReadsAll bool
	// Changes lists the changes that may give the position another meaning.
	Changes []string
	// Err is set if the outcome is Refused.
	Err error
	// Reason is set if the outcome is Skipped.
	Reason string
	// Diff compares the stored route with the file.
	Diff []route.Difference
	// Weaker has a sentence for each guarantee that the change lowers, and for each state that it leaves behind or may count into again.
	Weaker []string
	// Leftovers stay after a route is Deleted.
	Leftovers []Leftover

	// wanted is the hash of the definition in the file. Only ApplyOnce sets it, and it is never stored.
	wanted [sha256.Size]byte
}

func (r Result) isRefused() bool { return r.Outcome == Refused }

func refused(name string, err error) Result { return Result{Route: name, Outcome: Refused, Err: err} }

// maxOlderSpecs limits the older specs of a route. A spec is needed until the next
// claim of each partition whose record names its generation.
const maxOlderSpecs = 16

// Apply writes the routes of a file to the catalog. Routes that are not in the file
// stay unchanged, except with Prune. An invalid file (*Invalid) changes nothing. Otherwise
// each route succeeds or is refused independently, except with Atomic.
func (c *Catalog) Apply(ctx context.Context, file []byte, opts ApplyOptions) ([]Result, error) {
	switch opts.Position {
	case PositionAuto, PositionKeep, PositionEarliest, positionAfterCopies:
	case PositionLatest:
		return nil, &Refusal{Reason: "position latest is not supported yet", Hint: "use keep, earliest, or a time such as now"}
	default:
		var err error
		if opts.since, err = parseSince(string(opts.Position)); err != nil {
			return nil, &Refusal{Reason: "position: " + err.Error(), Hint: "use keep, earliest, after-copies, " + TimeForms}
		}
	}

	defs, _, err := decodeFile(c.cfg.Registry, file, opts.File, opts.LookupEnv, opts.Overrides)
	if err != nil {
		return nil, err
	}

	defs = slices.DeleteFunc(defs, func(def definition) bool { return def.Spec.IsDrainer() }) // their intakes store them
	for i, def := range defs {
		if opts.ExitOnEmpty != nil && opts.ExitOnEmpty(def.Spec) {
			if defs[i], err = c.decodeNew(def.Spec.Name, withKey(def.YAML, "exit_on_empty", "true")); err != nil {
				return nil, err
			}
		}
	}

	others, err := c.findNeighbors(ctx, defs...)
	if err != nil {
		return nil, err
	}

	if opts.Prune {
		others.forgetMirrorsExcept(defs)
	}

	if opts.Atomic {
		return c.applyAtomically(ctx, defs, others, opts)
	}

	results := applyEach(ctx, defs, func(i int) (Result, error) { return c.applyOne(ctx, defs[i], others, opts) })
	if opts.Prune {
		return c.prune(ctx, defs, results, opts.DryRun)
	}

	return results, nil
}

// applyEach calls apply with the index of each route, and turns its errors into results.
func applyEach(ctx context.Context, defs []definition, apply func(i int) (Result, error)) []Result {
	// Each route waits for the coordinator's disks. Concurrent writes share that time.
	out := make([]Result, len(defs))
	var group errgroup.Group
	group.SetLimit(maxConcurrentApplies)
	for i, def := range defs {
		group.Go(func() error {
			res, err := apply(i)
			if err != nil {
				res = Result{Route: def.Spec.Name, Outcome: Refused, Err: asOutOfTime(ctx, def.Spec.Name, err), Diff: res.Diff, Weaker: res.Weaker}
			}

			res.Guarantee = cmp.Or(res.Guarantee, def.inferred.Guarantee)
			out[i] = res
			return nil
		})
	}

	_ = group.Wait() // no goroutine returns an error
	return out
}

// maxConcurrentApplies is how many routes are applied at the same time.
const maxConcurrentApplies = 32

// asOutOfTime returns ErrOutOfTime if the deadline of ctx has passed. err alone cannot
// distinguish this from a coordinator that does not answer.
func asOutOfTime(ctx context.Context, name string, err error) error {
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return err
	}

	return fmt.Errorf("route %s: %w", name, ErrOutOfTime)
}

func (c *Catalog) applyOne(ctx context.Context, def definition, others neighbors, opts ApplyOptions) (res Result, err error) {
	entry, err := c.findSettled(ctx, def.Spec.Name)
	if err != nil {
		return Result{}, err
	}

	if def, err = c.withKeptDefaults(entry, def); err != nil {
		return Result{}, err
	}

	if old := c.storedOutboxSpec(entry); old != nil || def.Spec.Outbox != nil {
		res, err = c.applyWithOutbox(ctx, entry, old, def, others, opts)
	} else {
		res, err = c.storeRoute(ctx, entry, def, others, opts)
	}

	res.Guarantee = def.inferred.Guarantee
	if res.Outcome != Unchanged {
		c.describeChange(&res, entry, def)
	}

	// A change that is refused for its position comes with the advice to start again.
	mayStartAgain := opts.Position == PositionEarliest || opts.chosenStart() != "" || opts.Position == PositionAuto && len(res.Changes) > 0
	if entry != nil && res.Outcome != Unchanged && mayStartAgain {
		res.Weaker = append(res.Weaker, c.describeRecount(def.Spec)...)
	}

	return res, err
}

// newRoute returns the first generation of a route.
func (c *Catalog) newRoute(ctx context.Context, uid, spec string) lease.Route {
	return lease.Route{
		Format: lease.RouteFormat, IDFormat: message.IDFormat,
		UID: uid, Series: c.cfg.NewID(), Generation: 1, Spec: spec, Change: newChange(ctx, 1, ""),
	}
}

// storeRoute creates or changes a route. entry is the stored one, or nil.
func (c *Catalog) storeRoute(ctx context.Context, entry *Entry, def definition, others neighbors, opts ApplyOptions) (_ Result, err error) {
	name := def.Spec.Name
	for try := range maxTries {
		if try > 0 {
			if entry, err = c.findRoute(ctx, name); err != nil {
				return Result{}, err
			}
		}

		// A route that was first applied without after-copies would send all copies back.
		isFailBack := opts.Position == positionAfterCopies
		if entry != nil && entry.Route.Spec == def.YAML && (!isFailBack || entry.Route.AfterCopies) {
			res := Result{Route: name, Outcome: Unchanged, Generation: entry.Route.Generation}
			//advice:none programs read these values, and each command shows its cost
			if !opts.since.IsZero() {
				res.Position = "keeps its position; mqbctl checkpoint set moves it"
			} else if opts.Position == PositionEarliest {
				res.Position = "keeps its position; mqbctl checkpoint reset moves it"
			} else if isFailBack {
				res.Position = "keeps its position; for another fail-back, give it a new name"
			}

			return res, nil
		}

		if err := c.checkPositionOption(ctx, def.Spec, opts); err != nil {
			return Result{}, err
		}

		if err := others.check(def); err != nil {
			return Result{}, err
		}

		if entry == nil {
			res := Result{Route: name, Outcome: Created, Generation: 1}
			c.describeStart(&res, def.Spec, opts)
			if opts.DryRun {
				return res, nil
			}

			created := c.newRoute(ctx, c.cfg.NewID(), def.YAML)
			opts.setStart(&created)

			ok, err := c.putRoute(ctx, Entry{Name: name}, created, opts)
			if err != nil || ok {
				return res, err
			}

			continue
		}

		res, ok, err := c.changeRoute(ctx, *entry, def, opts)
		if err != nil || ok {
			return res, err
		}
	}

	return Result{}, fmt.Errorf("apply route %s: %w", name, ErrContended)
}

// describeStart tells in res where a new route starts.
func (c *Catalog) describeStart(res *Result, spec *route.Spec, opts ApplyOptions) {
	var start string
	switch source := c.cfg.Registry.DeclaredInput(spec).Source; {
	case opts.chosenStart() != "":
		res.Position = "starts " + opts.chosenStart()
		return
	case source.StartsAtEnd:
		start, res.ResetReadsAll = "starts with new records", true
	case source.StartsAtGroup:
		start, res.ResetReadsAll = "starts at its group's offsets, if it has any", true
	case source.Start != "":
		start = "starts " + source.Start
	default:
		res.Position = "starts at the beginning"
		return
	}

	res.Position = start
	if opts.Position == PositionEarliest {
		res.Position, res.IgnoredEarliest = start+" (earliest has no effect on a new route)", start
	}

	if res.ResetReadsAll {
		res.Position += "; mqbctl checkpoint reset reads all" //advice:none programs read this value, and the command shows its cost
	}
}

// changeRoute writes a new generation of entry. ok is false if another writer was
// faster.
func (c *Catalog) changeRoute(ctx context.Context, entry Entry, def definition, opts ApplyOptions) (res Result, ok bool, err error) {
	next := entry.Route
	next.Generation++
	next.Spec, next.Change = def.YAML, newChange(ctx, next.Generation, opts.note)
	next.Older = nil
	res = Result{Route: entry.Name, Outcome: Changed, Generation: next.Generation, Position: "resumes at its position"}

	if def.Spec.Schedule == nil {
		next.Runs = lease.Runs{}
	}

	var redivision string
	old, err := c.decodeStored(entry, entry.Route.Spec)
	if err != nil {
		// It was written by a newer version of mqb.
		res.Changes = []string{"the old spec cannot be read"}
	} else if change := c.findAbandoningChange(old.Spec, def.Spec); change != "" {
		return res, false, &Refusal{
			Route:  entry.Name,
			Reason: "this change of " + change + " would lose messages: " + old.Spec.Input.Type + " would keep them for sessions that nobody reads",
			Hint:   "apply it under another name, and delete this route when both have caught up; messages in between arrive twice",
		}
	} else {
		res.Changes, next.FormerOutput = old.positionChanges(def), old.formerOutput(def, entry.Route.FormerOutput)
		if redivision, err = c.findRedivision(ctx, entry, old, def); err != nil {
			return res, false, err
		}
	}

	// The next run of such a schedule starts at the beginning anyway.
	needsNoPosition := (len(res.Changes) > 0 || redivision != "") && def.Spec.Schedule != nil && def.Spec.Schedule.ReadsAll && !next.Runs.IsRunning()
	if opts.Position == PositionEarliest || opts.chosenStart() != "" || needsNoPosition {
		next.Series, res.Position = c.cfg.NewID(), "starts again "+cmp.Or(opts.chosenStart(), "at the beginning")
		next.Rewind()
		opts.setStart(&next)

		if opts.DryRun {
			return res, true, nil
		}

		err := c.withStore(ctx, def.Spec, func(store checkpoint.Store) error {
			// A record of a newer format refuses the change, and then nothing may be written.
			if _, err := c.listRecords(ctx, store, next.UID); err != nil {
				return err
			}

			if err := c.keepReplaced(ctx, entry); err != nil {
				return err
			}

			return c.startSeries(ctx, store, entry, next)
		})
		return res, err == nil, err
	}

	if redivision != "" {
		return res, false, &Refusal{
			Route:  entry.Name,
			Reason: "its positions cannot be kept: " + redivision,
			Hint:   def.adviseOnChange(old, false),
		}
	}

	if len(res.Changes) > 0 && opts.Position == PositionAuto {
		return res, false, &Refusal{
			Route:  entry.Name,
			Reason: "its position may have another meaning now: " + strings.Join(res.Changes, ", "),
			Hint:   def.adviseOnChange(old, true),
		}
	}

	if err == nil {
		if err := c.checkSameStore(ctx, entry, old, def); err != nil {
			return res, false, err
		}

		if old.sink.Repeat == route.RepeatByName || len(entry.Route.Older) > 0 {
			if next.Older, err = c.neededSpecs(ctx, entry, old); err != nil {
				return res, false, err
			}
		}
	}

	if opts.DryRun {
		return res, true, nil
	}

	if err == nil {
		if res.Weaker, err = c.moveRetired(ctx, entry, old, def); err != nil {
			return res, false, err
		}
	}

	ok, err = c.putRoute(ctx, entry, next, opts)
	return res, ok, err
}

// adviseOnChange returns the hint for a change from old after which the positions may be wrong. old has no Spec if it can't be read.
func (d definition) adviseOnChange(old definition, mayKeep bool) string {
	return remedy.RouteChanged(remedy.Partition{Spec: d.Spec}, mayKeep, old.Spec != nil && old.sameOutputs(d))
}

// checkSameStore refuses to keep a position if the new generation would not find its
// record, because it has another name or is in another store.
func (c *Catalog) checkSameStore(ctx context.Context, entry Entry, old, def definition) error {
	name := entry.Name
	hint := def.adviseOnChange(old, false)
	if old.Spec.SharedStorage != def.Spec.SharedStorage {
		return &Refusal{Route: name, Reason: "shared_storage changes the names of its partitions", Hint: hint}
	}

	if old.sameStore(def) && (old.sameOutputs(def) || old.keepsSingleOutput(def)) {
		return c.checkFormerOutput(ctx, entry, old, def)
	}

	var before, after string
	for _, target := range []struct {
		routeSpec *route.Spec
		into      *string
	}{{old.Spec, &before}, {def.Spec, &after}} {
		err := c.withStore(ctx, target.routeSpec, func(store checkpoint.Store) error {
			*target.into = store.Identity()
			return nil
		})
		if err != nil {
			return err
		}
	}

	if before != after {
		//advice:none the positions only move to another store
		way := "move it with `mqbctl checkpoint adopt " + name + " --store URL` and apply again"
		if old.sink.Repeat == route.RepeatByTransaction || def.sink.Repeat == route.RepeatByTransaction {
			way = "if both lead to the same database, keep the old address; otherwise run the old and the new output in a fanout first, then remove the old one"
		}

		return &Refusal{Route: name, Reason: fmt.Sprintf("its position is in %s, but the new spec uses %s", before, after), Hint: way + "; or " + hint}
	}

	return c.checkFormerOutput(ctx, entry, old, def)
}

// checkFormerOutput refuses to remove the output that was the only one while it still has a position.
func (c *Catalog) checkFormerOutput(ctx context.Context, entry Entry, old, def definition) error {
	if former := entry.Route.FormerOutput; !old.hasTarget(former) || def.hasTarget(former) {
		return nil
	}

	return c.withStore(ctx, old.Spec, func(store checkpoint.Store) error { return c.checkRecordsMoved(ctx, entry, store) })
}

// neededSpecs returns the older specs that are still needed to finish promised parts, or to let
// outputs catch up. These are the specs of all generations that a record names. It includes the
// generation that is being replaced if that has parts or several outputs, because its runs may go
// on until their records are claimed again.
func (c *Catalog) neededSpecs(ctx context.Context, entry Entry, old definition) (map[uint64]string, error) {
	out := map[uint64]string{}
	if len(entry.Route.Older) > 0 {
		needed, isKnown := c.namedGenerations(ctx, entry, old)
		for generation, spec := range entry.Route.Older {
			if needed[generation] || !isKnown {
				out[generation] = spec
			}
		}
	}

	if old.sink.Repeat == route.RepeatByName {
		out[entry.Route.Generation] = entry.Route.Spec
	}

	if len(out) > maxOlderSpecs {
		return nil, &Refusal{
			Route:  entry.Name,
			Reason: fmt.Sprintf("parts of %d older generations are unfinished", len(out)),
			Hint:   "wait until its partitions run again; mqbctl leases shows why they do not",
		}
	}

	return out, nil
}

// namedGenerations returns the generations that the owners and the records of a route name. isKnown is
// false if some can't be read, since those may name any.
func (c *Catalog) namedGenerations(ctx context.Context, entry Entry, old definition) (named map[uint64]bool, isKnown bool) {
	// An owner may not have claimed its record yet. It claims before it ends, so read the owners first.
	named = map[uint64]bool{}
	owners, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Owners(entry.Name))
	for _, kv := range owners {
		owner, decodeErr := lease.Decode[lease.Owner](kv.Value)
		named[owner.Generation], err = true, errors.Join(err, decodeErr)
	}

	isRetired, retiredErr := c.findRetired(ctx, entry)
	return named, errors.Join(err, retiredErr, c.withStore(ctx, old.Spec, func(store checkpoint.Store) error {
		records, err := c.listRecords(ctx, store, entry.Route.UID)
		for _, cp := range records {
			err = errors.Join(err, cp.Err)
			for _, in := range cp.Record.Intents {
				named[in.Generation] = true
			}

			if isRetired(cp.Partition) {
				continue // its last run has ended with all outputs at the same position
			}

			named[cp.Record.Generation] = true
			for _, leg := range cp.Record.Legs {
				named[leg.Generation] = named[leg.Generation] || !leg.Removed
			}
		}

		return errors.Join(err, c.checkRecordsMoved(ctx, entry, store))
	})) == nil
}
