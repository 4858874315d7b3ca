// Package lag measures how far behind partitions are, whether they run or not.
//
// Each route has its own source for this, so that a slow source doesn't delay other routes. The output isn't
// needed. A running partition knows its position, and the position of an idle one is read from the route's store.
// The same measurement reads how much log the source keeps, and the progress of a sync.
package lag

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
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

// InputStatus describes the input of a route whose lag this node measures.
type InputStatus struct {
	Route string
	// Measured is the time of the last successful measurement, or else of the first try.
	Measured time.Time
	// RetainedLog is the last result of connectors.LogHolder; -1 is none.
	RetainedLog int64
	// PartialTables counts the tables of a sync whose changes can't all be followed. It is nil if they weren't counted.
	PartialTables *int
	// Sync is the last progress of a sync that runs here, or nil. It must not be changed.
	Sync *connectors.SyncProgress
}

// Config has what a measurement needs of its node.
type Config struct {
	assembly.Config
	ClusterName string
	// Survive does work whose panic must not end the node.
	Survive func(work func())
}

// Meters has a meter for each route generation that a node measures. It is safe for concurrent use.
type Meters struct {
	cfg Config

	mu     sync.Mutex
	routes map[routeKey]*meter
}

// NewMeters returns meters that measure nothing until Run is called.
func NewMeters(cfg Config) *Meters {
	return &Meters{cfg: cfg, routes: map[routeKey]*meter{}}
}

// meter measures the partitions of one route generation.
type meter struct {
	cfg   *Config
	route Route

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
	state    lease.State // of its Target
	loaded   time.Time
}

// Idle returns the measured lag of the partitions that have no View.
func (l *Meters) Idle() []lease.PartitionStatus {
	l.mu.Lock()
	meters := maps.Clone(l.routes)
	l.mu.Unlock()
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
func (l *Meters) Inputs() []InputStatus {
	l.mu.Lock()
	defer l.mu.Unlock()

	byRoute := map[string]InputStatus{} // two generations of a route may overlap
	for _, meter := range l.routes {
		meter.mu.Lock()
		if !meter.refused && meter.input.Measured.After(byRoute[meter.route.Name].Measured) {
			byRoute[meter.route.Name] = meter.input
		}

		meter.mu.Unlock()
	}

	return slices.Collect(maps.Values(byRoute))
}

// Run measures all routes at an interval, until ctx ends. It calls collect before each round.
func (l *Meters) Run(ctx context.Context, every time.Duration, collect func() Targets) {
	for range wait.Poll(ctx, every) {
		l.measureRoutes(ctx, collect())
	}

	l.measureRoutes(ctx, nil)
}

// measureRoutes starts a measurement of each route that has none running. It closes the
// meters of all other routes.
func (l *Meters) measureRoutes(ctx context.Context, targets Targets) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for key, wanted := range targets {
		if l.routes[key] == nil {
			l.routes[key] = &meter{
				cfg: &l.cfg, route: wanted.route, stored: map[string]storedPosition{},
				input: InputStatus{Route: wanted.route.Name, Measured: time.Now(), RetainedLog: -1},
			}
		}
	}

	for key, meter := range l.routes {
		list := targets[key].list
		if list == nil {
			delete(l.routes, key)
			l.cfg.Survive(meter.close)
			continue
		}

		if meter.tryStart(list) {
			go l.cfg.Survive(func() {
				defer meter.finishMeasurement()
				meter.measureLag(ctx, list)
			})
		}
	}
}

// tryStart reserves the meter for one measurement. It forgets partitions that are no longer
// idle.
func (m *meter) tryStart(list []Target) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	idle := map[string]lease.PartitionStatus{}
	for _, target := range list {
		if status, ok := m.status[target.Partition.ID]; ok && target.View == nil {
			status.State = target.State
			idle[target.Partition.ID] = status
		}
	}

	m.status = idle
	if m.busy || m.refused {
		return false
	}

	m.busy = true
	return true
}

func (m *meter) finishMeasurement() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.busy = false
	if m.closed {
		m.closeSource()
	}
}

func (m *meter) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	if !m.busy {
		m.closeSource()
	}
}

func (m *meter) closeSource() {
	if source := m.source; source != nil {
		m.source = nil
		_ = source.Close()
	}
}

// measureLag measures once. On failure, the last value remains. It is still a lower bound as long as
// nothing reads the partition.
func (m *meter) measureLag(ctx context.Context, list []Target) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	log := m.cfg.Log.With("route", m.route.Name)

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

	if err := m.readSyncTables(ctx, list[0].View); err != nil { // a sync has one partition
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
		if target.View != nil {
			target.View.SetBacklog(target.Measurement, backlogs[i])
			continue
		}

		m.mu.Lock()
		m.status[target.Partition.ID] = lease.PartitionStatus{
			Route: m.route.Name, Partition: target.Partition.ID, State: target.State,
			Position: assembly.PositionText(from[i].Position), Lag: backlogs[i].Count, LagSince: backlogs[i].Since,
		}
		m.mu.Unlock()
	}
}

func (m *meter) measureRetainedLog(ctx context.Context) error {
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
func (m *meter) openSource() (connectors.Backlogger, error) {
	if m.source == nil {
		source, err := m.cfg.Registry.Source(m.route.Spec, m.cfg.Env)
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
func (m *meter) findPositions(ctx context.Context, list []Target) (known []Target, from []connectors.Committed) {
	m.forgetMoved(list)

	var missing []Target
	for _, target := range list {
		if target.currentRecord() == nil && time.Since(m.stored[target.Partition.ID].loaded) > positionMaxAge {
			missing = append(missing, target)
		}
	}

	if len(missing) > 0 {
		if err := m.loadPositions(ctx, missing); err != nil {
			m.cfg.Log.Debug("positions not read, so their lag is unknown", "route", m.route.Name, "error", err)
		}
	}

	for _, target := range list {
		at, ok := m.stored[target.Partition.ID].position, m.stored[target.Partition.ID].known
		if rec := target.currentRecord(); rec != nil {
			at, ok = rec.Position, true
		}

		if ok {
			known = append(known, target)
			from = append(from, connectors.Committed{Partition: target.Partition, Position: at})
		}
	}

	return known, from
}

// forgetMoved removes the stored positions that a run may have moved: on this node, on another one, or
// between two measurements.
func (m *meter) forgetMoved(list []Target) {
	kept := map[string]storedPosition{}
	for _, target := range list {
		if last, ok := m.stored[target.Partition.ID]; ok && last.state == target.State && target.currentRecord() == nil {
			kept[target.Partition.ID] = last
		}
	}

	m.stored = kept
}

// loadPositions reads positions from the route's store, the oldest first. If the time is too short for all
// of them, the next measurement continues.
func (m *meter) loadPositions(ctx context.Context, list []Target) error {
	slices.SortStableFunc(list, func(a, b Target) int {
		return m.stored[a.Partition.ID].loaded.Compare(m.stored[b.Partition.ID].loaded)
	})

	// If the store doesn't answer, ask again after positionMaxAge, not at each measurement.
	postponed := list
	defer func() {
		for _, target := range postponed {
			last := m.stored[target.Partition.ID]
			last.state, last.loaded = target.State, time.Now()
			m.stored[target.Partition.ID] = last
		}
	}()

	cfg := m.cfg
	ctx, cancel := context.WithTimeout(ctx, lagTimeout/2)
	defer cancel()
	store, closeStore, err := assembly.OpenStore(ctx, cfg.Registry, m.route.Spec, cfg.Env, cfg.Coordinator, cfg.Keys)
	if err != nil {
		return fmt.Errorf("open checkpoint store: %w", err)
	}

	defer func() { _ = closeStore() }()

	for _, target := range list {
		id := target.Partition.ID
		key := checkpoint.Key{Cluster: cfg.ClusterName, RouteUID: m.route.UID, Partitioning: assembly.Partitioning, Partition: id, Leg: connectors.LegOut}
		rec, err := store.Load(staleread.Allow(ctx), key.String())
		if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}

		m.stored[id] = storedPosition{position: rec.Position, known: true, state: target.State, loaded: time.Now()}
		postponed = nil
	}

	return nil
}
