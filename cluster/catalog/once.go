package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/lease"
)

// effects returns the store of a route's effects. It doesn't decode the route, so it works in a
// program that lacks the handler.
func (c *Catalog) effects(ctx context.Context, name string) (once.Store, error) {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return once.Store{}, err
	}

	return once.Store{Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys, Route: name, Lineage: once.Lineage(entry.Route.UID, entry.Route.Series)}, nil
}

// Doubts lists the effects of a route's handler that may or may not have happened.
func (c *Catalog) Doubts(ctx context.Context, name string) ([]once.Doubt, error) {
	store, err := c.effects(ctx, name)
	if err != nil {
		return nil, err
	}

	return store.Doubts(ctx)
}

// ResolveDoubt stores what became of an effect, and lets its partition continue. See once.Store.Resolve.
func (c *Catalog) ResolveDoubt(ctx context.Context, name, key string, state once.State, result []byte) error {
	store, err := c.effects(ctx, name)
	if err != nil {
		return err
	}

	err = store.Resolve(ctx, key, state, result)
	if errors.Is(err, once.ErrNotInDoubt) {
		return &Refusal{Route: name, Reason: fmt.Sprintf("key %q is %v", key, err), Hint: "mqbctl once list shows the keys in doubt"}
	}

	if err != nil {
		return err
	}

	if err := c.wakePartitions(ctx, name); err != nil {
		return fmt.Errorf("key %q is resolved, but its partition may wait for a minute: %w", key, err)
	}

	return nil
}

// ForgetEffects removes the keys that a deleted route has left. It fails if there are none, since
// a misspelled name would look like a success.
func (c *Catalog) ForgetEffects(ctx context.Context, name string) error {
	hasKeys, err := once.Store{Coordinator: c.cfg.Coordinator, Keys: c.cfg.Keys, Route: name}.HasKeys(ctx)
	if err != nil {
		return err
	}

	if !hasKeys {
		return &Refusal{Route: name, Reason: "it has no keys", Hint: "check the name; if it is right, nothing is left to remove"}
	}

	res, err := c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.Absent(c.cfg.Keys.Route(name))}, []lease.Op{lease.DeletePrefix(c.cfg.Keys.Once(name))})
	if err == nil && !res.Succeeded {
		return &Refusal{Route: name, Reason: "it would repeat effects without its keys", Hint: "delete the route first"}
	}

	return err
}
