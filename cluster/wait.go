package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Wait asks the coordinator often at first, because many routes finish soon.
const minWaitInterval, maxWaitInterval = 10 * time.Millisecond, 250 * time.Millisecond

// ErrStopped is the result of Wait if the node stops first.
var ErrStopped = errors.New("the node has stopped")

// StoppedError says why a route cannot finish without help.
type StoppedError struct {
	Route string
	// Partition is "" if the reason concerns the whole route.
	Partition string
	Reason    string
}

func (e *StoppedError) Error() string {
	if e.Partition == "" {
		return fmt.Sprintf("route %s: %s", e.Route, e.Reason)
	}

	return fmt.Sprintf("route %s partition %s: %s", e.Route, e.Partition, e.Reason)
}

// Wait returns nil when all partitions of a route are done, on whichever node. Only a route with
// exit_on_empty gets there, or one with a schedule after a run. Wait returns a *StoppedError if a partition is quarantined, the input
// cannot be listed or the route is paused, and catalog.ErrNotFound if there is no such route. If only a part of the input
// cannot be listed, the error comes after the rest is done.
func (n *Node) Wait(ctx context.Context, name string) error {
	pending := "the coordinator has not answered"
	for pause := minWaitInterval; ; pause = min(pause*5/4, maxWaitInterval) {
		now, err := n.findPending(ctx, name)
		switch {
		case err == nil && now == "":
			return nil
		case err == nil:
			pending = now
		case errors.As(err, new(*StoppedError)), errors.Is(err, catalog.ErrNotFound):
			return err
		case ctx.Err() == nil:
			pending = err.Error()
		}

		select {
		case <-time.After(pause):
		case <-n.done:
			return fmt.Errorf("wait for route %s: %w", name, ErrStopped)
		case <-ctx.Done():
			return fmt.Errorf("wait for route %s: %w (%s)", name, ctx.Err(), pending)
		}
	}
}

// findPending says what keeps a route from being finished; "" if it is finished.
func (n *Node) findPending(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	kv, _, err := n.cfg.Coordinator.Get(ctx, n.keys.Route(name))
	if err != nil {
		return "", err
	}

	if kv == nil {
		return "", fmt.Errorf("route %s: %w", name, catalog.ErrNotFound)
	}

	stored, err := lease.Decode[lease.Route](kv.Value)
	if err != nil {
		return "", &StoppedError{Route: name, Reason: err.Error()}
	}

	decoded := n.specs.decodeRoute(name, row[lease.Route]{KV: *kv, value: stored})
	switch {
	case decoded.err != nil:
		return "", &StoppedError{Route: name, Reason: "this node cannot read it: " + decoded.err.Error()}
	case stored.Paused:
		return "", &StoppedError{Route: name, Reason: "it is paused"}
	case !decoded.spec.Enabled:
		return "", &StoppedError{Route: name, Reason: "it has enabled: false"}
	case isResting(&stored, decoded.spec) && (stored.Runs.Last.Number == 0 || stored.Runs.Last.Failed || stored.Runs.Requested):
		return "its next run has not begun", nil
	case isResting(&stored, decoded.spec):
		return "", nil
	}

	// The statuses are read first. So the partitions include all that a listing in them has found.
	reports, err := n.readStatuses(ctx)
	if err != nil {
		return "", err
	}

	progress := routeProgress{name: name, revision: kv.ModRevision, stored: stored, statuses: reports}
	if err := n.listAwake(ctx, &progress, kv.CreateRevision); err != nil {
		return "", err
	}

	// The intake of an outbox waits for its drainer, so a drainer that needs help stops it too.
	if outbox := decoded.spec.Outbox; outbox != nil && !decoded.spec.IsDrainer() {
		if _, err := n.findPending(ctx, outbox.Drainer.Name); errors.As(err, new(*StoppedError)) {
			return "", err
		}
	}

	return progress.findPending(decoded.spec, decoded.placement)
}

// listAwake adds the partitions that must report that they are done. created is the CreateRevision of the route.
func (n *Node) listAwake(ctx context.Context, progress *routeProgress, created int64) error {
	partitions, _, err := n.cfg.Coordinator.List(ctx, n.keys.Partitions(progress.name))
	for _, partition := range partitions {
		if _, id, ok := n.keys.SplitPartition(partition.Key); ok && partition.ModRevision >= created && !sleepsSoundly(partition, &progress.stored) {
			progress.partitions = append(progress.partitions, id)
		}
	}

	return err
}

// sleepsSoundly reports whether a partition sleeps, and no change of the route is about to wake it.
func sleepsSoundly(kv lease.KV, route *lease.Route) bool {
	partition, err := lease.Decode[lease.Partition](kv.Value)
	sleep := partition.Asleep
	return err == nil && sleep != nil && (sleep.Stamp == idle.Gone || sleep.IsCurrent(route, partition.ID))
}

// readStatuses returns the status of each live node. It is empty if the node has not reported yet.
func (n *Node) readStatuses(ctx context.Context) (map[string]lease.NodeStatus, error) {
	nodes, _, err := n.cfg.Coordinator.List(ctx, n.keys.Nodes())
	if err != nil {
		return nil, err
	}

	reports, err := statuses.List(ctx, n.cfg.Coordinator, n.keys, n.cfg.Name)
	if err != nil {
		return nil, err
	}

	for _, kv := range nodes {
		name, ok := n.keys.SplitName(kv.Key)
		if _, hasReported := reports[name]; ok && !hasReported {
			reports[name] = lease.NodeStatus{}
		}
	}

	reports[n.cfg.Name] = n.Status().NodeStatus
	return reports, nil
}

// routeProgress is what the cluster knows about one revision of a route.
type routeProgress struct {
	name       string
	revision   int64
	stored     lease.Route
	partitions []string
	statuses   map[string]lease.NodeStatus // by node
}

func (p routeProgress) findPending(spec *route.Spec, placement placement) (string, error) {
	isListed, obstacle := p.isListed(placement)
	if obstacle != nil && !isListed {
		return "", obstacle
	}

	done, troubles := map[string]bool{}, map[string]string{}
	for _, status := range p.statuses {
		for _, partition := range slices.Concat(status.Partitions, status.Unplaced) {
			if partition.Route != p.name {
				continue
			}

			reason := partition.Reason()
			isCurrent := partition.RouteRevision >= p.revision
			switch {
			// The known files of an unreadable folder are quarantined, which must not end the wait for the others.
			case isCurrent && partition.State == lease.StateDone, isCurrent && partition.State == lease.StateQuarantined && obstacle != nil:
				done[partition.Partition] = true
			case isCurrent && partition.State == lease.StateQuarantined:
				return "", &StoppedError{Route: p.name, Partition: partition.Partition, Reason: reason}
			case reason != "":
				troubles[partition.Partition] = ": " + reason
			}
		}
	}

	if !spec.ExitOnEmpty {
		return "it only finishes with exit_on_empty: true", nil
	}

	if !isListed {
		return "its partitions are not listed yet", nil
	}

	for _, id := range p.partitions {
		if !done[id] {
			return "partition " + id + " is not done" + troubles[id], nil
		}
	}

	return "", obstacle
}

// isListed reports whether all partitions that can be listed are in the coordinator. If it is true, an error
// names the part of the input that can't be listed.
func (p routeProgress) isListed(placement placement) (isListed bool, obstacle error) {
	listed, unable := 0, 0
	for _, status := range p.statuses {
		if slices.ContainsFunc(status.Routes, func(r lease.RouteStatus) bool { return r.Route == p.name && strings.HasPrefix(r.Error, readSpecPrefix) }) {
			unable++
			continue
		}

		i := slices.IndexFunc(status.Listings, func(l lease.Listing) bool {
			return l.UID == p.stored.UID && l.Generation == p.stored.Generation && l.Run == p.stored.Runs.Current.Number
		})
		if i < 0 {
			continue
		}

		if reason := status.Listings[i].Error; strings.HasPrefix(reason, partialPrefix) {
			obstacle = &StoppedError{Route: p.name, Reason: reason}
		} else if reason != "" {
			return false, &StoppedError{Route: p.name, Reason: reason}
		}

		listed++
	}

	if listed == 0 || placement == perNode && listed+unable != len(p.statuses) {
		return false, nil
	}

	return true, obstacle
}
