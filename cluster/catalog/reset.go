package catalog

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Checkpoint is one checkpoint record of a route.
type Checkpoint struct {
	Partition, Leg string
	Key            string
	Record         checkpoint.Record
	// Store is set if the record is not in the store of the route, but in one of its outputs.
	Store string
	// Err is set if this record cannot be read.
	Err error
}

// Checkpoints returns the records of a route and the name of their store.
func (c *Catalog) Checkpoints(ctx context.Context, name string) (list []Checkpoint, store string, err error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, "", err
	}

	err = c.withStore(ctx, def.Spec, func(opened checkpoint.Store) error {
		store = opened.Identity()
		list, err = c.readRecords(ctx, opened, entry.Route.UID)
		return err
	})
	if err != nil {
		return nil, "", err
	}

	listed := []string{store}
	for name, spec := range c.transactionalLegs(def.Spec) {
		err := c.withStore(ctx, spec, func(opened checkpoint.Store) error {
			if slices.Contains(listed, opened.Identity()) {
				return nil
			}

			listed = append(listed, opened.Identity())
			records, err := c.readRecords(ctx, opened, entry.Route.UID)
			for _, cp := range records {
				// The route's record stays behind in an output that was the only one.
				isStale := cp.Leg == route.LegOut && slices.ContainsFunc(list, func(own Checkpoint) bool { return own.Key == cp.Key })
				if cp.Store = opened.Identity(); !isStale {
					list = append(list, cp)
				}
			}

			return err
		})
		if err != nil { // an output that is down must not hide the others
			list = append(list, Checkpoint{Partition: "*", Leg: name, Store: spec.Output.Type, Err: err})
		}
	}

	return list, store, nil
}

// transactionalLegs yields the legs of a composed output that keep their records themselves: the
// name, and a route with only that output, whose store is that of the leg.
func (c *Catalog) transactionalLegs(spec *route.Spec) iter.Seq2[string, *route.Spec] {
	return func(yield func(string, *route.Spec) bool) {
		// Reading the secrets decodes the route again, which would bring back all outputs. If one
		// is missing, OpenStore reports it.
		if filled, err := spec.WithSecrets(); err == nil {
			spec = filled
		}

		for _, leg := range spec.Outputs() {
			single := *spec
			single.Output = *leg.Endpoint
			if leg.Through != nil && route.OutputCapabilities(&single, c.cfg.Registry).Repeat == route.RepeatByTransaction && !yield(leg.Name, &single) {
				return
			}
		}
	}
}

// withAllStores opens the store of a route, followed by the other stores of its legs.
func (c *Catalog) withAllStores(ctx context.Context, spec *route.Spec, use func([]checkpoint.Store) error) error {
	return c.withStore(ctx, spec, func(first checkpoint.Store) (err error) {
		stores := []checkpoint.Store{first}
		for name, single := range c.transactionalLegs(spec) {
			store, closeStore, openErr := c.cfg.OpenStore(ctx, single)
			if openErr != nil {
				return fmt.Errorf("route %s: open the checkpoint store of output %s: %w", spec.Name, name, openErr)
			}

			defer func() { err = errors.Join(err, closeStore()) }()
			if !hasStore(stores, store.Identity()) {
				stores = append(stores, store)
			}
		}

		return use(stores)
	})
}

func hasStore(stores []checkpoint.Store, identity string) bool {
	return slices.ContainsFunc(stores, func(store checkpoint.Store) bool { return store.Identity() == identity })
}

func (c *Catalog) withStore(ctx context.Context, spec *route.Spec, use func(checkpoint.Store) error) error {
	store, closeStore, err := c.cfg.OpenStore(ctx, spec)
	if err != nil {
		return fmt.Errorf("route %s: open the checkpoint store: %w", spec.Name, err)
	}

	return errors.Join(use(store), closeStore())
}

// listRecords returns the records of a route for a change. It refuses if a newer release wrote one.
func (c *Catalog) listRecords(ctx context.Context, store checkpoint.Store, uid string) ([]Checkpoint, error) {
	records, err := c.readRecords(ctx, store, uid)
	for _, cp := range records {
		if errors.As(cp.Err, new(*stateformat.TooNewError)) {
			return nil, fmt.Errorf("partition %s in %s: %w", cp.Partition, store.Identity(), cp.Err)
		}
	}

	return records, err
}

func (c *Catalog) readRecords(ctx context.Context, store checkpoint.Store, uid string) ([]Checkpoint, error) {
	entries, err := c.listEntries(ctx, store, uid)
	if err != nil {
		return nil, fmt.Errorf("list checkpoints in %s: %w", store.Identity(), err)
	}

	out := make([]Checkpoint, 0, len(entries))
	for _, entry := range entries {
		cp := Checkpoint{Key: entry.Key, Record: entry.Record, Err: entry.Err}
		if seg := strings.Split(entry.Key, "/"); len(seg) == 5 {
			cp.Partition, _ = url.PathUnescape(seg[3])
			cp.Leg, _ = url.PathUnescape(seg[4])
		}

		out = append(out, cp)
	}

	return out, nil
}

// RemoveCheckpoints deletes the records of a route from the stores in the user's databases.
// The route must not run again.
func (c *Catalog) RemoveCheckpoints(ctx context.Context, name string) error {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return err
	}

	prefix := checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: entry.Route.UID}.Prefix()
	return c.withAllStores(ctx, def.Spec, func(stores []checkpoint.Store) (err error) {
		for _, store := range stores {
			if _, err := c.listRecords(ctx, store, entry.Route.UID); errors.As(err, new(*stateformat.TooNewError)) {
				return err
			}
		}

		for _, store := range stores {
			if remover, ok := store.(checkpoint.Remover); ok {
				err = errors.Join(err, remover.Remove(ctx, prefix))
			}
		}

		return err
	})
}

// Reset resets a route, or one partition, to the start of its input. It returns the old
// records. A whole route gets a new series, and running owners are fenced by a new
// epoch. A single partition keeps its series, so this is refused if the output uses the
// series to detect repeated records.
func (c *Catalog) Reset(ctx context.Context, name, partition string) ([]Checkpoint, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, err
	}

	reading := ctx
	if partition != "" {
		reading = staleread.Allow(ctx) // each Swap checks the record that it replaces
	}

	var before []Checkpoint
	err = c.withStore(ctx, def.Spec, func(store checkpoint.Store) error {
		if before, err = c.listRecords(reading, store, entry.Route.UID); err != nil {
			return err
		}

		if partition != "" {
			before, err = c.resetPartition(ctx, store, entry, def, before, partition)
			return err
		}

		next := entry.Route
		next.Generation++
		next.Series = c.cfg.NewID()
		next.Rewind()
		next.Older = nil // a new series has no intents
		return c.startSeries(ctx, store, entry, next)
	})
	return before, err
}

func (c *Catalog) resetPartition(ctx context.Context, store checkpoint.Store, entry Entry, def definition, all []Checkpoint, partition string) ([]Checkpoint, error) {
	if caps := def.sink; caps.Repeat == route.RepeatByName && !caps.MatchesParts || caps.Window != "" {
		return nil, &Refusal{
			Route:  entry.Name,
			Reason: fmt.Sprintf("cannot reset only partition %s: %s detects repeated records by the series of the whole route", partition, def.Spec.Output.Title()),
			Hint:   remedy.StartOver(remedy.Partition{Spec: def.Spec, ID: partition}),
		}
	}

	reset, err := recordsOf(entry, all, partition)
	if errors.Is(err, ErrNotFound) {
		reset, err = c.recreateRecord(ctx, store, entry, partition)
	}

	if err != nil {
		return nil, err
	}

	for _, cp := range reset {
		if err := checkNoPromise(entry, cp.Record); err != nil && def.sink.MatchesParts {
			return nil, err
		}
	}

	// Mark it first, or a run that finds no position might start at the end of the input.
	if _, err := c.updateRoute(ctx, entry.Name, func(r *lease.Route) {
		if !r.IsRewound(partition) {
			r.RewoundPartitions = append(r.RewoundPartitions, partition)
		}
	}); err != nil {
		return nil, err
	}

	for i, cp := range reset {
		err := c.overrideRecord(ctx, store, entry, cp, func(old checkpoint.Record) (checkpoint.Record, error) {
			reset[i].Record = old
			if err := checkNoPromise(entry, old); err != nil && def.sink.MatchesParts {
				return old, err // the run has committed since the first check
			}

			return c.startRecord(ctx, entry, partition, old)
		})
		if err != nil {
			return nil, err
		}
	}

	return reset, c.restartPartition(ctx, entry.Name, partition)
}

// recreateRecord gives an empty record to a partition that has lost its own, or has left it in another store.
// It returns the records of the partition.
func (c *Catalog) recreateRecord(ctx context.Context, store checkpoint.Store, entry Entry, partition string) ([]Checkpoint, error) {
	uid, err := c.clusterUID(ctx)
	if err != nil {
		return nil, err
	}

	claims, err := c.listClaims(ctx, store, entry)
	for _, cl := range claims {
		if cl.Partition == partition && cl.Leg == route.LegOut && !cl.exists {
			err = c.adoptRecord(ctx, store, entry, uid, cl)
		}
	}

	if err != nil {
		return nil, err
	}

	all, err := c.listRecords(ctx, store, entry.Route.UID)
	if err != nil {
		return nil, err
	}

	return recordsOf(entry, all, partition)
}

// recordsOf returns the records of one partition.
func recordsOf(entry Entry, all []Checkpoint, partition string) ([]Checkpoint, error) {
	found := slices.DeleteFunc(slices.Clone(all), func(cp Checkpoint) bool { return cp.Partition != partition })
	if len(found) == 0 {
		return nil, fmt.Errorf("route %s: partition %s: checkpoint %w", entry.Name, partition, ErrNotFound)
	}

	return found, nil
}

// startSeries writes next, which has a new series and generation, and resets all
// records of the route. It writes the route first. From then on each new claim starts
// at the beginning, because the series differs from that of the record. So a crash
// after this step does not undo the reset. The second step fences runs of the old
// series.
//
// store belongs to the new generation. The claimed marks are deleted in the same transaction
// as the route is written, so that no claim finds a mark of the old store. Until its first claim,
// which writes a mark, a partition of the new series has no position that a mark could protect.
func (c *Catalog) startSeries(ctx context.Context, store checkpoint.Store, entry Entry, next lease.Route) error {
	claims, err := c.listSeriesRecords(ctx, store, entry)
	if err != nil {
		return err
	}

	key := c.cfg.Keys.Route(entry.Name)
	res, err := c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(key, entry.Revision)},
		[]lease.Op{lease.Put(key, lease.Encode(next)), lease.DeletePrefix(c.cfg.Keys.ClaimedBy(next.UID))})
	if err == nil && !res.Succeeded {
		err = ErrContended
	}

	if err != nil {
		return fmt.Errorf("reset route %s: %w", entry.Name, err)
	}

	after := Entry{Name: entry.Name, Route: next, Revision: res.Revision}
	if _, err := forEachClaim(claims, func(_ int, cl claim) error { return c.rewindRecord(ctx, after, cl) }); err != nil {
		return fmt.Errorf("%w; the reset is incomplete (run the command again)", err)
	}

	return nil
}

// listSeriesRecords returns the records of a route in store, and those that were claimed but are missing there.
// Either the store has changed, or they are lost.
func (c *Catalog) listSeriesRecords(ctx context.Context, store checkpoint.Store, entry Entry) (claims []claim, err error) {
	records, err := c.listRecords(ctx, store, entry.Route.UID)
	if err != nil {
		return nil, err
	}

	marks, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.ClaimedBy(entry.Route.UID))
	if err != nil {
		return nil, fmt.Errorf("route %s: list claims: %w", entry.Name, err)
	}

	exists := map[string]bool{}
	for _, cp := range records {
		claims, exists[cp.Key] = append(claims, claim{Checkpoint: cp, store: store, exists: true}), true
	}

	for _, kv := range marks {
		// One of several outputs may have its own store. Its next claim starts the new series there.
		if cp, ok := c.parseMark(entry.Route.UID, kv.Key); ok && cp.Leg == route.LegOut && !exists[cp.Key] {
			claims = append(claims, claim{Checkpoint: cp, store: store})
		}
	}

	return claims, nil
}

// parseMark returns the place of the record that a claimed mark belongs to.
func (c *Catalog) parseMark(uid, mark string) (cp Checkpoint, ok bool) {
	seg := strings.Split(strings.TrimPrefix(mark, c.cfg.Keys.ClaimedBy(uid)), "/")
	if len(seg) != 2 {
		return cp, false
	}

	cp.Partition, _ = url.PathUnescape(seg[0])
	cp.Leg, _ = url.PathUnescape(seg[1])
	cp.Key = checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: uid, Partitioning: "1", Partition: cp.Partition, Leg: cp.Leg}.String()
	return cp, true
}

// createRecord creates a missing record at the start of the input, unless a run is faster.
func (c *Catalog) createRecord(ctx context.Context, entry Entry, cl claim) error {
	rec, err := c.startRecord(ctx, entry, cl.Partition, checkpoint.Record{})
	if err != nil {
		return err
	}

	if err := cl.store.Swap(ctx, cl.Key, 0, rec); err != nil && !errors.Is(err, checkpoint.ErrConflict) {
		return fmt.Errorf("route %s partition %s: create the checkpoint: %w", entry.Name, cl.Partition, err)
	}

	return nil
}

// rewindRecord replaces a record with one at the start of the input, and writes its claimed mark. Its new epoch
// fences the current run. It keeps a record that a run of the new series or a later reset has written.
func (c *Catalog) rewindRecord(ctx context.Context, entry Entry, cl claim) error {
	if !cl.exists {
		if err := c.createRecord(ctx, entry, cl); err != nil {
			return err
		}
	}

	isReset := func(now checkpoint.Record) bool {
		return now.Series == entry.Route.Series || now.Series != cl.Record.Series && now.Generation > entry.Route.Generation
	}
	rec, err := c.replaceRecord(ctx, cl.store, entry, cl.Checkpoint, isReset, func(old checkpoint.Record) (checkpoint.Record, error) {
		return c.startRecord(ctx, entry, cl.Partition, old)
	})
	if err != nil || cl.Leg != route.LegOut {
		return err
	}

	// A run may have written a newer mark, and a later version of the route may have another store.
	key := c.cfg.Keys.Claimed(entry.Route.UID, cl.Partition, cl.Leg)
	_, err = c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.Absent(key), lease.ModRevisionIs(c.cfg.Keys.Route(entry.Name), entry.Revision)},
		[]lease.Op{lease.Put(key, lease.Encode(lease.Claimed{Store: cl.store.Identity(), Epoch: rec.Epoch, Version: rec.Version}))})
	if err != nil {
		return fmt.Errorf("route %s partition %s: write the claimed mark: %w", entry.Name, cl.Partition, err)
	}

	return nil
}

// replaceRecord replaces the current record with the result of next and returns it. It
// retries if another writer was faster. It returns the current record if done returns
// true.
func (c *Catalog) replaceRecord(ctx context.Context, store checkpoint.Store, entry Entry, cp Checkpoint,
	done func(now checkpoint.Record) bool, next func(old checkpoint.Record) (checkpoint.Record, error)) (checkpoint.Record, error) {
	fail := func(err error) (checkpoint.Record, error) {
		return checkpoint.Record{}, fmt.Errorf("route %s partition %s: write the checkpoint: %w", entry.Name, cp.Partition, err)
	}
	for range maxTries {
		// An old record will do for a Swap, which checks it.
		old, err := store.Load(staleread.Allow(ctx), cp.Key)
		if err != nil || done(old) {
			old, err = store.Load(ctx, cp.Key)
		}

		// An owner that died or froze during a commit holds the lock until its session is ended below.
		if locked, ok := errors.AsType[*checkpoint.LockedError](err); ok && locked.Committed.Session != "" {
			old, err = locked.Committed, nil
		}

		if err != nil {
			return fail(err)
		}

		if done(old) {
			return old, nil
		}

		rec, err := next(old)
		if err != nil {
			return fail(err)
		}

		// End the owner's session first, as a claim does. It may freeze with a lock on the row, also after
		// the swap, when no record names it any more.
		ender, canEnd := store.(checkpoint.SessionEnder)
		if canEnd = canEnd && old.Session != ""; canEnd {
			if err := ender.EndSession(ctx, old.Session); err != nil {
				return fail(err)
			}
		}

		switch err := store.Swap(ctx, cp.Key, old.Version, rec); {
		case err == nil:
			return rec, nil
		case errors.Is(err, checkpoint.ErrConflict), errors.Is(err, checkpoint.ErrLocked) && canEnd:
		default:
			return fail(err)
		}
	}

	return fail(ErrContended)
}

// startRecord returns a record without position and intents, with an unused epoch above
// that of old (invariant 6).
func (c *Catalog) startRecord(ctx context.Context, entry Entry, partition string, old checkpoint.Record) (checkpoint.Record, error) {
	uid, err := c.clusterUID(ctx)
	if err != nil {
		return checkpoint.Record{}, err
	}

	if old.ClusterUID != "" && old.ClusterUID != uid {
		return checkpoint.Record{}, fmt.Errorf("%w cluster (%s)", checkpoint.ErrForeign, old.ClusterUID)
	}

	epoch, err := c.epochAbove(ctx, entry, partition, old.Epoch)
	if err != nil {
		return checkpoint.Record{}, err
	}

	return checkpoint.Record{
		V: 1, ClusterUID: uid, RouteUID: entry.Route.UID, Series: entry.Route.Series, Generation: entry.Route.Generation,
		Epoch: epoch, Run: "reset-" + c.cfg.NewID(), Version: old.Version + 1,
	}, nil
}

func (c *Catalog) clusterUID(ctx context.Context) (string, error) {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.ClusterUID())
	if err != nil {
		return "", fmt.Errorf("read the cluster's uid: %w", err)
	}

	if kv == nil {
		return "", errors.New("the cluster has no uid yet")
	}

	return string(kv.Value), nil
}

// epochAbove returns an unused epoch above floor (invariant 6).
func (c *Catalog) epochAbove(ctx context.Context, entry Entry, partition string, floor uint64) (uint64, error) {
	if err := c.epochs.RaiseEpoch(ctx, entry.Route.UID, partition, floor); err != nil {
		return 0, err
	}

	return c.epochs.NextEpoch(ctx, entry.Route.UID, partition)
}

// ResetWarning says why a route would stop after Reset or ResetToTime of all its partitions, and what to do
// instead. It is "" if the outputs accept a new series.
func (c *Catalog) ResetWarning(ctx context.Context, name string) (string, error) {
	_, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return "", err
	}

	for _, leg := range def.Spec.Outputs() {
		//advice:none the command that moves the route prints it, before its cost
		const orSkip = ", or first set existing_parts: skip to "

		var alternative string
		sink := c.cfg.Registry.DeclaredOutput(leg).Sink
		switch ownsParts := sink.Repeat == route.RepeatByName && !sink.MatchesParts; {
		case ownsParts && def.Spec.InputCapabilities().Consumes: // existing_parts can't help
		case def.Spec.ExistingParts == "skip":
			continue
		case sink.Repeat == route.RepeatByTruncation:
			alternative = orSkip + "append to them"
		case ownsParts:
			alternative = orSkip + "add only the records that they lack; that loses records if the input was created again"
		default:
			continue
		}

		return fmt.Sprintf("after this move, route %s stops at the files that it has written "+
			"(give it a new path and use --position instead%s)", name, alternative), nil
	}

	return "", nil
}
