package cluster

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// mirrors has copies of the coordinator's keys that a node needs. Checkpoint records
// and statuses are not included, because they are large and change often.
type mirrors struct {
	scheduler, nodes, cordons, pins, routes, partitions, assignments, owners *lease.Mirror

	wait.Signal // some mirror has changed
}

func newMirrors(coordinator lease.Coordinator, keys lease.Keys, log *slog.Logger) *mirrors {
	of := func(prefix string) *lease.Mirror { return lease.NewMirror(coordinator, prefix, log) }
	return &mirrors{
		scheduler:   of(keys.Scheduler()),
		nodes:       of(keys.Nodes()),
		cordons:     of(keys.Cordons()),
		pins:        of(keys.Pins()),
		routes:      of(keys.Routes()),
		partitions:  of(keys.Partitions()),
		assignments: of(keys.Assignments()),
		owners:      of(keys.Owners()),
	}
}

func (m *mirrors) list() []*lease.Mirror {
	return []*lease.Mirror{m.scheduler, m.nodes, m.cordons, m.pins, m.routes, m.partitions, m.assignments, m.owners}
}

// run updates all mirrors until ctx ends or the coordinator closes.
func (m *mirrors) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, mirror := range m.list() {
		changed := mirror.Changed() // take it first, because the first list is a change
		wg.Go(func() { _ = mirror.Run(ctx) })
		wg.Go(func() { m.relayChanges(ctx, mirror, changed) })
	}

	wg.Wait()
}

// relayChanges announces each change of one mirror as a change of all. It takes the
// mirror's next channel before it announces a change, so that no later change is
// missed.
func (m *mirrors) relayChanges(ctx context.Context, mirror *lease.Mirror, changed <-chan struct{}) {
	for wait.For(ctx, changed) == nil {
		changed = mirror.Changed()
		m.Notify()
		if mirror == m.owners {
			// Each partition that starts changes the owners, and the scheduler then looks at all of them.
			awaitStarts(ctx, func() int { return m.assignments.Snapshot().Len() - mirror.Snapshot().Len() }, func() {})
		}
	}
}

// isSynced reports whether all mirrors have received their first list.
func (m *mirrors) isSynced() bool {
	return !slices.ContainsFunc(m.list(), func(mirror *lease.Mirror) bool { return !mirror.Snapshot().Synced })
}

// row is one key with its decoded value.
type row[V any] struct {
	lease.KV
	value V
}

// table has the decoded rows of a mirror. It decodes only changed rows, and skips
// values that it cannot decode, for example from a newer version. Not safe for
// concurrent use.
type table[K comparable, V any] struct {
	mirror   *lease.Mirror
	prefix   string
	parse    func(key string) (K, bool)
	rows     map[K]row[V]
	revision int64
	listed   bool
}

// update reads the mirror's current state and reports whether it changed.
func (t *table[K, V]) update() bool { return t.updateTo(t.mirror.Snapshot()) }

func (t *table[K, V]) updateTo(snapshot lease.Snapshot) bool {
	if t.listed && snapshot.Revision == t.revision {
		return false
	}

	rows := make(map[K]row[V], len(t.rows))
	for kv := range snapshot.All(t.prefix) {
		k, ok := t.parse(kv.Key)
		if !ok {
			continue
		}

		if old, ok := t.rows[k]; ok && old.ModRevision == kv.ModRevision {
			rows[k] = old
			continue
		}

		if v, err := lease.Decode[V](kv.Value); err == nil {
			rows[k] = row[V]{KV: kv, value: v}
		}
	}

	t.rows, t.revision, t.listed = rows, snapshot.Revision, snapshot.Synced
	return true
}

// tables has the decoded rows of all mirrors. Each goroutine needs its own.
type tables struct {
	nodes       table[string, lease.Node]
	cordons     table[string, lease.Cordon]
	pins        table[plan.Key, lease.Pin]
	routes      table[string, lease.Route]
	partitions  table[plan.Key, lease.Partition]
	assignments table[plan.Key, lease.Assignment]
	owners      table[plan.Key, lease.Owner]
}

func newTables(mirrors *mirrors, keys lease.Keys) *tables {
	split := func(key string) (plan.Key, bool) {
		route, partition, ok := keys.SplitPartition(key)
		return plan.Key{Route: route, Partition: partition}, ok
	}
	return &tables{
		nodes:       table[string, lease.Node]{mirror: mirrors.nodes, prefix: keys.Nodes(), parse: keys.SplitName},
		cordons:     table[string, lease.Cordon]{mirror: mirrors.cordons, prefix: keys.Cordons(), parse: keys.SplitName},
		pins:        table[plan.Key, lease.Pin]{mirror: mirrors.pins, prefix: keys.Pins(), parse: split},
		routes:      table[string, lease.Route]{mirror: mirrors.routes, prefix: keys.Routes(), parse: keys.SplitName},
		partitions:  table[plan.Key, lease.Partition]{mirror: mirrors.partitions, prefix: keys.Partitions(), parse: split},
		assignments: table[plan.Key, lease.Assignment]{mirror: mirrors.assignments, prefix: keys.Assignments(), parse: split},
		owners:      table[plan.Key, lease.Owner]{mirror: mirrors.owners, prefix: keys.Owners(), parse: split},
	}
}

// updateMembers updates the tables that all nodes need.
func (t *tables) updateMembers() {
	t.nodes.update()
	t.cordons.update()
}

// update updates all other tables, which are larger.
func (t *tables) update() {
	t.pins.update()
	t.routes.update()
	t.partitions.update()
	t.assignments.update()
	t.owners.update()
}

// isDraining reports whether a node must give up its partitions.
func (t *tables) isDraining(node string) bool {
	return t.cordons.rows[node].value.Drain || t.nodes.rows[node].value.Leaving
}

// currentPartition returns a partition if it belongs to the current route. A key that
// is older than the route belongs to a deleted one with the same name.
func (t *tables) currentPartition(key plan.Key) (row[lease.Partition], bool) {
	partition, ok := t.partitions.rows[key]
	row, exists := t.routes.rows[key.Route]
	return partition, ok && exists && partition.ModRevision > row.CreateRevision
}

// currentAssignment is like currentPartition.
func (t *tables) currentAssignment(key plan.Key) (row[lease.Assignment], bool) {
	assignment, ok := t.assignments.rows[key]
	row, exists := t.routes.rows[key.Route]
	return assignment, ok && exists && assignment.ModRevision > row.CreateRevision
}

// pinnedNode returns the node to which an operator moved a partition, or "". It ignores
// pins of deleted routes with the same name.
func (t *tables) pinnedNode(key plan.Key) string {
	pin, ok := t.pins.rows[key]
	row, exists := t.routes.rows[key.Route]
	if !ok || !exists || pin.ModRevision <= row.CreateRevision {
		return ""
	}

	return pin.value.Node
}

// isExcluded reports whether an operator excluded a node from this route or from all.
func (t *tables) isExcluded(node, route string) bool {
	cordon := t.cordons.rows[node].value
	uid, named := cordon.Routes[route]
	return cordon.Exclude || named && uid == t.routes.rows[route].value.UID
}
