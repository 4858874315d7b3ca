package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// maxAtomicOps is the default of etcd's --max-txn-ops. It applies to all coordinators, so that they accept the same files.
const maxAtomicOps = 128

// plannedWrite is a write of a route that waits for those of other routes.
type plannedWrite struct {
	// old has only a name if the route is new.
	old  Entry
	next lease.Route
}

// putRoute creates a route or replaces its spec, unless opts only plans that. old has only a name if the
// route is new. ok is false if another writer was faster.
func (c *Catalog) putRoute(ctx context.Context, old Entry, next lease.Route, opts ApplyOptions) (ok bool, err error) {
	write := plannedWrite{old, next}
	if opts.plan != nil {
		*opts.plan = append(*opts.plan, write)
		return true, nil
	}

	if err := c.keepReplaced(ctx, old); err != nil {
		return false, err
	}

	if ok, err = c.commit(ctx, c.asTransaction(write).and(opts.with)); err != nil {
		return false, fmt.Errorf("write route %s: %w", old.Name, err)
	}

	return ok, nil
}

// keepReplaced keeps the version that a write replaces. A drainer has the versions of its intake.
func (c *Catalog) keepReplaced(ctx context.Context, old Entry) error {
	if old.Revision == 0 || c.isDrainer(old) {
		return nil
	}

	return c.keepVersion(ctx, old)
}

func (c *Catalog) isDrainer(entry Entry) bool {
	spec := c.storedOutboxSpec(&entry)
	return spec != nil && spec.IsDrainer()
}

func (c *Catalog) asTransaction(write plannedWrite) transaction {
	key := c.cfg.Keys.Route(write.old.Name)
	return transaction{[]lease.Compare{lease.ModRevisionIs(key, write.old.Revision)}, []lease.Op{lease.Put(key, lease.Encode(write.next))}}
}

// applyAtomically applies and prunes routes in one transaction, or not at all.
func (c *Catalog) applyAtomically(ctx context.Context, defs []definition, others neighbors, opts ApplyOptions) ([]Result, error) {
	if opts.Position != PositionAuto && opts.Position != PositionKeep {
		return nil, &Refusal{
			Reason: "--atomic cannot move positions, since their stores are not part of its transaction",
			Hint:   "apply the routes that need --position " + string(opts.Position) + " first, without --atomic",
		}
	}

	for range maxTries {
		results, writes, txn, err := c.planAll(ctx, defs, others, opts)
		if err != nil {
			return nil, err
		}

		if slices.ContainsFunc(results, Result.isRefused) {
			return skipOthers(results), nil
		}

		if err := c.checkSize(txn, opts.Prune); err != nil {
			return nil, err
		}

		if opts.DryRun || len(txn.ops) == 0 {
			return results, nil
		}

		for _, write := range writes {
			if err := c.keepReplaced(ctx, write.old); err != nil {
				return nil, err
			}
		}

		switch ok, err := c.commit(ctx, txn); {
		case err != nil:
			return nil, fmt.Errorf("either all routes were written or none: %w", err)
		case ok:
			return results, nil
		}
	}

	return nil, fmt.Errorf("apply the file: %w", ErrContended)
}

// planAll checks all routes, and returns their writes.
func (c *Catalog) planAll(ctx context.Context, defs []definition, others neighbors, opts ApplyOptions) (results []Result, writes []plannedWrite, txn transaction, err error) {
	plans := make([][]plannedWrite, len(defs))
	results = applyEach(ctx, defs, func(i int) (Result, error) {
		return c.applyOne(ctx, defs[i], others, ApplyOptions{Position: opts.Position, plan: &plans[i]})
	})

	writes = slices.Concat(plans...)
	for _, write := range writes {
		txn = txn.and(c.asTransaction(write))
	}

	if !opts.Prune {
		return results, writes, txn, nil
	}

	surplus, err := c.findSurplus(ctx, defs)
	for _, entry := range surplus {
		res := c.previewDeletion(ctx, entry)
		if res.Err == nil && c.storedOutboxSpec(&entry) != nil {
			//advice:none the user has asked to delete this route, and that is refused while messages wait
			res = refused(entry.Name, &Refusal{Route: entry.Name, Reason: "--atomic cannot wait for its outbox", Hint: "run mqbctl delete " + entry.Name + " first"})
		}

		results, txn = append(results, res), txn.and(c.deletion(entry))
	}

	return results, writes, txn, err
}

// planDrainer plans the write of a drainer, after that of its intake. stored is the intake before, or nil.
func (c *Catalog) planDrainer(ctx context.Context, stored *Entry, intake definition, opts ApplyOptions) error {
	if len(*opts.plan) > 0 {
		stored = &Entry{Route: (*opts.plan)[0].next}
	}

	name := intake.Spec.Outbox.Drainer.Name
	entry, err := c.findRoute(ctx, name)
	switch old := c.storedOutboxSpec(entry); {
	case err != nil:
		return err
	case entry == nil:
		_, err = c.putRoute(ctx, Entry{Name: name}, c.newDrainer(ctx, stored.Route, intake.YAML), opts)
		return err
	case old == nil || old.Outbox.ID != stored.Route.UID:
		return refuseAtomicOutbox(intake.Spec.Name)
	case entry.Route.Spec == intake.YAML:
		return nil
	}

	def, err := c.decodeStored(*entry, intake.YAML)
	if err != nil {
		return err
	}

	_, _, err = c.changeRoute(ctx, *entry, def, ApplyOptions{Position: PositionKeep, plan: opts.plan})
	if errors.As(err, new(*Refusal)) {
		return refuseAtomicOutbox(intake.Spec.Name)
	}

	return err
}

func refuseAtomicOutbox(name string) error {
	return &Refusal{Route: name, Reason: "this change of its outbox needs several steps, so it cannot be atomic", Hint: "apply this route first, without --atomic"}
}

func (c *Catalog) checkSize(txn transaction, prunes bool) error {
	hint := "split the file, or apply it without --atomic"
	if prunes { // a part of the file would prune the other parts
		hint = "apply it without --atomic, or first with --atomic and then with --prune"
	}

	if len(txn.ops) > maxAtomicOps {
		return &Refusal{
			Reason: fmt.Sprintf("the change needs %d writes, and --atomic allows %d: 1 for each new or changed route, 2 with an outbox, and %d for each deleted route",
				len(txn.ops), maxAtomicOps, len(c.deletion(Entry{}).ops)),
			Hint: hint,
		}
	}

	if errors.Is(kv.Check(txn.compares, txn.ops), kv.ErrTooLarge) {
		return &Refusal{Reason: "the new and changed routes are larger than the " + wording.Size(int64(kv.MaxTxnBytes)) + " that --atomic allows", Hint: hint}
	}

	return nil
}

// skipOthers marks the routes that would have changed if no route had been refused.
func skipOthers(results []Result) []Result {
	for i, res := range results {
		if !res.isRefused() && res.Outcome != Unchanged {
			results[i] = Result{Route: res.Route, Outcome: Skipped, Reason: reasonOthersRefused, Guarantee: res.Guarantee, Diff: res.Diff, Weaker: res.Weaker}
		}
	}

	return results
}

const reasonOthersRefused = "another route was refused"
