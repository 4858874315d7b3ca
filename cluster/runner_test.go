package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// inventory has the partitions of each route.
type inventory struct {
	mu    sync.Mutex
	lists map[string]func(node string) ([]connectors.Partition, error)
}

// setPartitions sets the partitions of a route.
func (i *inventory) setPartitions(route string, ids ...string) {
	i.setLister(route, func(string) ([]connectors.Partition, error) {
		out := make([]connectors.Partition, len(ids))
		for index, id := range ids {
			out[index] = connectors.Partition{ID: id, PartSource: route, PartNumber: index}
		}

		return out, nil
	})
}

func (i *inventory) setLister(route string, list func(node string) ([]connectors.Partition, error)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.lists[route] = list
}

func partitionIDs(size int) []string {
	ids := make([]string, size)
	for i := range ids {
		ids[i] = fmt.Sprintf("p-%04d", i)
	}

	return ids
}

type fakeSourceConfig struct {
	Name     string `yaml:"name"`
	Split    string `yaml:"split"`
	Ends     bool   `yaml:"ends"`
	Locality string `yaml:"locality" default:"shared"`
}

type fakeSinkConfig struct {
	Locality string `yaml:"locality" default:"shared"`
}

func (i *inventory) registry() *connectors.Registry {
	return connectors.NewRegistry([]connectors.Type{{
		EndpointType: route.EndpointType{
			Name: "listed", NewConfig: func() any { return new(fakeSourceConfig) },
			Source: func(config any) route.SourceCapabilities {
				return route.SourceCapabilities{Locality: route.Locality(config.(*fakeSourceConfig).Locality), Split: config.(*fakeSourceConfig).Split,
					EndsItself: config.(*fakeSourceConfig).Ends}
			},
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return fakeSource{inventory: i, name: config.(*fakeSourceConfig).Name, node: site.Env.Node}, nil
		},
	}, {
		EndpointType: route.EndpointType{
			Name: "sunk", NewConfig: func() any { return new(fakeSinkConfig) },
			Sink: func(config any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Locality(config.(*fakeSinkConfig).Locality)}
			},
		},
	}}, nil).WithStores(
		checkpoint.Type{StoreType: route.StoreType{Schemes: []string{"postgres"}}},
		checkpoint.Type{StoreType: route.StoreType{Schemes: []string{"file", "sqlite"}, Local: true}},
	)
}

// fakeSource is a source that only lists partitions.
type fakeSource struct {
	connectors.Source
	inventory  *inventory
	name, node string
}

func (l fakeSource) Partitions(context.Context) ([]connectors.Partition, error) {
	l.inventory.mu.Lock()
	list := l.inventory.lists[l.name]
	l.inventory.mu.Unlock()
	if list == nil {
		return nil, nil
	}

	return list(l.node)
}

func (l fakeSource) Close() error { return nil }

// event is one acquisition or release.
type event struct {
	at      time.Time
	node    string
	key     plan.Key
	acquire bool
	epoch   uint64
}

type journal struct {
	mu     sync.Mutex
	events []event
}

func (j *journal) add(event event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	event.at = time.Now()
	j.events = append(j.events, event)
}

func (j *journal) all() []event {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.events)
}

// fakeRunner is a Runner that acquires and releases partitions without running them.
type fakeRunner struct {
	cfg     actors.Config
	cluster *testCluster
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu          sync.Mutex
	routes      map[string]actors.Route
	want        map[plan.Key]actors.Desired
	held        map[plan.Key]lease.PartitionStatus
	wedged      map[plan.Key]bool // never released
	changed     chan struct{}     // closed when a status changed
	wantChanged chan struct{}     // closed when want changes
	stopped     bool
}

func newFakeRunner(cfg actors.Config, cluster *testCluster) *fakeRunner {
	fakeRunner := &fakeRunner{cfg: cfg, cluster: cluster, held: map[plan.Key]lease.PartitionStatus{}, wedged: map[plan.Key]bool{}, changed: make(chan struct{}), wantChanged: make(chan struct{})}
	fakeRunner.ctx, fakeRunner.cancel = context.WithCancel(context.Background())
	return fakeRunner
}

func (o *fakeRunner) SetDesired(routes map[string]actors.Route, want []actors.Desired) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped {
		return
	}

	o.routes, o.want = routes, map[plan.Key]actors.Desired{}
	for _, desired := range want {
		key := plan.Key{Route: desired.Route, Partition: desired.Partition.ID}
		o.want[key] = desired
		if _, ok := o.held[key]; !ok {
			o.held[key] = lease.PartitionStatus{Route: key.Route, Partition: key.Partition, State: lease.StateAcquiring, Since: time.Now()}
			o.wg.Go(func() { o.runPartition(key) })
		}
	}

	close(o.wantChanged)
	o.wantChanged = make(chan struct{})
	o.notifyChange()
}

func (o *fakeRunner) notifyChange() {
	close(o.changed)
	o.changed = make(chan struct{})
}

func (o *fakeRunner) setState(key plan.Key, state lease.State, epoch uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held[key] = lease.PartitionStatus{Route: key.Route, Partition: key.Partition, State: state, Epoch: epoch, Since: time.Now()}
	o.notifyChange()
}

// runPartition acquires and releases one partition until it is no longer wanted.
func (o *fakeRunner) runPartition(key plan.Key) {
	var owned *lease.Owned
	for {
		o.mu.Lock()
		told := o.wantChanged
		desired, wanted := o.want[key]
		route := o.routes[key.Route]
		hangs := o.wedged[key]
		if !wanted && owned == nil || o.ctx.Err() != nil {
			delete(o.held, key)
			o.notifyChange()
			o.mu.Unlock()
			return
		}

		o.mu.Unlock()
		session := o.cfg.Session.Changed()
		again := time.NewTimer(time.Hour)
		switch {
		case owned != nil && o.cfg.Session.GateOf(owned.Session) != nil:
			owned = nil
			again.Reset(10 * time.Millisecond)
		case owned == nil:
			got, err := o.cfg.Owners.Acquire(o.ctx, lease.AcquireRequest{
				Route: key.Route, RouteUID: route.UID, Generation: route.Generation, Partition: key.Partition,
				AssignmentRev: desired.AssignmentRev, RouteRev: route.Rev,
			})
			if err != nil {
				again.Reset(20 * time.Millisecond)
				break
			}

			owned = &got
			o.cluster.journal.add(event{node: o.cfg.Name, key: key, acquire: true, epoch: got.Epoch})
			o.setState(key, lease.StateRunning, got.Epoch)
			continue
		case !wanted && hangs:
		case !wanted:
			o.setState(key, lease.StateDraining, owned.Epoch)
			drain := time.Duration(o.cluster.drainTime.Load())
			if elapsed, ok := o.cluster.slowDrains[key]; ok {
				drain = elapsed
			}

			_ = wait.Sleep(o.ctx, drain)
			o.cluster.journal.add(event{node: o.cfg.Name, key: key, epoch: owned.Epoch})
			if o.cfg.Owners.Release(o.ctx, *owned) == nil {
				owned = nil
				continue
			}

			again.Reset(20 * time.Millisecond)
		}

		select {
		case <-told:
		case <-session:
		case <-again.C:
		case <-o.ctx.Done():
		}

		again.Stop()
	}
}

// wedgePartition makes a partition wedged, so that it is never released.
func (o *fakeRunner) wedgePartition(key plan.Key) {
	o.mu.Lock()
	o.wedged[key] = true
	partitionStatus := o.held[key]
	o.mu.Unlock()
	o.setState(key, lease.StateWedged, partitionStatus.Epoch)
}

func (o *fakeRunner) Status() []lease.PartitionStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Values(o.held))
}

func (o *fakeRunner) Changed() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.changed
}

func (o *fakeRunner) Stop(ctx context.Context) error {
	o.mu.Lock()
	o.stopped, o.want = true, nil
	close(o.wantChanged)
	o.wantChanged = make(chan struct{})
	o.notifyChange()
	o.mu.Unlock()
	done := make(chan struct{})
	go func() {
		o.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		o.cancel()
		return nil
	case <-ctx.Done():
		o.cancel()
		<-done
		return ctx.Err()
	}
}
