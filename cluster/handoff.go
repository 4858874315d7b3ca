package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// handoffs has a deadline for each partition whose owner must release it.
type handoffs map[plan.Key]handoff

type handoff struct {
	ownerRevision int64 // ModRevision of the owner key; it changes with each owner
	deadline      time.Time
}

// nextDeadline returns when the next hand-off becomes overdue. Overdue ones need no
// timer: they wait until the node dies or reports a wedged run.
func (h handoffs) nextDeadline(now time.Time) (at time.Time) {
	for _, handoff := range h {
		if handoff.deadline.After(now) && (at.IsZero() || handoff.deadline.Before(at)) {
			at = handoff.deadline
		}
	}

	return at
}

// removeOverdueOwners deletes overdue ownership records if the run is wedged or the
// node is gone. This is always safe, because the next owner's epoch fences the old run.
// The deadline leaves time for an orderly drain.
func (s *scheduler) removeOverdueOwners(ctx context.Context, now time.Time, hung map[plan.Key]string) error {
	for key, owner := range s.tables.owners.rows {
		assignment, assigned := s.tables.currentAssignment(key)
		if assigned && assignment.value.Node == owner.value.Node {
			delete(s.handoffs, key)
			continue
		}

		current, known := s.handoffs[key]
		if !known || current.ownerRevision != owner.ModRevision {
			current = handoff{ownerRevision: owner.ModRevision, deadline: now.Add(s.cfg.EvictAfter)}
			s.handoffs[key] = current
		}

		_, alive := s.tables.nodes.rows[owner.value.Node]
		if now.Before(current.deadline) || alive && hung[key] != owner.value.Node {
			continue
		}

		rev, err := s.guardedWrite(ctx, []lease.Compare{lease.ModRevisionIs(owner.Key, owner.ModRevision)}, []lease.Op{lease.Delete(owner.Key)})
		if err != nil || !s.election.isLeader() {
			return err
		}

		if rev != 0 {
			delete(s.handoffs, key)
			s.log.Warn("ownership taken away", "route", key.Route, "partition", key.Partition, "node", owner.value.Node,
				"epoch", owner.value.Epoch, "wedged", alive)
			why := "node " + owner.value.Node + " is gone"
			if alive {
				why = "node " + owner.value.Node + " did not hand it over, and its run ignores its cancellation"
			}

			s.cfg.events.Add(events.Event{Kind: events.OwnershipRemoved, Route: key.Route, Partition: key.Partition, Epoch: owner.value.Epoch, Text: why})
		}
	}

	for key := range s.handoffs {
		if _, owned := s.tables.owners.rows[key]; !owned {
			delete(s.handoffs, key)
		}
	}

	return nil
}

// wedgedRuns tracks the runs that nodes report as wedged. Safe for concurrent use.
type wedgedRuns struct {
	mirror *lease.Mirror
	prefix string
	keys   lease.Keys

	mu      sync.Mutex
	wedged  map[plan.Key]string
	changed wait.Signal
}

func newWedgedRuns(coordinator lease.Coordinator, keys lease.Keys, log *slog.Logger) *wedgedRuns {
	return &wedgedRuns{mirror: lease.NewMirror(coordinator, keys.Statuses(), log), prefix: keys.Statuses(), keys: keys}
}

// current returns the node of each wedged partition, and a channel that is closed when
// this changes. The caller must not change the map.
func (s *wedgedRuns) current() (map[plan.Key]string, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wedged, s.changed.Changed()
}

// run follows the nodes' statuses until ctx ends. They change often, so it only
// announces changes of wedged partitions.
func (s *wedgedRuns) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.mirror.Run(ctx) })
	defer wg.Wait()
	for {
		changed := s.mirror.Changed()
		hung := s.findWedged(s.mirror.Snapshot())
		s.mu.Lock()
		if !maps.Equal(hung, s.wedged) {
			s.wedged = hung
			s.changed.Notify()
		}

		s.mu.Unlock()
		if wait.For(ctx, changed) != nil {
			return
		}
	}
}

func (s *wedgedRuns) findWedged(snapshot lease.Snapshot) map[plan.Key]string {
	hung := map[plan.Key]string{}
	for kv := range snapshot.All(s.prefix) {
		// Wedged runs are rare, and decoding every status would cost more than the
		// plan.
		if !bytes.Contains(kv.Value, []byte(`"`+lease.StateWedged+`"`)) {
			continue
		}

		node, ok := s.keys.SplitName(kv.Key)
		status, err := lease.Decode[lease.NodeStatus](kv.Value)
		if !ok || err != nil {
			continue
		}

		for _, partition := range status.Partitions {
			if partition.State == lease.StateWedged {
				hung[plan.Key{Route: partition.Route, Partition: partition.Partition}] = node
			}
		}
	}

	return hung
}
