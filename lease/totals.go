package lease

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// AllTotals is the prefix of all Totals, or of those of one route's uid.
func (k Keys) AllTotals(routeUID ...string) string { return k.routePrefix("totals/", routeUID) }

// Totals holds the Totals of a partition. SplitPartition returns the route's uid for this key.
func (k Keys) Totals(routeUID, p string) string { return k.AllTotals(routeUID) + escapeName(p) }

// Totals are what each owner of a partition passes on to the next one. They are for people; no
// decision depends on them.
type Totals struct {
	// Written counts the records that all owners have written. It lacks those that an owner wrote
	// between its last save and the end of its lease.
	Written int64 `json:"written,omitempty"`
	// DeadLettered counts their dead letters in the same way.
	DeadLettered int64 `json:"dead_lettered,omitempty"`
	// FailingSince is when the partition began to fail, by the clock of its owner at that time. It is
	// zero if the partition works.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// FailingEpoch is the epoch at FailingSince.
	FailingEpoch uint64 `json:"failing_epoch,omitempty"`
	// Cause says why it fails, for the time between two owners.
	Cause cause.Cause `json:"cause,omitzero"`
}

func (t Totals) isEqual(other Totals) bool {
	return t.Written == other.Written && t.DeadLettered == other.DeadLettered && t.FailingSince.Equal(other.FailingSince) && t.FailingEpoch == other.FailingEpoch &&
		t.Cause == other.Cause
}

// savedRun is what the coordinator knows about a run, besides its owner.
type savedRun struct {
	earlier History
	tenure  Tenure
	// historyCreated is the CreateRevision of the history. The history is deleted with its route, and
	// a late save must not bring back any key of that route.
	historyCreated int64

	mu       sync.Mutex
	totals   Totals
	isListed bool // the history has the run
	hasEnd   bool // and its end
	isLost   bool // the run no longer owns the partition, or the route is deleted
}

// runUpdate is a write of what has changed about a run.
type runUpdate struct {
	owned      Owned
	compares   []Compare
	ops        []Op
	hasHistory bool
}

// newUpdate compares a run with what was saved. The update has no ops if there is nothing to write.
func (o *Owners) newUpdate(owned Owned) runUpdate {
	update, saved := runUpdate{owned: owned}, owned.saved
	if saved == nil {
		return update
	}

	saved.mu.Lock()
	defer saved.mu.Unlock()
	if saved.isLost {
		return update
	}

	if !owned.Totals.isEqual(saved.totals) {
		update.ops = append(update.ops, Put(o.keys.Totals(owned.RouteUID, owned.Partition), Encode(owned.Totals)))
	}

	if saved.isListed {
		update.hasHistory = owned.End != "" && !saved.hasEnd
	} else {
		update.hasHistory = !saved.earlier.isRepeat(owned.Totals, owned.End)
	}

	if len(update.ops) == 0 && !update.hasHistory {
		return update
	}

	historyKey := o.keys.History(owned.RouteUID, owned.Partition)
	if update.hasHistory {
		tenure := saved.tenure
		if owned.End != "" {
			tenure.Until, tenure.End, tenure.Cause = displayTime(), owned.End, owned.Totals.Cause.Outline()
		}

		update.ops = append(update.ops, Put(historyKey, Encode(saved.earlier.addRun(tenure))))
	}

	update.compares = []Compare{
		ValueIs(o.keys.Owner(owned.Route, owned.Partition), owned.ownerValue),
		CreateRevisionIs(historyKey, saved.historyCreated),
	}
	return update
}

// finish notes the result of the update's transaction.
func (u runUpdate) finish(succeeded bool) {
	saved := u.owned.saved
	saved.mu.Lock()
	defer saved.mu.Unlock()
	if !succeeded {
		saved.isLost = true
		return
	}

	saved.totals = u.owned.Totals
	if u.hasHistory {
		saved.isListed, saved.hasEnd = true, u.owned.End != ""
	}
}

// updatesPerTxn keeps a transaction below the 128 operations that etcd allows.
const updatesPerTxn = 50

// Save writes the Totals and the End of runs, if they have changed. It skips runs that no longer own
// their partition. Unlike other calls, it may overlap with any call for the same partitions.
func (o *Owners) Save(ctx context.Context, runs []Owned) error {
	var updates []runUpdate
	for _, owned := range runs {
		if update := o.newUpdate(owned); len(update.ops) > 0 {
			updates = append(updates, update)
		}
	}

	for batch := range slices.Chunk(updates, updatesPerTxn) {
		if err := o.writeUpdates(ctx, batch); err != nil {
			return fmt.Errorf("save the totals of partitions: %w", err)
		}
	}

	return nil
}

// writeUpdates writes updates in one transaction. If that is refused, it tries each half.
func (o *Owners) writeUpdates(ctx context.Context, updates []runUpdate) error {
	var compares []Compare
	var ops []Op
	for _, update := range updates {
		compares, ops = append(compares, update.compares...), append(ops, update.ops...)
	}

	res, err := o.coordinator.Txn(ctx, compares, ops)
	if err != nil {
		return err
	}

	if half := len(updates) / 2; !res.Succeeded && half > 0 {
		if err := o.writeUpdates(ctx, updates[:half]); err != nil {
			return err
		}

		return o.writeUpdates(ctx, updates[half:])
	}

	for _, update := range updates {
		update.finish(res.Succeeded)
	}

	return nil
}
