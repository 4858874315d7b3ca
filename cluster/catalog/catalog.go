// Package catalog stores the routes of a cluster in its coordinator, and carries out what operators ask of them:
//
//   - Routes: apply, roll back, pause, trigger, delete and purge.
//   - Positions: show, reset, set and adopt checkpoints.
//   - Nodes and partitions: drain, exclude, move and remove.
//   - Records that wait: dead letters, a record that blocks its route, and effects in doubt.
//   - Questions: explain a route, probe its store, and show the progress of its sync or its consumer groups.
//
// The catalog never calls a node. It writes to the coordinator and to checkpoint stores, and the nodes follow these
// changes. Some calls also open the endpoints of a route, so they need its files, its secrets and its network. A few
// change those systems: for example, Purge removes what mqb has created there, and HandOver moves a consumer group.
//
// A reset writes the route with its new series first, and then rewinds each record under a new epoch. From the
// first step on, each claim starts at the beginning, so a crash can't leave half a reset.
//
// For --routes, the catalog remembers the definition of each route, not the file. Otherwise a change to one
// route would revive another that an operator has deleted.
package catalog

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Config configures a Catalog.
type Config struct {
	Coordinator lease.Coordinator
	Keys        lease.Keys
	// Cluster is the cluster's name in checkpoint keys.
	Cluster  string
	Registry *connectors.Registry
	// OpenStore opens the checkpoint store of a route. The returned function closes it.
	OpenStore func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error)
	// Env is used to open sources, which convert positions that users enter.
	Env connectors.Env
	// NewID creates uids and series; the default is random.
	NewID func() string
}

// Catalog changes routes. Safe for concurrent use, also from several nodes, because
// each write compares the revision that it is based on.
type Catalog struct {
	cfg    Config
	epochs *lease.Owners // only for the epoch counters
}

// New makes a catalog.
func New(cfg Config) *Catalog {
	if cfg.NewID == nil {
		cfg.NewID = randomID
	}

	return &Catalog{cfg: cfg, epochs: lease.NewOwners(cfg.Coordinator, cfg.Keys, "", "", nil)}
}

// randomID returns 80 random bits, which is short enough to read and long enough to be unique.
func randomID() string { return strings.ToLower(rand.Text()[:16]) }

// Entry is a route of the catalog.
type Entry struct {
	Name  string
	Route lease.Route
	// Revision of the last change.
	Revision int64
}

// Get returns one route, or ErrNotFound.
func (c *Catalog) Get(ctx context.Context, name string) (Entry, error) {
	entry, err := c.findRoute(ctx, name)
	if err == nil && entry == nil {
		err = fmt.Errorf("route %s: %w", name, ErrNotFound)
	}

	if err != nil {
		return Entry{}, err
	}

	return *entry, nil
}

// findRoute returns nil if the route does not exist. Every change starts here, so it refuses a
// route of a newer format.
func (c *Catalog) findRoute(ctx context.Context, name string) (*Entry, error) {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Route(name))
	if err != nil {
		return nil, fmt.Errorf("read route %s: %w", name, err)
	}

	if kv == nil {
		return nil, nil
	}

	entry, err := decodeEntry(name, *kv)
	if err != nil {
		return nil, err
	}

	return entry, entry.Route.CheckFormat(name)
}

func decodeEntry(name string, kv lease.KV) (*Entry, error) {
	stored, err := lease.Decode[lease.Route](kv.Value)
	if err != nil {
		return nil, fmt.Errorf("read route %s: %w", name, err)
	}

	return &Entry{Name: name, Route: stored, Revision: kv.ModRevision}, nil
}

// List returns all routes, sorted by name. It includes routes of a newer format.
func (c *Catalog) List(ctx context.Context) ([]Entry, error) {
	kvs, _, err := c.cfg.Coordinator.List(ctx, c.cfg.Keys.Routes())
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}

	out := make([]Entry, 0, len(kvs))
	for _, kv := range kvs {
		name, ok := c.cfg.Keys.SplitName(kv.Key)
		if !ok {
			continue
		}

		entry, err := decodeEntry(name, kv)
		if err != nil {
			return nil, err
		}

		out = append(out, *entry)
	}

	return out, nil
}

// Delete removes a route with its assignments and partitions, and the owners release
// them. Epochs and claimed marks stay until PruneCheckpoints, because an owner may still
// run with an old epoch (invariant 6). A new route with the same name gets a new uid, so it
// never uses the old records.
//
// A route with an outbox is deleted with its drainer. That is refused while messages wait.
func (c *Catalog) Delete(ctx context.Context, name string) error {
	return c.deleteWithOutbox(ctx, name, false)
}

// deleteRoutes removes routes in one transaction.
func (c *Catalog) deleteRoutes(ctx context.Context, names ...string) error {
	for range maxTries {
		var txn transaction
		for _, name := range names {
			entry, err := c.Get(ctx, name)
			if err != nil {
				return err
			}

			txn = txn.and(c.deletion(entry))
		}

		res, err := c.cfg.Coordinator.Txn(ctx, txn.compares, txn.ops)
		if err != nil {
			return fmt.Errorf("delete route %s: %w", names[0], err)
		}

		if res.Succeeded {
			return nil
		}
	}

	return fmt.Errorf("delete route %s: %w", names[0], ErrContended)
}

func (c *Catalog) deletion(entry Entry) transaction {
	keys, name, uid := c.cfg.Keys, entry.Name, entry.Route.UID
	return transaction{[]lease.Compare{lease.ModRevisionIs(keys.Route(name), entry.Revision)}, []lease.Op{
		lease.Delete(keys.Route(name)),
		lease.DeletePrefix(keys.Assignments(name)),
		lease.DeletePrefix(keys.Partitions(name)),
		lease.DeletePrefix(keys.Splits(uid)),
		lease.DeletePrefix(keys.Pins(name)),
		lease.DeletePrefix(keys.Histories(uid)),
		lease.DeletePrefix(keys.AllTotals(uid)),
		lease.Delete(keys.Retired(uid)),
		lease.DeletePrefix(keys.Versions(name)),
	}}
}

// Pause stops a route's runs and keeps its positions.
func (c *Catalog) Pause(ctx context.Context, name string) error { return c.setPaused(ctx, name, true) }

// Resume starts a paused route, unless another route has taken over its session.
func (c *Catalog) Resume(ctx context.Context, name string) error {
	// A route that this node can't decode is resumed without the check. setPaused reports a missing one.
	if _, def, err := c.getDefinition(ctx, name); err == nil {
		others, err := c.findNeighbors(ctx, def)
		if err != nil {
			return err
		}

		delete(others.paused, name)
		if err := others.check(def); err != nil {
			return err
		}
	}

	return c.setPaused(ctx, name, false)
}

func (c *Catalog) setPaused(ctx context.Context, name string, paused bool) error {
	_, err := c.updateRoute(ctx, name, func(route *lease.Route) { route.Paused = paused })
	return err
}

// maxTries limits compare-and-write loops. Each failure means that another writer
// succeeded.
const maxTries = 10

// updateRoute changes an existing route and returns it. It retries if another writer
// was faster.
func (c *Catalog) updateRoute(ctx context.Context, name string, change func(*lease.Route)) (Entry, error) {
	for range maxTries {
		entry, err := c.Get(ctx, name)
		if err != nil {
			return Entry{}, err
		}

		change(&entry.Route)

		ok, rev, err := c.writeRoute(ctx, name, entry.Revision, entry.Route)
		if err != nil {
			return Entry{}, err
		}

		if ok {
			entry.Revision = rev
			return entry, nil
		}
	}

	return Entry{}, fmt.Errorf("change route %s: %w", name, ErrContended)
}

// writeRoute writes the route if its last change was at revision; 0 means that it must
// not exist.
func (c *Catalog) writeRoute(ctx context.Context, name string, revision int64, stored lease.Route) (bool, int64, error) {
	// A node applies its --routes while it is still checking the cluster.
	if err := c.cfg.Keys.CheckFormat(ctx, c.cfg.Coordinator); err != nil {
		return false, 0, fmt.Errorf("write route %s: %w", name, err)
	}

	key := c.cfg.Keys.Route(name)
	res, err := c.cfg.Coordinator.Txn(ctx,
		[]lease.Compare{lease.ModRevisionIs(key, revision)},
		[]lease.Op{lease.Put(key, lease.Encode(stored))})
	if err != nil {
		return false, 0, fmt.Errorf("write route %s: %w", name, err)
	}

	return res.Succeeded, res.Revision, nil
}

// writeIf writes if the key has the revision, else it returns ErrContended.
func (c *Catalog) writeIf(ctx context.Context, key string, revision int64, ops ...lease.Op) error {
	res, err := c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(key, revision)}, ops)
	if err == nil && !res.Succeeded {
		err = ErrContended
	}

	return err
}
