package actors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

const (
	// lagTimeout bounds one measurement of a route.
	lagTimeout = 10 * time.Second
	// positionMaxAge is how long a position from a store is reused. The position of a stopped
	// partition only changes if a person changes it.
	positionMaxAge = time.Minute
	// retainedInterval is how often the log that a source keeps is measured.
	retainedInterval = 5 * time.Second
)

// Idle is a partition that no node runs. This node only measures its lag.
type Idle struct {
	Route     Route
	Partition lease.Partition
	State     lease.State
}

// InputStatus describes the input of a route whose lag this node measures.
type InputStatus struct {
	Route string
	// Measured is the time of the last successful measurement, or else that of the first try.
	Measured time.Time
	// RetainedLog is the last result of connectors.LogHolder; -1 is none.
	RetainedLog int64
	// PartialTables counts the tables of a sync whose changes can't all be followed. It is nil if they weren't counted.
	PartialTables *int
	// Sync is the last progress of a sync that runs here, or nil. It must not be changed.
	Sync *connectors.SyncProgress
}

// lagMeters measures how far behind partitions are, whether they run or not. Each route has
// its own source for this, so that a slow source doesn't delay other routes. The output
// isn't needed.
type lagMeters struct {
	node *Node

	mu     sync.Mutex
	idle   []Idle
	routes map[runtimeKey]*lagMeter
}

// lagMeter measures the partitions of one route generation.
type lagMeter struct {
	meters *lagMeters
	route  Route

	mu      sync.Mutex // guards the next five fields
	busy    bool
	closed  bool
	refused bool // the source doesn't support measurements
	input   InputStatus
	status  map[string]lease.PartitionStatus // of idle partitions

	// Only the current measurement uses these fields.
	source     connectors.Source
	retainedAt time.Time
	tablesDue  time.Time
	stored     map[string]storedPosition
}

// storedPosition is a position that was read from the route's store.
type storedPosition struct {
	position message.Position
	known    bool
	state    lease.State // of its lagTarget
	loaded   time.Time
}

// lagTarget is one partition to measure. view is nil if it is idle.
type lagTarget struct {
	partition   lease.Partition
	state       lease.State
	view        *partitionView
	measurement uint64
}

// SetIdle replaces the partitions that this node measures but doesn't run.
func (n *Node) SetIdle(idle []Idle) {
	n.lags.mu.Lock()
	defer n.lags.mu.Unlock()
	n.lags.idle = idle
}

// Idle returns the measured lag of the partitions given to SetIdle.
func (n *Node) Idle() []lease.PartitionStatus {
	n.lags.mu.Lock()
	meters := maps.Clone(n.lags.routes)
	n.lags.mu.Unlock()
	var out []lease.PartitionStatus
	for _, meter := range meters {
		meter.mu.Lock()
		for _, status := range meter.status {
			out = append(out, status)
		}

		meter.mu.Unlock()
	}

	return out
}

// Inputs returns the status of each input whose lag this node measures.
func (n *Node) Inputs() []InputStatus {
	n.lags.mu.Lock()
	defer n.lags.mu.Unlock()

	byRoute := map[string]InputStatus{} // two generations of a route may overlap
	for _, meter := range n.lags.routes {
		meter.mu.Lock()
		if !meter.refused && meter.input.Measured.After(byRoute[meter.route.Name].Measured) {
			byRoute[meter.route.Name] = meter.input
		}

		meter.mu.Unlock()
	}

	return slices.Collect(maps.Values(byRoute))
}

// measureLoop measures all routes at an interval, until ctx ends.
func (l *lagMeters) measureLoop(ctx context.Context, every time.Duration) {
	for range wait.Poll(ctx, every) {
		l.measureRoutes(ctx, l.collectTargets())
	}

	l.measureRoutes(ctx, nil)
}

// collectTargets returns the partitions to measure, by route.
func (l *lagMeters) collectTargets() map[runtimeKey][]lagTarget {
	node := l.node
	out := map[runtimeKey][]lagTarget{}
	routes := map[runtimeKey]Route{}
	add := func(r Route, target lagTarget) {
		key := runtimeKey{uid: r.UID, generation: r.Generation}
		out[key], routes[key] = append(out[key], target), r
	}

	node.mu.Lock()
	for _, desired := range node.desired {
		r, ok := node.routes[desired.Route]
		view := node.views[partitionKey{desired.Route, desired.Partition.ID}]
		if ok && view != nil {
			add(r, lagTarget{partition: desired.Partition, view: view, measurement: view.startMeasurement()})
		}
	}

	node.mu.Unlock()

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range l.idle {
		add(i.Route, lagTarget{partition: i.Partition, state: i.State})
	}

	for key, r := range routes {
		if l.routes[key] == nil {
			l.routes[key] = &lagMeter{
				meters: l, route: r, stored: map[string]storedPosition{},
				input: InputStatus{Route: r.Name, Measured: time.Now(), RetainedLog: -1},
			}
		}
	}

	return out
}

// measureRoutes starts a measurement of each route that has none running. It closes the
// meters of all other routes.
func (l *lagMeters) measureRoutes(ctx context.Context, targets map[runtimeKey][]lagTarget) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, meter := range l.routes {
		list, wanted := targets[key]
		if !wanted {
			delete(l.routes, key)
			l.node.engine.panics.survive(meter.close)
			continue
		}

		if meter.tryStart(list) {
			go l.node.engine.panics.survive(func() {
				defer meter.finishMeasurement()
				meter.measureLag(ctx, list)
			})
		}
	}
}

// tryStart reserves the meter for one measurement. It forgets partitions that are no longer
// idle.
func (m *lagMeter) tryStart(list []lagTarget) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	idle := map[string]lease.PartitionStatus{}
	for _, target := range list {
		if status, ok := m.status[target.partition.ID]; ok && target.view == nil {
			status.State = target.state
			idle[target.partition.ID] = status
		}
	}

	m.status = idle
	if m.busy || m.refused {
		return false
	}

	m.busy = true
	return true
}

func (m *lagMeter) finishMeasurement() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.busy = false
	if m.closed {
		m.closeSource()
	}
}

func (m *lagMeter) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	if !m.busy {
		m.closeSource()
	}
}

func (m *lagMeter) closeSource() {
	if source := m.source; source != nil {
		m.source = nil
		_ = source.Close()
	}
}

// measureLag measures once. On failure, the last value remains. It is still a lower bound as long as
// nothing reads the partition.
func (m *lagMeter) measureLag(ctx context.Context, list []lagTarget) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	log := m.meters.node.cfg.Log.With("route", m.route.Name)

	source, err := m.openSource()
	if source == nil || err != nil {
		if err != nil {
			log.Debug("lag not measured", "error", err)
		}

		return
	}

	// This comes first, because it needs no position: the store may be the output that fails.
	if err := m.measureRetainedLog(ctx); err != nil {
		log.Debug("retained log not measured", "error", err)
	}

	if err := m.readSyncTables(ctx, list[0].view); err != nil { // a sync has one partition
		log.Debug("tables of the sync not read", "error", err)
	}

	list, from := m.findPositions(ctx, list)
	if len(from) == 0 {
		return
	}

	backlogs, err := source.Backlogs(ctx, from)
	if err != nil || len(backlogs) != len(from) {
		log.Debug("lag not measured", "error", err)
		if m.route.Spec.HasSecretReferences() { // the next source reads them again
			m.mu.Lock()
			m.closeSource()
			m.mu.Unlock()
		}

		return
	}

	m.mu.Lock()
	m.input.Measured = time.Now()
	m.mu.Unlock()

	for i, target := range list {
		if target.view != nil {
			target.view.setBacklog(target.measurement, backlogs[i])
			continue
		}

		m.mu.Lock()
		m.status[target.partition.ID] = lease.PartitionStatus{
			Route: m.route.Name, Partition: target.partition.ID, State: target.state,
			Position: positionText(from[i].Position), Lag: backlogs[i].Count, LagSince: backlogs[i].Since,
		}
		m.mu.Unlock()
	}
}

func (m *lagMeter) measureRetainedLog(ctx context.Context) error {
	holder, ok := connectors.As[connectors.LogHolder](m.source)
	if !ok || time.Since(m.retainedAt) < retainedInterval {
		return nil
	}

	bytes, err := holder.RetainedLog(ctx)
	if err != nil {
		return err
	}

	m.retainedAt = time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.input.RetainedLog = bytes
	return nil
}

// openSource creates the source at the first measurement. It returns nil if the source
// doesn't support measurements.
func (m *lagMeter) openSource() (connectors.Backlogger, error) {
	if m.source == nil {
		cfg := &m.meters.node.cfg
		source, err := cfg.Registry.Source(m.route.Spec, cfg.Env)
		if err != nil {
			return nil, err
		}

		m.source = source
	}

	b, ok := connectors.As[connectors.Backlogger](m.source)
	if !ok {
		m.mu.Lock()
		m.refused = true
		m.closeSource()
		m.mu.Unlock()
	}

	return b, nil
}

// findPositions returns the durable positions. Running partitions know theirs, the others are
// read from the store. Partitions with an unknown position are omitted.
func (m *lagMeter) findPositions(ctx context.Context, list []lagTarget) (known []lagTarget, from []connectors.Committed) {
	m.forgetMoved(list)

	var missing []lagTarget
	for _, target := range list {
		if target.currentRecord() == nil && time.Since(m.stored[target.partition.ID].loaded) > positionMaxAge {
			missing = append(missing, target)
		}
	}

	if len(missing) > 0 {
		if err := m.loadPositions(ctx, missing); err != nil {
			m.meters.node.cfg.Log.Debug("positions not read, so their lag is unknown", "route", m.route.Name, "error", err)
		}
	}

	for _, target := range list {
		at, ok := m.stored[target.partition.ID].position, m.stored[target.partition.ID].known
		if rec := target.currentRecord(); rec != nil {
			at, ok = rec.Position, true
		}

		if ok {
			known = append(known, target)
			from = append(from, connectors.Committed{Partition: connectorPartition(target.partition), Position: at})
		}
	}

	return known, from
}

// forgetMoved removes the stored positions that a run may have moved: on this node, on another one, or
// between two measurements.
func (m *lagMeter) forgetMoved(list []lagTarget) {
	kept := map[string]storedPosition{}
	for _, target := range list {
		if last, ok := m.stored[target.partition.ID]; ok && last.state == target.state && target.currentRecord() == nil {
			kept[target.partition.ID] = last
		}
	}

	m.stored = kept
}

// currentRecord returns the last committed record of a run, or nil before its first claim.
func (t lagTarget) currentRecord() *checkpoint.Record {
	if t.view == nil {
		return nil
	}

	return t.view.stats.Record()
}

// loadPositions reads positions from the route's store, the oldest first. If the time is too short for all
// of them, the next measurement continues.
func (m *lagMeter) loadPositions(ctx context.Context, list []lagTarget) error {
	slices.SortStableFunc(list, func(a, b lagTarget) int {
		return m.stored[a.partition.ID].loaded.Compare(m.stored[b.partition.ID].loaded)
	})

	// If the store doesn't answer, ask again after positionMaxAge, not at each measurement.
	postponed := list
	defer func() {
		for _, target := range postponed {
			last := m.stored[target.partition.ID]
			last.state, last.loaded = target.state, time.Now()
			m.stored[target.partition.ID] = last
		}
	}()

	cfg := &m.meters.node.cfg
	ctx, cancel := context.WithTimeout(ctx, lagTimeout/2)
	defer cancel()
	store, closeStore, err := OpenStore(ctx, cfg.Registry, m.route.Spec, cfg.Env, cfg.Coordinator, cfg.Keys)
	if err != nil {
		return fmt.Errorf("open checkpoint store: %w", err)
	}

	defer func() { _ = closeStore() }()

	for _, target := range list {
		id := target.partition.ID
		key := checkpoint.Key{Cluster: cfg.ClusterName, RouteUID: m.route.UID, Partitioning: partitioning, Partition: id, Leg: connectors.LegOut}
		rec, err := store.Load(staleread.Allow(ctx), key.String())
		if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}

		m.stored[id] = storedPosition{position: rec.Position, known: true, state: target.state, loaded: time.Now()}
		postponed = nil
	}

	return nil
}
