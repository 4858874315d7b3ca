package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

const (
	// retryPatience is how long a call waits for a partition to reach its record again. It looks every retryPoll.
	retryPatience, retryPoll = 20 * time.Second, 25 * time.Millisecond
	// statusPoll is how often it looks whether the partition is still blocked.
	statusPoll = 2 * time.Second
	// withdrawTimeout limits the end of SetAside, which also runs if the client is gone.
	withdrawTimeout = 5 * time.Second

	fixOrAddDLQ = "fix the record or what refuses it, or add a dlq to the route"
)

func (c *Catalog) asideStore(name string) aside.Store {
	return aside.Store{Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys, Route: name}
}

func (c *Catalog) asidePartition(entry Entry, id string) aside.Partition {
	return c.asideStore(entry.Name).Partition(entry.Route.UID, entry.Route.Series, id, entry.Route.Restarts[id])
}

// getRetryable returns a route that can read a blocking record again, and continue without it.
func (c *Catalog) getRetryable(ctx context.Context, name string) (Entry, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return entry, err
	}

	switch source := c.cfg.Registry.DeclaredInput(def.Spec).Source; {
	case source.Direct:
		err = &Refusal{name, "a sync can't set rows aside, since its target must equal its source", "fix the row in the source, or the table in the target"}
	case source.Callers || source.Resume == route.ResumeNever:
		err = &Refusal{name, "its input can't deliver a record again, so none can be set aside", "add a dlq to the route"}
	case !def.Spec.Enabled:
		err = &Refusal{name, "it has enabled: false, so it can't read the record", "enable it first"}
	case entry.Route.Paused:
		err = &Refusal{name, "it is paused, so it can't read the record", "run mqbctl resume " + name + " first"}
	}

	return entry, err
}

// blockedPartitions returns the partitions that have stopped at a bad record, in order.
func (c *Catalog) blockedPartitions(ctx context.Context, name string) (blocked []string, err error) {
	reports, err := statuses.List(ctx, c.cfg.Coordinator, c.cfg.Keys)
	for _, status := range reports {
		for _, p := range status.Partitions {
			if p.Route == name && p.Cause.Kind == cause.BadRecord {
				blocked = append(blocked, p.Partition)
			}
		}
	}

	slices.Sort(blocked)
	return slices.Compact(blocked), err
}

func notBlocked(name, partition string) error {
	if partition != "" {
		return &Refusal{name, fmt.Sprintf("no record blocks partition %.200q", partition), "mqbctl leases " + name + " shows the state of each partition"}
	}

	return &Refusal{name, "no record blocks it", "mqbctl routes shows its state"}
}

// retryUntil makes a blocked partition try again, and waits for a state.
func (c *Catalog) retryUntil(ctx context.Context, entry Entry, id string, isReached func(aside.State) bool) (state aside.State, err error) {
	if err := c.wakePartitions(ctx, entry.Name); err != nil {
		return state, err
	}

	began, wasFree := time.Now(), false
	for checked := began; time.Since(began) < retryPatience; {
		if err := wait.Sleep(ctx, retryPoll); err != nil {
			return state, err
		}

		if state, err = c.asidePartition(entry, id).Load(ctx); err != nil || isReached(state) {
			return state, err
		}

		if time.Since(checked) < statusPoll {
			continue
		}

		// A partition looks healthy for a moment if it writes other records first.
		blocked, err := c.blockedPartitions(ctx, entry.Name)
		isFree := !slices.Contains(blocked, id)
		if err != nil || isFree && wasFree {
			return state, cmp.Or(err, notBlocked(entry.Name, id))
		}

		checked, wasFree = time.Now(), isFree
	}

	return state, &Refusal{entry.Name, fmt.Sprintf("partition %s has not reached the record within %v, so nothing was changed", id, retryPatience),
		"try again; mqbctl nodes shows whether its node runs an older release"}
}

// Blocking makes a blocked partition try again, and returns the record at which it stops.
func (c *Catalog) Blocking(ctx context.Context, name string, req dlq.BlockingRequest) (found dlq.Blocking, err error) {
	entry, err := c.getRetryable(ctx, name)
	if err != nil {
		return found, err
	}

	blocked, err := c.blockedPartitions(ctx, name)
	at := slices.IndexFunc(blocked, func(id string) bool { return req.Partition == "" || id == req.Partition })
	if at < 0 {
		return found, cmp.Or(err, notBlocked(name, req.Partition))
	}

	id := blocked[at]
	if err := c.asidePartition(entry, id).Ask(ctx); err != nil {
		return found, err
	}

	state, err := c.retryUntil(ctx, entry, id, func(state aside.State) bool { return state.Blocker != nil })
	if err != nil {
		return found, err
	}

	if state.Blocker.Record == nil {
		return found, &Refusal{name, state.Blocker.Obstacle, fixOrAddDLQ}
	}

	return dlq.Blocking{Partition: id, Record: dlq.View(state.Blocker.Record.Letter()), Obstacle: state.Blocker.Obstacle, Others: slices.Delete(blocked, at, at+1)}, nil
}

// SetAside makes a dead letter of a record that Blocking has returned, and returns when that is durable. After
// a *Refusal, the record stays where it is.
func (c *Catalog) SetAside(ctx context.Context, name string, req dlq.SetAsideRequest) (done dlq.SetAside, err error) {
	entry, err := c.getRetryable(ctx, name)
	if err = cmp.Or(req.Check(), err); err != nil {
		return done, err
	}

	if done, err = c.confirmBlocker(ctx, entry, req.ID); err != nil {
		return done, err
	}

	_, failure := c.retryUntil(ctx, entry, done.Partition, func(state aside.State) bool { return state.Pending(done.ID) == nil })

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()

	switch isKept, err := c.asidePartition(entry, done.Partition).Withdraw(ctx, done.ID); {
	case err != nil:
		return done, fmt.Errorf("the record may still be set aside, which mqbctl dlq list %s will show: %w", name, err)
	case !isKept:
		return done, cmp.Or(failure, lookAgain(name, "the record or the route has changed, so nothing was set aside"))
	}

	// A queue may have given the same message to other partitions. They also retry by themselves.
	if blocked, _ := c.blockedPartitions(ctx, name); slices.ContainsFunc(blocked, func(id string) bool { return id != done.Partition }) {
		_ = c.wakePartitions(ctx, name)
	}

	return done, nil
}

func lookAgain(name, reason string) error {
	return &Refusal{name, reason, "look at the record again with mqbctl dlq blocking " + name}
}

// confirmBlocker stores the order for the blocker whose id begins with id.
func (c *Catalog) confirmBlocker(ctx context.Context, entry Entry, id string) (order dlq.SetAside, err error) {
	name, store := entry.Name, c.asideStore(entry.Name)
	if count, err := store.Count(ctx); err != nil {
		return order, err
	} else if count >= aside.MaxLetters {
		return order, &Refusal{name, fmt.Sprintf("%d records are set aside, and the cluster keeps no more", count), "replay them with mqbctl dlq replay " + name + ", or add a dlq to the route"}
	}

	if order.Partition, err = store.FindBlocker(ctx, entry.Route.UID, id); err != nil {
		return order, err
	}

	partition := c.asidePartition(entry, order.Partition)
	for range maxTries {
		state, err := partition.Load(ctx)
		switch {
		case err != nil:
			return order, err
		case !state.Blocker.HasID(id):
			return order, lookAgain(name, fmt.Sprintf("no blocking record has the id %s: it is set aside already, or was not shown in the last %.0f minutes", id, aside.BlockerTTL.Minutes()))
		case state.Blocker.Obstacle != "":
			return order, &Refusal{name, "cannot set the record aside: " + state.Blocker.Obstacle, fixOrAddDLQ}
		}

		order.ID = state.Blocker.Order.Key
		if isStored, err := partition.Confirm(ctx, state); errors.Is(err, aside.ErrTooManyOrders) {
			return order, &Refusal{name, err.Error(), fixOrAddDLQ}
		} else if isStored || err != nil {
			return order, err
		}
	}

	return order, fmt.Errorf("set a record of route %s aside: %w", name, ErrContended)
}
