package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// Config configures a Node. Fields without a default are required.
type Config struct {
	// Name of the node, unique in the cluster and the same at each start.
	Name string
	// Instance identifies this start of the node; the default is random.
	Instance string
	// Cluster is the cluster's name.
	Cluster string
	// Address is the host:port of the node's API.
	Address string
	Version string
	Labels  map[string]string

	// The caller closes Coordinator after Run has returned.
	Coordinator lease.Coordinator
	Registry    *connectors.Registry
	// DataDir is the node's data directory, for connectors.
	DataDir string
	Budget  *message.Budget
	// Scope holds what the connectors of this node share; nil is the default scope of the process.
	Scope *connectors.Scope
	// Log defaults to slog.Default().
	Log *slog.Logger

	// LeaseTTL is how long the node may be silent before it counts as dead; default 3
	// s.
	LeaseTTL time.Duration
	// SettleAfter is how long a node must be in the cluster before it gets partitions
	// for balance; default 3 s. Each recent loss of the node doubles it.
	SettleAfter time.Duration
	// Moves is plan.Input.MaxMoves; default plan.DefaultMaxMoves.
	Moves int
	// EvictAfter is how long a wedged run may hold a partition that is assigned to
	// another node. Then the scheduler removes its ownership. Default: Timing.Drain (10
	// s) + 2 s.
	EvictAfter time.Duration
	// Timing configures the actors.
	Timing actors.Timing
	// KeepAwake keeps idle partitions running unless their input is gone. It is for a process that runs its routes once.
	// Scheduled runs then begin only on request, and stay open until catalog.Catalog.EndRun.
	KeepAwake bool
	// MeasureLag is how often lag is measured; if zero, only runs measure it.
	MeasureLag time.Duration
	// MeasureCPU returns the usage of the process since its last call. Without it, the node reports no load.
	MeasureCPU func() CPUUsage
	// LoadInterval is how often the load is measured; default 5 s. The times of plan.Tracker depend on it.
	LoadInterval time.Duration
	// Now is the clock of the lease's gate; default lease.Boottime. Simulations replace
	// it.
	Now func() time.Duration
	// WallClock is the clock of schedules; default time.Now.
	WallClock func() time.Time

	// AskPeer asks another node for its Node.LacksCoordinator. With it, fenced runs and listeners continue while no
	// node reaches the coordinator.
	AskPeer func(ctx context.Context, node lease.Node) (lacksCoordinator bool, err error)

	// NewRunner creates the Runner; default actors.New.
	NewRunner func(actors.Config) (Runner, error)

	events *events.Ring // made by NewNode
}

// CPUUsage is the result of Config.MeasureCPU.
type CPUUsage = resources.Usage

// Runner runs the partitions of this node. *actors.Node implements it.
type Runner interface {
	SetDesired(routes map[string]actors.Route, want []actors.Desired)
	Status() []lease.PartitionStatus
	Changed() <-chan struct{}
	Stop(ctx context.Context) error
}

// lagMeter is a Runner that also measures the lag of partitions that no node runs.
type lagMeter interface {
	SetIdle(idle []actors.Idle)
	Idle() []lease.PartitionStatus
}

func (c *Config) setDefaults() error {
	switch {
	case c.Name == "" || c.Cluster == "":
		return errors.New("cluster: node and cluster need a name")
	case c.Coordinator == nil || c.Registry == nil:
		return errors.New("cluster: no coordinator or no registry")
	}

	c.Instance = cmp.Or(c.Instance, rand.Text())
	c.SettleAfter = cmp.Or(c.SettleAfter, 3*time.Second)
	c.LoadInterval = cmp.Or(c.LoadInterval, 5*time.Second)
	c.Moves = cmp.Or(c.Moves, plan.DefaultMaxMoves)
	c.EvictAfter = cmp.Or(c.EvictAfter, cmp.Or(c.Timing.Drain, 10*time.Second)+2*time.Second)
	c.Log = cmp.Or(c.Log, slog.Default())

	if c.Budget == nil {
		c.Budget = message.NewBudget(message.DefaultBudget)
	}

	if c.WallClock == nil {
		c.WallClock = time.Now
	}

	if c.NewRunner == nil {
		c.NewRunner = func(config actors.Config) (Runner, error) { return actors.New(config) }
	}

	return nil
}

// Node is one member of the cluster. Safe for concurrent use.
type Node struct {
	cfg       Config
	keys      lease.Keys
	session   *lease.Session
	outages   *outage.Monitor
	owners    *lease.Owners
	mirrors   *mirrors
	pulses    *lease.PulseWatch
	specs     *specCache
	scheduler *scheduler
	local     *discovery // of partitions on this node's disk
	load      loadMeter
	started   time.Time

	ctx        context.Context // of Run
	cancel     context.CancelFunc
	done       chan struct{} // closed when Run has returned
	runnerOnce sync.Once
	runnerErr  error

	mu              sync.Mutex
	running         bool
	stopping        bool
	leaving         bool
	uid             string
	runner          Runner
	stopReconciling context.CancelFunc // ends reconcile
	coordinatorErr  error              // last error while waiting for the coordinator
	registerErr     error              // last error of registerNode
	unreadable      map[string]lease.RouteStatus
	changed         wait.Signal // unreadable or a list error changed
}

// NewNode creates a node. Run starts it.
func NewNode(cfg Config) (*Node, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}

	cfg.events = events.NewRing(cfg.Name, cfg.Instance)
	node := &Node{cfg: cfg, keys: lease.NewKeys(cfg.Cluster), started: time.Now(), done: make(chan struct{})}
	var err error
	node.session, err = lease.NewSession(cfg.Coordinator, lease.SessionOptions{
		TTL: cfg.LeaseTTL, Register: node.registerNode, Key: node.keys.Node(cfg.Name), Now: cfg.Now, Log: cfg.Log,
	})
	if err != nil {
		return nil, err
	}

	outages := outage.Config{Session: node.session, Now: cfg.Now, Log: cfg.Log}
	if cfg.AskPeer != nil {
		outages.AskPeers = node.askPeers
	}

	node.outages = outage.NewMonitor(outages)
	node.owners = lease.NewOwners(cfg.Coordinator, node.keys, cfg.Name, cfg.Instance, node.session)
	node.mirrors = newMirrors(cfg.Coordinator, node.keys, cfg.Log)
	node.pulses = lease.NewPulseWatch(cfg.Coordinator, node.keys, cfg.Log)
	node.specs = newSpecCache(cfg.Registry)
	lists := func() *discovery {
		return &discovery{
			coordinator: cfg.Coordinator, keys: node.keys, mirrors: node.mirrors, cluster: cfg.Cluster, keepAwake: cfg.KeepAwake,
			registry: cfg.Registry, env: node.connectorEnv(), log: cfg.Log, onErrorChange: node.changed.Notify,
		}
	}
	node.local = lists()
	node.scheduler = &scheduler{
		cfg: &node.cfg, keys: node.keys, session: node.session, mirrors: node.mirrors, specs: node.specs,
		election:       &election{coordinator: cfg.Coordinator, keys: node.keys, session: node.session, node: cfg.Name, log: cfg.Log},
		types:          typeNames(cfg.Registry),
		typeAnswers:    map[typeQuestion]bool{},
		tables:         newTables(node.mirrors, node.keys),
		tenure:         newTenure(cfg.Name, cfg.SettleAfter),
		discovery:      lists(),
		log:            cfg.Log,
		resignRequests: make(chan chan error),
	}
	return node, nil
}

func (n *Node) connectorEnv() connectors.Env {
	return connectors.Env{Node: n.cfg.Name, DataDir: n.cfg.DataDir, Budget: n.cfg.Budget, Scope: n.cfg.Scope}
}

// Owners returns this node's ownership records and the epoch counters.
func (n *Node) Owners() *lease.Owners { return n.owners }

// Run runs the node until Stop, and then returns nil. If ctx ends first, it cancels all
// runs at once. This is safe, but other nodes must wait for the lease to end before
// they take over. Run may be called once.
func (n *Node) Run(ctx context.Context) error {
	outer := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.mu.Lock()
	if n.running || n.stopping {
		n.mu.Unlock()
		return errors.New("cluster: the node was started or stopped before")
	}

	n.running, n.ctx, n.cancel = true, ctx, cancel
	n.mu.Unlock()
	defer close(n.done)

	uid, err := n.clusterUID(ctx)
	if errors.As(err, new(*stateformat.TooNewError)) {
		return err
	}

	if err != nil {
		return outer.Err()
	}

	runner, err := n.cfg.NewRunner(actors.Config{
		Name: n.cfg.Name, Instance: n.cfg.Instance, ClusterName: n.cfg.Cluster, ClusterUID: uid,
		Coordinator: n.cfg.Coordinator, Keys: n.keys, Owners: n.owners, Session: n.session, Outages: n.outages,
		Registry: n.cfg.Registry, Env: n.connectorEnv(), Budget: n.cfg.Budget, Log: n.cfg.Log, Timing: n.cfg.Timing, MeasureLag: n.cfg.MeasureLag,
		Draining: n.isDraining, Observe: n.recordPartition, MaySleep: n.mirrors.maySleep, KeepAwake: n.cfg.KeepAwake,
	})
	if err != nil {
		return fmt.Errorf("start actors: %w", err)
	}

	steering, unsteer := context.WithCancel(ctx)
	defer unsteer()
	n.mu.Lock()
	n.uid, n.runner, n.stopReconciling = uid, runner, unsteer
	if n.stopping {
		unsteer()
	}

	n.mu.Unlock()

	n.measureLoad(runner) // so that the first pulse has the capacity
	var group sync.WaitGroup
	group.Go(func() { _ = n.session.Run(ctx) })
	group.Go(func() { n.outages.Run(ctx) })
	group.Go(func() { n.mirrors.run(ctx) })
	group.Go(func() { n.pulses.Run(ctx) })
	group.Go(func() { n.watchMembers(ctx) })
	group.Go(func() { n.scheduler.run(ctx) })
	group.Go(func() { n.runSchedules(steering) })
	group.Go(func() { n.reconcile(steering, runner) })
	group.Go(func() {
		for range wait.Ticks(ctx, n.cfg.LoadInterval) {
			n.measureLoad(runner)
		}
	})
	group.Go(func() { n.reportStatus(ctx, runner) })
	<-ctx.Done()
	n.stopHard(ctx, runner)
	group.Wait()
	return outer.Err()
}

// stopRunner stops the runner once. A second call waits for the first.
func (n *Node) stopRunner(ctx context.Context, runner Runner) error {
	n.runnerOnce.Do(func() { n.runnerErr = runner.Stop(ctx) })
	return n.runnerErr
}

// stopHard stops the runner and ends the lease. After an orderly Stop it has no effect.
func (n *Node) stopHard(ctx context.Context, runner Runner) {
	if err := n.stopRunner(ctx, runner); err != nil {
		// Some runs may not have ended, so the lease must not be revoked. It ends by
		// itself.
		n.cfg.Log.Warn("stopped hard", "error", err)
		return
	}

	revoke, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = n.session.Close(revoke)
}

// clusterUID returns the cluster's random id. The first node of a cluster creates it.
// It retries until ctx ends, because the coordinator may start later. It refuses a cluster of a
// newer format, and prepares one of an earlier release.
func (n *Node) clusterUID(ctx context.Context) (string, error) {
	return wait.Retry(ctx, func() (string, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		err := n.keys.CheckFormat(ctx, n.cfg.Coordinator)
		if errors.As(err, new(*stateformat.TooNewError)) {
			return "", backoff.Permanent(err)
		}

		if err == nil {
			err = n.keys.SettleDefaults(ctx, n.cfg.Coordinator)
		}

		key := n.keys.ClusterUID()
		var kv *lease.KV
		if err == nil {
			kv, _, err = n.cfg.Coordinator.Get(ctx, key)
		}

		if err == nil && kv == nil {
			if _, err = n.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.Absent(key)}, []lease.Op{lease.Put(key, []byte(rand.Text()))}); err == nil {
				kv, _, err = n.cfg.Coordinator.Get(ctx, key)
			}
		}

		if err != nil {
			n.cfg.Log.Warn("waiting for the coordinator", "error", err)
			n.mu.Lock()
			n.coordinatorErr = err
			n.mu.Unlock()
			return "", err
		}

		if kv == nil {
			return "", errors.New("the cluster uid is missing after it was written")
		}

		return string(kv.Value), nil
	}, backoff.WithBackOff(&backoff.ExponentialBackOff{
		InitialInterval: 50 * time.Millisecond, MaxInterval: time.Second, Multiplier: 2, RandomizationFactor: 0.2,
	}), backoff.WithMaxElapsedTime(0))
}

// registerNode writes the node key with a new lease. It never replaces the key of
// another process with the same name, because both would run the partitions of that
// name.
func (n *Node) registerNode(ctx context.Context, id lease.LeaseID) error {
	err := n.putNode(ctx, id)
	n.mu.Lock()
	n.registerErr = err
	n.mu.Unlock()
	return err
}

func (n *Node) putNode(ctx context.Context, id lease.LeaseID) error {
	key := n.keys.Node(n.cfg.Name)
	kv, _, err := n.cfg.Coordinator.Get(ctx, key)
	if err != nil {
		return fmt.Errorf("register node %s: %w", n.cfg.Name, err)
	}

	var rev int64
	if kv != nil {
		rev = kv.ModRevision
		if other, err := lease.Decode[lease.Node](kv.Value); err == nil && other.Instance != n.cfg.Instance {
			return fmt.Errorf("register node %s: another process at %s has the name (if it is dead, wait until its lease ends)", n.cfg.Name, other.Address)
		}
	}

	n.mu.Lock()
	self := lease.Node{
		Name: n.cfg.Name, Instance: n.cfg.Instance, Address: n.cfg.Address, Version: n.cfg.Version,
		Labels: n.cfg.Labels, Started: n.started, Leaving: n.leaving, Types: n.scheduler.types, ReadsPages: true, Retires: true,
	}
	n.mu.Unlock()
	res, err := n.cfg.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(key, rev)}, []lease.Op{lease.PutLeased(key, lease.Encode(self), id)})
	if err == nil && !res.Succeeded {
		err = errors.New("the key changed at the same time")
	}

	if err != nil {
		return fmt.Errorf("register node %s: %w", n.cfg.Name, err)
	}

	return nil
}

// Stop stops the node gracefully. It resigns as scheduler, then drains, commits and releases all
// partitions, and finally revokes the lease. Other nodes take over each partition as soon as it is
// released. If ctx ends first, Stop cancels the remaining runs and returns an error. It returns after
// Run.
func (n *Node) Stop(ctx context.Context) error {
	n.mu.Lock()
	running, again := n.running, n.stopping
	n.stopping, n.leaving = true, true
	runner, unsteer := n.runner, n.stopReconciling
	n.mu.Unlock()
	if !running {
		return nil
	}

	if again || runner == nil {
		n.cancel()
		<-n.done
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)() // cancel the rest when Run ends
	var errs []error
	errs = append(errs, n.announceLeaving(ctx))
	unsteer()
	err := n.stopRunner(ctx, runner)
	errs = append(errs, err)
	if err == nil {
		errs = append(errs, n.session.Close(ctx))
	}

	n.cancel()
	<-n.done
	return errors.Join(errs...)
}

// announceLeaving tells the scheduler to assign this node's partitions to others while
// they drain. This only makes the hand-over faster, so it has a short deadline.
func (n *Node) announceLeaving(ctx context.Context) error {
	if n.session.Gate() != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return errors.Join(n.putNode(ctx, n.session.Lease()), n.scheduler.resignLeadership(ctx))
}

// ErrDrained is the result of Ready for a node that takes part in the cluster, but gets no partitions.
var ErrDrained = errors.New("drained by an operator")

// Ready returns nil if the node takes part in the cluster, or the reason why not.
// Draining nodes are not ready. A node whose runs continue in an outage is.
func (n *Node) Ready() error {
	state := n.Outage()
	isPaused := state.InDoubt && !state.Continues

	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.stopping:
		return errors.New("stopping")
	case n.leaving:
		return errors.New("leaving: it is handing over its partitions")
	case n.runner == nil && n.coordinatorErr != nil:
		return fmt.Errorf("waiting for the coordinator: %w", n.coordinatorErr)
	case n.runner == nil:
		return errors.New("waiting for the coordinator")
	case isPaused && n.registerErr != nil:
		return n.registerErr
	case isPaused:
		return errors.New("waiting for the node's lease")
	case !n.mirrors.isSynced():
		return errors.New("waiting for the first list of the coordinator's keys")
	case n.isDraining():
		return ErrDrained
	}

	return nil
}
