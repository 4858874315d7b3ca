package actors

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/internal/lag"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Route is a decoded route from the coordinator.
type Route struct {
	lease.Route
	Name string
	// Rev is the ModRevision of the route's key.
	Rev  int64
	Spec *route.Spec
	// Older holds the decoded specs of Route.Older. Promised parts may need them.
	Older map[uint64]*route.Spec
}

// Desired is a partition that this node should run.
type Desired struct {
	Route         string
	Partition     lease.Partition
	Assignment    lease.Assignment
	AssignmentRev int64
	// PartitionRev is the ModRevision of the partition's key.
	PartitionRev int64
}

// Config configures the actors of a node. Timing, Draining, Observe, OnLeave and MeasureLag
// are optional.
type Config struct {
	Name        string // of this node
	Instance    string
	ClusterName string
	ClusterUID  string
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Owners      *lease.Owners
	Session     *lease.Session
	// Outages follows Session, and is run by the caller. If it is nil, runs only wait for their lease.
	Outages  *outage.Monitor
	Registry *connectors.Registry
	Env      connectors.Env
	Budget   *message.Budget
	Log      *slog.Logger
	Timing   Timing
	// Draining reports whether an operator is draining this node. It only affects the text
	// of events. nil means never.
	Draining func() bool
	// Observe gets the events of partitions. It must not block. It may be nil.
	Observe func(Event)
	// OnLeave gets the final counters of a partition that leaves this node. It must not
	// block. It may be nil.
	OnLeave func(Run)
	// MeasureLag is the interval at which the lag of each input is measured. If it is zero,
	// the lag comes from the readers, and doesn't change while a partition is stopped.
	MeasureLag time.Duration
	// HasAPI means that mqbctl can reach the node. It only affects hints.
	HasAPI bool
	// MaySleep reports whether idle partitions may sleep now. nil means never.
	MaySleep func() bool
	// KeepAwake lets only partitions sleep whose input is gone.
	KeepAwake bool
}

// Timing holds the deadlines of supervision. Zero values mean the defaults.
type Timing struct {
	// Drain is how long a partition may take to commit what it has read after a stop
	// request. Then it is cancelled. Default 10 s.
	Drain time.Duration
	// Wedge is how long a cancelled attempt may take to end. Then its partition is shown as
	// wedged. Default 5 s.
	Wedge time.Duration
	// Quarantine is the interval between retries of a partition that can't run. Default 60 s.
	Quarantine time.Duration
	// Intensity is how many panics within Period lead to quarantine. Default 5 in 60 s.
	Intensity int
	Period    time.Duration
	// Backoff is the first pause after a failed attempt. It doubles, with jitter, up to
	// BackoffMax. Defaults 100 ms and 5 s.
	Backoff, BackoffMax time.Duration
}

func (t *Timing) defaults() {
	set := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	set(&t.Drain, 10*time.Second)
	set(&t.Wedge, 5*time.Second)
	set(&t.Quarantine, time.Minute)
	set(&t.Period, time.Minute)
	set(&t.Backoff, 100*time.Millisecond)
	set(&t.BackoffMax, 5*time.Second)
	t.Intensity = cmp.Or(t.Intensity, 5)
}

// Node is the actor tree of one process. It is safe for concurrent use.
type Node struct {
	cfg      Config
	engine   *engine
	root     atomic.Pointer[process]
	tree     wait.Lifetime // the parent of all actors
	runtimes *assembly.Pool
	lags     *lag.Meters
	ctx      context.Context // parent of all attempts' contexts
	cancel   context.CancelFunc

	unsavedRefusals chan unsavedRefusal
	acquiring       chan struct{} // has a token for each acquire in progress
	acquires        atomic.Int64  // in progress or waiting
	queuedStarts    atomic.Int64
	sleeping        sync.Once // see startSleeping

	mu             sync.Mutex
	routes         map[string]Route
	desired        []Desired
	idle           []Idle
	stopped        bool
	views          map[partitionKey]*partitionView
	activeAttempts map[partitionKey]chan struct{} // closed when the attempt has ended
	starts         map[string]*startQueue         // by route
	sums           map[string]sleepSum            // by route
	heldRuntimes   map[string]func()              // releases them, by route; see holdRuntime
	changed        wait.Signal
}

type partitionKey struct{ route, partition string }

// New starts the actors, without any partitions.
func New(cfg Config) (*Node, error) {
	cfg.Timing.defaults()
	e, err := newEngine(&cfg)
	if err != nil {
		return nil, err
	}

	node := &Node{cfg: cfg, engine: e, unsavedRefusals: make(chan unsavedRefusal, maxUnsavedRefusals),
		views: map[partitionKey]*partitionView{}, activeAttempts: map[partitionKey]chan struct{}{}, starts: map[string]*startQueue{}}
	node.sums, node.heldRuntimes = map[string]sleepSum{}, map[string]func(){}
	shared := assembly.Config{Registry: cfg.Registry, Env: cfg.Env, Coordinator: cfg.Coordinator, Keys: cfg.Keys, Log: cfg.Log}
	node.runtimes = assembly.NewPool(shared)
	node.acquiring = make(chan struct{}, maxAcquiring)
	node.ctx, node.cancel = context.WithCancel(context.Background())
	if cfg.Outages == nil {
		node.cfg.Outages = outage.NewMonitor(outage.Config{Session: cfg.Session, Log: cfg.Log})
		go node.cfg.Outages.Run(node.ctx)
	}

	node.tree = wait.NewLifetime()
	node.startRoot(nil)
	node.lags = lag.NewMeters(lag.Config{Config: shared, ClusterName: cfg.ClusterName, Survive: e.panics.survive})
	if cfg.MeasureLag > 0 {
		go node.lags.Run(node.ctx, cfg.MeasureLag, node.collectLagTargets)
	}

	return node, nil
}

// startRoot starts the top actor, and replaces it after each panic. It is the parent of that actor.
func (n *Node) startRoot(predecessor *process) {
	if n.tree.Err() != nil {
		return
	}

	root := n.engine.spawn(n.tree, place{kind: inNode}, &nodeActor{node: n, children: map[string]*routeChild{}}, predecessor)
	n.root.Store(root)
	context.AfterFunc(root.gone, func() { n.startRoot(root) })
	root.send(reconcile{})
}

// SetDesired replaces the partitions that this node should run. It acquires new ones, and
// drains and releases those that are missing. Partitions of a changed generation are drained
// and started again. SetDesired doesn't wait. The caller must not change the arguments
// afterwards.
func (n *Node) SetDesired(routes map[string]Route, want []Desired) {
	n.mu.Lock()
	if !n.stopped {
		n.forgetSleepers(routes)
		n.routes, n.desired = routes, want
	}

	n.mu.Unlock()
	n.root.Load().send(reconcile{})
}

// Status lists the partitions that this node runs or tries to run.
func (n *Node) Status() []lease.PartitionStatus {
	n.mu.Lock()
	views := maps.Clone(n.views)
	n.mu.Unlock()
	out := make([]lease.PartitionStatus, 0, len(views))
	for _, view := range views {
		out = append(out, view.status())
	}

	return out
}

// Runs returns the counters of all partitions, for metrics. A route whose partitions have slept has one more
// Run, with their sum.
func (n *Node) Runs() []Run {
	n.mu.Lock()
	views := maps.Clone(n.views)
	out := make([]Run, 0, len(views)+len(n.sums))
	for _, sum := range n.sums {
		out = append(out, sum.run)
	}

	n.mu.Unlock()
	for _, view := range views {
		out = append(out, view.runInfo())
	}

	return out
}

// Run holds the metrics of one partition.
type Run struct {
	Status             lease.PartitionStatus
	Bytes, Commits     int64
	FenceWait, RunTime time.Duration
	// Input and Output are nil unless the route has the middleware metrics on that side.
	Input, Output *pipeline.CallCounts
	// DroppedFields counts fields that were left out of records, by name.
	DroppedFields map[string]int64
	// RecentDrops has the dropped fields that deserve a warning, with what to do.
	RecentDrops []lease.DroppedField
	// RoundedValues counts values that outputs rounded without on_inexact, by column.
	RoundedValues map[string]int64
	// FilterRemovals counts the deletes that filters and switches made of changes that didn't match.
	FilterRemovals int64
	// Sleeps is 0 for a partition that is awake. OnLeave gets 1 for one that has begun to sleep. In the sum
	// of a route, which has no Status.Partition, it counts those.
	Sleeps int
}

// Changed returns a channel that is closed when a status changes. Call it before reading
// the status, so that no change is missed.
func (n *Node) Changed() <-chan struct{} {
	return n.changed.Changed()
}

// dropView passes on the counters of a partition that leaves. The view goes even if that panics.
func (n *Node) dropView(view *partitionView) {
	var run Run
	defer func() {
		defer n.changed.Notify()
		n.mu.Lock()
		defer n.mu.Unlock()

		delete(n.views, view.key)
		if run.Sleeps > 0 {
			n.addSleeper(view, run)
		}
	}()

	if run = view.runInfo(); view.isAsleep.Load() {
		run.Sleeps = 1
	}

	if n.cfg.OnLeave != nil {
		n.cfg.OnLeave(run) // before Stop can notice that the partition is gone
	}
}

// Stop drains and releases all partitions. When ctx ends, it cancels the remaining ones.
// They stop writing at once, which is safe, but their ownership isn't released.
func (n *Node) Stop(ctx context.Context) error {
	n.mu.Lock()
	n.stopped = true
	n.routes, n.desired = nil, nil
	n.mu.Unlock()
	n.root.Load().send(reconcile{})
	err := n.waitUntilEmpty(ctx)
	n.cancel()
	if err != nil {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if n.waitUntilEmpty(grace) == nil {
			err = nil
		}
	}

	n.tree.End()
	n.runtimes.Close()
	if err != nil {
		return fmt.Errorf("drain: cancelled %d partitions without releasing them: %w", len(n.Status()), err)
	}

	return nil
}

// isStopping reports whether Stop was called.
func (n *Node) isStopping() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stopped
}

func (n *Node) waitUntilEmpty(ctx context.Context) error {
	for {
		changed := n.Changed()
		n.mu.Lock()
		left := len(n.views)
		n.mu.Unlock()
		if left == 0 {
			return nil
		}

		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

// enterPartition waits until no other attempt at the partition runs in this process. ok is
// false if ctx or drain ended first. It is a safeguard in addition to the actors, since two attempts
// at one partition would fence each other.
func (n *Node) enterPartition(ctx context.Context, key partitionKey, drain <-chan struct{}) (leave func(), ok bool) {
	for {
		n.mu.Lock()
		busy := n.activeAttempts[key]
		if busy == nil {
			left := make(chan struct{})
			n.activeAttempts[key] = left
			n.mu.Unlock()
			return func() {
				n.mu.Lock()
				delete(n.activeAttempts, key)
				n.mu.Unlock()
				close(left)
			}, true
		}

		n.mu.Unlock()
		select {
		case <-busy:
		case <-drain:
			return nil, false
		case <-ctx.Done():
			return nil, false
		}
	}
}
