package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/flow/idle"
)

// Sleep describes a partition that has no run, because its input is at its end. Only the owner stores it,
// except for one that discovery keeps from running. Anybody may wake the partition by removing it, as older releases do.
type Sleep struct {
	// Stamp is what the source said about the input before the last read.
	Stamp string `json:"stamp"`
	// Generation and Restarts are those of the route in the last run.
	Generation uint64 `json:"generation"`
	Restarts   uint64 `json:"restarts,omitempty"`
	// Epoch and Version are those of the checkpoint record.
	Epoch   uint64 `json:"epoch"`
	Version uint64 `json:"version"`
	// ListedAt is a revision that orders the partitions which wait for their turn.
	ListedAt int64 `json:"listed_at,omitempty"`

	// The other fields are for display, as in PartitionStatus.
	Since    time.Time `json:"since"`
	Position string    `json:"position,omitempty"`
	Lag      int64     `json:"lag,omitempty"`
	Waits    string    `json:"waits,omitempty"`
}

// IsCurrent reports whether the route and the position of the partition are still those of its last run.
func (s *Sleep) IsCurrent(route *Route, partition string) bool {
	return s.Generation == route.Generation && s.Restarts == route.Restarts[partition]
}

// IsQueued reports whether discovery keeps the partition from running, although it is not done.
func (p *Partition) IsQueued() bool { return p.Asleep != nil && p.Asleep.Stamp == idle.Unread }

// NeedsOwner reports whether the partition is awake, or sleeps on a node that is down. Nobody would then
// notice that its input changes, so it must be reported like any partition without an owner.
func (p *Partition) NeedsOwner(isNodeAlive bool) bool {
	return p.Asleep == nil || p.Node != "" && !isNodeAlive && p.Asleep.Stamp != idle.Gone
}

// Sleep releases a partition and stores that it sleeps, in one transaction. It returns the revision of
// that. After an error, the run may or may not own the partition.
func (o *Owners) Sleep(ctx context.Context, owned Owned, sleep Sleep) (revision int64, err error) {
	key := o.keys.Partition(owned.Route, owned.Partition)
	kv, _, err := o.coordinator.Get(ctx, key)
	if err != nil {
		return 0, err
	}

	partition, err := decodeKV[Partition](kv)
	if kv == nil || err != nil {
		return 0, errors.Join(ErrNotAssigned, err)
	}

	sleep.Since, partition.Asleep = displayTime(), &sleep
	update := o.newUpdate(owned)
	res, err := o.coordinator.Txn(ctx,
		append(update.compares, o.Fence(owned), ModRevisionIs(key, kv.ModRevision)),
		append(update.ops, Put(key, Encode(partition)), Delete(o.keys.Owner(owned.Route, owned.Partition))))
	if err == nil && !res.Succeeded {
		err = ErrNotAssigned
	}

	return res.Revision, err
}

// AllRetired is the prefix of Retired.
func (k Keys) AllRetired() string { return k.prefix + "retired/" }

// Retired holds the Retired of a route.
func (k Keys) Retired(routeUID string) string { return k.AllRetired() + escapeName(routeUID) }

// RetiredTotals stands for a partition in the key of the Totals of all retired ones. No file has this name.
const RetiredTotals = "/retired"

// retiredLength is the maximum length of Retired.Last.
const retiredLength = 100

// Retired describes the partitions of a route that were removed because their files are gone. It is for
// people; no decision depends on it.
type Retired struct {
	// Names counts the different partitions. Each keeps its checkpoint record, its epoch and its claimed mark.
	Names int64 `json:"names"`
	// Last has those that retired last, oldest first.
	Last []RetiredPartition `json:"last"`
}

// RetiredPartition is the last state of a partition.
type RetiredPartition struct {
	ID       string    `json:"id"`
	Epoch    uint64    `json:"epoch"`
	Since    time.Time `json:"since"`
	Position string    `json:"position,omitempty"`
	Written  int64     `json:"written,omitempty"`
}

// retiredPerTxn keeps a transaction below the 128 operations that etcd allows.
const retiredPerTxn = 24

// Retire removes sleeping partitions of a route, with their pins and histories. Their totals go into the
// sum of the route. It skips a group if one of its partitions has changed or still has a node, or if guard doesn't hold.
func (k Keys) Retire(ctx context.Context, c Coordinator, guard []Compare, route, routeUID string, sleepers []KV) error {
	for group := range slices.Chunk(sleepers, retiredPerTxn) {
		if err := k.retireGroup(ctx, c, guard, route, routeUID, group); err != nil {
			return fmt.Errorf("retire partitions: %w", err)
		}
	}

	return nil
}

func (k Keys) retireGroup(ctx context.Context, c Coordinator, guard []Compare, route, uid string, sleepers []KV) error {
	listKey, sumKey := k.Retired(uid), k.Totals(uid, RetiredTotals)
	keys, partitions := []string{listKey, sumKey}, make([]Partition, len(sleepers))
	for i := range sleepers {
		var err error
		if partitions[i], err = decodeKV[Partition](&sleepers[i]); err != nil {
			return err
		}

		keys = append(keys, k.Totals(uid, partitions[i].ID), k.Epoch(uid, partitions[i].ID))
	}

	got, err := getKeys(ctx, c, keys...)
	if err != nil {
		return err
	}

	retired, _ := decodeKV[Retired](got[0]) // ignore damaged values, which are only for display
	sum, _ := decodeKV[Totals](got[1])
	compares := append(slices.Clone(guard), ModRevisionIs(listKey, modRevision(got[0])))
	var ops []Op
	for i, partition := range partitions {
		id, sleep, epoch := partition.ID, partition.Asleep, got[3+2*i]
		totals, _ := decodeKV[Totals](got[2+2*i])
		sum.Written, sum.DeadLettered = sum.Written+totals.Written, sum.DeadLettered+totals.DeadLettered
		if epoch != nil && epoch.CreateRevision > sleepers[i].CreateRevision { // otherwise the name has retired before
			retired.Names++
		}

		retired.Last = slices.DeleteFunc(retired.Last, func(earlier RetiredPartition) bool { return earlier.ID == id })
		if !partition.IsQueued() { // it was not done
			retired.Last = append(retired.Last, RetiredPartition{ID: id, Epoch: sleep.Epoch, Since: sleep.Since, Position: sleep.Position, Written: totals.Written})
		}

		compares = append(compares, ModRevisionIs(sleepers[i].Key, sleepers[i].ModRevision), ModRevisionIs(k.Totals(uid, id), modRevision(got[2+2*i])),
			ModRevisionIs(k.Assignment(route, id), 0), ModRevisionIs(k.Owner(route, id), 0)) // a run would write its history again
		ops = append(ops, Delete(sleepers[i].Key), Delete(k.Pin(route, id)), Delete(k.Totals(uid, id)), Delete(k.History(uid, id)), Delete(k.Refusals(uid, id)))
	}

	retired.Last = retired.Last[max(0, len(retired.Last)-retiredLength):]
	_, err = c.Txn(ctx, compares, append(ops, Put(listKey, Encode(retired)), Put(sumKey, Encode(sum))))
	return err
}
