package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/route"
)

// ErrLocalStore is returned if the store is on the disk of one node, which may be
// another one.
var ErrLocalStore = errors.New("the store is on one node's disk")

// UnsafeStoreError is returned if a store does not compare and write atomically.
type UnsafeStoreError struct{ Store, What string }

func (e *UnsafeStoreError) Error() string { return e.Store + " " + e.What }

// Probe tests whether the store of a route compares and writes atomically. It uses a
// separate record and returns the store's name. It returns ErrLocalStore for a store
// that it cannot test.
func (c *Catalog) Probe(ctx context.Context, entry Entry) (store string, err error) {
	group := c.GroupByStore([]Entry{entry})[0]
	if group.Err != nil {
		return group.Local, group.Err
	}

	return c.ProbeRoute(ctx, group.Routes[0])
}

// ProbeRoute is Probe for a route of a StoreGroup. The name is "" if the store could not be opened.
func (c *Catalog) ProbeRoute(ctx context.Context, spec *route.Spec) (store string, err error) {
	err = c.withStore(ctx, spec, func(opened checkpoint.Store) error {
		store = opened.Identity()
		return c.probeStore(ctx, opened, spec.Name)
	})
	return store, err
}

// probeStore replaces the probe record. Then it repeats the same write, and tries to
// create the record: both must fail with a conflict. The record stays as a tombstone,
// because stores cannot delete records. It is named after the route, because routes that reach
// one store with different settings are probed at the same time.
func (c *Catalog) probeStore(ctx context.Context, store checkpoint.Store, routeName string) error {
	key := checkpoint.Key{Cluster: c.cfg.Cluster, RouteUID: "-doctor", Partitioning: "1", Partition: "probe-" + routeName, Leg: "out"}.String()
	unsafe := func(format string, args ...any) error {
		return &UnsafeStoreError{Store: store.Identity(), What: fmt.Sprintf(format, args...)}
	}
	for range maxTries {
		old, err := store.Load(staleread.Allow(ctx), key)
		if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return fmt.Errorf("load the probe: %w", err)
		}

		rec := checkpoint.Record{V: 1, RouteUID: "-doctor", Epoch: old.Epoch + 1, Run: c.cfg.NewID(), Version: old.Version + 1, Tombstone: true}
		err = store.Swap(ctx, key, old.Version, rec)
		if errors.Is(err, checkpoint.ErrConflict) {
			continue // another probe runs at the same time
		}

		if err != nil {
			return fmt.Errorf("write the probe: %w", err)
		}

		late := rec
		late.Run = c.cfg.NewID()
		if err := store.Swap(ctx, key, old.Version, late); err == nil {
			return unsafe("accepted a write that was based on an old version")
		} else if !errors.Is(err, checkpoint.ErrConflict) {
			return fmt.Errorf("write the old version of the probe: %w", err)
		}

		late.Version = 1
		if err := store.Swap(ctx, key, 0, late); err == nil {
			return unsafe("created a record that already exists")
		} else if !errors.Is(err, checkpoint.ErrConflict) {
			return fmt.Errorf("create the probe again: %w", err)
		}

		now, err := store.Load(staleread.Allow(ctx), key)
		if err != nil || now.Version < rec.Version {
			now, err = store.Load(ctx, key) // an old answer doesn't mean that the write is lost
		}

		switch {
		case err != nil:
			return fmt.Errorf("read the probe back: %w", err)
		case now.Version == rec.Version && now.Run != rec.Run, now.Version < rec.Version:
			return unsafe("lost a write that it had confirmed")
		}

		return nil
	}

	return fmt.Errorf("probe: %w", ErrContended)
}

// InCoordinator reports whether a route stores its checkpoint records in the
// coordinator. It returns false for a route that cannot be read.
func (c *Catalog) InCoordinator(ctx context.Context, name string) bool {
	_, def, err := c.getDefinition(ctx, name)
	return err == nil && route.StoresInCoordinator(def.Spec, c.cfg.Registry)
}
