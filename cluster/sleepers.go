package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/lease"
)

const (
	// wakeInterval replaces listInterval while sleepers wait for their turn.
	wakeInterval = 500 * time.Millisecond
	// wakesAtOnce bounds the changed sleepers that wake in one round.
	wakesAtOnce = 256
	// Partitions that are new or have to be checked take turns, since each needs memory even while it waits for its
	// start. A turn ends when the partition sleeps, or after turnTime.
	turnsPerNode, turnTime = 512, 10 * time.Second
	// reviewTime is how long a round may spend on records, and again on retirement. The next one continues.
	reviewTime = time.Second
	// retiredAtOnce is the number of partitions that retire between two looks at the clock.
	retiredAtOnce = 96
)

// sleepers queues the new partitions of one lister, and wakes and retires those that sleep.
type sleepers struct {
	*discovery
	target     target
	source     idle.Source[connectors.Partition] // nil unless its partitions may sleep
	partitions table[string, lease.Partition]    // by key
	// unchecked has the partitions that slept when the lister began. Their checkpoint records may have been restored since.
	unchecked map[string]bool
	// hidden has the partitions that this round's listing couldn't see.
	hidden map[string]connectors.Partition
	// unread has the partitions whose source keeps data for them, see keepData.
	unread map[string]bool
	// turns has the time at which each turn began. There may be up to maxTurns.
	turns    map[string]time.Time
	maxTurns int
	maySleep bool  // the source and all nodes know sleeping partitions
	listedAt int64 // the revision of the partitions in this round
	// hasQueue means that new partitions wait for their turn.
	hasQueue bool
	// pause is the longest time until the next round, or 0.
	pause time.Duration
	// isBehind means that some sleepers have yet to be checked or woken.
	isBehind bool
}

type sleeper = row[lease.Partition]

func (d *discovery) newSleepers(target target) *sleepers {
	all := func(key string) (string, bool) { return key, true }
	return &sleepers{
		discovery: d, target: target, turns: map[string]time.Time{},
		partitions: table[string, lease.Partition]{mirror: d.mirrors.partitions, prefix: d.keys.Partitions(target.name), parse: all},
	}
}

// isOwn reports whether a stored partition belongs to this lister.
func (s *sleepers) isOwn(partition sleeper) bool {
	return partition.ModRevision > s.target.routeRevision && (s.target.localNode == "" || partition.value.Node == s.target.localNode)
}

// isAsleep reports whether review takes care of the partition with this key.
func (s *sleepers) isAsleep(key string) bool {
	partition := s.partitions.rows[key]
	return partition.value.Asleep != nil && s.isOwn(partition)
}

// beginRound is called after a listing, and before the other methods.
func (s *sleepers) beginRound(source connectors.Source, stored lease.Snapshot) {
	if s.source, _ = connectors.As[idle.Source[connectors.Partition]](source); s.source == nil {
		return
	}

	s.partitions.updateTo(stored)
	s.listedAt, s.pause, s.isBehind = stored.Revision, 0, false
	maps.DeleteFunc(s.turns, func(key string, at time.Time) bool { return s.isAsleep(key) || time.Since(at) > turnTime })

	switch s.maySleep = s.mirrors.maySleep(); {
	case s.keepAwake || !s.maySleep:
		s.maxTurns = math.MaxInt
	case s.target.localNode != "" || s.target.pinnedNode != "":
		s.maxTurns = turnsPerNode
	default:
		s.maxTurns = turnsPerNode * max(s.mirrors.nodes.Snapshot().Len(), 1)
	}
}

// admit gives a new partition a turn, or else returns the sleep in which it waits for one.
func (s *sleepers) admit(key string, partition connectors.Partition) *lease.Sleep {
	if s.source == nil {
		return nil
	}

	if _, hasTurn := s.turns[key]; !hasTurn && (s.hasQueue || len(s.turns) >= s.maxTurns) {
		if stamp, _ := s.source.Stamp(partition); stamp != "" {
			s.pause, s.isBehind = wakeInterval, true
			return &lease.Sleep{Stamp: idle.Unread, ListedAt: s.listedAt}
		}
	}

	s.turns[key] = time.Now()
	return nil
}

// dismiss returns the write that ends a partition which the route no longer has. If the partition may sleep, the write
// only stops its run. A later round retires it, which also removes its history and adds up its totals.
func (s *sleepers) dismiss(key string, partition lease.Partition) lease.Op {
	if !s.maySleep {
		return lease.Delete(key)
	}

	s.pause, partition.Asleep = wakeInterval, &lease.Sleep{Stamp: idle.Unread}
	return lease.Put(key, lease.Encode(partition))
}

// review compares the sleepers with their source. listed has the keys of the partitions that the source has listed.
func (s *sleepers) review(ctx context.Context, listed map[string]connectors.Partition, guard []lease.Compare) error {
	asleep, own := make([]string, 0, len(s.partitions.rows)), 0
	for key, partition := range s.partitions.rows {
		if !s.isOwn(partition) {
			continue
		}

		if own++; partition.value.Asleep != nil {
			asleep = append(asleep, key)
		}
	}

	if s.unchecked == nil {
		s.unchecked = map[string]bool{}
		for _, key := range asleep {
			s.unchecked[key] = true
		}
	}

	maps.DeleteFunc(s.unchecked, func(key string, _ bool) bool { return !s.isAsleep(key) })
	s.hasQueue = false
	if len(asleep) == 0 {
		return nil
	}

	kv, _ := s.mirrors.routes.Snapshot().Get(s.keys.Route(s.target.name))
	route, err := lease.Decode[lease.Route](kv.Value)
	if err != nil || route.UID != s.target.uid || route.Generation != s.target.generation {
		s.isBehind = true
		return nil // another lister is about to replace this one
	}

	found := s.sortSleepers(&route, asleep, listed)
	s.hasQueue = len(found.queued) > 0
	slices.SortFunc(found.queued, func(a, b sleeper) int {
		return cmp.Or(cmp.Compare(a.value.Asleep.ListedAt, b.value.Asleep.ListedAt), compareNames(a.Key, b.Key))
	})
	if err := s.wake(ctx, found.changed, slices.Concat(found.queued, found.outdated, s.checkRecords(ctx, found.unchecked)), listed, guard); err != nil {
		return err
	}

	// The route keeps its last partition. Otherwise the next one wouldn't be Late, and nothing would name the route's node.
	slices.SortFunc(found.gone, compareAge)
	if len(found.gone) == own {
		found.gone = found.gone[:own-1]
	}

	return s.retire(ctx, append(found.foreign, found.gone...), guard)
}

func compareAge(a, b sleeper) int { return cmp.Compare(a.ModRevision, b.ModRevision) }

// compareNames orders the partitions of one listing. Short names are first, because rotated files wait for their log.
func compareNames(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

// sortedSleepers are those that need something.
type sortedSleepers struct {
	queued    []sleeper
	changed   []sleeper // their input has
	outdated  []sleeper // the route or the cluster has changed
	unchecked []sleeper
	gone      []sleeper // a run has seen that
	foreign   []sleeper // this generation of the route doesn't read them
}

func (s *sleepers) sortSleepers(route *lease.Route, asleep []string, listed map[string]connectors.Partition) (found sortedSleepers) {
	for _, key := range asleep {
		partition := s.partitions.rows[key]
		sleep, id := partition.value.Asleep, partition.value.ID
		_, isListed := listed[key]
		if !isListed && sleep.Stamp != idle.Gone && s.maySleep && partition.value.Generation < s.target.generation {
			found.foreign = append(found.foreign, partition)
			continue
		}

		if partition.value.IsQueued() {
			found.queued = append(found.queued, partition)
			continue
		}

		stamp, err := s.source.Stamp(listedPartition(partition.value))
		hasChanged := err != nil || stamp != sleep.Stamp || s.unread[key]
		if _, isHidden := s.hidden[key]; isHidden && err != nil {
			hasChanged = false // a run would only repeat the error of the listing
		}

		switch {
		case !isListed && sleep.Stamp == idle.Gone && s.maySleep && (!hasChanged || partition.value.Generation < s.target.generation):
			found.gone = append(found.gone, partition)
		// A route with exit_on_empty reads its input again only when it starts.
		case hasChanged && (!s.target.spec.ExitOnEmpty || s.unchecked[partition.Key] || stamp == idle.Gone || sleep.Stamp == idle.Gone):
			found.changed = append(found.changed, partition)
		case !s.maySleep, !sleep.IsCurrent(route, id), s.keepAwake && s.unchecked[partition.Key]:
			found.outdated = append(found.outdated, partition)
		case s.unchecked[partition.Key]:
			found.unchecked = append(found.unchecked, partition)
		}
	}

	return found
}

// checkRecords returns the sleepers that only a run can check, or whose records are not as they left them.
func (s *sleepers) checkRecords(ctx context.Context, unchecked []sleeper) (doubtful []sleeper) {
	if len(unchecked) == 0 {
		return nil
	}

	store, closeStore, err := actors.OpenStore(ctx, s.registry, s.target.spec, s.env, s.coordinator, s.keys)
	if err != nil {
		return unchecked
	}

	defer func() { _ = closeStore() }()
	began := time.Now()
	for i, partition := range unchecked {
		if time.Since(began) > reviewTime || len(doubtful) == turnsPerNode {
			s.pause, s.isBehind = wakeInterval, true
			break
		}

		key := checkpoint.Key{Cluster: s.cluster, RouteUID: s.target.uid, Partitioning: "1", Partition: partition.value.ID, Leg: connectors.LegOut}
		loading, cancel := context.WithTimeout(staleread.Allow(ctx), callTimeout/2) // an old record only wakes the partition
		record, err := store.Load(loading, key.String())
		cancel()
		if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return append(doubtful, unchecked[i:]...)
		}

		// Legs and appended files have more state than this record.
		if sleep := partition.value.Asleep; record.Epoch < sleep.Epoch || record.Version < sleep.Version || record.Legs != nil || record.SinkState != nil {
			doubtful = append(doubtful, partition)
		} else {
			delete(s.unchecked, partition.Key)
		}
	}

	return doubtful
}

// wake wakes as many partitions as it may. Those whose input has changed need no turn.
func (s *sleepers) wake(ctx context.Context, changed, waiting []sleeper, listed map[string]connectors.Partition, guard []lease.Compare) error {
	if room := max(0, s.maxTurns-len(s.turns)); !s.keepAwake && (len(changed) > wakesAtOnce || len(waiting) > room) {
		slices.SortFunc(changed, compareAge)
		changed, waiting = changed[:min(len(changed), wakesAtOnce)], waiting[:min(len(waiting), room)]
		s.pause, s.isBehind = wakeInterval, true
	}

	ops := map[string]lease.Op{}
	for _, partition := range slices.Concat(changed, waiting) {
		awake := partition.value
		if found, ok := listed[partition.Key]; ok {
			awake = s.target.newPartition(found)
		}

		awake.Asleep, awake.Late = nil, partition.value.Late
		ops[partition.Key] = lease.Put(partition.Key, lease.Encode(awake))
	}

	res, err := writeBatches(ctx, s.coordinator, guard, ops)
	if err != nil {
		return fmt.Errorf("wake partitions: %w", err)
	} else if !res.Succeeded {
		return errStale
	}

	for _, partition := range waiting {
		s.turns[partition.Key] = time.Now()
	}

	maps.DeleteFunc(s.unchecked, func(key string, _ bool) bool { _, isWoken := ops[key]; return isWoken })
	return nil
}

func (s *sleepers) retire(ctx context.Context, partitions []sleeper, guard []lease.Compare) error {
	began := time.Now()
	for some := range slices.Chunk(partitions, retiredAtOnce) {
		if time.Since(began) > reviewTime {
			s.pause = wakeInterval
			break
		}

		kvs := lists.Map(some, func(partition sleeper) lease.KV { return partition.KV })
		if err := s.keys.Retire(ctx, s.coordinator, guard, s.target.name, s.target.uid, kvs); err != nil {
			return err
		}
	}

	return nil
}

// maySleep reports whether all nodes know sleeping partitions.
func (m *mirrors) maySleep() bool {
	nodes := m.nodes.Snapshot()
	for kv := range nodes.All("") {
		if node, err := lease.Decode[lease.Node](kv.Value); err != nil || !node.Retires {
			return false
		}
	}

	return nodes.Synced
}

// needsNode reports whether the scheduler should place a partition.
func (t *tables) needsNode(partition lease.Partition) bool {
	_, isAlive := t.nodes.rows[partition.Node]
	return partition.NeedsOwner(isAlive)
}
