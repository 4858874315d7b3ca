package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/idle"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/lease"
)

const (
	// sleeperInterval replaces listInterval while a route has sleepers. wakeInterval does while some wait for their turn.
	sleeperInterval, wakeInterval = 4 * time.Second, 500 * time.Millisecond
	// wakesAtOnce bounds the sleepers that wake in one round. It also bounds those that are awake only to be checked,
	// each for up to wakeTime.
	wakesAtOnce, wakeTime = 256, 10 * time.Second
	// reviewTime is how long a round may spend on records, and again on retirement. The next one continues.
	reviewTime = time.Second
	// retiredAtOnce is the number of partitions that retire between two looks at the clock.
	retiredAtOnce = 96
)

// sleepers wakes and retires the sleeping partitions of one lister.
type sleepers struct {
	*discovery
	target     target
	partitions table[string, lease.Partition] // by key
	// unchecked has the partitions that slept when the lister began. Their checkpoint records may have been restored since.
	unchecked map[string]bool
	// woken has the partitions that are awake only to be checked.
	woken map[string]time.Time
	// pause is the longest time until the next round, or 0.
	pause time.Duration
	// isBehind means that some sleepers have yet to be checked or woken.
	isBehind bool
}

type sleeper = row[lease.Partition]

func (d *discovery) newSleepers(target target) *sleepers {
	all := func(key string) (string, bool) { return key, true }
	return &sleepers{
		discovery: d, target: target, woken: map[string]time.Time{},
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

// review compares the sleepers with their source. listed has the keys of the partitions that the source has listed.
func (s *sleepers) review(ctx context.Context, source idle.Source[connectors.Partition], listed map[string]connectors.Partition, guard []lease.Compare) error {
	s.pause, s.isBehind = 0, false
	var asleep []sleeper
	own := 0
	for key, partition := range s.partitions.rows {
		if s.isAsleep(key) {
			asleep = append(asleep, partition)
		}

		if s.isOwn(partition) {
			own++
		}
	}

	if s.unchecked == nil {
		s.unchecked = map[string]bool{}
		for _, partition := range asleep {
			s.unchecked[partition.Key] = true
		}
	}

	maps.DeleteFunc(s.unchecked, func(key string, _ bool) bool { return !s.isAsleep(key) })
	maps.DeleteFunc(s.woken, func(key string, at time.Time) bool { return s.isAsleep(key) || time.Since(at) > wakeTime })
	if len(asleep) == 0 {
		return nil
	}

	s.pause = sleeperInterval
	kv, _ := s.mirrors.routes.Snapshot().Get(s.keys.Route(s.target.name))
	route, err := lease.Decode[lease.Route](kv.Value)
	if s.isBehind = err != nil || route.UID != s.target.uid || route.Generation != s.target.generation; s.isBehind {
		return nil // another lister is about to replace this one
	}

	found := s.sortSleepers(source, &route, asleep, listed)
	if err := s.wake(ctx, found.changed, append(found.outdated, s.checkRecords(ctx, found.unchecked)...), listed, guard); err != nil {
		return err
	}

	// The route keeps its last partition. Otherwise the next one wouldn't be Late, and nothing would name the route's node.
	slices.SortFunc(found.gone, func(a, b sleeper) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
	if len(found.gone) == own {
		found.gone = found.gone[:own-1]
	}

	return s.retire(ctx, append(found.foreign, found.gone...), guard)
}

// sortedSleepers are those that need something.
type sortedSleepers struct {
	changed   []sleeper // their input has
	outdated  []sleeper // the route or the cluster has changed
	unchecked []sleeper
	gone      []sleeper // a run has seen that
	foreign   []sleeper // this generation of the route doesn't read them
}

func (s *sleepers) sortSleepers(source idle.Source[connectors.Partition], route *lease.Route, asleep []sleeper, listed map[string]connectors.Partition) (found sortedSleepers) {
	maySleep := s.mirrors.maySleep()
	for _, partition := range asleep {
		sleep, id := partition.value.Asleep, partition.value.ID
		_, isListed := listed[partition.Key]
		stamp, err := source.Stamp(listedPartition(partition.value))
		hasChanged := err != nil || stamp != sleep.Stamp

		switch {
		case !isListed && sleep.Stamp != idle.Gone && partition.value.Generation < s.target.generation:
			found.foreign = append(found.foreign, partition)
		case !isListed && sleep.Stamp == idle.Gone && maySleep && (!hasChanged || partition.value.Generation < s.target.generation):
			found.gone = append(found.gone, partition)
		// A route with exit_on_empty reads its input again only when it starts.
		case hasChanged && (!s.target.spec.ExitOnEmpty || s.unchecked[partition.Key] || stamp == idle.Gone || sleep.Stamp == idle.Gone):
			found.changed = append(found.changed, partition)
		case !maySleep, !sleep.IsCurrent(route, id), s.keepAwake && s.unchecked[partition.Key]:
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
		if time.Since(began) > reviewTime || len(doubtful) == wakesAtOnce {
			s.pause, s.isBehind = wakeInterval, true
			break
		}

		key := checkpoint.Key{Cluster: s.cluster, RouteUID: s.target.uid, Partitioning: "1", Partition: partition.value.ID, Leg: connectors.LegOut}
		loading, cancel := context.WithTimeout(ctx, callTimeout/2)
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

// wake wakes as many partitions as it may. Those whose input has changed come first.
func (s *sleepers) wake(ctx context.Context, changed, doubtful []sleeper, listed map[string]connectors.Partition, guard []lease.Compare) error {
	// A node that keeps all partitions awake needs no turns.
	if room := max(0, wakesAtOnce-len(s.woken)); !s.keepAwake && (len(changed) > wakesAtOnce || len(doubtful) > room) {
		slices.SortFunc(changed, func(a, b sleeper) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
		changed, doubtful = changed[:min(len(changed), wakesAtOnce)], doubtful[:min(len(doubtful), room)]
		s.pause, s.isBehind = wakeInterval, true
	}

	ops := map[string]lease.Op{}
	for _, partition := range slices.Concat(changed, doubtful) {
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

	for _, partition := range doubtful {
		s.woken[partition.Key] = time.Now()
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

// needsNode reports whether the scheduler should place a partition. A sleeper on a node that is down counts, so
// that it is reported: nobody would notice that its input changes.
func (t *tables) needsNode(partition lease.Partition) bool {
	_, isAlive := t.nodes.rows[partition.Node]
	return partition.Asleep == nil || partition.Node != "" && !isAlive && partition.Asleep.Stamp != idle.Gone
}
