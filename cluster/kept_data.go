package cluster

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/lease"
)

// keepData lets an idle.Keeper hold on to the data of the route. Partitions with unread data count as listed, so they
// neither retire nor end with a change of the route.
func (s *sleepers) keepData(source connectors.Source, stored lease.Snapshot, listed map[string]connectors.Partition) {
	keeper, ok := connectors.As[idle.Keeper[connectors.Partition]](source)
	if !ok {
		return
	}

	s.partitions.updateTo(stored)
	all := func(yield func(connectors.Partition, string) bool) {
		for _, row := range s.partitions.rows {
			var stamp string
			if row.value.Asleep != nil {
				stamp = row.value.Asleep.Stamp
			}

			if s.isOwn(row) && !yield(listedPartition(row.value), stamp) {
				return
			}
		}

		for key, partition := range listed {
			if !s.isOwn(s.partitions.rows[key]) && !yield(partition, "") {
				return
			}
		}
	}

	s.unread = map[string]bool{}
	for _, partition := range keeper.Keep(s.target.uid, all, s.log.With("route", s.target.name)) {
		key := s.keys.Partition(s.target.name, s.target.storedID(partition))
		listed[key], s.unread[key] = partition, true
	}
}

// wakeUnread is called if the listing has failed, for example because the whole folder was deleted.
func (s *sleepers) wakeUnread(ctx context.Context, listed map[string]connectors.Partition, guard []lease.Compare) {
	var unread []sleeper
	for key := range s.unread {
		if s.isAsleep(key) {
			unread = append(unread, s.partitions.rows[key])
		}
	}

	if len(unread) > 0 {
		_ = s.wake(ctx, unread, nil, listed, guard) // the next attempt to list tries again
	}
}
