package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Adoption describes how Adopt changed one record, or would change it with DryRun.
type Adoption struct {
	Partition, Leg string
	// Finding says why no run can resume from the unchanged record.
	Finding string
	// Action says how Adopt fixes it.
	Action string
	// Record is the record before the change. Runs resume at its position.
	Record checkpoint.Record
}

// AdoptOptions are the options of Adopt.
type AdoptOptions struct {
	// Store moves all records of the route to this checkpoint_store; "" leaves them in
	// their store.
	Store string
	// DryRun reports the changes without writing them.
	DryRun bool
}

// Adopt changes the records of a route so that runs can resume from them. An operator
// uses it for records that runs refuse: those of another cluster, of a newer generation
// or another series than a restored coordinator knows, or older than the claimed mark.
// With Store it moves the records to another store. It returns the changed records.
func (c *Catalog) Adopt(ctx context.Context, name string, opts AdoptOptions) ([]Adoption, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return nil, err
	}

	ctx = withDryRun(ctx, opts.DryRun)
	if opts.Store != "" {
		return c.moveStore(ctx, entry, def, opts)
	}

	var out []Adoption
	err = c.withAllStores(ctx, def.Spec, func(stores []checkpoint.Store) error {
		if !def.isComposed() && def.sink.Repeat == route.RepeatByTransaction {
			stores = append(stores, coordinator.New(c.cfg.Coordinator, c.cfg.Keys)) // for records that no run has moved yet
		}

		claims, err := c.listAllClaims(ctx, stores, entry)
		if err != nil {
			return err
		}

		uid, err := c.clusterUID(ctx)
		if err != nil {
			return err
		}

		source := c.cfg.Registry.DeclaredInput(def.Spec).Source
		if source.Resume == route.ResumeAtPosition {
			markLegsBehind(claims)
		}

		var found []claim
		for _, cl := range claims {
			adoption, err := cl.planAdoption(entry, def.Spec, source, uid, cl.store.Identity())
			if err != nil {
				return err
			}

			if adoption != nil {
				out, found = append(out, *adoption), append(found, cl)
			}
		}

		if opts.DryRun {
			return nil
		}

		adopted, err := forEachClaim(found, func(_ int, cl claim) error { return c.adoptRecord(ctx, cl.store, entry, uid, cl) })
		if err != nil {
			return fmt.Errorf("%w; adopted %d of %d records (run the command again for the rest)", err, adopted, len(found))
		}

		if len(found) == 0 {
			return nil
		}

		return c.wakePartitions(ctx, entry.Name)
	})
	return out, err
}

// claim is a record and the coordinator's claimed mark for it. Either may be missing.
type claim struct {
	Checkpoint
	store        checkpoint.Store
	exists       bool
	mark         *lease.Claimed
	markRevision int64
	isBehind     bool // see resume.LegWentBack
	// ofRoute is the position of the route in this partition, if its input has positions.
	ofRoute *message.Position
}

func markLegsBehind(claims []claim) {
	ofRoute := map[string]checkpoint.Record{}
	for _, cl := range claims {
		if cl.Leg == route.LegOut {
			ofRoute[cl.Partition] = cl.Record
		}
	}

	for i, cl := range claims {
		record := ofRoute[cl.Partition]
		claims[i].ofRoute = &record.Position
		claims[i].isBehind = slices.ContainsFunc(record.Legs, func(leg checkpoint.Leg) bool {
			return leg.Record == cl.Leg && resume.LegWentBack(record, leg, cl.Record)
		})
	}
}

// listAllClaims lists the claims in the stores of withAllStores. It leaves out records that an
// earlier version of the route left in one store, and that now belong in another one.
func (c *Catalog) listAllClaims(ctx context.Context, stores []checkpoint.Store, entry Entry) (all []claim, err error) {
	for i, store := range stores {
		claims, err := c.listClaims(ctx, store, entry)
		if err != nil {
			return nil, err
		}

		all = append(all, slices.DeleteFunc(claims, func(cl claim) bool {
			if holder := resume.Holder(cl.mark, stores); holder != nil {
				return holder.Identity() != store.Identity()
			}

			return cl.Leg == route.LegOut && i > 0
		})...)
	}

	return all, nil
}

func (c *Catalog) listClaims(ctx context.Context, store checkpoint.Store, entry Entry) ([]claim, error) {
	records, err := c.listRecords(ctx, store, entry.Route.UID)
	if err != nil {
		return nil, err
	}

	kvs, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.ClaimedBy(entry.Route.UID))
	if err != nil {
		return nil, fmt.Errorf("route %s: list claims: %w", entry.Name, err)
	}

	claims := make([]claim, len(records))
	byMark := make(map[string]int, len(records))
	for i, cp := range records {
		claims[i] = claim{Checkpoint: cp, store: store, exists: true}
		byMark[c.cfg.Keys.Claimed(entry.Route.UID, cp.Partition, cp.Leg)] = i
	}

	for _, kv := range kvs {
		at, exists := byMark[kv.Key]
		if !exists {
			cp, ok := c.parseMark(entry.Route.UID, kv.Key)
			if !ok {
				continue
			}

			at = len(claims)
			claims = append(claims, claim{Checkpoint: cp, store: store})
		}

		mark, err := lease.Decode[lease.Claimed](kv.Value)
		if err != nil {
			return nil, fmt.Errorf("route %s: %s: %w", entry.Name, kv.Key, err)
		}

		claims[at].mark, claims[at].markRevision = &mark, kv.ModRevision
	}

	// A transactional output among several keeps its record in its own store.
	return slices.DeleteFunc(claims, func(cl claim) bool {
		return !cl.exists && cl.Leg != route.LegOut && cl.mark.Store != store.Identity()
	}), nil
}

// planAdoption says why runs cannot resume from the record and how to fix it. It
// returns nil if they can.
func (cl claim) planAdoption(entry Entry, spec *route.Spec, source route.SourceCapabilities, uid, store string) (*Adoption, error) {
	refuse := func(reason, hint string) (*Adoption, error) {
		return nil, &Refusal{Route: entry.Name, Reason: fmt.Sprintf("partition %s: %s", cl.Partition, reason), Hint: hint}
	}
	rec, partition := cl.Record, remedy.Partition{Spec: spec, ID: cl.Partition}
	switch {
	case cl.Err != nil:
		return refuse("its record cannot be read: "+cl.Err.Error(), remedy.RecordDamaged(partition))
	case rec.MovedTo != "":
		return refuse("its record was moved to "+rec.MovedTo, "name that store with --store")
	}

	var why, then []string
	if cl.exists {
		if rec.ClusterUID != uid {
			why = append(why, "the record belongs to cluster "+rec.ClusterUID+", this is "+uid)
			then = append(then, "moves it to this cluster")
		}

		if rec.Generation > entry.Route.Generation {
			why = append(why, fmt.Sprintf("the record was claimed for generation %d, the coordinator knows %d", rec.Generation, entry.Route.Generation))
			if len(rec.Intents) > 0 {
				return refuse(why[len(why)-1]+", and that generation promised the part "+rec.Intents[0].Name,
					fmt.Sprintf("apply the file that the route had last, until its generation is %d", rec.Generation))
			}

			then = append(then, "continues with the generation that the coordinator knows")
		}

		if rec.Series != entry.Route.Series && rec.Generation >= entry.Route.Generation && !rec.Tombstone {
			why = append(why, fmt.Sprintf("the record is of series %s, the route is at %s", rec.Series, entry.Route.Series))
			then = append(then, "moves its position to the series of the route")
		}
	}

	if mark := cl.mark; mark != nil {
		resumes := "resumes from the older record: it " + remedy.AdoptsOlder
		if cl.Leg != route.LegOut {
			resumes = "resumes where the route is: it " + cl.describeLegLoss(source)
		} else if partition.AdoptReusesIDs() {
			resumes = "skips records of the next file, which the output takes for repeats (" + remedy.DropFolderRestored(partition) + ")"
		} else if cl.hasLostPosition() {
			resumes = describeLateStart(entry, source, partition)
		}

		if rec.SinkState != nil {
			//advice:none it names a limit of this command
			resumes += "; an appended file is first cut to its older length, but a Parquet or Avro file needs mqbctl checkpoint set"
		}

		switch {
		case mark.Store != store:
			why = append(why, fmt.Sprintf("the position was last kept in %s, the route keeps it in %s", mark.Store, store))
			if !cl.exists {
				return refuse(why[len(why)-1]+", which has no record",
					remedy.StoreEmptied(partition))
			}

			then = append(then, "forgets the record in "+mark.Store)
		case !cl.exists:
			why = append(why, fmt.Sprintf("the record is missing, but version %d of epoch %d was claimed", mark.Version, mark.Epoch))
			then = append(then, resumes)
		case rec.Version < mark.Version || rec.Epoch < mark.Epoch:
			why = append(why, fmt.Sprintf("the record went back to version %d of epoch %d from version %d of epoch %d", rec.Version, rec.Epoch, mark.Version, mark.Epoch))
			then = append(then, resumes)
		case cl.isBehind:
			why = append(why, "the position of output "+cl.Leg+" is before that of the route")
			then = append(then, resumes)
		}
	}

	if len(why) == 0 {
		return nil, nil
	}

	return &Adoption{Partition: cl.Partition, Leg: cl.Leg, Record: rec,
		Finding: strings.Join(why, "; "), Action: strings.Join(then, "; ")}, nil
}

// describeLegLoss says what one of several outputs misses if it resumes at the position of the route.
func (cl claim) describeLegLoss(source route.SourceCapabilities) string {
	switch {
	case cl.ofRoute != nil && cl.Record.Position.Compare(*cl.ofRoute) >= 0:
		return "loses nothing, since the route is not ahead of this output"
	case cl.ofRoute == nil || source.Versioned: // the numbers of a database's log aren't counts
		return remedy.Unknown.SkipsLost()
	}

	return countBetween(cl.Record.Position, *cl.ofRoute).SkipsLost() + ", unless you move the partition back first"
}

// hasLostPosition reports whether the record of a partition is missing, or went back to before its first position.
func (cl claim) hasLostPosition() bool {
	return cl.Leg == route.LegOut && cl.Record.Position.IsZero() && cl.wentBack()
}

// wentBack reports whether the record is missing, or older than one that was claimed.
func (cl claim) wentBack() bool {
	return cl.mark != nil && (!cl.exists || cl.Record.Version < cl.mark.Version || cl.Record.Epoch < cl.mark.Epoch)
}

// describeLateStart says where a partition starts after markLate.
func describeLateStart(entry Entry, source route.SourceCapabilities, late remedy.Partition) string {
	partition, readsAll := late.ID, " ("+remedy.StartOver(late)+")"
	switch since := entry.Route.SinceOf(partition); {
	case !since.IsZero():
		return "starts at " + FormatTime(since) + ", the start time of the route" + readsAll
	case entry.Route.AfterCopies && !entry.Route.IsRewound(partition):
		return "starts after the last record that its output has" + readsAll
	case source.StartsAtGroup && !entry.Route.IsRewound(partition):
		return "starts at its group's offset if it has one, and otherwise at the beginning; it skips earlier records even if the output has lost them" + readsAll
	case source.Start != "":
		return "starts like a new route, and may skip records: " + source.Start
	}

	return "starts at the beginning"
}

// markLate keeps a partition without a position from starting at the end of its input, which would skip
// what has arrived since its first start. A retired partition has no key, and is late when it returns.
func (c *Catalog) markLate(ctx context.Context, name, partition string) error {
	key := c.cfg.Keys.Partition(name, partition)
	for range maxTries {
		stored, revision, err := c.readPartition(ctx, name, partition)
		if errors.Is(err, ErrNotFound) {
			return nil
		} else if err != nil || stored.Late {
			return err
		}

		stored.Late = true
		if err := c.writeIf(ctx, key, revision, lease.Put(key, lease.Encode(stored))); !errors.Is(err, ErrContended) {
			return err
		}
	}

	return fmt.Errorf("route %s partition %s: %w", name, partition, ErrContended)
}

// adoptRecord writes the record with an unused epoch, then its claimed mark. After a
// crash in between, Adopt changes the record again.
func (c *Catalog) adoptRecord(ctx context.Context, store checkpoint.Store, entry Entry, uid string, cl claim) error {
	// This comes first, since a run may claim the record as soon as it is written.
	if cl.hasLostPosition() {
		if err := c.markLate(ctx, entry.Name, cl.Partition); err != nil {
			return err
		}
	}

	var floor uint64
	if cl.mark != nil {
		floor = cl.mark.Epoch
	}

	own := func(old checkpoint.Record) (checkpoint.Record, error) {
		epoch, err := c.epochAbove(ctx, entry, cl.Partition, max(floor, old.Epoch))
		if err != nil {
			return old, err
		}

		next := old
		next.V, next.ClusterUID, next.RouteUID, next.Series = 1, uid, entry.Route.UID, entry.Route.Series
		next.Generation = min(old.Generation, entry.Route.Generation)
		next.Epoch, next.Run, next.Version, next.Session = epoch, "adopt-"+c.cfg.NewID(), old.Version+1, ""
		next.WasSet = old.WasSet || cl.isBehind
		return next, nil
	}
	var rec checkpoint.Record
	var err error
	if cl.exists {
		rec, err = c.replaceRecord(ctx, store, entry, cl.Checkpoint, func(checkpoint.Record) bool { return false }, own)
	} else if rec, err = own(checkpoint.Record{Generation: entry.Route.Generation}); err == nil {
		err = store.Swap(ctx, cl.Key, 0, rec)
	}

	if err != nil {
		return err
	}

	key := c.cfg.Keys.Claimed(entry.Route.UID, cl.Partition, cl.Leg)
	mark := lease.Claimed{Store: store.Identity(), Epoch: rec.Epoch, Version: rec.Version}
	if err := c.writeIf(ctx, key, cl.markRevision, lease.Put(key, lease.Encode(mark))); err != nil {
		return fmt.Errorf("route %s partition %s: write the claimed mark: %w", entry.Name, cl.Partition, err)
	}

	return nil
}

// moveStore moves all records of a route to another store.
// It claims each old record and writes the new store's name into it, then creates the
// new record. The route is paused during the move. One transaction then updates the
// claimed marks and the route's spec. After a failure, a second call completes the
// move.
func (c *Catalog) moveStore(ctx context.Context, entry Entry, def definition, opts AdoptOptions) ([]Adoption, error) {
	if def.sink.Repeat == route.RepeatByTransaction {
		return nil, &Refusal{Route: entry.Name, Reason: def.Spec.Output.Title() + " stores its position in its own transaction", Hint: "its positions cannot be moved"}
	}

	spec, err := c.decodeStored(entry, withKey(def.YAML, "checkpoint_store", strconv.Quote(opts.Store)))
	if err != nil {
		return nil, err
	}

	paused := entry.Route.Paused
	if !opts.DryRun && !paused {
		if entry, err = c.updateRoute(ctx, entry.Name, func(route *lease.Route) { route.Paused = true }); err != nil {
			return nil, err
		}
	}

	var out []Adoption
	err = c.withStore(ctx, def.Spec, func(from checkpoint.Store) error {
		return c.withStore(ctx, spec.Spec, func(to checkpoint.Store) error {
			out, err = c.moveRecords(ctx, entry, def, spec, from, to, paused, opts.DryRun)
			return err
		})
	})
	if err != nil && !opts.DryRun && !paused {
		err = fmt.Errorf("%w; the route stays paused (run the command again, then mqbctl resume)", err)
	}

	return out, err
}

func (c *Catalog) moveRecords(ctx context.Context, entry Entry, def, spec definition, from, to checkpoint.Store, paused, dry bool) ([]Adoption, error) {
	if from.Identity() == to.Identity() {
		return nil, &Refusal{Route: entry.Name, Reason: "its positions are already in " + to.Identity()}
	}

	claims, err := c.listClaims(ctx, from, entry)
	if err != nil {
		return nil, err
	}

	// A record that is still in an output stays there. from has none, or an old copy.
	claims = slices.DeleteFunc(claims, func(cl claim) bool {
		isElsewhere := cl.mark != nil && cl.mark.Store != from.Identity() && cl.mark.Store != to.Identity()
		return isElsewhere && cl.Leg == route.LegOut && (!cl.exists || cl.Record.Epoch < cl.mark.Epoch)
	})

	uid, err := c.clusterUID(ctx)
	if err != nil {
		return nil, err
	}

	var out []Adoption
	for _, cl := range claims {
		hint := "mqbctl checkpoint adopt without --store first" //advice:none that command shows its plan and its cost
		moved := cl.Record.MovedTo
		switch {
		case cl.Err != nil:
			return nil, fmt.Errorf("route %s partition %s: %w", entry.Name, cl.Partition, cl.Err)
		case moved != "" && moved != to.Identity():
			return nil, &Refusal{Route: entry.Name, Reason: fmt.Sprintf("the record of partition %s was moved to %s", cl.Partition, moved), Hint: "name that store with --store"}
		case cl.exists && cl.Record.ClusterUID != uid:
			return nil, &Refusal{Route: entry.Name, Reason: fmt.Sprintf("the record of partition %s belongs to another cluster", cl.Partition), Hint: hint}
		case cl.mark != nil && cl.mark.Store == from.Identity() && (!cl.exists || cl.Record.Version < cl.mark.Version || cl.Record.Epoch < cl.mark.Epoch):
			return nil, &Refusal{Route: entry.Name, Reason: fmt.Sprintf("the record of partition %s is missing or older than the last claim", cl.Partition), Hint: hint}
		}

		out = append(out, Adoption{Partition: cl.Partition, Leg: cl.Leg, Record: cl.Record,
			Finding: "the record is in " + from.Identity(), Action: "moves it to " + to.Identity()})
	}

	if dry {
		return out, nil
	}

	ops := make([]lease.Op, len(claims))
	_, err = forEachClaim(claims, func(i int, cl claim) error {
		rec, err := c.moveRecord(ctx, entry, from, to, cl)
		ops[i] = lease.Put(c.cfg.Keys.Claimed(entry.Route.UID, cl.Partition, cl.Leg),
			lease.Encode(lease.Claimed{Store: to.Identity(), Epoch: rec.Epoch, Version: rec.Version}))
		return err
	})
	if err != nil {
		return nil, err
	}

	next := entry.Route
	next.Generation++
	//advice:none it is a note in the history
	next.Spec, next.Paused, next.Change = spec.YAML, paused, newChange(ctx, next.Generation, "checkpoint adopt")
	if def.sink.Repeat == route.RepeatByName {
		// The moved records may name older generations.
		next.Older = map[uint64]string{entry.Route.Generation: entry.Route.Spec}
		maps.Copy(next.Older, entry.Route.Older)
	}

	if err := c.keepReplaced(ctx, entry); err != nil {
		return nil, err
	}

	// Write the marks first. A run that starts before the spec changes would stop at a
	// mark of another store, and the route is paused anyway.
	for len(ops) >= maxTxnOps {
		if _, err := c.cfg.Coordinator.Txn(ctx, nil, ops[:maxTxnOps]); err != nil {
			return nil, fmt.Errorf("route %s: write the claimed marks: %w", entry.Name, err)
		}

		ops = ops[maxTxnOps:]
	}

	key := c.cfg.Keys.Route(entry.Name)
	if err := c.writeIf(ctx, key, entry.Revision, append(ops, lease.Put(key, lease.Encode(next)))...); err != nil {
		return nil, fmt.Errorf("move the checkpoints of route %s: %w", entry.Name, err)
	}

	return out, nil
}

// moveRecord marks the record in from as moved and creates it in to. If to already has
// a record with a higher epoch, an earlier attempt created it.
func (c *Catalog) moveRecord(ctx context.Context, entry Entry, from, to checkpoint.Store, cl claim) (checkpoint.Record, error) {
	gone := func(old checkpoint.Record) bool { return old.MovedTo == to.Identity() }
	ended, err := c.replaceRecord(ctx, from, entry, cl.Checkpoint, gone, func(old checkpoint.Record) (checkpoint.Record, error) {
		epoch, err := c.epochAbove(ctx, entry, cl.Partition, old.Epoch)
		old.Epoch, old.Run, old.Version, old.Session = epoch, "move-"+c.cfg.NewID(), old.Version+1, ""
		old.MovedTo = to.Identity()
		return old, err
	})
	if err != nil {
		return ended, err
	}

	for range maxTries {
		there, err := to.Load(ctx, cl.Key)
		if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return there, fmt.Errorf("route %s partition %s: look for the checkpoint in %s: %w", entry.Name, cl.Partition, to.Identity(), err)
		}

		if err == nil && there.MovedTo == "" && there.Epoch > ended.Epoch {
			return there, c.epochs.RaiseEpoch(ctx, entry.Route.UID, cl.Partition, there.Epoch)
		}

		next := ended
		next.MovedTo, next.Run, next.Version = "", "move-"+c.cfg.NewID(), there.Version+1
		if next.Epoch, err = c.epochAbove(ctx, entry, cl.Partition, max(ended.Epoch, there.Epoch)); err != nil {
			return next, err
		}

		err = to.Swap(ctx, cl.Key, there.Version, next)
		if err == nil {
			return next, nil
		}

		if !errors.Is(err, checkpoint.ErrConflict) {
			return next, fmt.Errorf("route %s partition %s: create the checkpoint in %s: %w", entry.Name, cl.Partition, to.Identity(), err)
		}
	}

	return ended, fmt.Errorf("route %s partition %s: %w", entry.Name, cl.Partition, ErrContended)
}
