package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Partitions of a new route are listed often at first, so that all of them start soon.
// Later, new files and Kafka partitions are found within listInterval.
const (
	initialInterval = time.Second
	listInterval    = 5 * time.Second
	initialPeriod   = 10 * time.Second // how long initialInterval applies
	listTimeout     = 10 * time.Second
	// restPerPartition lengthens initialInterval for a route with thousands of partitions.
	restPerPartition = time.Millisecond
	// minDrainerInterval is the first pause for the drainer of an outbox that has no partitions yet.
	minDrainerInterval = 20 * time.Millisecond
	// stopTimeout is how long close waits for sources that are listing.
	stopTimeout = 2 * time.Second
)

// Pauses after errors grow from the minimum to the maximum. Permanent errors, such as a
// wrong password, are retried rarely, because a server may count them. A change of the
// route starts a new lister, which tries at once.
const (
	minRetry, maxRetry                   = time.Second, 30 * time.Second
	minPermanentRetry, maxPermanentRetry = 5 * time.Second, 80 * time.Second
)

// target is a route whose partitions are listed.
type target struct {
	name          string
	uid           string
	generation    uint64
	run           uint64 // the number of the scheduled run, or 0
	routeRevision int64  // CreateRevision of the route's key
	spec          *route.Spec
	// pinnedNode is the only node that can hold the partitions, unless the source names
	// another; "" means any.
	pinnedNode string
	// localNode is set if each node lists its own partitions. Their ids then begin with
	// the node's name, and partitions of other nodes are not changed.
	localNode string
	// isListener means that the node has partitions only while it may run them.
	isListener bool
}

// isSame reports whether a lister for t can continue for other.
func (t target) isSame(other target) bool {
	return t.uid == other.uid && t.generation == other.generation && t.run == other.run &&
		t.routeRevision == other.routeRevision && t.pinnedNode == other.pinnedNode && t.localNode == other.localNode
}

// discovery lists the partitions of routes and writes new ones to the coordinator. Each
// route has its own lister, so a source that hangs or fails does not delay others
// (invariant 12).
type discovery struct {
	coordinator lease.Coordinator
	keys        lease.Keys
	cluster     string // its name
	keepAwake   bool   // see Config
	mirrors     *mirrors
	registry    *connectors.Registry
	env         connectors.Env
	log         *slog.Logger

	mu            sync.Mutex
	listers       map[string]*lister
	running       sync.WaitGroup // all listers, including cancelled ones
	onErrorChange func()         // called when an error or a listing changes
}

// lister lists the partitions of one route.
type lister struct {
	target target
	cancel context.CancelFunc
	hurry  chan struct{} // ends the pause before the next listing; has one slot

	// Only the lister's goroutine uses these.
	source   connectors.Source
	sleepers *sleepers
	// wasEmpty means that markEmpty has succeeded.
	wasEmpty bool

	mu      sync.Mutex
	status  lease.RouteStatus // Error is "" after a success
	listing lease.Listing     // zero if there is nothing to report
}

// setTargets sets the routes to list. Each write compares guard, so that the
// coordinator refuses writes of an old leader. The listers end with ctx. Before guard
// changes, the caller must call stopListers.
func (d *discovery) setTargets(ctx context.Context, guard []lease.Compare, targets map[string]target) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.listers == nil {
		d.listers = map[string]*lister{}
	}

	for name, lister := range d.listers {
		if target, ok := targets[name]; !ok || !lister.target.isSame(target) {
			lister.cancel()
			delete(d.listers, name)
		}
	}

	for name, target := range targets {
		if d.listers[name] != nil {
			continue
		}

		ctx, cancel := context.WithCancel(ctx)
		lister := &lister{target: target, cancel: cancel, hurry: make(chan struct{}, 1), sleepers: d.newSleepers(target)}
		d.listers[name] = lister
		d.running.Go(func() {
			defer cancel()
			d.runLister(ctx, lister, guard)
		})
	}
}

// stopListers cancels all listers. They write no further partitions.
func (d *discovery) stopListers() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, lister := range d.listers {
		lister.cancel()
	}

	d.listers = nil
}

// close stops all listers and waits up to stopTimeout. A source may ignore its context,
// for example if a file server does not answer.
func (d *discovery) close() {
	d.stopListers()
	if !wait.Finished(d.running.Wait, stopTimeout) {
		d.log.Warn("a source is still listing partitions after the node has stopped it")
	}
}

// eachLister calls visit for every lister, with its lock held.
func (d *discovery) eachLister(visit func(*lister)) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, lister := range d.listers {
		lister.mu.Lock()
		visit(lister)
		lister.mu.Unlock()
	}
}

// listErrors returns the routes whose last listing failed.
func (d *discovery) listErrors() []lease.RouteStatus {
	var out []lease.RouteStatus
	d.eachLister(func(lister *lister) {
		if lister.status.Error != "" {
			out = append(out, lister.status)
		}
	})

	slices.SortFunc(out, func(a, b lease.RouteStatus) int { return cmp.Compare(a.Route, b.Route) })
	return out
}

// listings returns the results that Node.Wait needs, in a fixed order.
func (d *discovery) listings() []lease.Listing {
	var out []lease.Listing
	d.eachLister(func(lister *lister) {
		if lister.listing.UID != "" {
			out = append(out, lister.listing)
		}
	})

	slices.SortFunc(out, func(a, b lease.Listing) int { return cmp.Compare(a.UID, b.UID) })
	return out
}

// newListing returns the result of an attempt to list. An error counts if it is permanent or has
// lasted for the route's give_up_after.
func (t target) newListing(status lease.RouteStatus, err error) lease.Listing {
	hasFailed := err != nil && (connectors.Classify(err) == connectors.ClassPermanent || time.Since(status.Since) >= t.spec.GiveUpAfter)
	if hasFailed || err == nil && t.spec.ExitOnEmpty {
		return lease.Listing{UID: t.uid, Generation: t.generation, Run: t.run, Error: status.Error}
	}

	return lease.Listing{}
}

// runLister lists the partitions of one route until ctx ends. It keeps the source open.
func (d *discovery) runLister(ctx context.Context, lister *lister, guard []lease.Compare) {
	defer d.closeSource(lister)
	began := time.Now()
	passing, permanent := newBackOff(minRetry, maxRetry), newBackOff(minPermanentRetry, maxPermanentRetry)
	for ctx.Err() == nil {
		count, err := d.listPartitions(ctx, lister, guard)
		if ctx.Err() != nil {
			return
		}

		next := listInterval
		_, failure := idle.SplitPartial(err)
		switch {
		case failure == nil:
			passing.Reset()
			permanent.Reset()
			if time.Since(began) < initialPeriod {
				next = min(max(initialInterval, time.Duration(count)*restPerPartition), listInterval)
			}

			next = min(next, cmp.Or(lister.sleepers.pause, next))

			// The first partition of a drainer appears as soon as its intake runs.
			if count == 0 && lister.target.spec.IsDrainer() {
				next = min(next, max(time.Since(began)/2, minDrainerInterval))
			}
		case connectors.Classify(err) == connectors.ClassPermanent:
			next = permanent.NextBackOff()
		default:
			next = passing.NextBackOff()
		}

		if failure != nil && lister.target.spec.HasSecretReferences() {
			d.closeSource(lister) // the next one reads the secrets again
		}

		d.recordResult(lister, err, next)
		select {
		case <-time.After(next):
		case <-lister.hurry:
		case <-ctx.Done():
		}
	}
}

func (d *discovery) closeSource(lister *lister) {
	defer panics.Recover(func(bug error) { _ = d.logPanic(lister.target, bug) })

	if source := lister.source; source != nil {
		lister.source = nil
		_ = source.Close()
	}
}

// logPanic returns the error without the secrets of the route.
func (d *discovery) logPanic(target target, bug error) error {
	err := fault.Reword(bug, func(text string) string { return target.spec.MaskText(text) })
	d.log.Error("source panicked while listing partitions", "route", target.name, "panic", err, "stack", panics.Stack(bug))

	return err
}

func newBackOff(first, most time.Duration) *backoff.ExponentialBackOff {
	backOff := backoff.NewExponentialBackOff()
	backOff.InitialInterval, backOff.MaxInterval = first, most
	return backOff
}

// listPartitions asks the source once, and returns the number of partitions. It returns a panic of the connector as an error.
// After an idle.PartialError, the partitions that the source could list are stored.
func (d *discovery) listPartitions(ctx context.Context, lister *lister, guard []lease.Compare) (count int, err error) {
	target := lister.target
	split, timeout := d.registry.DeclaredInput(target.spec).Source.Split, listTimeout
	if split != "" {
		timeout = splitTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer panics.Recover(func(bug error) { err = d.logPanic(target, bug) })

	if lister.source == nil {
		if lister.source, err = d.registry.Source(target.spec, d.env); err != nil {
			return 0, err
		}
	}

	var found []connectors.Partition
	if split == "" {
		found, err = lister.source.Partitions(ctx)
	} else {
		found, err = d.splitOnce(ctx, target, split, lister.source)
	}

	partial, err := idle.SplitPartial(err)
	if err == nil {
		err = ctx.Err()
	}

	// The route must not have been deleted and created again since its source was asked.
	guard = append(slices.Clone(guard), lease.CreateRevisionIs(d.keys.Route(target.name), target.routeRevision))
	stored := d.mirrors.partitions.Snapshot()
	listed := make(map[string]connectors.Partition, len(found))
	for _, partition := range found {
		listed[d.keys.Partition(target.name, target.storedID(partition))] = partition
	}

	lister.sleepers.keepData(lister.source, stored, listed)
	if errors.As(err, new(*idle.EmptyError)) {
		return 0, errors.Join(err, d.markEmpty(ctx, lister))
	}

	if err != nil {
		lister.sleepers.wakeUnread(ctx, listed, guard)
		return 0, err
	}

	if target.isListener && !d.mayListen(target) {
		return 0, nil
	}

	lister.sleepers.beginRound(lister.source, stored)
	lister.sleepers.hidden = d.findHidden(target, stored, partial)
	maps.Copy(listed, lister.sleepers.hidden)
	if err := d.savePartitions(ctx, lister, stored, listed, guard); err != nil {
		return len(found), err
	}

	if err := lister.sleepers.review(ctx, listed, guard); err != nil || partial == nil {
		return len(found), err
	}

	if len(listed) == 0 {
		err = d.markEmpty(ctx, lister)
	}

	return len(found), cmp.Or(err, error(partial))
}

// findHidden returns the stored partitions that a listing couldn't see, by key. They count as listed, so that
// they are neither dismissed nor retired. partial may be nil.
func (d *discovery) findHidden(target target, stored lease.Snapshot, partial *idle.PartialError) map[string]connectors.Partition {
	if partial == nil {
		return nil
	}

	hidden := map[string]connectors.Partition{}
	for kv := range stored.All(d.keys.Partitions(target.name)) {
		partition, err := lease.Decode[lease.Partition](kv.Value)
		isOwn := kv.ModRevision >= target.routeRevision && (target.localNode == "" || partition.Node == target.localNode)
		if err == nil && isOwn && partial.Hides(partition.Attributes) {
			hidden[kv.Key] = listedPartition(partition)
		}
	}

	return hidden
}

// partialPrefix begins the error of a listing whose other partitions run. A route with an end fails after those are done.
const partialPrefix = "some input can't be listed: "

// recordResult stores the error for the node's status, and logs it if it is new.
func (d *discovery) recordResult(lister *lister, err error, next time.Duration) {
	lister.mu.Lock()
	was := lister.status
	now := lease.RouteStatus{}
	partial, failure := idle.SplitPartial(err)
	if err != nil {
		now = lease.RouteStatus{Route: lister.target.name, Error: "list partitions: " + err.Error(), Since: was.Since, NextTry: time.Now().Add(next)}
		now.Cause = d.registry.Diagnose(cause.At(cause.Input, err))
		if was.Error == "" {
			now.Since = time.Now()
		}
	}

	if partial != nil {
		now.Error, now.Cause = partialPrefix+err.Error(), cause.Cause{Kind: cause.Unread, Side: cause.Input}
	}

	listing := lister.target.newListing(now, err)
	if failure == nil && lister.sleepers.isBehind {
		listing = lease.Listing{}
	}

	isNew := listing != lister.listing || was.Error != now.Error
	lister.status, lister.listing = now, listing
	lister.mu.Unlock()
	if isNew && d.onErrorChange != nil {
		d.onErrorChange()
	}

	if was.Error == now.Error {
		return
	}

	switch {
	case partial != nil:
		d.log.Warn("a part of the input can't be listed, and the rest is read", "route", lister.target.name, "error", err)
	case err != nil:
		d.log.Warn("cannot list partitions", "route", lister.target.name, "error", err)
	default:
		d.log.Info("partitions listed again", "route", lister.target.name)
	}
}

// savePartitions writes new and changed partitions. It dismisses partitions of older
// generations that the source no longer lists. Other missing partitions stay, because
// their owners may not have committed all records. It leaves sleepers alone.
func (d *discovery) savePartitions(ctx context.Context, lister *lister, stored lease.Snapshot, listed map[string]connectors.Partition, guard []lease.Compare) error {
	target := lister.target
	prefix := d.keys.Partitions(target.name)
	ops := map[string]lease.Op{}
	// A partition that appears after the first listing is new. Its records from before
	// the discovery must not be skipped.
	known := false
	for kv := range stored.All(prefix) {
		if known = kv.ModRevision >= target.routeRevision; known {
			break
		}
	}

	var added []string
	for key, partition := range listed {
		if lister.sleepers.isAsleep(key) {
			continue
		}

		kv, isStored := stored.Get(key)
		if !isStored || kv.ModRevision < target.routeRevision {
			added = append(added, key)
			continue
		}

		p := target.newPartition(partition)
		if bytes.Equal(kv.Value, lease.Encode(p)) {
			continue // most are unchanged, and decoding them costs more than listing them
		}

		was, err := lease.Decode[lease.Partition](kv.Value)
		p.Late = err == nil && was.Late
		if value := lease.Encode(p); !bytes.Equal(kv.Value, value) {
			ops[key] = lease.Put(key, value)
		}
	}

	if !known && len(added) > 0 {
		mark, _, err := d.coordinator.Get(ctx, d.keys.Split(target.uid, emptySplit))
		if err != nil {
			return fmt.Errorf("read whether the input was empty: %w", err)
		}

		known = mark != nil
	}

	slices.SortFunc(added, compareNames)
	for _, key := range added {
		p := target.newPartition(listed[key])
		p.Late, p.Asleep = known, lister.sleepers.admit(key, listed[key])
		ops[key] = lease.Put(key, lease.Encode(p))
	}

	for kv := range stored.All(prefix) {
		if _, isListed := listed[kv.Key]; isListed || kv.ModRevision < target.routeRevision || lister.sleepers.isAsleep(kv.Key) {
			continue // the leader deletes partitions of deleted routes
		}

		partition, err := lease.Decode[lease.Partition](kv.Value)
		if err == nil && partition.Generation < target.generation && (target.localNode == "" || partition.Node == target.localNode) {
			ops[kv.Key] = lister.sleepers.dismiss(kv.Key, partition)
		}
	}

	if len(ops) == 0 {
		return nil
	}

	res, err := writeBatches(ctx, d.coordinator, guard, ops)
	if err != nil {
		return fmt.Errorf("write partitions: %w", err)
	}

	if !res.Succeeded {
		return errStale
	}

	d.log.Info("partitions written", "route", target.name, "changes", len(ops))
	return nil
}

// errStale is returned if the route or the leader changed. A new lister then replaces
// this one.
var errStale = errors.New("the route or the scheduler changed at the same time")

// newPartition returns the stored form of a source's partition.
func (t target) newPartition(partition connectors.Partition) lease.Partition {
	stored := storedPartition(partition)
	stored.ID, stored.Node, stored.Generation = t.storedID(partition), cmp.Or(partition.Node, t.pinnedNode), t.generation
	return stored
}

func (t target) storedID(partition connectors.Partition) string {
	if t.localNode != "" && partition.Node == "" && !strings.HasPrefix(partition.ID, t.localNode+"/") {
		return t.localNode + "/" + partition.ID
	}

	return partition.ID
}
