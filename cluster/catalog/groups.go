package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/route"
)

// handOverPause is the time between two tries of a hand-over.
const handOverPause = 500 * time.Millisecond

// HasGroups reports whether the consumer groups of a route's input follow to its output.
func HasGroups(spec *route.Spec) bool {
	follower, ok := spec.Output.Config.(connectors.GroupFollower)
	return ok && follower.FollowsGroups()
}

// Groups lists the consumer groups that follow a route. The error is a *Refusal if it has none.
func (c *Catalog) Groups(ctx context.Context, name string) (groups []connectors.Group, err error) {
	err = c.withGroupMover(staleread.Allow(ctx), name, 0, func(mover connectors.GroupMover, records map[string]checkpoint.Record) (isDone bool, err error) {
		groups, err = mover.Groups(ctx, records)
		return true, err
	})
	return groups, err
}

// HandOver moves a consumer group to the output of a route. It waits up to patience for the route to pass the
// group's offsets. The error is a *Refusal if the group can't move.
func (c *Catalog) HandOver(ctx context.Context, name, group string, patience time.Duration) (result connectors.Group, err error) {
	err = c.withGroupMover(ctx, name, patience, func(mover connectors.GroupMover, records map[string]checkpoint.Record) (isDone bool, err error) {
		result, err = mover.HandOver(ctx, records, group)
		return result.State != connectors.GroupWaiting, err
	})
	if err == nil && result.State != connectors.GroupMoved {
		err = &Refusal{Route: name, Reason: fmt.Sprintf("group %s was not handed over: %s", group, result.Reason)}
	}

	return result, err
}

// withGroupMover calls try with the current records until it is done, or patience has passed.
func (c *Catalog) withGroupMover(ctx context.Context, name string, patience time.Duration, try func(connectors.GroupMover, map[string]checkpoint.Record) (isDone bool, err error)) error {
	entry, spec, err := c.Spec(ctx, name)
	if err != nil {
		return err
	}

	noGroups := &Refusal{Route: name, Reason: "no consumer groups follow it", Hint: "name them in the key groups of its output"}
	if !HasGroups(spec) {
		return noGroups
	}

	sink, err := c.cfg.Registry.Sink(spec, spec.Outputs()[0], c.cfg.Env)
	if err != nil {
		return fmt.Errorf("route %s: %s", name, describeFailure(spec, err))
	}
	defer sink.Close()

	mover, ok := sink.(connectors.GroupMover)
	if !ok {
		return noGroups
	}

	return c.withStore(ctx, spec, func(store checkpoint.Store) error {
		for began := time.Now(); ; {
			list, err := c.listRecords(ctx, store, entry.Route.UID)
			if err != nil {
				return err
			}

			records := map[string]checkpoint.Record{}
			for _, cp := range slices.DeleteFunc(list, func(cp Checkpoint) bool { return cp.Leg != route.LegOut || cp.Record.Series != entry.Route.Series }) {
				records[cp.Partition] = cp.Record
			}

			isDone, err := try(mover, records)
			if err != nil {
				return connectors.Connection(fmt.Errorf("route %s: consumer groups: %s", name, describeFailure(spec, err)))
			}

			if isDone || time.Since(began) >= patience {
				return nil
			}

			if err := wait.Sleep(ctx, handOverPause); err != nil {
				return err
			}
		}
	})
}
