package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Drain makes a live node hand over all its partitions. It gets no new ones until
// Undrain, even after a restart.
func (c *Catalog) Drain(ctx context.Context, node string) error {
	return c.updateCordon(ctx, node, true, func(cordon *lease.Cordon) error {
		cordon.Drain = true
		return nil
	})
}

// Undrain ends a drain. It does nothing if the node is not drained.
func (c *Catalog) Undrain(ctx context.Context, node string) error {
	return c.updateCordon(ctx, node, false, func(cordon *lease.Cordon) error {
		cordon.Drain = false
		return nil
	})
}

// Exclude prevents a live node from getting new partitions, of all routes or of one.
// The node keeps its current partitions.
func (c *Catalog) Exclude(ctx context.Context, node, name string) error {
	var uid string
	if name != "" {
		entry, err := c.Get(ctx, name)
		if err != nil {
			return err
		}

		uid = entry.Route.UID
	}

	return c.updateCordon(ctx, node, true, func(cordon *lease.Cordon) error {
		if name == "" {
			cordon.Exclude = true
			return nil
		}

		if cordon.Routes == nil {
			cordon.Routes = map[string]string{}
		}

		cordon.Routes[name] = uid
		return nil
	})
}

// Include ends all exclusions of a node, or the one for a single route.
func (c *Catalog) Include(ctx context.Context, node, name string) error {
	return c.updateCordon(ctx, node, false, func(cordon *lease.Cordon) error {
		if name != "" && cordon.Exclude {
			return &Refusal{
				Reason: fmt.Sprintf("node %s is excluded from all routes, not from route %s alone", node, name),
				Hint:   "mqbctl include " + node,
			}
		}

		if name == "" {
			cordon.Exclude, cordon.Routes = false, nil
		}

		delete(cordon.Routes, name)
		return nil
	})
}

// updateCordon changes the operator's orders for a node. With live, the node must be
// running, which catches misspelled names.
func (c *Catalog) updateCordon(ctx context.Context, node string, live bool, change func(*lease.Cordon) error) error {
	if live {
		if _, err := c.liveNode(ctx, node); err != nil {
			return err
		}
	}

	key := c.cfg.Keys.Cordon(node)
	for range maxTries {
		cordon, rev, err := c.readCordon(ctx, node)
		if err != nil {
			return err
		}

		if err := change(&cordon); err != nil {
			return err
		}

		op := lease.Delete(key)
		if !cordon.Empty() {
			cordon.Since = time.Now().UTC()
			op = lease.Put(key, lease.Encode(cordon))
		}

		res, err := c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(key, rev)}, []lease.Op{op})
		if errors.Is(err, lease.ErrUnavailable) && ctx.Err() == nil {
			// The coordinator's leader changed, perhaps because this node failed. It is
			// safe to write the order twice.
			continue
		}

		if err != nil {
			return fmt.Errorf("write the orders for node %s: %w", node, err)
		}

		if res.Succeeded {
			return nil
		}
	}

	return fmt.Errorf("change the orders for node %s: %w", node, ErrContended)
}

func (c *Catalog) liveNode(ctx context.Context, node string) (lease.Node, error) {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Node(node))
	if err != nil {
		return lease.Node{}, fmt.Errorf("read node %s: %w", node, err)
	}

	if kv == nil {
		return lease.Node{}, fmt.Errorf("node %s: %w among the live nodes", node, ErrNotFound)
	}

	return lease.Decode[lease.Node](kv.Value)
}

// Move pins a partition to a node. The pin ends with Release, or after the node was
// away for some minutes. While the node is away or draining, the scheduler chooses
// another one. Move returns a *Refusal if the node may not have the partition.
func (c *Catalog) Move(ctx context.Context, name, partition, node string) error {
	keys := c.cfg.Keys
	for range maxTries {
		entry, err := c.Get(ctx, name)
		if err != nil {
			return err
		}

		stored, revision, err := c.readPartition(ctx, name, partition)
		if err != nil {
			return err
		}

		if err := c.checkEligible(ctx, entry, stored, node); err != nil {
			return err
		}

		ops := []lease.Op{lease.Put(keys.Pin(name, partition), lease.Encode(lease.Pin{Node: node, Since: time.Now().UTC()}))}
		if stored.Asleep != nil {
			stored.Asleep = nil
			ops = append(ops, lease.Put(keys.Partition(name, partition), lease.Encode(stored)))
		}

		// Compare the route and the partition. A pin for a deleted route would apply to
		// the next route with its name.
		res, err := c.cfg.Coordinator.Txn(ctx,
			[]lease.Compare{lease.ModRevisionIs(keys.Route(name), entry.Revision), lease.ModRevisionIs(keys.Partition(name, partition), revision)}, ops)
		if err != nil {
			return fmt.Errorf("route %s partition %s: write the pin: %w", name, partition, err)
		}

		if res.Succeeded {
			return nil
		}
	}

	return fmt.Errorf("move route %s partition %s: %w", name, partition, ErrContended)
}

func (c *Catalog) readPartition(ctx context.Context, name, partition string) (stored lease.Partition, revision int64, err error) {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Partition(name, partition))
	switch {
	case err != nil:
	case kv == nil:
		err = ErrNotFound
	default:
		revision = kv.ModRevision
		stored, err = lease.Decode[lease.Partition](kv.Value)
	}

	if err != nil {
		err = fmt.Errorf("route %s: partition %s: %w", name, partition, err)
	}

	return stored, revision, err
}

// readCordon returns the orders for a node, and the revision of their key.
func (c *Catalog) readCordon(ctx context.Context, node string) (cordon lease.Cordon, revision int64, err error) {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Cordon(node))
	if err == nil && kv != nil {
		revision = kv.ModRevision
		cordon, err = lease.Decode[lease.Cordon](kv.Value)
	}

	if err != nil {
		err = fmt.Errorf("read the orders for node %s: %w", node, err)
	}

	return cordon, revision, err
}

// checkEligible refuses a move to a node that cannot get the partition.
func (c *Catalog) checkEligible(ctx context.Context, entry Entry, partition lease.Partition, node string) error {
	refuse := func(hint, reason string, args ...any) error {
		return &Refusal{Route: entry.Name, Reason: fmt.Sprintf("cannot move partition %s: %s", partition.ID, fmt.Sprintf(reason, args...)), Hint: hint}
	}
	if partition.Node != "" {
		return refuse("", "only node %s can hold it, since its data, its output or its positions are on that node's disk", partition.Node)
	}

	registered, err := c.liveNode(ctx, node)
	if err != nil {
		return err
	}

	cordon, _, err := c.readCordon(ctx, node)
	if err != nil {
		return err
	}

	uid, closed := cordon.Routes[entry.Name]
	switch {
	case cordon.Drain:
		return refuse("mqbctl undrain "+node, "node %s is draining", node)
	case registered.Leaving:
		return refuse("", "node %s is shutting down", node)
	case cordon.Exclude:
		return refuse("mqbctl include "+node, "node %s is excluded", node)
	case closed && uid == entry.Route.UID:
		return refuse(fmt.Sprintf("mqbctl include %s --route %s", node, entry.Name), "node %s is excluded for this route", node)
	}

	spec, err := route.DecodeRoute(entry.Name, entry.Route.Spec, c.cfg.Registry)
	if err != nil {
		return fmt.Errorf("the spec of route %s as it is stored: %w", entry.Name, AsInvalid(err))
	}

	rule := plan.Rule{Labels: spec.Placement.Labels, Forbidden: spec.Placement.Exclude}
	if why := rule.Violation(plan.Node{Name: node, Labels: registered.Labels}); why != "" {
		return refuse("change the route's placement, or the node's --label", "node %s %s", node, why)
	}

	return nil
}

// Release removes the pin of a partition. It returns ErrNotFound if there is none.
func (c *Catalog) Release(ctx context.Context, name, partition string) error {
	key := c.cfg.Keys.Pin(name, partition)
	kv, _, err := c.cfg.Coordinator.Get(ctx, key)
	if err == nil && kv == nil {
		return fmt.Errorf("route %s: partition %s: pin %w", name, partition, ErrNotFound)
	}

	if err == nil {
		_, err = c.cfg.Coordinator.Txn(ctx, nil, []lease.Op{lease.Delete(key)})
	}

	if err != nil {
		return fmt.Errorf("route %s partition %s: release: %w", name, partition, err)
	}

	return nil
}

// RemovedNode counts the keys that RemoveNode deleted.
type RemovedNode struct {
	Orders, Pins int
	// Partitions that only this node could hold. Their checkpoint records stay.
	Partitions int
}

// maxTxnOps limits the operations of one transaction; etcd allows 128.
const maxTxnOps = 100

// RemoveNode removes a node that will not return, or that lost its disk. It deletes the
// orders for the node, pins to it, and partitions that only it could hold. It returns a
// *Refusal if the node is running.
func (c *Catalog) RemoveNode(ctx context.Context, node string) (RemovedNode, error) {
	keys := c.cfg.Keys
	fail := func(err error) (RemovedNode, error) {
		return RemovedNode{}, fmt.Errorf("remove node %s: %w", node, err)
	}
	if err := c.CheckStopped(ctx, node); err != nil {
		return RemovedNode{}, err
	}

	var out RemovedNode
	var ops []lease.Op
	kv, _, err := c.cfg.Coordinator.Get(ctx, keys.Cordon(node))
	if err != nil {
		return fail(err)
	}

	if kv != nil {
		out.Orders++
		ops = append(ops, lease.Delete(kv.Key))
	}

	pins, _, err := c.cfg.Coordinator.List(ctx, keys.Pins())
	if err != nil {
		return fail(err)
	}

	for _, kv := range pins {
		if pin, err := lease.Decode[lease.Pin](kv.Value); err == nil && pin.Node == node {
			out.Pins++
			ops = append(ops, lease.Delete(kv.Key))
		}
	}

	partitions, _, err := c.cfg.Coordinator.List(ctx, keys.Partitions())
	if err != nil {
		return fail(err)
	}

	for _, kv := range partitions {
		if partition, err := lease.Decode[lease.Partition](kv.Value); err == nil && partition.Node == node {
			out.Partitions++
			ops = append(ops, lease.Delete(kv.Key))
		}
	}

	for some := range slices.Chunk(ops, maxTxnOps) {
		// The node may have started in the meantime and listed its partitions again.
		res, err := c.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.Absent(keys.Node(node))}, some)
		if err != nil {
			return fail(err)
		}

		if !res.Succeeded {
			return fail(ErrContended)
		}
	}

	return out, nil
}

// CheckStopped returns a *Refusal if the node is running.
func (c *Catalog) CheckStopped(ctx context.Context, node string) error {
	kv, _, err := c.cfg.Coordinator.Get(ctx, c.cfg.Keys.Node(node))
	if err != nil {
		return fmt.Errorf("read node %s: %w", node, err)
	}

	if kv == nil {
		return nil
	}

	running, _ := lease.Decode[lease.Node](kv.Value)
	return &Refusal{
		Reason: fmt.Sprintf("node %s is running at %s", node, running.Address),
		Hint:   "stop it and wait until its lease ends; to empty a running node, use mqbctl drain " + node,
	}
}
