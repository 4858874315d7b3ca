package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// ErrNotAssigned means that the partition is no longer assigned to this node, or that
// its route or this node's registration changed.
var ErrNotAssigned = errors.New("lease: partition not assigned")

// ErrOwned matches every OwnedError.
var ErrOwned = errors.New("lease: partition owned by another")

// OwnedError names the owner of a partition that could not be acquired.
type OwnedError struct {
	Route, Partition string
	Owner            Owner
}

func (e *OwnedError) Error() string {
	return fmt.Sprintf("lease: route %s partition %s: owned by %s since epoch %d", e.Route, e.Partition, e.Owner.Node, e.Owner.Epoch)
}

// Is makes errors.Is(err, ErrOwned) true.
func (e *OwnedError) Is(target error) bool { return target == ErrOwned }

// Owners manages the ownership records and epoch counters of one node. Safe for
// concurrent use. Calls for the same partition must not overlap: after a lost reply,
// one call would mistake another's epoch for its own.
type Owners struct {
	coordinator    Coordinator
	keys           Keys
	node, instance string
	session        *Session
}

// NewOwners returns the Owners of a node; instance is that of its Node key.
func NewOwners(c Coordinator, keys Keys, node, instance string, s *Session) *Owners {
	return &Owners{coordinator: c, keys: keys, node: node, instance: instance, session: s}
}

// AcquireRequest names a partition and the revisions that the caller has seen.
type AcquireRequest struct {
	Route, RouteUID string
	Generation      uint64
	Partition       string
	AssignmentRev   int64 // ModRevision of the assignment that names this node
	RouteRev        int64 // ModRevision of the route that has Generation
	// Before says why the previous run of this process ended, if it kept the ownership
	// record. It goes into the history.
	Before string
	// IsRetry means that the previous run of this process failed. The history lists this one only
	// once it works, or fails in a new way.
	IsRetry bool
}

// Owned is a partition that this node owns for one run.
type Owned struct {
	Route, RouteUID string
	Partition       string
	Generation      uint64
	// Epoch belongs to this run only (invariant 6).
	Epoch uint64
	// Session is the generation of the session's lease to which the ownership is bound;
	// see Session.GateOf.
	Session uint64
	// End says why the run ended. Set it before Save or Release; it goes into the history.
	End string
	// Totals are those that the previous owner left. Update them before Save or Release.
	Totals Totals

	ownerValue []byte
	saved      *savedRun
}

// maxAcquireTries bounds how often Acquire starts again because another node changed a
// key that it compared.
const maxAcquireTries = 8

// Acquire takes ownership of the partition in one transaction. The partition must have
// no owner, or belong to an earlier run of this process. The epoch counter, the
// assignment, the route and this node's registration must not have changed since they
// were read. The transaction writes the owner and increments the counter.
//
// Errors: ErrNotAssigned, ErrOwned (*OwnedError), ErrGateClosed, ErrLeaseNotFound, or
// an error of the coordinator. After the latter, this node may or may not own the
// partition: call Acquire again, or Drop.
func (o *Owners) Acquire(ctx context.Context, req AcquireRequest) (Owned, error) {
	for range maxAcquireTries {
		owned, again, err := o.tryAcquire(ctx, req)
		if err != nil {
			return Owned{}, fmt.Errorf("acquire route %s partition %s: %w", req.Route, req.Partition, err)
		}

		if !again {
			return owned, nil
		}
	}

	return Owned{}, fmt.Errorf("acquire route %s partition %s: other nodes keep changing it: %w", req.Route, req.Partition, ErrNotAssigned)
}

func (o *Owners) tryAcquire(ctx context.Context, req AcquireRequest) (_ Owned, again bool, err error) {
	held, isAlive := o.session.currentLease()
	if !isAlive {
		return Owned{}, false, ErrGateClosed
	}

	ownerKey, epochKey := o.keys.Owner(req.Route, req.Partition), o.keys.Epoch(req.RouteUID, req.Partition)
	assignmentKey, routeKey, nodeKey := o.keys.Assignment(req.Route, req.Partition), o.keys.Route(req.Route), o.keys.Node(o.node)
	historyKey, totalsKey := o.keys.History(req.RouteUID, req.Partition), o.keys.Totals(req.RouteUID, req.Partition)
	got, err := getKeys(ctx, o.coordinator, ownerKey, epochKey, assignmentKey, routeKey, nodeKey, historyKey, totalsKey)
	if err != nil {
		return Owned{}, false, err
	}

	owner, counter, assignment, route, node, history, totals := got[0], got[1], got[2], got[3], got[4], got[5], got[6]
	if modRevision(assignment) != req.AssignmentRev || modRevision(route) != req.RouteRev {
		return Owned{}, false, ErrNotAssigned
	}

	if self, err := decodeKV[Node](node); err != nil || self.Instance != o.instance {
		return Owned{}, false, fmt.Errorf("node %s is not registered by this process: %w", o.node, ErrNotAssigned)
	}

	if owner != nil {
		current, err := decodeKV[Owner](owner)
		if err != nil {
			return Owned{}, false, err
		}

		if !o.isOurs(current) {
			return Owned{}, false, &OwnedError{Route: req.Route, Partition: req.Partition, Owner: current}
		}
	}

	epoch, err := parseCounter(counter)
	if err != nil {
		return Owned{}, false, err
	}

	owned := Owned{
		Route: req.Route, RouteUID: req.RouteUID, Partition: req.Partition,
		Generation: req.Generation, Epoch: epoch + 1, Session: held.generation,
		ownerValue: Encode(Owner{Node: o.node, Instance: o.instance, Epoch: epoch + 1, Generation: req.Generation}),
	}
	owned.Totals, _ = decodeKV[Totals](totals) // ignore damaged values, which are only for display
	earlier, _ := decodeKV[History](history)
	tenure := Tenure{Epoch: owned.Epoch, Node: o.node, Instance: o.instance, From: displayTime()}
	owned.saved = &savedRun{
		earlier: earlier.endBefore(tenure, req.Before), tenure: tenure, totals: owned.Totals, isListed: !req.IsRetry || len(earlier) == 0,
	}

	ops := []Op{PutLeased(ownerKey, owned.ownerValue, held.id), Put(epochKey, formatCounter(epoch+1))}
	if owned.saved.isListed {
		ops = append(ops, Put(historyKey, Encode(owned.saved.earlier.addRun(tenure))))
	} else if earlier.isOpen() {
		ops = append(ops, Put(historyKey, Encode(owned.saved.earlier)))
	}

	res, err := o.coordinator.Txn(ctx,
		[]Compare{
			ModRevisionIs(ownerKey, modRevision(owner)),
			ModRevisionIs(epochKey, modRevision(counter)), // the epoch goes to one run only (invariant 6)
			ModRevisionIs(assignmentKey, req.AssignmentRev),
			ModRevisionIs(routeKey, req.RouteRev),
			ModRevisionIs(nodeKey, modRevision(node)),
			// The previous owner may have released the partition between the reads.
			ModRevisionIs(historyKey, modRevision(history)),
			ModRevisionIs(totalsKey, modRevision(totals)),
		}, ops)
	switch {
	case errors.Is(err, ErrUnavailable):
		// The write may have succeeded. If it arrives even later, the next call finds
		// it, or its comparison of the counter fails.
		now, _, readErr := o.coordinator.Get(ctx, ownerKey)
		if readErr != nil || now == nil || string(now.Value) != string(owned.ownerValue) {
			return Owned{}, false, err
		}

		res = Result{Succeeded: true, Revision: now.ModRevision}
	case err != nil:
		return Owned{}, false, err
	}

	owned.saved.historyCreated = res.Revision
	if history != nil {
		owned.saved.historyCreated = history.CreateRevision
	}

	return owned, !res.Succeeded, nil
}

// displayTime returns the current time for a history.
func displayTime() time.Time { return time.Now().UTC().Truncate(time.Millisecond) }

// getKeys reads the keys concurrently. They may be of different revisions, since the
// transaction compares each of them.
func getKeys(ctx context.Context, c Coordinator, keys ...string) ([]*KV, error) {
	kvs := make([]*KV, len(keys))
	group, ctx := panics.WithContext(ctx)
	for i, key := range keys {
		group.Go(func() (err error) {
			kvs[i], _, err = c.Get(ctx, key)
			return err
		})
	}

	return kvs, group.Wait()
}

func (o *Owners) isOurs(owner Owner) bool {
	return owner.Node == o.node && owner.Instance == o.instance
}

// Mine asks the coordinator whether the run still owns the partition.
func (o *Owners) Mine(ctx context.Context, owned Owned) (bool, error) {
	kv, _, err := o.coordinator.Get(ctx, o.keys.Owner(owned.Route, owned.Partition))
	if err != nil {
		return false, fmt.Errorf("owner of route %s partition %s: %w", owned.Route, owned.Partition, err)
	}

	return kv != nil && string(kv.Value) == string(owned.ownerValue), nil
}

// Release deletes the ownership record if it still belongs to this run, else it does
// nothing. The same transaction saves the run's End and Totals. After an error the record may
// still exist.
func (o *Owners) Release(ctx context.Context, owned Owned) error {
	key := o.keys.Owner(owned.Route, owned.Partition)
	owned.End = cmp.Or(owned.End, "released")
	var res Result
	var err error
	if update := o.newUpdate(owned); len(update.ops) > 0 {
		res, err = o.coordinator.Txn(ctx, update.compares, append(update.ops, Delete(key)))
	}

	if err == nil && !res.Succeeded { // there was nothing to save, or the route is deleted
		_, err = o.coordinator.Txn(ctx, []Compare{ValueIs(key, owned.ownerValue)}, []Op{Delete(key)})
	}

	if errors.Is(err, ErrUnavailable) {
		if mine, readErr := o.Mine(ctx, owned); readErr == nil && !mine {
			return nil
		}
	}

	if err != nil {
		return fmt.Errorf("release route %s partition %s epoch %d: %w", owned.Route, owned.Partition, owned.Epoch, err)
	}

	return nil
}

// Drop deletes the ownership record if it belongs to any run of this process, and
// reports whether there was one. It is used after a run was fenced, and if a node finds
// its own record without a run.
func (o *Owners) Drop(ctx context.Context, route, partition string) (dropped bool, err error) {
	key := o.keys.Owner(route, partition)
	err = o.updateKey(ctx, key, func(kv *KV) (op Op, write bool, err error) {
		owner, err := decodeKV[Owner](kv)
		if kv == nil || err != nil || !o.isOurs(owner) {
			return Op{}, false, err
		}

		dropped = true
		return Delete(key), true, nil
	})
	if err != nil {
		return false, fmt.Errorf("drop route %s partition %s: %w", route, partition, err)
	}

	return dropped, nil
}

// RaiseEpoch raises the partition's counter to at least atLeast, so that the next epoch
// exceeds the one found in a store.
func (o *Owners) RaiseEpoch(ctx context.Context, routeUID, partition string, atLeast uint64) error {
	key := o.keys.Epoch(routeUID, partition)
	err := o.updateKey(ctx, key, func(kv *KV) (Op, bool, error) {
		current, err := parseCounter(kv)
		return Put(key, formatCounter(atLeast)), current < atLeast, err
	})
	if err != nil {
		return fmt.Errorf("raise epoch of %s partition %s: %w", routeUID, partition, err)
	}

	return nil
}

// NextEpoch takes the partition's next epoch for an operator's claim. After a lost
// reply it may skip an epoch, but it never returns one twice (invariant 6).
func (o *Owners) NextEpoch(ctx context.Context, routeUID, partition string) (epoch uint64, err error) {
	key := o.keys.Epoch(routeUID, partition)
	err = o.updateKey(ctx, key, func(kv *KV) (Op, bool, error) {
		current, err := parseCounter(kv)
		epoch = current + 1
		return Put(key, formatCounter(epoch)), true, err
	})
	if err != nil {
		return 0, fmt.Errorf("next epoch of %s partition %s: %w", routeUID, partition, err)
	}

	return epoch, nil
}

// Claimed returns the claimed mark of a checkpoint record, nil if there is none.
func (o *Owners) Claimed(ctx context.Context, routeUID, partition, leg string) (*Claimed, error) {
	kv, _, err := o.coordinator.Get(ctx, o.keys.Claimed(routeUID, partition, leg))
	if err == nil && kv != nil {
		var mark Claimed
		if mark, err = decodeKV[Claimed](kv); err == nil {
			return &mark, nil
		}
	}

	if err != nil {
		return nil, fmt.Errorf("claimed mark of %s partition %s leg %s: %w", routeUID, partition, leg, err)
	}

	return nil, nil
}

// SetClaimed raises the claimed mark. Within one store the mark never goes back, in
// whatever order calls arrive, and an older epoch doesn't change it. Another store replaces it, unless the mark has a series and an older epoch.
func (o *Owners) SetClaimed(ctx context.Context, routeUID, partition, leg string, mark Claimed) error {
	key := o.keys.Claimed(routeUID, partition, leg)
	err := o.updateKey(ctx, key, func(kv *KV) (Op, bool, error) {
		old, err := decodeKV[Claimed](kv)
		next := mark
		switch {
		case kv == nil:
		case old.Epoch > mark.Epoch && (old.Store == mark.Store || mark.Series != ""):
			next = old // since then, an operator may have accepted an older record, or moved it to another store
		case old.Store == mark.Store:
			next.Version = max(old.Version, mark.Version)
		}

		return Put(key, Encode(next)), kv == nil || next != old, err
	})
	if err != nil {
		return fmt.Errorf("claimed mark of %s partition %s leg %s: %w", routeUID, partition, leg, err)
	}

	return nil
}

// updateKey reads key, calls change and writes the result. If another write came in
// between, it starts again. After a lost reply change may be called again although its
// write took effect.
func (o *Owners) updateKey(ctx context.Context, key string, change func(*KV) (op Op, write bool, err error)) error {
	for lost := 0; ; {
		kv, _, err := o.coordinator.Get(ctx, key)
		if err != nil {
			return err
		}

		op, write, err := change(kv)
		if err != nil || !write {
			return err
		}

		res, err := o.coordinator.Txn(ctx, []Compare{ModRevisionIs(key, modRevision(kv))}, []Op{op})
		if err == nil && res.Succeeded {
			return nil
		}

		if err != nil {
			if lost++; lost == maxUpdateTries || ctx.Err() != nil || !errors.Is(err, ErrUnavailable) {
				return err
			}
		}
	}
}

// maxUpdateTries bounds how often updateKey continues after a lost reply.
const maxUpdateTries = 4

// modRevision returns the value for ModRevisionIs; 0 for an absent key.
func modRevision(kv *KV) int64 {
	if kv == nil {
		return 0
	}

	return kv.ModRevision
}

// decodeKV decodes the value of a key. An absent key is the zero value.
func decodeKV[T any](kv *KV) (T, error) {
	if kv == nil {
		var zero T
		return zero, nil
	}

	value, err := Decode[T](kv.Value)
	if err != nil {
		return value, fmt.Errorf("%s: %w", kv.Key, err)
	}

	return value, nil
}

func parseCounter(kv *KV) (uint64, error) {
	if kv == nil {
		return 0, nil
	}

	count, err := strconv.ParseUint(string(kv.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", kv.Key, err)
	}

	return count, nil
}

func formatCounter(n uint64) []byte { return strconv.AppendUint(nil, n, 10) }
