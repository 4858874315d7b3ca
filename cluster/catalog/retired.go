package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// removedOutputTimeout bounds the connection to an output that a change removes. It may be gone for good.
const removedOutputTimeout = 10 * time.Second

// listGone returns the stored partitions of a route, and for each whether it is about to retire.
func (c *Catalog) listGone(ctx context.Context, entry Entry) (map[string]bool, error) {
	kvs, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Partitions(entry.Name))
	isGone := make(map[string]bool, len(kvs))
	for _, kv := range kvs {
		partition, _ := lease.Decode[lease.Partition](kv.Value)
		_, id, _ := c.cfg.Keys.SplitPartition(kv.Key)
		isGone[id] = partition.Asleep != nil && partition.Asleep.Stamp == idle.Gone
	}

	return isGone, err
}

// findRetired returns a function that tells whether a partition with a record has retired, or is about to.
func (c *Catalog) findRetired(ctx context.Context, entry Entry) (isRetired func(partition string) bool, _ error) {
	isGone, err := c.listGone(ctx, entry)
	retired, _, retiredErr := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Retired(entry.Route.UID))

	return func(partition string) bool {
		gone, exists := isGone[partition]
		return gone || !exists && retired != nil
	}, errors.Join(err, retiredErr)
}

// listUnmoved returns the partitions whose record is not in store, but in that of an earlier version of the route.
func (c *Catalog) listUnmoved(ctx context.Context, entry Entry, store checkpoint.Store) (unmoved []claim, _ error) {
	marks, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.ClaimedBy(entry.Route.UID))
	for _, kv := range marks {
		cp, _ := c.parseMark(entry.Route.UID, kv.Key)
		mark, decodeErr := lease.Decode[lease.Claimed](kv.Value)
		isCurrent := mark.Series == "" || mark.Series == entry.Route.Series
		if decodeErr == nil && cp.Leg == route.LegOut && isCurrent && mark.Store != store.Identity() {
			unmoved = append(unmoved, claim{Checkpoint: cp, mark: &mark})
		}
	}

	return unmoved, err
}

// checkRecordsMoved refuses while the record of a partition waits for its next run to move it. Partitions
// that the route no longer has get no run: see moveRetired.
func (c *Catalog) checkRecordsMoved(ctx context.Context, entry Entry, store checkpoint.Store) error {
	isGone, err := c.listGone(ctx, entry)
	if err != nil {
		return err
	}

	unmoved, err := c.listUnmoved(ctx, entry, store)
	for _, cl := range unmoved {
		if gone, exists := isGone[cl.Partition]; exists && !gone {
			return &Refusal{Route: entry.Name, Reason: fmt.Sprintf("the position of partition %s is still in %s", cl.Partition, cl.mark.Store),
				Hint: "let the route run first, which moves it to " + store.Identity()}
		}
	}

	return err
}

// moveRetired moves the records that are left in the outputs which def removes to the store of the route.
// A run finds them there if a partition returns. The warnings tell of records that had to stay.
func (c *Catalog) moveRetired(ctx context.Context, entry Entry, old, def definition) (warnings []string, err error) {
	for name, single := range c.transactionalLegs(old.Spec) {
		outputs := old.Spec.Outputs()
		at := slices.IndexFunc(outputs, func(leg route.OutputLeg) bool { return leg.Name == name })
		if at >= 0 && def.hasTarget(outputs[at].Endpoint.TargetFingerprint()) {
			continue
		}

		err := c.withStore(ctx, old.Spec, func(to checkpoint.Store) error {
			unmoved, err := c.listUnmoved(ctx, entry, to)
			if err != nil || len(unmoved) == 0 {
				return err
			}

			warning, err := c.moveOutOf(ctx, entry, single, to, unmoved)
			if warning != "" {
				warnings = append(warnings, "output "+name+" "+warning)
			}

			return err
		})
		if err != nil {
			return nil, err
		}
	}

	return warnings, nil
}

// moveOutOf moves those of the records that the output of single has.
func (c *Catalog) moveOutOf(ctx context.Context, entry Entry, single *route.Spec, to checkpoint.Store, unmoved []claim) (warning string, _ error) {
	const stops = "; such a partition stops if it returns"
	mayStay := func() string {
		return ", and may have the positions of " + wording.Count(len(unmoved), "retired partition") + stops + " (to fetch them, add the output again and remove it)"
	}

	opening, cancel := context.WithCancel(ctx)
	defer cancel()

	timeout := time.AfterFunc(removedOutputTimeout, cancel)
	from, closeStore, err := c.cfg.OpenStore(opening, single)
	timeout.Stop()
	if err != nil {
		return "doesn't answer" + mayStay(), ctx.Err()
	}

	defer func() { _ = closeStore() }()
	uid, err := c.clusterUID(ctx)
	if err != nil {
		return "", err
	}

	var lost atomic.Int64
	unmoved = slices.DeleteFunc(unmoved, func(cl claim) bool { return cl.mark.Store != from.Identity() })
	_, err = forEachClaim(unmoved, func(_ int, cl claim) error {
		err := c.moveMarked(ctx, entry, uid, from, to, cl)
		if errors.Is(err, checkpoint.ErrRegressed) {
			lost.Add(1)
			return nil
		}

		return err
	})
	if errors.As(err, new(resume.UnclaimedError)) && !errors.Is(err, checkpoint.ErrFenced) {
		return "refuses a write" + mayStay(), ctx.Err() // a broken output must not prevent its own removal
	} else if err != nil {
		return "", fmt.Errorf("route %s: move the positions of retired partitions: %w (apply again to continue)", entry.Name, err)
	}

	if lost.Load() > 0 {
		warning = "has lost the positions of " + wording.Count(int(lost.Load()), "retired partition") + stops
	}

	return warning, nil
}

// moveMarked moves one record and its mark, as a run would.
func (c *Catalog) moveMarked(ctx context.Context, entry Entry, clusterUID string, from, to checkpoint.Store, cl claim) error {
	epoch, err := c.epochAbove(ctx, entry, cl.Partition, cl.mark.Epoch)
	if err != nil {
		return err
	}

	mark, err := resume.MoveRecord(ctx, from, to, *cl.mark, checkpoint.ClaimRequest{
		Key: cl.Key, ClusterUID: clusterUID, RouteUID: entry.Route.UID, Series: entry.Route.Series, Generation: entry.Route.Generation,
		Epoch: epoch, Run: "move-" + c.cfg.NewID(),
	})
	if fenced, ok := errors.AsType[*checkpoint.FencedError](err); ok {
		// The counter is behind after the coordinator was restored. The next attempt must get further.
		return errors.Join(err, c.epochs.RaiseEpoch(ctx, entry.Route.UID, cl.Partition, fenced.Stored))
	} else if err != nil {
		return err
	}

	return c.epochs.SetClaimed(ctx, entry.Route.UID, cl.Partition, cl.Leg, mark)
}
